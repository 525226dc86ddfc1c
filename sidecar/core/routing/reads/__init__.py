"""Metadata never goes back: chooses the broker for each gated read, and holds the read until there is one.

Read `sender` first, which owns a read until the read is sent or given up. Most reads need no decision, and take the
`fast_path`. Any other read takes these steps:

1. `requirements` copies the session's bound. While the controllers are down, `unresolved_writes` may relax the copy.
   Pipelined reads that cannot be routed get their copies ahead of their turn (`shared_bounds`).
2. The safety rule: `decide` chooses among the `channels` to brokers that satisfy the bound. For speed, `slow_brokers`
   and `busy_channels` may find a quicker choice worth a short wait, or a longer one during `saturation`.
3. Without such a broker, the read waits in the purgatory (`held_reads`), and each wake-up repeats step 2.
4. At its deadline, `Sender.give_up` sends the read to a broker that may be behind (`fallback`), or fails the read.
   `Sender.expire_early` has the causes for giving up sooner. `timeouts` ends a wait that delays records (`stalls`).
5. `requirements` adds what the response shows to the session's bound. Before that, `position_waits` and
   `topic_creation` may hold the response.

A hold ends with an `exchanges.actions.Outcome`, which is a label in the metrics. A new outcome that fails a read also
needs words in `exchanges.recent_words`, an initial zero in `net.admin.metrics`, and a place in
docs/reference/metrics.md and in the alerts of deploy/monitoring. For a read that is sent, `/recent` shows the routing
decision instead of the outcome.

`token_requests` serves the route `/token`, and `prevented_reads` only counts.
"""
