"""The sidecar: a proxy that sends each metadata read to a broker that has caught up with what its clients have seen.

A request passes only through `net`, which has the connections, and `core`, which makes all decisions. The modules here
run those two. Read `app` first, which composes both from a configuration (`core_settings`).

    the process          process, logs, readiness_log, descriptors, file_budget, memory, systemd, service_status
    SIGHUP               reloading
    SIGUSR2              upgrade, trial_connection, pinned_sources
    for the commands     survey, connections
"""
