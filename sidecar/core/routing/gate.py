"""The gate: sends each gated request to a broker that has caught up with its session, or holds it until there is one.

Combines the order of each connection (`ClientConnection`), the bounds of sessions (`requirements`), the state of the
cluster (`Cluster`), and the choice of a broker (`candidates`, `decide`). Every hold has a deadline. Every method runs
in one turn of the core, and adds its actions to it. What happens at a deadline, when a channel is lost, and when the
cluster changes is decided above, in `deadlines`, `channels` and `cluster_changes`.
"""

from tidegate.sidecar.core.cluster.ids import Identity, Seq
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges import head_of_line
from tidegate.sidecar.core.exchanges.actions import CloseClient, Decided, Deliver, Refuse, Released, Send, Unanswered
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.recent_reads import DecidedRead, RecentReads
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome, write_outcome
from tidegate.sidecar.core.routing.candidates import CandidateFinder, is_pinned
from tidegate.sidecar.core.routing.channel_opening import ChannelOpening
from tidegate.sidecar.core.routing.decide import Forward, decide
from tidegate.sidecar.core.routing.fallback import Fallback
from tidegate.sidecar.core.routing.holds import HeldRead, Holds, reason
from tidegate.sidecar.core.routing.leader_waits import LeaderWaits
from tidegate.sidecar.core.routing.position_waits import PositionWaits
from tidegate.sidecar.core.routing.prevented_reads import PreventedReads
from tidegate.sidecar.core.routing.requirements import Requirements
from tidegate.sidecar.core.routing.routed_reads import RoutedReads
from tidegate.sidecar.core.routing.settings import GateSettings, OnTimeout
from tidegate.sidecar.core.routing.stalls import Stalls
from tidegate.sidecar.core.routing.token_requests import TokenRequests
from tidegate.sidecar.core.routing.write_barrier import WriteBarrier
from tidegate.sidecar.core.sessions.apis import BROKER_STATE, Kind, SessionEffect
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Sessions


