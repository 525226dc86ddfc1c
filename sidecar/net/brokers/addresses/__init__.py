"""Resolves the brokers' host names, and chooses the IP address at which the sidecar connects to each broker.

Read `broker_address` first.

    resolver            DNS lookups
    lookup_schedule     when to look a name up, and when to switch to another IP address
    advertised_hosts    which hosts the sidecar may connect to
    own_addresses       which addresses lead back to the sidecar
    node_check          which broker is at an address (Kafka 4.4 and later)
    lookup_history      which broker is at an address, judged by past DNS results (before Kafka 4.4)
    surroundings        access to the other brokers and to the clients
"""
