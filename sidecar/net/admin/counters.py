"""Counters and histograms as plain numbers, cheap on the hot path; `metrics` exports them when scraped."""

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
"""Outcomes of a reload: applied, applied except for keys that need a restart, rejected."""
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
"""Why connections were closed and probes failed."""


class Counters(Traffic):
    """All counters and histograms of one sidecar; the relay keeps those of `Traffic`.

    Attributes:
        requests: by (API key, decision of `DECISIONS`), all but the plain ones.
        holds: by (API key, reason, outcome of `OUTCOMES`).
        given_up: by (node id, cause of `write_barrier.Cause`), responses to writes that did not wait for the broker.
        prevented: by API key, reads that were kept from their own broker while it lacked a change of the session.
        stamped_requests: reads that a broker has answered or refused, with the sidecar's ConsistencyState in them.
        tokens_read: responses to gated reads and metadata writes that carried a consistency token.
        consistency_errors: by `Rejection`, reads whose ConsistencyState a broker has refused.
        late_broker_seconds: of writes that a broker did not show yet, how long they were held until all did.
        probe_failures: by (node id, cause of `CAUSES`).
        opened: connections by side, including those closed since.
        closed: by (side, cause of `CAUSES`).
        dropped_bytes: by cause of `CAUSES`, requests that a client takes for delivered and its broker may lack.
        client_connections, clients_by_host: open connections of clients: all, and by IP address.
        broker_connections: open connections by node id, of clients and of the sidecar itself.
        request_seconds: by API key, latency of those not forwarded: the sum of `held_seconds`, `upstream_seconds`,
            `sidecar_seconds` and `head_of_line_seconds`.
        head_of_line_seconds: by API key, time that requests and responses waited behind earlier ones, if they did.
        reloads: by outcome of `RELOADS`.
        last_reload_refused: the files on disk were refused, and no reload has succeeded since.
        audit_events_lost: events that may be missing in the audit log.
        internal_errors: unexpected exceptions.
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
        """Counts the end of a client connection."""
        self.closed["client", cause] += 1
        self.client_connections -= 1
        self.clients_by_host[host] -= 1
        if not self.clients_by_host[host]:
            del self.clients_by_host[host]
