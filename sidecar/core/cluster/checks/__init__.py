"""Checks: harmless requests whose responses show that a broker has a change. `routing.writes` sends them.

`write_checks` has the checks for each kind of write, and `topic_checks` the requests about partitions. `known_topics`
finds the new topics in a Metadata response, whose leaders have to be checked; `topic_matching` passes over the others.
"""
