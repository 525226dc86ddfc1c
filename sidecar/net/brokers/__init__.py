"""Manages the connections to brokers. Each client connection has a broker connection, and the sidecar opens further
connections for its own requests.

    forwarding    the connection that forwards a client's requests to the client's broker
    addresses     DNS lookups of the brokers' host names, and the choice of an IP address
    probes        the connections on which the sidecar asks each broker for its metadata offset
    discovery     finding the cluster and its brokers
    commands      the Kafka client that the command-line tools use

For the sidecar's own connections, read `broker_pool` first, which executes the core's actions. It passes probes to
`probes`, and rerouted metadata reads to `channels`. Both use `connector` to open a `broker_connection`, whose errors
are in `broker_unavailable`, and whose login is renewed by `sasl_session`. `staggered` tries several addresses or
servers. `idle_pause` reduces the load that an idle sidecar puts on the cluster.
"""
