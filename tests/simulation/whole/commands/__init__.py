"""Runs one command as `run -- COMMAND` does, and judges the exit code by what the brokers hold at that moment.

plans.py    draws a seed's cluster, the command's writes, and a fault
objects.py  the ACLs, quotas, users and config keys that a command writes
brokers.py  what these seeds add to the cluster
world.py    runs the command, and records the brokers' state
oracles.py  the verdict
bugs.py     patches that the oracles have to notice
"""
