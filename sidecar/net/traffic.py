"""The counters that the relay updates for every request; `sidecar.net.admin.counters` has all others.

An attribute of a Python object costs more than the framing of a request, so Cython compiles these classes with the
declarations in ``traffic.pxd`` (`tidegate.builds`).
"""

from collections import defaultdict
from itertools import accumulate
from typing import Final

from tidegate.codec.skipper import Skipper

BUCKETS: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the histogram buckets, in seconds."""

# These are C values in the compiled build.
_BOUNDS = (*BUCKETS, float("inf"))


class Histogram:
    """A histogram over `BUCKETS`, with a last bucket that has no upper bound."""

    def __init__(self) -> None:
        self.counts = [0 for _ in _BOUNDS]
        self.total = 0.0

    def observe(self, seconds: float) -> None:
        """Adds an observation."""
        bucket = 0
        while seconds > _BOUNDS[bucket]:
            bucket += 1
        self.counts[bucket] += 1
        self.total += seconds

    def observe_zeros(self, times: int) -> None:
        """Adds observations of 0 s."""
        self.counts[0] += times

    def add(self, other: "Histogram") -> None:
        """Adds the observations of another histogram."""
        self.counts = [ours + theirs for ours, theirs in zip(self.counts, other.counts, strict=True)]
        self.total += other.total

    def cumulative(self) -> list[int]:
        """Returns the cumulative counts, as Prometheus expects them."""
        return list(accumulate(self.counts))


class Count:
    """A counter that can be looked up once and kept."""

    def __init__(self) -> None:
        self.value = 0


class Traffic:
    """What all relays of a sidecar count.

    Attributes:
        client_bytes_in, client_bytes_out, broker_bytes_in, broker_bytes_out: bytes on client connections, and on their
            upstream connections.
        relayed_requests: by (API key, decision "plain" or "silent").
        forwarded_seconds: by API key, latency of requests whose responses were forwarded unread or on the fast path:
            the broker's time alone.
        skipper: for responses that have arrived whole; one for all stays in the processor's cache.
    """

    def __init__(self) -> None:
        self.client_bytes_in = self.client_bytes_out = self.broker_bytes_in = self.broker_bytes_out = 0
        self.relayed_requests: defaultdict[tuple[int, str], Count] = defaultdict(Count)
        self.forwarded_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.skipper = Skipper()
