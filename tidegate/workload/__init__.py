"""The workload of `tidegate demo` and `tidegate verify`: makes a change, and reads it back at every broker.

changes  the writes, and the reads and uses that must reflect them
client   a minimal Kafka client
route    one way to the brokers, directly or through a sidecar: sends the requests, and counts their results
counts   the counters of a route
table    the table that compares the routes

Each command decides which changes are made, and when.
"""
