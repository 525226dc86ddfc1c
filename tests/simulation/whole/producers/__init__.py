"""Seeds from 3 000 000 000 on: busy producers through the sidecar, each beside two controls with the same plan.

One control connects directly, and the other through a plain relay.

world.py    draws the weather, and runs the rest on the sockets of `tests.simulation.whole.tcp`
plans.py    draws what a producer sends, and how it ends
producer.py follows a plan, and records what it meets
relay.py    passes bytes on, and stands still whenever the sidecar does
brokers.py  takes time for records and reads, and keeps the partitions' logs
oracle.py   compares the twins; excuses.py says by how much they may differ
limits.py   pins the figures of the seeds that differ by more
bugs.py     patches that the oracle has to notice
"""
