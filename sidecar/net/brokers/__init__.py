"""Connections to brokers: one for each client, and the sidecar's own for discovery, probes and routed reads.

    forwarding    a client's own connection
    addresses     the names of brokers, and where brokers are dialled
    probes        the connections that watch each broker
    discovery     finding the cluster and its brokers
    commands      the commands' client

For the sidecar's own connections, read `broker_pool` first, which executes the core's actions. A probe goes to
`probes`, and a routed read to `channels`. Both have the `connector` open a `broker_connection`, which fails with
`broker_unavailable`. `staggered` tries several addresses or servers, and `idle_pause` spares an idle sidecar's cluster.
"""
