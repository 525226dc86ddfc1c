"""A Metadata response with a new topic waits until the leaders that it names serve the topic.

The broker that responded may be ahead of them, and a client that is sent to a leader that still denies its topic may
fail. A leader is ready by the first of these:

    it responds to ListOffsets for the new partitions without an error
    what the responding broker had is effective on it, which takes the next record of the log
    it cannot be asked, shows what the responding broker had, and nothing says that the topics are recent

The last keeps the first look at a thousand old topics from waiting for the next record. If a topic was missing before,
its leader is asked only once it has caught up: until then it may serve an earlier topic of that name.

The response is recorded in its session before it is held, and leaves unchanged, at the deadline of its read or the
stall limit at the latest. Responses that list the same topics share one wait.
"""

from dataclasses import dataclass, field
from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.known_topics import KnownTopics, LedPartitions, NewTopics
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.actions import AskLeader, Deliver, Released
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import LeaderAnswered
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings
from tidegate.sidecar.core.routing.write_barrier import WriteBarrier
from tidegate.sidecar.core.sessions.bounds import WaitReason

WAITS_MAX: Final = 256
"""Each is looked at after every event, and has a request in flight to each of its leaders."""
_PAUSE_MS_MIN: Final = 5
_PAUSE_PART: Final = 0.2
"""A leader that denies its topic is asked again after this part of the time that it has taken so far."""
_NOT_DUE: Final = float("inf")


@dataclass(slots=True)
class _Leader:
    """A leader that is not known to be ready; ``ask_ms`` is `_NOT_DUE` while a request is in flight."""

    led: LedPartitions
    can_be_asked: bool
    ask_ms: float


@dataclass(eq=False, slots=True, kw_only=True)
class _Wait:
    """New topics, and their leaders that are not known to be ready.

    Attributes:
        source, received: the broker that has shown them first, and the event of its response.
        offset: a position that includes them; -1 until that broker is probed.
    """

    new: NewTopics
    leaders: dict[NodeId, _Leader]
    source: NodeId
    received: Seq
    offset: Offset
    since_ms: float
    deadline_ms: float
    exchanges: dict[Exchange, None] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class HeldResponse:
    """A response that waits for leaders."""

    payload: bytes
    wait: _Wait
    since_ms: float
    deadline_ms: float


