"""The state of the cluster: the brokers' metadata positions, the head of the metadata log, and when to probe.

Knows nothing of clients. Read `view` first, by which reads are routed, and then `state`. For one probe, `probes`
decides that the probe is due, and adds one of the `actions`. The response returns as one of the `events`. `state`
applies the rules below, and publishes a new view.

    which brokers there are    membership, address_book, roster, broker_lists
    a broker's position        positions, offset_validator, obstacles
    the head                   head, leadership, followers, tentative, still_log
    one metadata log           known_log
    how busy a broker is       load, response_times
    how late a broker is       lateness
    whether it has a write     checks
    what users are told        support, guarantee, error_names
    what a new client meets    new_connections, certificate_expiry
    for the commands           survey, catching_up
    identifiers                ids
"""
