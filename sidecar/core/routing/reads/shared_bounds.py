"""Lets pipelined reads that only the client's own broker may answer wait for that broker together.

A read normally captures its bound when its turn comes. While other clients read at prompt brokers, each such bound is
newer than the last, so the waits at a late broker would add up under one deadline.

A read has to show what its session required when the read arrived, and what the earlier responses on its connection
show. The second part needs no bound if those are responses to reads on the same upstream connection, because a broker's
image never goes back. So any bound that was captured after the read's arrival will do.

At saturated brokers, other reads share too while they have to follow an earlier read on its channel. Otherwise each
would wait for the response ahead, and then queue on a busy channel. A read that may choose its broker starts afresh, so
the bounds of its followers cover all responses that have come from elsewhere.

The sharing ends with any other response that adds to the session (a write, a routed read, a coordinator's response),
with a read that is sent again (as for an auto-creation), and with a change of identity, of level or of the log.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.purgatory import Awaited, Purgatory
from tidegate.sidecar.core.sessions.bounds import Bound
from tidegate.sidecar.core.sessions.levels import required

BATCH_MS: Final = 100
"""Reads that arrive within this time share one bound, so a connection has few bounds however many reads it queues."""


@dataclass(frozen=True, slots=True)
class _Batch:
    """Queued reads up to the event ``last_arrived``, and a bound that was captured since."""

    began_ms: float
    last_arrived: Seq
    bound: Bound


class SharedBounds:
    """The bounds that were captured for queued reads ahead of their turn."""

    def __init__(self, purgatory: Purgatory) -> None:
        self._purgatory = purgatory
        self._batches: dict[ClientConnection, list[_Batch]] = {}

    def __iter__(self) -> Iterator[Bound]:
        return (batch.bound for batches in self._batches.values() for batch in batches)

    def update(self, read: Exchange, session: Bound) -> None:
        """Captures a bound for the newly queued reads of a connection, and resolves the promises of earlier bounds.

        Args:
            read: the first in the queue.
            session: the present bound of its session.
        """
        connection = read.connection
        batches = [batch for batch in self._batches.get(connection, ()) if batch.last_arrived >= read.arrived]
        last_arrived = connection.queued[-1].arrived
        if not batches or batches[-1].last_arrived < last_arrived:
            began_ms = self._purgatory.turn.now_ms
            if batches and began_ms < batches[-1].began_ms + BATCH_MS:
                began_ms = batches.pop().began_ms
            bound = required(self._purgatory.settings.level, session, last_arrived)
            batches.append(_Batch(began_ms, last_arrived, bound))
        for batch in batches:
            batch.bound.resolve(self._purgatory.cluster.view)
        self._batches[connection] = batches

    def copy_for(self, read: Exchange) -> Bound | None:
        """Returns a copy of the oldest bound that will do for a read; None if the read has to capture its own."""
        batches = self._batches.get(read.connection, ())
        return next((batch.bound.capture() for batch in batches if batch.last_arrived >= read.arrived), None)

    def with_promises(self, connection: ClientConnection, awaited: Awaited) -> Awaited:
        """Returns what a held read awaits, together with the probes that resolve the bounds of the reads behind it.

        A promise that is only resolved when its read's turn comes would yield a newer offset, and another wait.
        """
        for batch in self._batches.get(connection, ()):
            promised = batch.bound.to_probe
            needs_head = bool(batch.bound.head_promised)
            probes = awaited.probes
            awaited = awaited._replace(
                probes=probes._replace(head=probes.head or needs_head, brokers=probes.brokers | promised),
                next_head=awaited.next_head or needs_head,
                next_probe=awaited.next_probe | promised,
            )
        return awaited

    def end(self, connection: ClientConnection) -> None:
        """Discards the bounds of a connection, so that its queued reads get a new bound."""
        self._batches.pop(connection, None)

    def end_all(self) -> None:
        """Does the same for all connections."""
        self._batches.clear()
