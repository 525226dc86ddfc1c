"""Splits the latency of each request: held, with a broker, queued behind earlier requests, or in the sidecar itself."""

from typing import Final

from tidegate.sidecar.core.exchanges.actions import Released
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.net.admin.counters import Counters

_ROUNDING_MS: Final = 0.001
"""Tolerance for rounding errors in differences of timestamps."""


class Timings:
    """Records latencies in the histograms of `Counters`."""

    def __init__(self, counters: Counters) -> None:
        self._counters = counters

    def forwarded(self, exchange: Exchange, now_ms: float) -> None:
        """Records a response delivered unread or on the fast path: all of its latency was the broker's."""
        self._counters.forwarded_seconds[exchange.request.api_key].observe((now_ms - exchange.arrived_ms) / 1000)

    def delivered(self, exchange: Exchange, now_ms: float) -> None:
        """Records any other response that was delivered."""
        counters, api_key = self._counters, exchange.request.api_key
        took_ms = now_ms - exchange.arrived_ms
        counters.request_seconds[api_key].observe(took_ms / 1000)
        in_line_ms = exchange.queued_ms
        if exchange.blocked_since_ms:
            in_line_ms += now_ms - exchange.blocked_since_ms
        if in_line_ms > _ROUNDING_MS:
            counters.head_of_line_seconds[api_key].observe(in_line_ms / 1000)
        own_ms = took_ms - in_line_ms - exchange.held_or_upstream_ms
        counters.sidecar_seconds[api_key].observe(max(0.0, own_ms) / 1000)

    def response_received(self, exchange: Exchange, now_ms: float) -> None:
        """Records the arrival of a response, which may have to wait for earlier ones."""
        exchange.blocked_since_ms = 0.0 if exchange.connection.is_next(exchange) else now_ms

    def upstream(self, exchange: Exchange, took_ms: float) -> None:
        """Records the time that a request spent with a broker, with or without a response."""
        exchange.held_or_upstream_ms += took_ms
        self._counters.upstream_seconds[exchange.request.api_key].observe(took_ms / 1000)

    def released(self, action: Released) -> None:
        """Records the end of a hold."""
        exchange, api_key = action.exchange, action.exchange.request.api_key
        self._counters.holds[api_key, action.why, action.outcome] += 1
        self._counters.held_seconds[api_key].observe(action.held_ms / 1000)
        if action.late_ms:
            self._counters.late_broker_seconds.observe(action.late_ms / 1000)
        exchange.held_or_upstream_ms += action.held_ms
        if exchange.blocked_since_ms:
            # The response to a write was held itself, before it waited for others.
            exchange.blocked_since_ms += action.held_ms


def note_queued(exchange: Exchange, sent_ms: float) -> None:
    """Sets the time that a request was queued behind earlier ones, neither held nor with a broker."""
    exchange.queued_ms = max(0.0, sent_ms - exchange.arrived_ms - exchange.held_or_upstream_ms)
