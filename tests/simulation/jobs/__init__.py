"""Whole jobs through the core with the product's settings: suites, provisioning and audits, beside running clients.

The simulation in the folder above has faults, and runs for half a second. This one has only late brokers, runs for
minutes, and its requests are real messages with names in them. It judges whether uses are safe, and waits frugal.
"""
