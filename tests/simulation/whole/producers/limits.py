"""The seeds that meet a limit which the manual states. A test checks that each sentence is in the manual."""

SLOW_REFRESH = (
    "If the producer exits without a flush, the broker can append more of its records after those of the next producer"
)
LARGE_BATCHES = (
    "If the producer sends large batches over a slow network, the read also waits for the batches that are on their way"
)
BEHIND_BACKLOG = (
    "If the sidecar has to repeat the request on the producer's own connection, it waits behind the producer's backlog"
)
ACKS_ZERO = "If a connection has carried records with `acks=0`, the sidecar discards none of its requests"
LIMITS = {
    68: (SLOW_REFRESH, {("order", "producer-3"): 147}),
    168: (LARGE_BATCHES, {("silence", "producer-0"): 0.56}),
    224: (ACKS_ZERO, {("order", "producer-1"): 5}),
    246: (BEHIND_BACKLOG, {("silence", "producer-2"): 0.81}),
    297: (LARGE_BATCHES, {("silence", "producer-0"): 0.56}),
    328: (BEHIND_BACKLOG, {("silence", "producer-1"): 1.49, ("duplicates", "producer-1"): 88}),
}
"""By seed, counted from `PRODUCERS_FROM`: the manual's sentence, and the figure of each `Fault`."""
