"""Closes the client connections for an upgrade of the sidecar, if possible while they are idle. A connection is never
closed while its client waits for the response to a *change*, which is a request that changes state at the broker,
such as Produce or CreateTopics.

A client is in one of two states:

    served     The connection is closed once it has been idle for a while, so that no request is interrupted.
    stopped    No further request is forwarded. The connection is closed once the earlier requests have their responses.

A stopped client may disconnect while its requests are held back. If it disconnects quickly, the requests are forwarded
at once. After a longer wait, the client has timed out and repeats its metadata write elsewhere, so the write is
dropped. Its commits are still forwarded. Its records are forwarded for as long as `core.exchanges.backlog` allows.

`hand_over` decides how long each step may take. This module knows nothing about ports or deadlines.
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
"""A connection is closed after it has been idle for this long. A Fetch in flight counts as idle."""
KAFKA_PYTHON_QUIET_S: Final = 0.4
"""Replaces `QUIET_S` for kafka-python, because a busy Python process can take longer to read a response.

kafka-python discards a response that it reads together with the close, and then sends the records again.
"""
TIMED_OUT_MS: Final = 1000.0
"""A client that disconnects before its request has waited this long has not timed out, and will not repeat the
request.
"""
_WATCH_S: Final = 0.05


class _Silence(NamedTuple):
    """The time at which a connection became idle, and the number of bytes that its client had sent by then."""

    since_s: float
    received_bytes: int


class QuietCloser:
    """Closes the client connections during one upgrade. It can also *stop* a client, which means that the client's new
    requests wait in the sidecar and are not forwarded.

    Call `resume` after each attempt to close the connections, whether or not the attempt has succeeded.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._now_s = asyncio.get_running_loop().time
        self._silences: dict[ClientHandle, _Silence] = {}
        # The clients whose further requests are held back, each with its original limit of requests in flight.
        self._held: dict[ClientHandle, int] = {}
        # Since when the input of each held client has been waiting. These sockets are not read, so only a timer notices
        # the input.
        self._waiting_since_ms: dict[ClientHandle, float] = {}
        self._watching: asyncio.TimerHandle | None = None
        # The clients that have had a change in flight during the pause.
        self._writers: set[ClientHandle] = set()

    def stop(self, clients: Iterable[ClientHandle]) -> None:
        """Stops forwarding new requests from the given clients.

        A client's requests are held back, and the client is not drained, for two reasons. A drain cannot be undone if
        the broker turns out to be slow. A drain also keeps reading while a request is incomplete, which is nearly
        always the case with a busy producer.

        Two kinds of clients are drained instead. A producer with `acks=0` is drained, because its records have to be
        delivered in any case. A new client is drained, because its first request may contain records with `acks=0`.
        """
        for client in clients:
            if client.sent_acks_zero or client.first_request_id is None:
                client.drain("drained")
            elif client not in self._held and client.is_open and not has_left(client.transport):
                self._held[client] = client.connection.in_flight_max
                client.connection.in_flight_max = 0
                # The relay reads the connection's limit only while the connection has an `Exchange`.
                client.connection.track_all_exchanges()
                client.update_reading()
        if self._held and self._watching is None:
            self._watch()

    def _watch(self) -> None:
        self._release_departed()
        self._watching = asyncio.get_running_loop().call_later(_WATCH_S, self._watch) if self._held else None

    def _release_departed(self) -> None:
        """Finds the stopped clients that have disconnected, and forwards their waiting requests. If a client has waited
        so long that it has timed out, its metadata reads and writes are dropped instead.

        It also records since when the input of each stopped client has been waiting.
        """
        now_ms = self._driver.now_ms()
        for client in list(self._held):
            if not (client.is_open and (client.half_read or unread_bytes(client.transport))):
                continue
            if client not in self._waiting_since_ms:
                self._waiting_since_ms[client] = now_ms
                # The input may have arrived just after the previous check.
                client.review_backlog(now_ms - _WATCH_S * 1000)
            waited_ms = now_ms - self._waiting_since_ms[client]
            if not has_left(client.transport):
                continue
            if waited_ms > TIMED_OUT_MS:
                # Once the client gets no responses, its gated requests are dropped, and all its other requests are
                # forwarded.
                self._close(client, "client_closed")
            else:
                self._restore_limit(client)
                client.update_reading()

    def close_quiet(self) -> None:
        """Closes the connections that have been idle for long enough, usually `QUIET_S`. Call this repeatedly."""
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
        """Whether any client still waits for the response to a change, or still needs time to read that response."""
        return any(
            unacknowledged_change(client) is not None or (client in self._writers and client in self._silences)
            for client in self._driver.clients
            if not (client.closing() or client.gets_no_responses)
        )

    def close_all(self) -> None:
        """Closes all client connections, even busy ones, except where the client waits for the response to a change."""
        for client in self._driver.clients:
            if unacknowledged_change(client) is None:
                self._close(client, "shutdown")

    def resume(self) -> None:
        """Undoes `stop`, so that the requests of the clients that are still open are forwarded again.

        Clients that `stop` has drained are not resumed.
        """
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
        # The close may have to forward input that the client will not send again, so restore the limit first.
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
        # The socket of a draining client is no longer read, so its unread input must not count as activity.
        return not (client.half_read or (client.is_open and unread_bytes(client.transport)))


def _quiet_s(client: ClientHandle) -> float:
    return KAFKA_PYTHON_QUIET_S if client.connection.software is Software.KAFKA_PYTHON else QUIET_S


def oldest_request_ms(client: ClientHandle) -> float:
    """Returns the arrival time of the client's oldest request in flight, or infinity if there is none.

    A Fetch does not count, because it may wait seconds for records, and the client can repeat it without harm.
    """
    exchanges = client.connection.track_all_exchanges()
    return min((each.arrived_ms for each in exchanges if each.request.api_key != ApiKey.FETCH), default=math.inf)
