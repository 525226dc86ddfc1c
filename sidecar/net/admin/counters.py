"""Counters and histograms as plain numbers, cheap on the hot path; `metrics` exports them when scraped."""

from bisect import bisect_left
from collections import Counter, defaultdict
from itertools import accumulate
from typing import Final

BUCKETS: Final = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)
"""Upper bounds of the histogram buckets, in seconds."""

SIDES: Final = ("client", "broker")
DECISIONS: Final = frozenset({"plain", "silent", "write", "forward", "route", "hold", "unproven", "local"})
OUTCOMES: Final = frozenset({"proven", "freshest", "stale", "error", "close", "stalled", "given_up", "client_left"})
RELOADS: Final = frozenset({"done", "needs_restart", "refused"})
"""Outcomes of a reload: applied, applied except for keys that need a restart, rejected."""
CAUSES: Final = frozenset(
    {
        # client connections, closed by the client or by the sidecar
        "client_closed", "client_reset", "truncated", "malformed", "oversized", "tls_hello", "tls_alert", "http",
        "plain", "unsupported_version", "too_many_connections", "too_many_held", "wait_timeout", "no_node_port",
        "setup_timeout", "drained", "shutdown",
        # client connections closed because of a broker
        "no_broker", "broker_closed", "broker_reset", "broker_left", "broker_malformed", "broker_unreachable",
        "broker_stalled",
        # connections to brokers
        "ours", "closed", "connect", "login", "negotiation", "protocol", "resolve", "timeout", "tls",
        "versions",
    }
)  # fmt: skip
"""Why connections were closed and probes failed."""


class Histogram:
    """A histogram over `BUCKETS`, with a last bucket that has no upper bound."""

    __slots__ = ("counts", "total")

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKETS) + 1)
        self.total = 0.0

    def observe(self, seconds: float) -> None:
        """Adds an observation."""
        self.counts[bisect_left(BUCKETS, seconds)] += 1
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


class Counters:
    """All counters and histograms of one sidecar.

    Attributes:
        plain_requests: by API key, requests with the decision "plain".
        requests: by (API key, decision of `DECISIONS`), all others.
        holds: by (API key, reason, outcome of `OUTCOMES`).
        given_up: by (node id, cause of `write_barrier.Cause`), responses to writes that did not wait for the broker.
        prevented: by API key, reads that were kept from their own broker while it lacked a change of the session.
        late_broker_seconds: of writes that a broker did not show yet, how long they were held until all did.
        probe_failures: by (node id, cause of `CAUSES`).
        opened: connections by side, including those closed since.
        closed: by (side, cause of `CAUSES`).
        client_bytes_in, client_bytes_out, broker_bytes_in, broker_bytes_out: bytes on client connections, and on their
            upstream connections.
        client_connections, clients_by_host: open connections of clients: all, and by IP address.
        broker_connections: open connections by node id, of clients and of the sidecar itself.
        forwarded_seconds: by API key, latency of requests whose responses were forwarded unread or on the fast path:
            the broker's time alone.
        request_seconds: by API key, latency of all other requests: the sum of `held_seconds`, `upstream_seconds`,
            `sidecar_seconds` and `head_of_line_seconds`.
        head_of_line_seconds: by API key, time that requests and responses waited behind earlier ones, if they did.
        reloads: by outcome of `RELOADS`.
        audit_events_lost: events that may be missing in the audit log.
        internal_errors: unexpected exceptions.
    """

    def __init__(self) -> None:
        self.plain_requests: defaultdict[int, int] = defaultdict(int)
        self.requests: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.holds: defaultdict[tuple[int, str, str], int] = defaultdict(int)
        self.given_up: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.prevented: defaultdict[int, int] = defaultdict(int)
        self.probe_failures: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.opened: defaultdict[str, int] = defaultdict(int)
        self.closed: defaultdict[tuple[str, str], int] = defaultdict(int)
        self.client_bytes_in = 0
        self.client_bytes_out = 0
        self.broker_bytes_in = 0
        self.broker_bytes_out = 0
        self.client_connections = 0
        self.clients_by_host: Counter[str] = Counter()
        self.broker_connections: defaultdict[int, int] = defaultdict(int)
        self.forwarded_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.request_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.held_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.upstream_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.sidecar_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.head_of_line_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.late_broker_seconds = Histogram()
        self.reloads: defaultdict[str, int] = defaultdict(int)
        self.audit_events_lost = 0
        self.internal_errors = 0

    def client_opened(self, host: str) -> None:
        """Counts a new client connection."""
        self.opened["client"] += 1
        self.client_connections += 1
        self.clients_by_host[host] += 1

    def client_closed(self, host: str, cause: str) -> None:
        """Counts the end of a client connection."""
        self.closed["client", cause] += 1
        self.client_connections -= 1
        self.clients_by_host[host] -= 1
        if not self.clients_by_host[host]:
            del self.clients_by_host[host]
