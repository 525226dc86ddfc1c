"""The names of brokers, and the IP addresses at which brokers are dialled. Read `broker_address` first.

asking DNS                        resolver
when to ask, and when to move     lookup_schedule
whether a host may be dialled     advertised_hosts
which broker is at an address     node_check; before Kafka 4.4, lookup_history
other brokers, and clients        surroundings
"""
