"""Connections to brokers: one for each client, and the sidecar's own for discovery, probes and routed reads.

For a client's own connection, read `upstream` first. That module owns the socket, and every reason to pause it
(`Pause`); `net.clients` pauses and resumes for the reasons that concern the client. `reauthentication` renews the
connection's login, and `responses` passes the responses to clients' requests to the core.

For the sidecar's own connections, read `broker_pool` first, which executes the core's actions. A probe goes through
`broker_monitor` to that broker's `broker_probe`, and a routed read to `channels`. Both have the `connector` open a
`broker_connection`, which fails with `broker_unavailable`.

    finding the brokers        discovery, description, bootstrap_watch, staggered, idle_pause
    an overdue probe           probe_trial
    where a broker is dialled  broker_address, surroundings
    clients at a former one    other_addresses, common_position
    checking an address        advertised_hosts, node_check
    which ports refuse         reachability
    at a connection limit      early_closes
    for the commands           cluster_client, waiter
"""
