"""Finds out what a new client would meet at each broker, which the probes cannot see on their old connections.

Only reports: no route, port or open connection depends on the result. `broker_health` hears of connections, and has two
parts: `trials` for new connections that fail, and `certificates` for the brokers' certificates that end.
Trials that log in wait in `login_turns`.

`offered_secrets` is the exception: its trial has a later client's secret, which replaces a borrowed one if it works.
"""
