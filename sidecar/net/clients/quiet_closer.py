"""Closes each client connection for an upgrade at a moment when the client loses least, and never over a change.

    served     the connection is closed once it is quiet, so that no request is cut
    stopped    no further request is forwarded; the connection is closed once the earlier requests have their responses

A stopped client may leave while its requests are held. If that is a quick exit, the requests are forwarded at once.
After a longer wait, the client has timed out and repeats its metadata write elsewhere, so the write is dropped. Its
commits are still forwarded, and so are its records, for as long as `core.exchanges.backlog` allows.

`hand_over` decides how long each step may take. This module knows neither ports nor deadlines.
"""

import asyncio
import math
from collections.abc import Iterable
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.software import Software
from tidegate.sidecar.net.clients.postponement import unacknowledged_change
from tidegate.sidecar.net.closing import unread_bytes
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle
from tidegate.sidecar.net.tcp import has_left

QUIET_S: Final = 0.1
"""A connection is quiet if nothing but a Fetch has been in flight for so long."""
KAFKA_PYTHON_QUIET_S: Final = 0.4
"""kafka-python discards a response that it reads together with the close, and then writes those records again.
A busy Python process can take longer than `QUIET_S` to read a response."""
TIMED_OUT_MS: Final = 1000.0
"""A client that leaves before its request has waited so long has not timed out, and repeats nothing."""
_WATCH_S: Final = 0.05


class _Silence(NamedTuple):
    """Since when a connection has been idle, and how much its client had sent by then."""

    since_s: float
    received_bytes: int


class QuietCloser:
    """The client connections during one upgrade. Call `resume` after each pause, whatever the outcome."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._now_s = asyncio.get_running_loop().time
        self._silences: dict[ClientHandle, _Silence] = {}
        # The clients whose further requests are held back, each with its usual limit of requests in flight.
        self._held: dict[ClientHandle, int] = {}
        # Since when input of these clients has waited. Their sockets are not read, so only a timer notices that.
        self._waiting_since_ms: dict[ClientHandle, float] = {}
        self._watching: asyncio.TimerHandle | None = None
        # The clients that have had a change in flight during the pause.
        self._writers: set[ClientHandle] = set()

    def stop(self, clients: Iterable[ClientHandle]) -> None:
        """Forwards no further requests of these clients.

        A client is held instead of drained, for two reasons. A drain cannot be undone if the broker turns out to be
        slow. A drain also reads on while a request is incomplete, which is nearly always so with a busy producer.
        Records with `acks=0` are not held, because they have to be delivered in any case. A new client is not held
        either, because its first request may have such records.
        """
        for client in clients:
            if client.sent_acks_zero or client.first_request_id is None:
                client.drain("drained")
            elif client not in self._held and client.is_open and not has_left(client.transport):
                self._held[client] = client.connection.in_flight_max
                client.connection.in_flight_max = 0
                # The relay asks the connection for its limit only while the connection has exchanges.
                client.connection.track_all_exchanges()
                client.update_reading()
        if self._held and self._watching is None:
            self._watch()

    def _watch(self) -> None:
        self._release_departed()
        self._watching = asyncio.get_running_loop().call_later(_WATCH_S, self._watch) if self._held else None

    def _release_departed(self) -> None:
        """Notes which held clients have input waiting, and ends the hold of those that have left."""
        now_ms = self._driver.now_ms()
        for client in list(self._held):
            if not (client.is_open and (client.half_read or unread_bytes(client.transport))):
                continue
            if client not in self._waiting_since_ms:
                self._waiting_since_ms[client] = now_ms
                # The input may have arrived just after the previous look.
                client.review_backlog(now_ms - _WATCH_S * 1000)
            waited_ms = now_ms - self._waiting_since_ms[client]
            if not has_left(client.transport):
                continue
            if waited_ms > TIMED_OUT_MS:
                # A client that gets no responses has its gated requests dropped, and all others forwarded.
                self._close(client, "client_closed")
            else:
                self._restore_limit(client)
                client.update_reading()

    def close_quiet(self) -> None:
        """Closes the connections that have been idle at every call for `QUIET_S`."""
        self._release_departed()
        now_s = self._now_s()
        for client in self._driver.clients:
            if client.closing() or client.gets_no_responses:
                continue
            if unacknowledged_change(client) is not None:
                self._writers.add(client)
            silence = self._silences.get(client)
            if not self._is_idle(client):
                self._silences.pop(client, None)
            elif silence is None or silence.received_bytes != client.relay.received_bytes:
                self._silences[client] = _Silence(now_s, client.relay.received_bytes)
            elif now_s >= silence.since_s + _quiet_s(client):
                self._close(client, "drained")

    @property
    def has_writers(self) -> bool:
        """Whether a client with a change during the pause still waits for a response, or for time to read it."""
        return any(
            unacknowledged_change(client) is not None or (client in self._writers and client in self._silences)
            for client in self._driver.clients
            if not (client.closing() or client.gets_no_responses)
        )

    def close_all(self) -> None:
        """Closes the connections whatever is in flight, except for a change."""
        for client in self._driver.clients:
            if unacknowledged_change(client) is None:
                self._close(client, "shutdown")

    def resume(self) -> None:
        """Forwards the requests of the held clients again."""
        if self._watching is not None:
            self._watching.cancel()
            self._watching = None
        self._release_departed()
        self._silences.clear()
        self._writers.clear()
        for client in list(self._held):
            self._restore_limit(client)
            client.update_reading()

    def _close(self, client: ClientHandle, cause: str) -> None:
        # The ending may have to forward input that the client will not send again, so lift the hold first.
        was_held = self._restore_limit(client)
        client.close(cause)
        if was_held:
            client.update_reading()

    def _restore_limit(self, client: ClientHandle) -> bool:
        if client not in self._held:
            return False
        client.connection.in_flight_max = self._held.pop(client)
        self._waiting_since_ms.pop(client, None)
        return True

    def _is_idle(self, client: ClientHandle) -> bool:
        if oldest_request_ms(client) < math.inf or client.relay.suspended:
            return False
        if client in self._held:
            return True
        # A draining client's socket is no longer read, so unread input would never leave it.
        return not (client.half_read or (client.is_open and unread_bytes(client.transport)))


def _quiet_s(client: ClientHandle) -> float:
    return KAFKA_PYTHON_QUIET_S if client.software is Software.KAFKA_PYTHON else QUIET_S


def oldest_request_ms(client: ClientHandle) -> float:
    """Returns when the oldest request in flight arrived; infinite if there is none.

    A Fetch does not count, because it may wait seconds for records, and is repeated at no cost.
    """
    exchanges = client.connection.track_all_exchanges()
    return min((each.arrived_ms for each in exchanges if each.request.api_key != ApiKey.FETCH), default=math.inf)
