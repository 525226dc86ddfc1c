"""Decides what waits for brokers, and where gated requests go.

`gate` takes the requests and responses, and `purgatory` holds whatever waits. `reads` and `writes` have the rules.
`cluster_updates` wakes the waits when a broker or the head changes. `held_responses` has what all held responses share,
and `settings` the configured limits. `bootstrap_port` chooses the broker of a client that has named none.
"""