class LeaderWaits:
    """The held Metadata responses.

    Attributes:
        settings: the current settings.
        known: the topics for which nothing waits.
        responses: by exchange.
        to_probe: the brokers whose positions they wait for.
    """

    def __init__(self, settings: GateSettings, cluster: Cluster, barrier: WriteBarrier, turn: Turn) -> None:
        self.settings = settings
        self.known = KnownTopics()
        self.responses: dict[Exchange, HeldResponse] = {}
        self.to_probe: set[NodeId] = set()
        self._waits: dict[int, _Wait] = {}
        self._bytes = 0
        self._barrier = barrier
        self._cluster = cluster
        self._turn = turn

    @property
    def is_enabled(self) -> bool:
        """Whether responses have to be searched for new topics."""
        return self.settings.write_barrier is Barrier.EFFECTIVE

    def hold(self, exchange: Exchange, payload: bytes) -> bool:
        """Holds a response that has just arrived; returns False if it has to be delivered instead."""
        if (new := exchange.new_topics) is None:
            return False
        settings, now_ms = self.settings, self._turn.now_ms
        wait = self._waits.get(new.checksum)
        if (
            exchange.stalled
            or (wait is None and len(self._waits) >= WAITS_MAX)
            or len(self.responses) >= settings.held_requests_max
            or self._bytes + len(payload) > settings.held_bytes_max
        ):
            return False
        wait = wait or self._begin(exchange, new)
        wait.exchanges[exchange] = None
        deadline_ms = min(wait.deadline_ms, exchange.eligible_ms + settings.wait_timeout_ms)
        self.responses[exchange] = HeldResponse(payload, wait, now_ms, deadline_ms)
        self._bytes += len(payload)
        # Its leaders may be ready already, or have to be asked.
        self._turn.wake_by(now_ms)
        return True

    def _begin(self, exchange: Exchange, new: NewTopics) -> _Wait:
        assert exchange.channel is not None, "a broker has responded"
        now_ms = self._turn.now_ms
        wait = self._waits[new.checksum] = _Wait(
            new=new,
            leaders={node_id: _Leader(led, bool(led.partitions), now_ms) for node_id, led in new.leaders.items()},
            source=exchange.channel.node_id,
            received=self._turn.seq,
            offset=exchange.token,
            since_ms=now_ms,
            deadline_ms=now_ms + self.settings.wait_timeout_ms,
        )
        return wait

    # Leaders

    def leader_answered(self, event: LeaderAnswered) -> None:
        """Takes the outcome of `AskLeader`."""
        now_ms = self._turn.now_ms
        for wait in self._waits.values():
            leader = wait.leaders.get(event.node_id)
            if leader is None or leader.led is not event.led:
                continue
            if event.serves:
                del wait.leaders[event.node_id]
            elif event.serves is None:
                leader.can_be_asked = False
            else:
                leader.ask_ms = now_ms + max(_PAUSE_MS_MIN, _PAUSE_PART * (now_ms - wait.since_ms))

    def _check(self, wait: _Wait) -> None:
        """Removes the leaders that need not be waited for any longer, and asks those that are due."""
        brokers = self._cluster.view.brokers
        if wait.offset == UNKNOWN_OFFSET:
            source = brokers.get(wait.source)
            if source is None or not (_responds(source) and source.positions):
                wait.offset = self._cluster.highest_position
            elif source.probe_sent > wait.received:
                wait.offset = source.visible
        for node_id, leader in list(wait.leaders.items()):
            broker, is_late = brokers.get(node_id), self._barrier.has_given_up(node_id)
            if broker is None or not _responds(broker) or is_late or self._is_ready(broker, leader, wait):
                del wait.leaders[node_id]
            elif self._may_ask(broker, leader, wait) and leader.ask_ms <= self._turn.now_ms:
                leader.ask_ms = _NOT_DUE
                self._turn.add(AskLeader(node_id, leader.led))

    def _has_positions(self, broker: Broker) -> bool:
        return broker.positions and not self._cluster.promises_nothing

    def _shows(self, broker: Broker, wait: _Wait) -> bool:
        """Returns whether the image of a broker has the topics, as far as positions can tell."""
        if broker.node_id == wait.source or not self._has_positions(broker):
            return True
        return UNKNOWN_OFFSET < wait.offset <= broker.visible

    def _is_ready(self, broker: Broker, leader: _Leader, wait: _Wait) -> bool:
        if not broker.has_logs:
            return self._shows(broker, wait)
        if not self._has_positions(broker):
            return not leader.can_be_asked
        if leader.can_be_asked or leader.led.appeared:
            return UNKNOWN_OFFSET < wait.offset <= broker.effective
        return self._shows(broker, wait)

    def _may_ask(self, broker: Broker, leader: _Leader, wait: _Wait) -> bool:
        return leader.can_be_asked and broker.has_logs and (not leader.led.appeared or self._shows(broker, wait))

    def _awaited(self) -> set[NodeId]:
        wanted: set[NodeId] = set()
        for wait in self._waits.values():
            wanted.update((wait.source,) if wait.offset == UNKNOWN_OFFSET else wait.leaders)
        brokers = self._cluster.view.brokers
        return {node_id for node_id in wanted if node_id in brokers and self._has_positions(brokers[node_id])}

    # Releasing

    def release_due(self) -> list[ClientConnection]:
        """Delivers the responses that need not wait any longer; returns their connections."""
        # A wait goes on without responses, so the next need not begin anew.
        if not self._waits:
            return []
        now_ms = self._turn.now_ms
        due = {
            exchange: "stalled" if exchange.stalled else "given_up"
            for exchange, held in self.responses.items()
            if exchange.stalled or held.deadline_ms <= now_ms
        }
        for wait in list(self._waits.values()):
            self._check(wait)
            if not wait.leaders or wait.deadline_ms <= now_ms:
                self._end(wait)
                due |= dict.fromkeys(wait.exchanges, "given_up" if wait.leaders else "proven")
        self.to_probe = self._awaited()
        for exchange, outcome in due.items():
            exchange.connection.add_response(exchange, self.release(exchange, outcome))
        connections = list(dict.fromkeys(exchange.connection for exchange in due))
        for connection in connections:
            self._turn.add(Deliver(connection))
        return connections

    def _end(self, wait: _Wait) -> None:
        del self._waits[wait.new.checksum]
        self.known.add(wait.new)
        for node_id in wait.leaders:
            self._barrier.late.give_up(node_id)
            text = f"broker {node_id} was not ready for a topic that it leads within consistency.wait_timeout_ms"
            self._turn.add(LogMessage("warning", f"{text}: clients are sent to it all the same"))

    def release(self, exchange: Exchange, outcome: str) -> bytes:
        """Ends the hold of a response, and returns it."""
        held = self.responses.pop(exchange)
        del held.wait.exchanges[exchange]
        self._bytes -= len(held.payload)
        self._turn.add(Released(exchange, WaitReason.NEW_TOPIC.value, outcome, self._turn.now_ms - held.since_ms))
        return held.payload

    def of(self, connection: ClientConnection) -> list[Exchange]:
        """Returns the reads of a connection whose responses are held."""
        return [exchange for exchange in connection.unanswered if exchange in self.responses] if self.responses else []

    def wakeup_ms(self) -> float:
        """Returns when `release_due` next has something to do, unless another event comes first."""
        if not self._waits:
            return _NOT_DUE
        now_ms, waits = self._turn.now_ms, self._waits.values()
        # A leader that was due and has not been asked waits for a probe.
        asks = (leader.ask_ms for wait in waits for leader in wait.leaders.values() if leader.ask_ms > now_ms)
        deadlines = (held.deadline_ms for held in self.responses.values())
        return min((*asks, *deadlines, *(wait.deadline_ms for wait in waits)))


def _responds(broker: Broker) -> bool:
    """Returns whether the sidecar's own requests get a response soon."""
    return broker.up and not broker.throttled
