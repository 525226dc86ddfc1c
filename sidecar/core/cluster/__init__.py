"""The state of the cluster: the brokers' metadata positions, the head of the metadata log, and when to probe.

`state` takes the events, and keeps positions and head; `membership` has the brokers, `probes` says when to ask them,
`lateness` how far they are behind, and `guarantee` what all that means for users. Knows nothing of clients.
"""
