"""Decides what waits for brokers, and where gated requests go.

`gate` takes the requests and responses, and `purgatory` holds whatever waits. `reads` and `writes` have the rules.
"""
