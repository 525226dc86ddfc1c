"""The seeds that meet a limit which the manual states. A test checks that each sentence is in the manual."""

SLOW_REFRESH = (
    "If the producer exits without a flush, the broker can append more of its records after those of the next producer"
)
LARGE_BATCHES = (
    "If the producer sends large batches over a slow network, the read also waits for the batches that are on their way"
)
LIMITS = {
    68: (SLOW_REFRESH, {("order", "producer-3"): 147}),
    168: (LARGE_BATCHES, {("silence", "producer-0"): 0.56}),
    297: (LARGE_BATCHES, {("silence", "producer-0"): 0.56}),
}
"""By seed, counted from `PRODUCERS_FROM`: the manual's sentence, and the figure of each `Fault`."""
