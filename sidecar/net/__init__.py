"""The connections of the sidecar. Decides nothing: the driver reports events to the core and carries out its actions.

Read `driver` first. A produce only passes the `relay`, from the client's socket to the broker's. The relay gives a
gated read to `clients`, which reports the read to the `driver`. The core answers with actions, which `clients` and
`brokers` execute. The driver knows both only by their `interfaces`.

    the relay's parts        side, splicing, traffic
    sockets                  tls, closing, backoff
    sharing the event loop   piecewise_tasks, iteration_limit
    bounding memory          response_budget
    logins                   credentials
    for operators            admin (health, metrics and the log), audit
"""
