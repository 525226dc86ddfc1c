"""What the tests of several folders share.

Read `sidecar` first. A typical test starts a cluster and a sidecar, sends requests with `raw_client`, and uses
`waiting` until `sidecar_admin` shows the expected state.

    sidecars          sidecar_app, sidecars, routes, installing, command_config
    real clusters     kafka, matrix, backend, backend_processes, compose_backend
    fakes             fake_*, memory_backend, controller, quorum
    the network       address, gateway, tunnels, sockets, capture
    logins            certificates, issuer, kdc, aws
    clients           raw_*, steady_*, state_client, fresh_client, factory_*, console, line_program, script, written
    what clients do   workload, admin_*, write_*, change_then_use, first_try, slow_broker_cases, kills, histories
    generated input   fuzz, hostile, message_values, acl_scenarios
    time and work     simulated_time, slow_machine, steps
    deployment        charts, kubernetes, monitoring, browser
    texts for users   recipes, remedies, complaints
    the test run      stages, programs, systems, as_macos, leftovers, watchdog
"""
