"""Stores the sidecar's counters and histograms as ordinary Python numbers, which are cheap to update for each request.
The module `metrics` exports them when Prometheus scrapes.
"""

from collections import Counter, defaultdict
from typing import Final

from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.net.traffic import BUCKETS as BUCKETS
from tidegate.sidecar.net.traffic import Histogram as Histogram
from tidegate.sidecar.net.traffic import Traffic

SIDES: Final = ("client", "broker")
DECISIONS: Final = frozenset({"plain", "silent", "write", "forward", "route", "hold", "unproven", "local"})
OUTCOMES: Final = frozenset(outcome.value for outcome in Outcome)
RELOADS: Final = frozenset({"done", "needs_restart", "refused"})
"""The outcomes of a configuration reload: applied, applied except for keys that need a restart, or rejected."""
CAUSES: Final = frozenset(
    {
        # client connections, closed by the client or by the sidecar
        "client_closed", "client_reset", "truncated", "malformed", "oversized", "tls_hello", "tls_alert", "http",
        "plain", "unsupported_version", "too_many_connections", "too_many_held", "wait_timeout", "no_node_port",
        "setup_timeout", "drained", "shutdown", "internal_error",
        # client connections closed because of a broker
        "no_broker", "broker_closed", "broker_reset", "broker_left", "broker_malformed", "broker_unreachable",
        "broker_stalled",
        # connections to brokers
        "ours", "closed", "connect", "login", "negotiation", "protocol", "resolve", "timeout", "tls",
        "versions", "other_cluster",
    }
)  # fmt: skip
"""The label values that say why a connection was closed or a probe failed."""


class Counters(Traffic):
    """All counters and histograms of one sidecar.

    The relay updates the counters that are inherited from `Traffic`.

    Attributes:
        requests: the number of requests for each API key and decision (see `DECISIONS`). Requests that the relay
            forwards by itself are counted in `relayed_requests` instead.
        holds: the number of waits of requests and responses for each API key, reason and outcome (see `OUTCOMES`).
        given_up: the number of write responses that were delivered without waiting for a broker, for each node id and
            `write_barrier.Cause`.
        prevented: for each API key, the number of reads that were kept from the client's broker while that broker
            lacked a change that the session had made.
        stamped_requests: the number of reads that carried the sidecar's ConsistencyState, and that a broker has
            answered or refused.
        tokens_read: the number of responses to gated reads and metadata writes that carried a consistency token.
        consistency_errors: for each `Rejection`, the number of reads whose ConsistencyState a broker has refused.
        late_broker_seconds: how long writes were held until they were visible at all brokers. It covers only writes
            that some broker did not have yet.
        probe_failures: the number of failed probes for each node id and cause (see `CAUSES`).
        opened: the number of opened connections for each side, including the connections that have closed since.
        closed: the number of closed connections for each side and cause (see `CAUSES`).
        dropped_bytes: for each cause (see `CAUSES`), the bytes of requests that a client considers delivered, but that
            may not have reached its broker.
        client_connections: the number of open client connections.
        clients_by_host: the number of open client connections for each IP address.
        broker_connections: the number of open connections to each broker, both for clients and for the sidecar itself.
        request_seconds: for each API key, the latency of the requests that are not in `forwarded_seconds`. It is the
            sum of `held_seconds`, `upstream_seconds`, `sidecar_seconds` and `head_of_line_seconds`.
        head_of_line_seconds: for each API key, how long requests and responses waited behind earlier ones. It covers
            only those that did wait.
        reloads: the number of configuration reloads for each outcome (see `RELOADS`).
        last_reload_refused: whether the files on disk were refused, and no reload has succeeded since.
        audit_events_lost: the number of events that may be missing in the audit log.
        internal_errors: the number of unexpected exceptions.
    """

    def __init__(self) -> None:
        super().__init__()
        self.requests: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.holds: defaultdict[tuple[int, str, str], int] = defaultdict(int)
        self.given_up: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.prevented: defaultdict[int, int] = defaultdict(int)
        self.stamped_requests = 0
        self.tokens_read = 0
        self.consistency_errors: defaultdict[Rejection, int] = defaultdict(int)
        self.probe_failures: defaultdict[tuple[int, str], int] = defaultdict(int)
        self.opened: defaultdict[str, int] = defaultdict(int)
        self.closed: defaultdict[tuple[str, str], int] = defaultdict(int)
        self.dropped_bytes: defaultdict[str, int] = defaultdict(int)
        self.client_connections = 0
        self.clients_by_host: Counter[str] = Counter()
        self.broker_connections: defaultdict[int, int] = defaultdict(int)
        self.request_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.held_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.upstream_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.sidecar_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.head_of_line_seconds: defaultdict[int, Histogram] = defaultdict(Histogram)
        self.late_broker_seconds = Histogram()
        self.reloads: defaultdict[str, int] = defaultdict(int)
        self.last_reload_refused = False
        self.audit_events_lost = 0
        self.internal_errors = 0

    def client_opened(self, host: str) -> None:
        """Counts a new client connection."""
        self.opened["client"] += 1
        self.client_connections += 1
        self.clients_by_host[host] += 1

    def client_closed(self, host: str, cause: str) -> None:
        """Counts a client connection that has closed."""
        self.closed["client", cause] += 1
        self.client_connections -= 1
        self.clients_by_host[host] -= 1
        if not self.clients_by_host[host]:
            del self.clients_by_host[host]
