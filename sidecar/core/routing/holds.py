"""Held reads: gated reads that wait for a broker, each with a deadline and a reason.

`sidecar.core.routing.gate` decides which reads are held, and what happens at the deadline. Thousands may be held, and
every event asks which probes they wait for; so that is counted as they come, change and go.
"""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker, Channel, View
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

PROBE_FANOUT: Final = 3
"""How many brokers are probed for a read that any broker may answer: those with the highest positions."""


class _Needs(NamedTuple):
    """The probes that a read waits for; most held reads have the same.

    Attributes:
        own: the client's broker, if any broker may answer and only has to catch up; else None.
    """

    head: bool
    brokers: frozenset[NodeId]
    own: NodeId | None = None


@dataclass(eq=False, slots=True, kw_only=True)
class HeldRead:
    """A held read, always the first in the queue of its connection.

    Attributes:
        since_ms: since when it has been held.
        follows: the only channel that it may be sent on, behind an earlier read of its connection; None: any.
        is_visible: a broker's image has all that is required, but it is not known to be effective there.
    """

    exchange: Exchange
    bound: Bound
    follows: Channel | None
    why: WaitReason
    since_ms: float
    deadline_ms: float
    is_visible: bool = False

    def needs(self) -> _Needs:
        """Returns the probes that resolve its promises, and show when a broker that may answer has caught up."""
        promised, own = frozenset(self.bound.to_probe), self.exchange.connection.node_id
        if self.bound.head_promised:
            return _Needs(head=True, brokers=promised)
        if self.exchange.is_pinned:
            return _Needs(head=False, brokers=promised | {own})
        if self.follows is not None:
            return _Needs(head=False, brokers=promised | {self.follows.node_id})
        return _Needs(head=False, brokers=promised, own=own)


class Holds:
    """All held reads, the oldest first.

    Attributes:
        reads: by exchange.
        bytes: the total size of their requests.
    """

    def __init__(self) -> None:
        self.reads: dict[Exchange, HeldRead] = {}
        self.bytes = 0
        self._needs: dict[HeldRead, _Needs] = {}
        self._counts: Counter[_Needs] = Counter()

    def has_room(self, exchange: Exchange, settings: GateSettings) -> bool:
        """Returns whether the limits allow another read."""
        fits = self.bytes + len(exchange.request.payload) <= settings.held_bytes_max
        return fits and len(self.reads) < settings.held_requests_max

    def add(self, held: HeldRead) -> None:
        """Adds a read; requires `has_room`."""
        self.reads[held.exchange] = held
        self.bytes += len(held.exchange.request.payload)
        self._count(held)

    def remove(self, exchange: Exchange) -> HeldRead:
        """Removes a read; if it is held again, it captures a new bound."""
        held = self.reads.pop(exchange)
        self.bytes -= len(exchange.request.payload)
        self._discount(held)
        exchange.bound = None
        return held

    def update(self, held: HeldRead, bound: Bound, follows: Channel | None, *, is_visible: bool) -> None:
        """A read was decided upon again, and stays held."""
        held.bound, held.follows, held.is_visible = bound, follows, is_visible
        self._count(held)

    def update_bounds(self, update: Callable[[Bound], None]) -> None:
        """Applies what was learned of the cluster to the bounds of all reads."""
        for held in self.reads.values():
            update(held.bound)
            self._count(held)

    # Probes

    def _count(self, held: HeldRead) -> None:
        if (needs := held.needs()) != self._needs.get(held):
            self._discount(held)
            self._needs[held] = needs
            self._counts[needs] += 1

    def _discount(self, held: HeldRead) -> None:
        if (needs := self._needs.pop(held, None)) is not None:
            self._counts[needs] -= 1
            if not self._counts[needs]:
                del self._counts[needs]

    @property
    def awaits_head(self) -> bool:
        """Whether a read waits for the head."""
        return bool(self.reads) and any(needs.head for needs in self._counts)

    def to_probe(self, view: View) -> set[NodeId]:
        """Returns the brokers whose positions reads wait for."""
        node_ids: set[NodeId] = set()
        if not self.reads:
            return node_ids
        ranks = {node_id: -broker.visible for node_id, broker in view.brokers.items() if broker.up}
        highest = sorted(ranks, key=lambda node_id: (ranks[node_id], node_id))[:PROBE_FANOUT]
        for _, brokers, own in self._counts:
            node_ids |= brokers
            if own is not None:
                # Of brokers at the same position, the client's own comes first.
                is_tied = own in ranks and own not in highest and ranks[own] == ranks[highest[-1]]
                node_ids.update([*highest[:-1], own] if is_tied else highest)
        return node_ids

    # Deadlines

    def due(self, now_ms: float) -> list[HeldRead]:
        """Returns the reads whose deadline has passed."""
        return [held for held in self.reads.values() if held.deadline_ms <= now_ms]

    def wakeup_ms(self) -> float:
        """Returns the next deadline."""
        return min((held.deadline_ms for held in self.reads.values()), default=float("inf"))


def reason(exchange: Exchange, bound: Bound, broker: Broker | None) -> WaitReason:
    """Returns what a read waits for; ``broker`` is the client's own."""
    if bound.client_token_since:
        return WaitReason.CLIENT_STATE
    if bound.head_promised:
        return bound.head_why
    if exchange.connection.upstream is None and exchange.is_pinned:
        return WaitReason.CONNECTING
    if bound.to_probe:
        return WaitReason.EARLIER_READ
    visible = (
        broker is not None and not broker.lists_no_brokers and broker.visible >= max(bound.visible, bound.effective)
    )
    return WaitReason.NOT_EFFECTIVE if visible else WaitReason.BROKER_BEHIND


def explain(held: HeldRead, now_ms: float) -> str:
    """Returns why a read timed out, as a clause for log and response."""
    waited = f"within {now_ms - held.exchange.eligible_ms:.0f} ms"
    if held.bound.unreachable:
        return f"the client requires metadata offset {held.bound.client_token}, which is above the head of the log"
    if held.bound.head_promised:
        return f"the head of the metadata log could not be confirmed {waited}"
    if held.is_visible:
        return f"on no broker was the session's last change in effect {waited}"
    return f"no broker had caught up with the session {waited}"
