"""The sidecar's network code. Its `Driver` reports what happens on the connections to the state machine in
`sidecar.core`, and executes the actions that the state machine returns.

The core decides which broker may answer a read, and how a client connection ends. This package makes the decisions that
depend on sockets: which address to connect to, when to reconnect, when to pause reading, and when an upgrade may
continue.

Read `driver` first. Most produce requests pass only through the `relay`, from the client's socket to the broker's
socket. The relay gives a metadata read to `clients`, which reports the read to the `driver`. The core returns actions,
which `clients` and `brokers` execute. The driver knows these two packages only through the protocols in `interfaces`.

    parts of the relay       side, splicing, traffic
    sockets                  tcp, tls, closing
    delaying retries         backoff
    sharing the event loop   piecewise_tasks, iteration_limit
    limiting memory          request_budget, response_budget, read_ahead
    logins                   credentials
    for operators            admin (reports, metrics and the log), health, health_watcher, audit
"""
