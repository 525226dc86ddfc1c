"""Checks whether new connections to each broker would work. The sidecar's probes cannot tell, because they keep their
connections open.

The results are only reported. No routing decision, port or open connection depends on them. `broker_health` is told
about new connections, and has two parts. `trials` investigates new connections that fail, and `certificates` warns of
broker certificates that expire.

`offered_secrets` is the exception, because it does more than report. It tests the secret of a later client, and can
replace a secret that the sidecar has taken from an earlier client.
"""
