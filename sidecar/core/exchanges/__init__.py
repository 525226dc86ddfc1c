"""Keeps the requests and responses of a client connection in order, and defines the core's events and actions.

This package does not decide which broker has caught up. Only `consistency_state` parses bytes.

Read `exchange` first. A request arrives as one of the `events`, and becomes an `Exchange` in the queue of its
`connection`. The connection says when the request may be sent, and when the response may be delivered. The routing code
then adds `actions` to the current `turn`. `actions` also defines `Outcome`, which says how a wait has ended.

    which request delays a response    head_of_line
    how a connection ends              lifecycle, backlog
    what a request contains            names, consistency_state
    what a client library tolerates    libraries
    the `/recent` report               recent_reads, recent_writes, recent_words, recent_causes
"""
