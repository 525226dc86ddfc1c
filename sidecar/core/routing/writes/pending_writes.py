"""Writes that were acknowledged before they are in effect everywhere (`on_use`), and the requests that wait for them.

The writer does not wait; whoever uses metadata next does, at the broker where it is used. A *use* is a request that a
broker judges by its topics, ACLs or credentials: a login, offsets, a commit, joining a group, a first produce or fetch.
It waits until that broker acts upon all that any client of the sidecar has written before, and is then forwarded. If
that cannot be proven in time, it is forwarded all the same.

A connection that has produced, fetched or joined a group is *running*, and is never held here: the relay forwards its
requests without the core.
"""

from collections.abc import Iterable
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import NEVER, Seq
from tidegate.sidecar.core.cluster.view import Head, View
from tidegate.sidecar.core.exchanges.actions import Outcome, ResumeClient, WatchUses
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.routing.purgatory import NOTHING, DelayedOperation, Progress, Purgatory, awaited_at
from tidegate.sidecar.core.routing.writes.late_brokers import LateBrokers
from tidegate.sidecar.core.sessions.apis import SessionEffect, is_use
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

QUIET_MS: Final = 200
"""Brokers are probed for pending writes only when a use waits, or when no write has come for this long."""


class PendingWrites(DelayedOperation):
    """All such writes together. It waits until every live broker acts upon them, or ``wait_timeout_ms`` after the last.

    Attributes:
        bound: what a broker needs before it is used.
        latest: the event that acknowledged the last of them.
    """

    def __init__(self, purgatory: Purgatory, late: LateBrokers) -> None:
        super().__init__(0.0, 0.0)
        self.bound = Bound()
        self.latest = NEVER
        self.late = late
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._for_reads = Bound()
        self._only_session: str | None = None

    @property
    def is_possible(self) -> bool:
        """Whether head and positions can tell later who has a write. Else only the barrier lets a session read it."""
        return not (self._cluster.head_is_refused or self._cluster.has_no_offsets or self.late.without_position)

    def add(self, write: Exchange) -> None:
        """The response to this write leaves, or has left, before all brokers are known to act upon it."""
        purgatory, session_name = self._purgatory, write.connection.session_name
        if not self.is_waiting:
            self.bound, self._for_reads, self._only_session = Bound(), Bound(), session_name
            purgatory.add(self, NOTHING)
            purgatory.turn.add(WatchUses())
        elif self._only_session != session_name:
            self._only_session = None
        self.latest, self.since_ms = purgatory.turn.seq, purgatory.turn.now_ms
        self.deadline_ms = self.since_ms + purgatory.settings.wait_timeout_ms
        is_access = write.request.session_effect is SessionEffect.HEAD_EFFECTIVE
        self.bound.after_head(
            self.latest, WaitReason.OWN_WRITE, effective=write.request.api_key != ApiKey.DELETE_TOPICS
        )
        self._for_reads.after_head(self.latest, WaitReason.OWN_WRITE, effective=is_access)
        purgatory.watch(self, NOTHING, self.since_ms + QUIET_MS)

    def head_confirmed(self, head: Head) -> None:
        """Resolves the promises with the first head that includes the writes; a later one would require more."""
        if self.is_waiting:
            self.bound.resolve_confirmed_head(head)
            self._for_reads.resolve_confirmed_head(head)

    def try_complete(self, woken_by: View) -> None:
        """Ends once all brokers that are waited for act upon the writes."""
        if behind := [broker for broker in self.late.awaited if not self.bound.is_met_by(broker)]:
            self._purgatory.watch(self, awaited_at(self.bound, behind))
        else:
            self._purgatory.remove(self)

    def on_expiration(self) -> None:
        """Gives up the brokers that are behind."""
        self._purgatory.remove(self)
        behind = [broker for broker in self.late.awaited if not self.bound.is_met_by(broker)]
        self.late.give_up_lagging(behind, self.bound)
        names = f"broker{'s' * (len(behind) > 1)} {', '.join(str(broker.node_id) for broker in behind)}"
        text = f"acknowledged writes were not known to be in effect on {names} within consistency.wait_timeout_ms"
        self._purgatory.turn.add(LogMessage("warning", text))

    def on_reset(self) -> None:
        """Requires the head of the new log."""
        self.bound, self._for_reads = Bound(), Bound()
        self.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=True)

    def required_of_reads(self, connection: ClientConnection) -> Bound | None:
        """Returns what the reads of a connection have to show besides what its session requires, if anything."""
        if not self.is_waiting or connection.is_running or self._only_session == connection.session_name:
            return None
        return None if connection.node_id in self.late else self._for_reads

    def watches(self, connection: ClientConnection, api_key: int) -> bool:
        """Returns whether requests of this API have to be passed to `delays` for now."""
        if not self.is_waiting or connection.is_running or not is_use(api_key):
            return False
        # A client that logs in again cannot tell beforehand when it will, and may be running on other connections.
        return api_key != ApiKey.SASL_HANDSHAKE or connection.awaits_login

    def delays(self, connection: ClientConnection, api_key: int, others: Iterable[ClientConnection]) -> bool:
        """Returns whether a request has to wait (`UseRequested`).

        Args:
            others: all connections. A consumer without a subscription sends nothing but commits to its coordinator.
        """
        if not self.watches(connection, api_key) or connection.used_after >= self.latest:
            return False
        if api_key == ApiKey.OFFSET_COMMIT and connection.has_committed:
            connection.is_running = any(each.is_running and each.client_id == connection.client_id for each in others)
        broker = self._cluster.view.brokers.get(connection.node_id)
        return not connection.is_running and broker is not None and not self.bound.is_met_by(broker)

    def hold(self, connection: ClientConnection, api_key: int) -> None:
        """Holds a use, and all later requests of its connection, until `ResumeClient`."""
        use = HeldUse(self._purgatory, self, connection, api_key)
        if not self._purgatory.add(use):
            use.on_expiration()


