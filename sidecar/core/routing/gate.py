"""The gate: sends each gated request to a broker that has caught up with its session, or holds it until there is one.

Combines the order of each connection (`ClientConnection`), the bounds of sessions (`requirements`), the state of the
cluster (`Cluster`), and the choice of a broker (`channels`, `decide`). Every method runs in one turn of the core, and
adds its actions to it. Whatever waits does so in the `purgatory`, which the gate tells what is learned of the cluster:

    held_reads         a read, for a broker that has caught up with its session
    position_waits     the response to a read, for the next probe of its broker; only where there is no head
    topic_creation     a Metadata request that creates topics, for the head that includes them
    leader_waits       a Metadata response, for the leaders of its new topics
    coordinator_waits  a FindCoordinator response, for the coordinators of a new internal topic
    write_barrier      the response to a write, for all brokers
    uses               a use of metadata, for the `pending_writes` that name it
    final_wait         the end of the sidecar, for the writes that it has acknowledged without a proof
    token_requests     a request for the token of a session, for the head

Three things end the wait of a read without a proof: its deadline (``wait_timeout_ms``), the limit for the produce and
fetch responses behind it (`stalls`), and a broker that hangs with routed reads in flight (`channels`). Then the read is
sent to a broker that may be behind (`fallback`), or ends with an error.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.guarantee import guarantee_of
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Identity, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, Channel, View
from tidegate.sidecar.core.exchanges import head_of_line
from tidegate.sidecar.core.exchanges.actions import CloseClient, Decided, Deliver, Outcome, Refuse, Send, Unanswered
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.recent_reads import RecentReads
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.messages.write_outcomes import write_outcome
from tidegate.sidecar.core.routing.held_responses import HeldResponse, held_responses
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NO_BROKERS, NOTHING, Purgatory
from tidegate.sidecar.core.routing.reads.channels import Channels
from tidegate.sidecar.core.routing.reads.decide import Candidates, Forward, Hold, decide
from tidegate.sidecar.core.routing.reads.fallback import Fallback
from tidegate.sidecar.core.routing.reads.held_reads import HeldRead, explain, reason
from tidegate.sidecar.core.routing.reads.position_waits import hold_for_position
from tidegate.sidecar.core.routing.reads.prevented_reads import PreventedReads
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.routing.reads.slow_brokers import QuickerBrokers, SlowBrokers
from tidegate.sidecar.core.routing.reads.stalls import Stalls
from tidegate.sidecar.core.routing.reads.topic_creation import TopicCreation
from tidegate.sidecar.core.routing.settings import GateSettings, OnTimeout
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerChecks
from tidegate.sidecar.core.routing.writes.coordinator_waits import CoordinatorWaits
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.routing.writes.leader_waits import HeldMetadata, LeaderWaits
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites
from tidegate.sidecar.core.routing.writes.uses import Uses
from tidegate.sidecar.core.routing.writes.write_barrier import WriteBarrier
from tidegate.sidecar.core.routing.writes.write_series import WriteSeries
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.core.sessions.bounds import GONE, Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Sessions

_NO_BROKER: Final = Hold(open_channel=None, is_visible=False)
_NOT_OPTIONAL: Final = QuickerBrokers(NO_BROKERS, NEVER_MS)


class Gate:
    """Sends and holds gated requests.

    Attributes:
        held: the held reads by exchange, the oldest first.
    """

    def __init__(
        self,
        settings: GateSettings,
        cluster: Cluster,
        sessions: Sessions,
        turn: Turn,
        connections: Collection[ClientConnection],
    ) -> None:
        self.settings = settings
        self.purgatory = Purgatory(settings, cluster, turn)
        self.held: dict[Exchange, HeldRead] = self.purgatory.of_kind(HeldRead)
        self.stalls = Stalls(settings.stall_limit_ms)
        self.channels = Channels(cluster, turn)
        self.slow_brokers = SlowBrokers(self.purgatory, self.channels)
        self.checks = BrokerChecks(self.purgatory, self.channels)
        self.given_up = GivenUpBrokers(self.purgatory)
        pending, known = PendingWrites(self.checks, self.given_up), KnownTopics()
        self.uses = Uses(self.purgatory, pending, WriteSeries(turn), known, connections)
        self.requirements = Requirements(settings.level, cluster, sessions, pending, turn)
        self.leader_waits = LeaderWaits(self.checks, self.given_up, known, self.uses)
        self.barrier = WriteBarrier(self.checks, self.given_up, self.requirements, known, self.uses)
        self.coordinator_waits = CoordinatorWaits(self.checks, self.given_up)
        self.creation = TopicCreation(self.purgatory, self)
        self.prevented = PreventedReads(turn)
        self.recent = RecentReads()
        self._cluster = cluster
        self._sessions = sessions
        self._turn = turn
        self._fallback = Fallback(settings, cluster, self.channels, self.requirements)
        self._conditions: tuple[bool, ...] = ()

    def reconfigure(self, settings: GateSettings) -> None:
        """Changes the settings. Held reads keep their bound and their deadline."""
        self.settings = self._fallback.settings = self.purgatory.settings = settings
        self.barrier.reconfigure()
        self.requirements.level = settings.level
        self.stalls.limit(settings.stall_limit_ms)
        self.purgatory.wake_all()

    # Client connections

    def request(self, connection: ClientConnection, request: Request, correlation_id: int) -> None:
        """Takes a gated read or a write from a client, and sends it if possible."""
        if not connection.awaits_login:
            self.requirements.join(connection)
        exchange = connection.enqueue(request, correlation_id, self._turn.seq, self._turn.now_ms)
        if request.api_key == ApiKey.METADATA:
            exchange.use, exchange.is_refresh = self.uses.look_at_metadata(connection, request)
        self._advance(connection)
        if exchange.kind is Kind.WRITE and exchange.channel is None:
            # Until the write has been sent, no more requests are read from the client.
            self.response_blocked(connection)

    def response(
        self, exchange: Exchange, payload: bytes, topic_errors: Mapping[str, int], *, leader_changed: bool
    ) -> None:
        """Takes the response of a broker, and records it before any client of its session reads again."""
        if exchange.overtaken:
            self.requirements.record(exchange, self._turn.seq, leader_changed=False)
            self.send_again(exchange)
        elif self.creation.hold(exchange, payload, topic_errors):
            self.requirements.record(exchange, self._turn.seq, leader_changed=False)
            self.resume(exchange.connection)
        elif hold_for_position(self.purgatory, self, exchange, payload) or self._accept(
            exchange, payload, self._turn.seq, leader_changed=leader_changed
        ):
            self.resume(exchange.connection)
        else:
            self.deliver(exchange, payload)

    def send_again(self, exchange: Exchange) -> None:
        """Drops the response to a read, and sends the read again."""
        self._put_back(exchange)
        self.resume(exchange.connection)

    def accept_held(self, held: HeldResponse) -> None:
        """Accepts a response that has waited for that. Its connection goes on at the end of the turn."""
        if self._accept(held.exchange, held.payload, held.received, leader_changed=False):
            self.purgatory.resume(held.exchange.connection)
        else:
            self.purgatory.respond(held.exchange, held.payload)

    def _accept(self, exchange: Exchange, payload: bytes, received: Seq, *, leader_changed: bool) -> bool:
        """Records a valid response, which arrived with the event ``received``; returns whether it is held."""
        connection = exchange.connection
        self._settle(exchange)
        if exchange.kind is Kind.WRITE:
            connection.write_completed(self._turn.now_ms)
        # SASL authentication is ordered like a write, but is none.
        if exchange.kind is Kind.WRITE and exchange.request.session_effect is not SessionEffect.NONE:
            return self.barrier.hold(exchange, payload, write_outcome(exchange.request, payload))
        self.requirements.record(exchange, received, leader_changed=leader_changed)
        # If the response has waited, a probe may already resolve the promise that it has left.
        channel = exchange.channel if received < self._turn.seq else None
        if channel is not None and (broker := self._cluster.view.brokers.get(channel.node_id)) is not None:
            self._sessions.broker_changed(broker, broker)
        finds_coordinator = exchange.request.api_key == ApiKey.FIND_COORDINATOR
        return (self.coordinator_waits if finds_coordinator else self.leader_waits).hold(exchange, payload)

    def deliver(self, exchange: Exchange, payload: bytes) -> None:
        """Delivers a response to the client, once all earlier ones are delivered."""
        exchange.connection.add_response(exchange, payload)
        self._turn.add(Deliver(exchange.connection))
        self.resume(exchange.connection)

    def create_topics(self, exchange: Exchange, topic_errors: Mapping[str, int]) -> None:
        """Sends a Metadata request again, now with topic creation allowed, because topics are missing."""
        self.requirements.record(exchange, self._turn.seq, leader_changed=False)
        self.creation.topics_are_missing(exchange, topic_errors)
        self.send_again(exchange)

    def rejected(self, exchange: Exchange, rejection: Rejection) -> None:
        """Reroutes a read whose response cannot be delivered, within the same deadline."""
        exchange.rejection = rejection
        eligible_ms = exchange.eligible_ms
        self._put_back(exchange)
        exchange.eligible_ms = eligible_ms
        self.resume(exchange.connection)

    def response_blocked(self, connection: ClientConnection) -> None:
        """A response or a write has to wait, because a request ahead of it has no response."""
        if not connection.carries_data:
            return
        blocking = head_of_line.blocking_read(connection)
        if blocking is None and not self._responses_in_the_way(connection):
            return
        self.stalls.begin(connection, self._turn.now_ms)
        self._turn.wake_by(self.stalls.wakeup_ms())
        if blocking is not None and (held := self.held.get(blocking)) is not None:
            self._check_stall(held)
        elif blocking is not None and blocking.missing:
            self._stall_response(blocking)

    def _stall_response(self, exchange: Exchange) -> bool:
        """Lets the response of an exchange go on; returns False if it is not held."""
        if isinstance(held := self.purgatory.of_exchange(exchange), HeldResponse):
            held.on_stall()
        return isinstance(held, HeldResponse)

    def _responses_in_the_way(self, connection: ClientConnection) -> list[HeldResponse]:
        """Returns the held responses that later ones of a producer or consumer wait for."""
        if not connection.carries_data or not self.purgatory.of_connection(connection):
            return []
        operations = map(self.purgatory.of_exchange, head_of_line.blocking_exchanges(connection))
        return [operation for operation in operations if isinstance(operation, HeldResponse)]

    def client_closed(self, connection: ClientConnection) -> None:
        """Removes all state of a closed connection."""
        for exchange in connection.exchanges:
            self.channels.remove_read(exchange)
        for operation in list(self.purgatory.of_connection(connection)):
            self.purgatory.complete(operation, Outcome.CLIENT_LEFT)
        self.purgatory.responded.pop(connection, None)
        self.stalls.end(connection)
        connection.close()
        if connection.session is not None:
            self._sessions.client_left(connection.session)

    def upstream_lost(self, connection: ClientConnection, cause: str) -> None:
        """Closes a client connection because its broker has closed the upstream one.

        Before that, responses that have arrived are delivered, and the reads ahead of them are rerouted.
        """
        for exchange in connection.upstream_reads:
            self._recall(exchange)
        connection.upstream_lost(cause)
        self.resume(connection)

    def _advance(self, connection: ClientConnection) -> None:
        """Sends the queued requests in order, up to the first that has to wait, and holds that if it is a read."""
        while not connection.closed and (next_one := connection.eligible()) is not None:
            exchange, follows = next_one
            if exchange.kind is Kind.WRITE:
                if connection.upstream is None:
                    return
                self._send(exchange, connection.upstream, "write", None)
            elif not self._send_read(exchange, follows):
                return

    def retry_held_read(self, held: HeldRead, woken_by: View) -> None:
        """Sends a held read, and those behind it, if a broker has caught up."""
        held.bound.resolve(woken_by)
        self._advance(held.exchange.connection)

    def _send_read(self, exchange: Exchange, follows: Channel | None) -> bool:
        """Sends a read if a broker satisfies its bound, else holds it; returns whether it was sent."""
        connection, cluster = exchange.connection, self._cluster
        held = self.held.get(exchange)
        if held is not None and held.follows is not follows:
            # The read ahead of it has its response, which may have shown more than was required so far.
            exchange.bound = None
        bound = self.requirements.capture(exchange)
        if self._fallback.withholds_reads:
            self._hold(exchange, bound, follows)
            return False
        candidates = self.channels.candidates(exchange, bound, follows)
        decision = decide(candidates, cluster.view, cluster.loads, self._turn.seq)
        quicker = None
        if isinstance(decision, Forward):
            quicker = self.slow_brokers.worth_waiting_for(exchange, bound, decision.channel)
        own = cluster.view.brokers.get(connection.node_id)
        self.prevented.decided(exchange, bound, own, is_sent=isinstance(decision, Forward) and quicker is None)
        if decision.open_channel is not None and connection.identity is not None:
            self.channels.open(decision.open_channel, connection.identity)
        if quicker is not None:
            self._hold(exchange, bound, follows, candidates, Hold(decision.open_channel, is_visible=False), quicker)
            return False
        if not isinstance(decision, Forward):
            if (upstream := self._fallback.channel_if_offset_unknown(exchange, bound, follows)) is not None:
                self._send_unproven(exchange, upstream, bound, Outcome.STALE)
                return True
            self._hold(exchange, bound, follows, candidates, decision)
            return False
        # A held read keeps its deadline if a reload shortens the timeout.
        has_time = held is not None and self._turn.now_ms < held.deadline_ms
        if exchange.rejection and not has_time and self._turn.now_ms >= self._deadline_ms(exchange):
            # A broker that keeps refusing the read, although it has caught up, must not delay it forever.
            self._hold(exchange, bound, follows)
            return False
        held_why = self._release(exchange, Outcome.PROVEN) if held is not None else None
        channel = decision.channel
        exchange.stamp = self.requirements.stamp(exchange, bound, channel)
        self._send(exchange, channel, "forward" if channel is connection.upstream else "route", bound, held_why)
        self.slow_brokers.read_sent(exchange, bound, channel)
        return True

    def resume(self, connection: ClientConnection) -> None:
        """Continues a connection after a response, a requeued read, or a new upstream connection."""
        self._advance(connection)
        if connection.end_cause and not (
            head_of_line.has_delayed_responses(connection) or self.barrier.holds(connection)
        ):
            self._turn.add(CloseClient(connection, connection.end_cause))
        elif head_of_line.is_blocked_by_read(connection) or self._responses_in_the_way(connection):
            self.response_blocked(connection)
        elif not head_of_line.is_blocked(connection):
            self.stalls.end(connection)

    # Channels for routed reads

    def identity_changed(self, connection: ClientConnection, identity: Identity | None) -> None:
        """A client has authenticated, or begun to: its reads may go to other brokers, or only to its own."""
        connection.identity = identity
        self._advance(connection)

    def identity_gone(self, identity: Identity, connections: Iterable[ClientConnection]) -> None:
        """Reroutes the reads of those among the connections that have this identity to their own brokers."""
        self.channels.forget(identity=identity)
        for connection in connections:
            if connection.identity == identity:
                connection.identity = None
        for channel in self.channels.remove(identity=identity):
            self.channel_lost(channel)
        self.purgatory.wake_all()

    def drop_channel(self, channel: Channel) -> None:
        """Closes a channel that is muted or hangs."""
        self.channels.close(channel)
        self.channel_lost(channel)

    def channel_lost(self, channel: Channel) -> None:
        """Reroutes the reads in flight on a closed channel."""
        lost = self.channels.reads_on(channel)
        for exchange in lost:
            self._recall(exchange)
        for connection in dict.fromkeys(exchange.connection for exchange in lost):
            self.resume(connection)

    # The cluster

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Resolves promises with a broker's new position, or turns them into promises on the head if it restarted."""
        self._sessions.broker_changed(before, broker)
        if broker.incarnation != before.incarnation:
            self._give_up_promises(broker.node_id, broker.incarnation, before.visible)
        if before.lists_no_brokers and not broker.lists_no_brokers:
            self.stalls.check_all(self._turn.now_ms)
        self.prevented.broker_changed(broker)
        self.given_up.broker_changed(broker)
        self.barrier.final_wait.broker_changed(before, broker)
        self.purgatory.broker_changed(before, broker)

    def broker_gone(self, node_id: NodeId) -> None:
        """A broker left or changed its address: promises on it become promises on the head."""
        self.channels.forget(node_id)
        self.prevented.forget(node_id)
        self._sessions.broker_gone(node_id)
        self._give_up_promises(node_id, GONE, UNKNOWN_OFFSET)
        self.checks.broker_gone(node_id)
        self.given_up.forget(node_id)
        self.barrier.final_wait.broker_gone(node_id)
        for connection in dict.fromkeys(exchange.connection for exchange in self.barrier.writes):
            if connection.node_id == node_id:
                self.release_responses(connection)
        self.purgatory.wake_all()

    def _give_up_promises(self, node_id: NodeId, incarnation: int, position: Offset) -> None:
        for held in self.held.values():
            held.bound.give_up_broker(node_id, incarnation, position)

    def head_confirmed(self) -> None:
        """Resolves promises with a new head."""
        if (head := self._cluster.view.head) is not None:
            self._sessions.head_confirmed(head)
            self.barrier.head_confirmed(head)
        self.purgatory.head_changed()

    def reset_bounds(self) -> None:
        """Discards all offsets in sessions and in what waits, because they belong to another log."""
        for connection in list(self.requirements.unacknowledged):
            # Later, the offsets in their responses would be taken for those of the new log.
            self.requirements.acknowledge_all(connection)
        self._sessions.reset(self._turn.seq)
        self.barrier.reset()
        self.coordinator_waits.reset()
        self.purgatory.reset()

    def wanted_probes(self) -> tuple[set[NodeId], bool]:
        """Returns the brokers whose positions anything waits for, and whether anything waits for the head.

        Asked after every event, so it must not cost more with the number of requests that wait.
        """
        node_ids, head = self.purgatory.wanted_probes()
        return node_ids | self.prevented.to_probe, head or self._sessions.awaits_head

    # The end of a turn

    def run(self, *, is_tick: bool) -> None:
        """Tries a slice of the delayed operations, and delivers the responses that these let leave."""
        cluster, purgatory = self._cluster, self.purgatory
        conditions = cluster.head_is_refused, self._fallback.withholds_reads
        if conditions != self._conditions:
            self._conditions = conditions
            purgatory.wake_all()
        purgatory.begin_slice(is_tick=is_tick)
        if is_tick:
            self._expire()
            purgatory.expire()
        purgatory.run()
        while purgatory.responded:
            # Only now: delivering one response delivers those behind it, whose holds have to be counted before.
            connections, purgatory.responded = purgatory.responded, {}
            for connection in connections:
                self._turn.add(Deliver(connection))
            for connection in connections:
                self.resume(connection)
            purgatory.run()

    def holds_responses(self, connection: ClientConnection) -> bool:
        """Returns whether a response to this connection has arrived, and is held."""
        return bool(held_responses(self.purgatory, connection))

    def release_responses(self, connection: ClientConnection) -> None:
        """Delivers the held responses of a connection that is about to be closed, and those behind them."""
        # One that is accepted only now may be held once more, for another reason.
        while held := held_responses(self.purgatory, connection):
            for response in held:
                response.on_stall()
        if connection in self.purgatory.responded:
            del self.purgatory.responded[connection]
            self._turn.add(Deliver(connection))

    def wakeup_ms(self) -> float:
        """Returns when the next deadline passes."""
        silent_ms = self.channels.silent_since_ms + self.settings.wait_timeout_ms
        return min(silent_ms, self.stalls.wakeup_ms(), self.purgatory.wakeup_ms())

    def _expire(self) -> None:
        """Handles the deadlines of connections: of stalls, and of channels without a response."""
        now_ms, timeout_ms = self._turn.now_ms, self.settings.wait_timeout_ms
        for channel in self.channels.silent_for(timeout_ms, now_ms):
            for exchange in self.channels.reads_on(channel):
                exchange.pinned = exchange.sent_ms + timeout_ms <= now_ms
            self.drop_channel(channel)
        for connection in self.stalls.due(now_ms):
            self._end_stall(connection)

    def _end_stall(self, connection: ClientConnection) -> None:
        """Ends what delays produce or fetch: a held response leaves, a read goes to a broker that may be behind.

        Another broker than the client's own is used after half of the limit, to leave the other half for its response.
        """
        is_over = self.stalls.is_over(connection, self._turn.now_ms)
        for operation in self._responses_in_the_way(connection) if is_over else ():
            if operation.is_waiting:
                operation.on_stall()
        exchange = head_of_line.blocking_read(connection)
        if exchange is None:
            if not head_of_line.is_blocked(connection):
                self.stalls.end(connection)
            return
        if (held := self.held.get(exchange)) is not None:
            if held.quicker:
                # The read needs no fallback, because an overloaded broker has caught up.
                exchange.stalled = True
                self._advance(connection)
                return
            channel = self._fallback.channel_after_stall(exchange, held.bound, held.follows, stall_is_over=is_over)
            if channel is connection.upstream and not (is_over or self._yields_at_once(held)):
                return
            exchange.stalled = True
            if channel is not None:
                self._send_unproven(exchange, channel, held.bound, Outcome.STALLED)
                self._advance(connection)
            elif connection.end_cause:
                self.give_up(held)
            return
        if not is_over:
            return
        exchange.stalled = True
        if self._stall_response(exchange):
            return
        upstream = self._fallback.own(exchange)
        if self.channels.is_routed(exchange) and upstream is not None:
            # Another broker has not responded. Later reads that followed there might show less than this one.
            for routed in filter(self.channels.is_routed, connection.exchanges):
                self._recall(routed)
                routed.pinned = True
            self._send(exchange, upstream, "unproven", self.requirements.capture(exchange))
            self._advance(connection)

    def give_up(self, held: HeldRead) -> None:
        """Ends a held read that no broker has caught up with."""
        exchange, connection = held.exchange, held.exchange.connection
        if exchange.is_refresh and self._turn.now_ms < self._deadline_ms(exchange) and self._end_refresh(held):
            return
        if exchange.session_bound is not None and exchange.bound is not None:
            # The writes of other sessions make no read fail.
            exchange.bound, exchange.session_bound = exchange.session_bound, None
            self._advance(connection)
            if not held.is_waiting:
                return
        channel, outcome = self._fallback.after_timeout(held)
        if channel is not None:
            self._send_unproven(exchange, channel, held.bound, outcome)
            self._advance(connection)
            return
        if self._fallback.prolongs(held, self._turn.now_ms):
            self.purgatory.wake(held)
            return
        closes = self.settings.on_timeout is OnTimeout.CLOSE and _may_close_for_read(connection)
        outcome = Outcome.CLOSE if closes else Outcome.ERROR
        held_why = self._release(exchange, outcome)
        brokers, now_ms = self._cluster.view.brokers, self._turn.now_ms
        self.recent.decided(exchange, held.bound, brokers, now_ms, outcome, None, held_why)
        connection.drop_front(exchange)
        if closes:
            self.release_responses(connection)
            self._turn.add(CloseClient(connection, "wait_timeout", exchange))
        elif self._fallback.withholds_reads:
            _, reasons = guarantee_of(self._cluster)
            self._turn.add(Refuse(exchange, f"level linearizable cannot be served: {'; '.join(reasons)}"))
        else:
            self._turn.add(Refuse(exchange, explain(held, now_ms)))

    def _end_refresh(self, held: HeldRead) -> bool:
        """Sends a refresh that has waited for the stall limit; returns False if it has to end as other reads do."""
        exchange = held.exchange
        if exchange.connection.end_cause or held.bound.unreachable:
            return False
        channel = self._fallback.channel_after_stall(exchange, held.bound, held.follows, stall_is_over=True)
        exchange.stalled, exchange.is_refresh = True, False
        if channel is None:
            held.deadline_ms = self._deadline_ms(exchange)
            self.purgatory.wake(held)
        else:
            self._send_unproven(exchange, channel, held.bound, Outcome.STALLED)
            self._advance(exchange.connection)
        return True

    # Steps

    def _send(
        self,
        exchange: Exchange,
        channel: Channel,
        decision: str,
        bound: Bound | None,
        held_why: WaitReason | None = None,
    ) -> None:
        """Sends a request that may be sent now.

        Args:
            decision: write, forward, route, or unproven if the broker may be behind.
            bound: what a read requires.
            held_why: what a read that was held waited for.
        """
        turn, connection = self._turn, exchange.connection
        if bound is not None:
            self.recent.decided(exchange, bound, self._cluster.view.brokers, turn.now_ms, decision, channel, held_why)
        # It delays produce or fetch: there is no time to check first whether topics are missing.
        exchange.creates |= exchange.stalled and not exchange.is_repeated
        exchange.record_process(channel, self._cluster.view.brokers.get(channel.node_id), turn.seq)
        connection.sent(exchange, channel, turn.now_ms)
        if channel is not connection.upstream:
            self.channels.add_read(exchange, channel)
            turn.wake_by(self.channels.silent_since_ms + self.settings.wait_timeout_ms)
        turn.add(Decided(exchange, decision))
        turn.add(Send(exchange, channel, exchange.is_read_only))

    def _send_unproven(self, exchange: Exchange, channel: Channel, bound: Bound, outcome: Outcome) -> None:
        held_why = self._release(exchange, outcome) if exchange in self.held else None
        exchange.stamp = None
        self._send(exchange, channel, "unproven", bound, held_why)

    def _settle(self, exchange: Exchange) -> None:
        self.channels.remove_read(exchange)
        exchange.connection.settle(exchange)

    def _hold(
        self,
        exchange: Exchange,
        bound: Bound,
        follows: Channel | None,
        candidates: Candidates | None = None,
        decision: Hold = _NO_BROKER,
        quicker: QuickerBrokers = _NOT_OPTIONAL,
    ) -> None:
        """Holds a read, or goes on holding it."""
        held = self.held.get(exchange) or self._begin_hold(exchange, bound, follows)
        if held is not None:
            held.bound, held.follows, held.is_visible = bound, follows, decision.is_visible
            held.quicker = quicker.node_ids
            if held.quicker and held.since_ms == self._turn.now_ms:
                held.why = WaitReason.SLOW_BROKER
            self._expire_early(held)
            awaited = held.awaited(self._cluster.view, candidates, decision.open_channel)
            retry_ms = min(quicker.until_ms, self.channels.avoids_congestion_until_ms(exchange) or NEVER_MS)
            self.purgatory.watch(held, awaited, retry_ms)
            self._check_stall(held)

    def _begin_hold(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> HeldRead | None:
        """Returns None if the read may not be held: then it was sent without a proof, or has failed."""
        connection, turn = exchange.connection, self._turn
        has_room = self.purgatory.has_room(len(exchange.request.payload))
        if exchange.stalled or not has_room:
            is_over = self.stalls.is_over(connection, turn.now_ms)
            channel = self._fallback.channel_after_stall(exchange, bound, follows, stall_is_over=is_over)
            if channel is not None and self._fallback.has_produce_or_fetch_in_flight(exchange):
                self._send(exchange, channel, "unproven", bound)
                return None
        if not has_room:
            self._end_without_room(exchange, follows)
            return None
        why = reason(exchange, bound, self._cluster.view.brokers.get(connection.node_id))
        # A producer that has one request in flight sends nothing behind its refresh, so no stall would begin.
        deadline_ms = exchange.eligible_ms + self.settings.timeout_ms_of(delays_records=exchange.is_refresh)
        held = HeldRead(self, exchange, bound, why, turn.now_ms, deadline_ms)
        self.purgatory.add(held, NOTHING)
        turn.add(Decided(exchange, "hold"))
        return held

    def _end_without_room(self, exchange: Exchange, follows: Channel | None) -> None:
        """Ends a read that cannot be sent, when the limits allow no further one to be held."""
        connection = exchange.connection
        # That is once its connection has opened, or the read ahead of it has its response.
        is_tried_again = not connection.end_cause and (connection.upstream is None or follows is not None)
        if is_tried_again and self._fallback.has_produce_or_fetch_in_flight(exchange):
            return
        if _may_close_for_read(connection):
            self.release_responses(connection)
            self._turn.add(CloseClient(connection, "too_many_held"))
        else:
            connection.drop_front(exchange)
            self._turn.add(Refuse(exchange, "limits.held_requests or limits.held_bytes is reached"))

    def _check_stall(self, held: HeldRead) -> None:
        """Ends a hold now if it has delayed produce or fetch up to the limit, or may not delay them at all."""
        connection, now_ms = held.exchange.connection, self._turn.now_ms
        if connection not in self.stalls:
            return
        at_once = self._yields_at_once(held) and head_of_line.blocking_read(connection) is held.exchange
        if self.stalls.check(connection, now_ms, at_once=at_once):
            self._turn.wake_by(now_ms)

    def _yields_at_once(self, held: HeldRead) -> bool:
        """Returns whether a read waits for something that is not worth any delay of produce or fetch.

        That is the effect of a change, which may take until the next record of the log; topics that it has created
        itself, for which a producer asks again anyway; and writes that were acknowledged at once, which during a
        bulk job would delay every refresh of every producer, unless it is the first to name them.
        """
        bound, connection = held.bound, held.exchange.connection
        awaits_write = (bound.head_why if bound.head_promised else bound.why) is WaitReason.OWN_WRITE
        if held.exchange.use is not None:
            return False
        return (
            held.is_visible or held.exchange.is_repeated or (awaits_write and self.barrier.is_only_pending(connection))
        )

    def _expire_early(self, held: HeldRead) -> None:
        """Ends a hold at once if the only allowed broker is gone, or the client's token is above the head.

        The client's own broker refuses such a token, if it implements KIP-1243 and the connection to it is open.
        """
        exchange, connection = held.exchange, held.exchange.connection
        broker_is_gone = bool(connection.end_cause) and exchange.is_pinned
        needs_upstream = self.requirements.broker_checks_state(
            exchange
        ) or self._fallback.has_produce_or_fetch_in_flight(exchange)
        can_refuse = connection.upstream is not None or not needs_upstream
        if broker_is_gone or (held.bound.unreachable and can_refuse):
            held.deadline_ms = min(held.deadline_ms, self._turn.now_ms)

    def _deadline_ms(self, exchange: Exchange) -> float:
        return exchange.eligible_ms + self.settings.wait_timeout_ms

    def _put_back(self, exchange: Exchange) -> None:
        """Puts a read that was sent back into the queue, with a new deadline."""
        connection = exchange.connection
        for operation in list(self.purgatory.of_connection(connection)):
            if operation.exchange is exchange:
                self.purgatory.remove(operation)
            elif isinstance(operation, HeldRead) and operation.exchange.arrived > exchange.arrived:
                self.purgatory.remove(operation)
                operation.exchange.bound = None
            elif isinstance(operation, HeldMetadata) and operation.exchange.arrived > exchange.arrived:
                # As a response that waits in line, it is dropped below, and its read is sent again.
                operation.on_expiration()
        self._settle(exchange)
        connection.requeue(exchange, self._turn.now_ms)

    def _recall(self, exchange: Exchange) -> None:
        """Puts a read back into the queue whose response is not expected any more."""
        self._turn.add(Unanswered(exchange, self._turn.now_ms - exchange.sent_ms))
        self._put_back(exchange)

    def _release(self, exchange: Exchange, outcome: Outcome) -> WaitReason:
        """Ends a hold; returns what the read waited for in the end."""
        held = self.held[exchange]
        self.purgatory.complete(held, outcome)
        # If it is held again, it captures a new bound.
        exchange.bound = None
        return WaitReason.NOT_EFFECTIVE if held.is_visible else held.why


def _may_close_for_read(connection: ClientConnection) -> bool:
    """Returns False if the read has to get an error response, because the client needs the responses behind it.

    The client of a broker that has closed its connection cannot ask for any of them again.
    """
    return not (connection.end_cause or head_of_line.has_delayed_acknowledgements(connection))
