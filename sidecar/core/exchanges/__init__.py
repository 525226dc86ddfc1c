"""The order of requests and responses on a client connection, and the core's events and actions.

Knows nothing of brokers' positions, and reads no bytes.

Read `exchange` first. A request arrives as one of the `events`, and becomes an exchange in the queue of its
`connection`. The connection says when the request may be sent, and when the response may leave. Routing then adds
`actions` to the current `turn`. `actions` also lists the `Outcome` with which a hold can end.

    what delays a response      head_of_line
    how a connection ends       lifecycle, backlog
    what a request carries      names, consistency_state
    the report `/recent`        recent_reads, recent_writes, recent_words, recent_causes
"""
