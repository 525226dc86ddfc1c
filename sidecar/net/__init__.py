"""The connections of the sidecar. The driver reports events to the core, and executes the core's actions.

The core decides what is consistent, and how a client connection ends. This package decides what depends on sockets:
which address to dial, when to connect again, when to pause reading, and when an upgrade may go on.

Read `driver` first. A produce only passes the `relay`, from the client's socket to the broker's. The relay gives a
gated read to `clients`, which reports the read to the `driver`. The core answers with actions, which `clients` and
`brokers` execute. The driver knows both only by their `interfaces`.

    the relay's parts        side, splicing, traffic
    sockets                  tcp, tls, closing
    delaying retries         backoff
    sharing the event loop   piecewise_tasks, iteration_limit
    bounding memory          response_budget, read_ahead
    logins                   credentials
    for operators            admin (reports, metrics and the log), health, health_watcher, audit
"""