class HeldUse(DelayedOperation):
    """A use that waits for the client's own broker. Its bytes stay with the relay, so its exchange only names it."""

    exchange: Exchange

    def __init__(self, purgatory: Purgatory, writes: PendingWrites, connection: ClientConnection, api_key: int) -> None:
        turn = purgatory.turn
        exchange = Exchange(connection, plain_request(api_key, 0), 0, turn.seq, turn.now_ms)
        deadline_ms = turn.now_ms + purgatory.settings.wait_timeout_ms
        super().__init__(turn.now_ms, deadline_ms, WaitReason.FIRST_USE, exchange)
        self.bound = writes.bound.capture()
        self._latest: Seq = writes.latest
        self._purgatory = purgatory
        self._writes = writes

    def try_complete(self, woken_by: View) -> None:
        """Lets the request go on once its broker acts upon the writes, or cannot be waited for."""
        view, writes = self._purgatory.cluster.view, self._writes
        for head in (woken_by.head, view.head):
            self.bound.resolve_confirmed_head(head)
        broker = view.brokers.get(self.exchange.connection.node_id)
        if broker is not None and self.bound.is_met_by(broker):
            self._purgatory.complete(self, Outcome.PROVEN)
        elif broker is None or not broker.responds or broker.node_id in writes.late or not writes.is_possible:
            self._purgatory.complete(self, Outcome.GIVEN_UP)
        else:
            self._purgatory.watch(self, awaited_at(self.bound, [broker]))

    def on_expiration(self) -> None:
        """Lets the request go on, and gives up its broker if that has lagged for the whole timeout."""
        self._purgatory.complete(self, Outcome.GIVEN_UP)
        broker = self._purgatory.cluster.view.brokers.get(self.exchange.connection.node_id)
        if broker is not None and self.deadline_ms <= self._purgatory.turn.now_ms:
            self._writes.late.give_up_lagging([broker], self.bound)

    def on_reset(self) -> None:
        """Requires the head of the new log."""
        self.bound = Bound()
        self.bound.after_head(self._purgatory.turn.seq, WaitReason.OWN_WRITE, effective=True)

    def progress(self) -> Progress:
        """Returns the offset that its broker has to act upon."""
        broker = self._purgatory.cluster.view.brokers.get(self.exchange.connection.node_id)
        return Progress(self.bound.offset, broker is not None and self.bound.is_shown_by(broker))

    def on_complete(self, outcome: Outcome) -> None:
        """Lets the request go on, if its client is still there."""
        if outcome is not Outcome.CLIENT_LEFT:
            self.exchange.connection.used_after = self._latest
            self._purgatory.turn.add(ResumeClient(self.exchange.connection))