class Gate:
    """Sends and holds gated requests.

    Attributes:
        wanted_probes_changed: whether other probes may be needed than before (`cluster_changes`).
    """

    def __init__(self, settings: GateSettings, cluster: Cluster, sessions: Sessions, turn: Turn) -> None:
        self.settings = settings
        self.holds = Holds(requests_max=settings.held_requests_max, bytes_max=settings.held_bytes_max)
        self.stalls = Stalls(settings.stall_limit_ms)
        self.routed_reads = RoutedReads()
        self.position_waits = PositionWaits(cluster)
        self.barrier = WriteBarrier(settings, cluster, turn)
        self.leader_waits = LeaderWaits(settings, cluster, self.barrier, turn)
        self.token_requests = TokenRequests(cluster, sessions, turn)
        self.requirements = Requirements(settings.level, cluster, sessions, turn)
        self.prevented = PreventedReads(turn)
        self.recent = RecentReads()
        self._cluster = cluster
        self._sessions = sessions
        self._turn = turn
        self._candidates = CandidateFinder(cluster)
        self.fallback = Fallback(settings, cluster, self._candidates, self.requirements)
        self.opening = ChannelOpening(turn)
        self.wanted_probes_changed = True

    def reconfigure(self, settings: GateSettings) -> None:
        """Changes the settings. Held reads keep their bound and their deadline."""
        self.settings = self.fallback.settings = self.leader_waits.settings = settings
        self.barrier.reconfigure(settings)
        self.requirements.level = settings.level
        self.stalls.limit(settings.stall_limit_ms)
        self.holds.limit(requests_max=settings.held_requests_max, bytes_max=settings.held_bytes_max)

    @property
    def held(self) -> dict[Exchange, HeldRead]:
        """The held reads, the oldest first."""
        return self.holds.reads

    # Client connections

    def request(self, connection: ClientConnection, request: Request, correlation_id: int) -> None:
        """Takes a gated read or a write from a client, and sends it if possible."""
        connection.has_broker_state |= request.api_key in BROKER_STATE
        if not connection.awaits_login:
            self.requirements.join(connection)
        self.wanted_probes_changed |= self._sessions.awaits_head
        exchange = connection.enqueue(request, correlation_id, self._turn.seq, self._turn.now_ms)
        self.advance(connection)
        if exchange.kind is Kind.WRITE and exchange.channel is None:
            # Until the write has been sent, no more requests are read from the client.
            self.response_blocked(connection)

    def response(self, exchange: Exchange, payload: bytes, *, leader_changed: bool) -> None:
        """Takes the response of a broker, and records it before any client of its session reads again."""
        if exchange.overtaken:
            self.record(exchange, leader_changed=False)
            self._put_back(exchange)
            self.resume(exchange.connection)
        elif self.position_waits.must_wait(exchange):
            self.position_waits.add(exchange, payload, self._turn.seq)
            self.wanted_probes_changed = True
        else:
            self.accept(exchange, payload, leader_changed=leader_changed)

    def accept(
        self, exchange: Exchange, payload: bytes, *, leader_changed: bool = False, received: Seq | None = None
    ) -> None:
        """Records a response that is valid, and delivers it or holds it back."""
        connection = exchange.connection
        self._settle(exchange)
        if exchange.kind is Kind.WRITE:
            connection.write_completed(self._turn.now_ms)
        self.record(exchange, leader_changed=leader_changed, received=received)
        if connection.session is not None and _is_change(exchange.request, payload):
            connection.session.bound.change_since = self._turn.seq
        if self.barrier.must_hold(exchange):
            self.barrier.add(exchange, payload)
            self.wanted_probes_changed = True
            self.resume(connection)
        elif self.leader_waits.hold(exchange, payload):
            self.wanted_probes_changed = True
            self.resume(connection)
        else:
            self.deliver(exchange, payload)

    def record(self, exchange: Exchange, *, leader_changed: bool, received: Seq | None = None) -> None:
        """Adds to the session what a response has shown.

        Args:
            received: the event with which it arrived; None: this one.
        """
        self.requirements.record(exchange, received or self._turn.seq, leader_changed=leader_changed)
        self.wanted_probes_changed |= self._sessions.awaits_head

    def deliver(self, exchange: Exchange, payload: bytes) -> None:
        """Delivers a response to the client, once all earlier ones are delivered."""
        exchange.connection.add_response(exchange, payload)
        self._turn.add(Deliver(exchange.connection))
        self.resume(exchange.connection)

    def create_topics(self, exchange: Exchange) -> None:
        """Sends a Metadata request again, now with topic creation allowed, because topics are missing.

        For the order of requests it stays a read: brokers respond without waiting for the new topics.
        """
        self.record(exchange, leader_changed=False)
        exchange.creates = True
        self._put_back(exchange)
        self.resume(exchange.connection)

    def rejected(self, exchange: Exchange, rejection: Rejection) -> None:
        """Reroutes a read whose response cannot be delivered, within the same deadline."""
        exchange.rejection = rejection
        eligible_ms = exchange.eligible_ms
        self._put_back(exchange)
        exchange.eligible_ms = eligible_ms
        self.resume(exchange.connection)

    def response_blocked(self, connection: ClientConnection) -> None:
        """A response or a write has to wait, because a request ahead of it has no response."""
        self.barrier.response_waits(connection)
        blocking = head_of_line.blocking_read(connection)
        if blocking is None:
            return
        self.stalls.begin(connection, self._turn.now_ms)
        self._turn.wake_by(self.stalls.wakeup_ms())
        if (held := self.held.get(blocking)) is not None:
            self._check_stall(held)

    def client_closed(self, connection: ClientConnection) -> None:
        """Removes all state of a closed connection."""
        self.wanted_probes_changed |= connection.in_flight > 0 or self._sessions.awaits_head
        for exchange in self.routed_reads.of(connection):
            self.routed_reads.remove(exchange)
        self.position_waits.remove_all(connection)
        for exchange in self.leader_waits.of(connection):
            self.leader_waits.release(exchange, "client_left")
        self.barrier.client_closed(connection)
        self.stalls.end(connection)
        connection.close()
        if connection.session is not None:
            self._sessions.client_left(connection.session)
        front = connection.front
        if front in self.held:
            self.release(front, "client_left")

    def upstream_lost(self, connection: ClientConnection, cause: str) -> None:
        """Closes a client connection because its broker has closed the upstream one.

        Before that, responses that have arrived are delivered, and the reads ahead of them are rerouted.
        """
        for exchange in connection.upstream_reads:
            self.recall(exchange)
        connection.upstream_lost(cause)
        self.resume(connection)

    def advance(self, connection: ClientConnection) -> None:
        """Sends the queued requests in order, up to the first that has to wait, and holds that if it is a read."""
        while not connection.closed and (next_one := connection.eligible()) is not None:
            exchange, follows = next_one
            if exchange.kind is Kind.WRITE:
                if connection.upstream is None:
                    return
                self.send(exchange, connection.upstream, "write", None)
            elif not self._send_read(exchange, follows):
                return

    def _send_read(self, exchange: Exchange, follows: Channel | None) -> bool:
        """Sends a read if a broker satisfies its bound, else holds it; returns whether it was sent."""
        connection, cluster = exchange.connection, self._cluster
        held = self.held.get(exchange)
        if held is not None and held.follows is not follows:
            # The read ahead of it has its response, which may have shown more than was required so far.
            exchange.bound = None
        bound = self.requirements.capture(exchange)
        if self.fallback.withholds_reads:
            self._hold(exchange, bound, follows, is_visible=False)
            return False
        decision = decide(self._candidates.find(exchange, bound, follows), cluster.view, cluster.loads, self._turn.seq)
        own, is_sent = cluster.view.brokers.get(connection.node_id), isinstance(decision, Forward)
        self.wanted_probes_changed |= self.prevented.decided(exchange, bound, own, is_sent=is_sent)
        if decision.open_channel is not None and connection.identity is not None:
            self.opening.open(decision.open_channel, connection.identity)
        if not isinstance(decision, Forward):
            if (upstream := self.fallback.unprovable(exchange, bound, follows)) is not None:
                held_why = self.release(exchange, OnTimeout.STALE.value) if held is not None else None
                exchange.stamp = None
                self.send(exchange, upstream, "unproven", bound, held_why)
                return True
            self._hold(exchange, bound, follows, is_visible=decision.is_visible)
            return False
        if exchange.rejection and self._turn.now_ms >= self._deadline_ms(exchange):
            # A broker that keeps refusing the read, although it has caught up, must not delay it forever.
            self._hold(exchange, bound, follows, is_visible=False)
            return False
        held_why = self.release(exchange, "proven") if held is not None else None
        channel = decision.channel
        exchange.stamp = self._candidates.stamp(exchange, bound, channel)
        self.send(exchange, channel, "forward" if channel is connection.upstream else "route", bound, held_why)
        return True

    def resume(self, connection: ClientConnection) -> None:
        """Continues a connection after a response, a requeued read, or a new upstream connection."""
        self.advance(connection)
        self.barrier.response_waits(connection)
        if connection.end_cause and not (
            head_of_line.has_delayed_responses(connection) or self.barrier.holds(connection)
        ):
            self._turn.add(CloseClient(connection, connection.end_cause))
        elif head_of_line.is_blocked_by_read(connection):
            self.response_blocked(connection)
        elif not head_of_line.is_blocked(connection):
            self.stalls.end(connection)

    # The cluster

    def identity_changed(self, connection: ClientConnection, identity: Identity | None) -> None:
        """A client has authenticated, or begun to: its reads may go to other brokers, or only to its own."""
        connection.identity = identity
        self.wanted_probes_changed = True
        self.advance(connection)

    def position_known(self, broker: Broker) -> None:
        """Delivers the responses that have waited for this broker's position; if it restarted, reroutes the reads."""
        for exchange, waiting in self.position_waits.resolved_by(broker):
            if waiting is None or exchange.overtaken:
                self._put_back(exchange)
                self.resume(exchange.connection)
            else:
                self.accept(exchange, waiting.payload, received=waiting.seq)
                self._sessions.broker_changed(broker, broker)

    def review(self) -> None:
        """Sends all held reads that may be sent now."""
        self.wanted_probes_changed = True
        for held in list(self.held.values()):
            if held.exchange in self.held:
                self.advance(held.exchange.connection)

    def release_writes(self) -> None:
        """Delivers the responses to writes that need not wait any longer; called after every event."""
        for connection in self.barrier.release_due():
            self.wanted_probes_changed = True
            self.resume(connection)

    def release_new_topics(self) -> None:
        """Delivers the Metadata responses whose leaders are ready; called after every event."""
        if self.leader_waits.is_waiting:
            self.wanted_probes_changed = True
            for connection in self.leader_waits.release_due():
                self.resume(connection)

    def answer_token_requests(self) -> None:
        """Responds to the requests for tokens that need not wait any longer; called after every event."""
        self.wanted_probes_changed |= self.token_requests.answer()

    # Steps

    def send(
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
            read = DecidedRead(exchange, bound, self._cluster.view.brokers, turn.now_ms, decision, channel, held_why)
            self.recent.decided(exchange, read)
        # It delays produce or fetch: there is no time to check first whether topics are missing.
        exchange.creates |= exchange.stalled
        exchange.record_process(channel, self._cluster.view.brokers.get(channel.node_id), turn.seq)
        connection.sent(exchange, channel, turn.now_ms)
        if channel is not connection.upstream:
            self.routed_reads.add(exchange, channel, turn.now_ms)
            turn.wake_by(self.routed_reads.silent_since_ms + self.settings.wait_timeout_ms)
        turn.add(Decided(exchange, decision))
        turn.add(Send(exchange, channel, exchange.is_read_only))

    def _settle(self, exchange: Exchange) -> None:
        self.routed_reads.remove(exchange)
        exchange.connection.settle(exchange)

    def _hold(self, exchange: Exchange, bound: Bound, follows: Channel | None, *, is_visible: bool) -> None:
        connection, turn = exchange.connection, self._turn
        held = self.held.get(exchange)
        if held is not None:
            held.follows, held.bound, held.is_visible = follows, bound, is_visible
            self._expire_early(held)
            self._check_stall(held)
            return
        has_room = self.holds.has_room(exchange)
        if exchange.stalled or not has_room:
            is_over = self.stalls.is_over(connection, turn.now_ms)
            channel = self.fallback.unproven(exchange, bound, follows, stall_is_over=is_over)
            if channel is not None and self.fallback.spares_data(exchange):
                self.send(exchange, channel, "unproven", bound)
                return
        if not has_room:
            if connection.end_cause:
                # Responses wait behind this read, and their broker cannot send them again.
                connection.drop_front(exchange)
                turn.add(Refuse(exchange, "limits.held_requests or limits.held_bytes is reached"))
            elif connection.upstream is not None or not self.fallback.spares_data(exchange):
                self.barrier.release_all(connection)
                turn.add(CloseClient(connection, "too_many_held"))
            # Else the read is sent once that connection is open; if it fails to open, the client's is closed.
            return
        held = HeldRead(
            exchange=exchange,
            bound=bound,
            follows=follows,
            why=reason(exchange, bound, self._cluster.view.brokers.get(connection.node_id), pinned=is_pinned(exchange)),
            since_ms=turn.now_ms,
            deadline_ms=self._deadline_ms(exchange),
            is_visible=is_visible,
        )
        self._expire_early(held)
        self.holds.add(held)
        self.wanted_probes_changed = True
        self._check_stall(held)
        turn.add(Decided(exchange, "hold"))

    def _check_stall(self, held: HeldRead) -> None:
        """Ends a hold at once if it has delayed produce or fetch up to the limit.

        So too if the read only waits for a change to become effective, which may take until the next record of the log.
        """
        connection, now_ms = held.exchange.connection, self._turn.now_ms
        at_once = held.is_visible and head_of_line.blocking_read(connection) is held.exchange
        if self.stalls.check(connection, now_ms, at_once=at_once):
            self._turn.wake_by(now_ms)

    def _expire_early(self, held: HeldRead) -> None:
        """Ends a hold at once if the only allowed broker is gone, or the client's token is above the head.

        The client's own broker refuses such a token, if it implements KIP-1243 and the connection to it is open.
        """
        exchange, connection = held.exchange, held.exchange.connection
        broker_is_gone = bool(connection.end_cause) and is_pinned(exchange)
        needs_upstream = self.requirements.broker_checks_state(exchange) or self.fallback.spares_data(exchange)
        can_refuse = connection.upstream is not None or not needs_upstream
        if broker_is_gone or (held.bound.unreachable and can_refuse):
            held.deadline_ms = min(held.deadline_ms, self._turn.now_ms)
            self._turn.wake_by(held.deadline_ms)

    def _deadline_ms(self, exchange: Exchange) -> float:
        return exchange.eligible_ms + self.settings.wait_timeout_ms

    def _put_back(self, exchange: Exchange) -> None:
        """Puts a read that was sent back into the queue, with a new deadline."""
        connection = exchange.connection
        front = connection.front
        if front in self.held and front.arrived > exchange.arrived:
            self._remove_held(front)
        self.position_waits.remove(exchange)
        self._settle(exchange)
        for later in self.leader_waits.of(connection):
            if later.arrived > exchange.arrived:
                # As a response that waits in line, it is dropped below, and its read is sent again.
                connection.add_response(later, self.leader_waits.release(later, "given_up"))
        connection.requeue(exchange, self._turn.now_ms)

    def recall(self, exchange: Exchange) -> None:
        """Puts a read back into the queue whose response is not expected any more."""
        self._turn.add(Unanswered(exchange, self._turn.now_ms - exchange.sent_ms))
        self._put_back(exchange)

    def _remove_held(self, exchange: Exchange) -> HeldRead:
        self.wanted_probes_changed = True
        return self.holds.remove(exchange)

    def release(self, exchange: Exchange, outcome: str) -> WaitReason:
        """Ends a hold; returns what the read waited for in the end."""
        held = self._remove_held(exchange)
        self._turn.add(Released(exchange, held.why.value, outcome, self._turn.now_ms - held.since_ms))
        return WaitReason.NOT_EFFECTIVE if held.is_visible else held.why


def _is_change(request: Request, response: bytes) -> bool:
    is_write = request.kind is Kind.WRITE and request.session_effect is not SessionEffect.NONE
    return is_write and write_outcome(request, response) is WriteOutcome.CHANGED
