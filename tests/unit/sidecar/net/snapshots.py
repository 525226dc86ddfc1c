"""Everything that the events on a `OneConnection` have led to, for comparing two ways of handling the same events."""

from copy import copy
from typing import Any, Final

from tests.unit.sidecar.net.clients.scene import OneConnection
from tidegate.sidecar.core.exchanges.head_of_line import waits_for_another_broker
from tidegate.sidecar.net.admin.counters import Counters, Histogram
from tidegate.sidecar.net.traffic import Traffic

NOT_COMPARED: Final = frozenset({*dir(Traffic()), "dropped_bytes"})
"""The amount of data received after a close may differ; for the others see `_counted`."""


def snapshot(scene: OneConnection) -> dict[str, object]:
    """Returns the observable behaviour, and the state that determines future decisions."""
    client = scene.client
    connection = client.connection
    counters = scene.driver.counters
    closing = client.closing()
    return {
        "to the client": bytes(scene.transport.written),
        "to its broker": [bytes(socket.written) for socket in scene.broker_transports],
        "was answered": closing or client.relay.has_responded,
        "to others": scene.routed,
        "ends": closing,
        "client paused": closing or scene.transport.paused,
        "broker paused": closing or [socket.paused for socket in scene.broker_transports],
        "in flight": connection.in_flight,
        "waiting bytes": connection.waiting_bytes,
        "upstream": len(connection.upstream_in_flight) + connection.relayed.count,
        "has room": closing or connection.room() > 0,
        "only waits": connection.only_reads_wait,
        "waits for another broker": waits_for_another_broker(connection),
        "loads": {node_id: load.in_flight for node_id, load in scene.driver.core.cluster.loads.items()},
        "sessions": [(session.name, _fields(session.bound)) for session in scene.driver.core.sessions],
        "view": scene.driver.core.cluster.view,
        "probes": scene.probes,
        "counters": _counted(counters),
    }


def _fields(value: Any) -> dict[str, object]:
    return {name: copy(getattr(value, name)) for name in value.__slots__}


def _counted(counters: Counters) -> dict[str, object]:
    """Returns the exported counters; it must not matter whether a response was forwarded or read."""
    told: dict[str, Any] = {name: value for name, value in vars(counters).items() if name not in NOT_COMPARED}
    told["bytes_out"] = counters.client_bytes_out, counters.broker_bytes_out
    told["relayed"] = {key: count.value for key, count in counters.relayed_requests.items()}
    for name in ("request_seconds", "upstream_seconds", "sidecar_seconds"):
        told[name] = {}
        for api_key in {*getattr(counters, name), *counters.forwarded_seconds}:
            found = told[name][api_key] = Histogram()
            if api_key in (own := getattr(counters, name)):
                found.add(own[api_key])
            if api_key in counters.forwarded_seconds:
                passed = counters.forwarded_seconds[api_key]
                found.observe_zeros(sum(passed.counts)) if name == "sidecar_seconds" else found.add(passed)
    return {name: _plain(value) for name, value in told.items()}


def _plain(value: Any) -> object:
    if isinstance(value, dict):
        return {key: _plain(each) for key, each in value.items() if _plain(each)}
    if isinstance(value, Histogram):
        return [*value.counts, round(value.total, 6)]
    return value
