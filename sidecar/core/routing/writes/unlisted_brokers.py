"""Lets a client read the response to its write before the client learns that the write's broker is no longer listed.

When a Metadata response omits a broker, librdkafka closes its connection to that broker, and fails the calls in flight
there. A direct client has had its response long before, but a held response is still in flight as the client sees it.
So such a Metadata response ends the hold, and leaves `READ_MS` after the write's response.

Only the client id tells that two connections belong to one client.
"""

from collections.abc import Callable
from itertools import chain

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, is_bootstrap
from tidegate.sidecar.core.cluster.view import View
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.purgatory import NOTHING, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.writes.write_barrier import READ_MS, WriteBarrier


def writers_beside(barrier: WriteBarrier, read: Exchange, now_ms: float) -> list[ClientConnection]:
    """Returns the other connections of a Metadata request's client on which the response to a write may be unread."""
    if read.request.api_key != ApiKey.METADATA:
        return []
    writes = chain(barrier.writes, barrier.just_released(now_ms))
    connections = dict.fromkeys(each.connection for each in writes if each.request.client_id == read.request.client_id)
    return [each for each in connections if each is not read.connection and not is_bootstrap(each.node_id)]


def delay_for_writers(
    barrier: WriteBarrier, read: Exchange, listed: frozenset[NodeId], go_on: Callable[[], None]
) -> bool:
    """Releases the client's writes at the brokers that a Metadata response omits, and delays that response.

    Args:
        listed: the brokers in the response.
        go_on: handles the response after the delay.

    Returns:
        False if there is no such write, so that the caller has to handle the response now.
    """
    purgatory = barrier.purgatory
    writers = [each for each in writers_beside(barrier, read, purgatory.turn.now_ms) if each.node_id not in listed]
    for connection in writers:
        for held in barrier.of(connection):
            purgatory.call(held, held.on_stall)
    return bool(writers) and purgatory.add(_Delay(purgatory, read, go_on), NOTHING)


class _Delay(DelayedOperation):
    """The read counts as unanswered meanwhile, so the delay is removed if the read is sent again."""

    def __init__(self, purgatory: Purgatory, read: Exchange, go_on: Callable[[], None]) -> None:
        now_ms = purgatory.turn.now_ms
        super().__init__(now_ms, now_ms + READ_MS, exchange=read)
        self._purgatory = purgatory
        self._go_on = go_on

    def try_complete(self, woken_by: View) -> None:
        """Waits on, because only time ends the delay."""

    def on_expiration(self) -> None:
        """Has the response handled."""
        self._purgatory.complete(self, Outcome.PROVEN)
        self._go_on()

    def on_reset(self) -> None:
        """Discards the offset in the response's header, which belongs to the former log."""
        if self.exchange is not None:
            self.exchange.token = UNKNOWN_OFFSET
