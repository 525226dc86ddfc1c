"""The core of the sidecar: a deterministic state machine with events as input and actions as output.

The driver (`sidecar.net.driver`) has to:

- report every event as it happens, one at a time, and execute all its actions in order before the next event;
- send a `Tick` at `wakeup_ms` at the latest;
- forward plain requests on their own connection (`ClientConnection.forward`), and try `fast_path` for gated reads and
  their responses: only what that declines is an event;
- show `Uses` the requests that it `watches`, hold back those that have to wait, and report `UseRequested`;
- stop reading from a client while `ClientConnection.room` is 0.

What an event tells of the brokers goes first to `Cluster`, then to `Gate`, which has everything that waits for them and
says in return what has to be probed. The only clock is ``now_ms``, and events are ordered by sequence numbers, so the
same events lead to the same actions.
"""

from collections import Counter
from heapq import nsmallest
from typing import Final, assert_never

from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.actions import LogMessage, ResetProbe, Unwatch
from tidegate.sidecar.core.cluster.events import (
    BrokersSeen,
    ChannelClosed,
    ChannelOpened,
    ClusterDescribed,
    HeadFailed,
    HeadReceived,
    LoginRefused,
    PositionReceived,
    ProbeClosed,
    ProbeDelayed,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.head import Verdict
from tidegate.sidecar.core.cluster.ids import OWN, UNKNOWN_OFFSET, Identity, NodeId, broker_name, is_bootstrap
from tidegate.sidecar.core.cluster.pace import ACTIVE_MS, Pace
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Channel, View
from tidegate.sidecar.core.exchanges.actions import Action, CloseClient, Deliver
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import (
    BrokerAnswered,
    ChannelCongested,
    ChannelThrottled,
    ClientClosed,
    ClientClosing,
    Event,
    IdentityChanged,
    IdentityGone,
    LeaderChanged,
    ProgramEnded,
    RequestReceived,
    ResponseBlocked,
    ResponseBuilt,
    ResponseReceived,
    StateRequested,
    Tick,
    TokenRequested,
    UpstreamClosed,
    UpstreamOpened,
    UseRequested,
)
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.gate import Gate
from tidegate.sidecar.core.routing.purgatory import PROBE_FANOUT
from tidegate.sidecar.core.routing.reads.fast_path import FastPath
from tidegate.sidecar.core.routing.reads.token_requests import TokenRequest
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.core.sessions.session import Sessions

FORGET_INTERVAL_MS: Final = 10_000
SUSPECT_MS: Final = 250
"""A broker that takes longer for a routed read is probed, so that the read is rerouted if it hangs."""

BATCH_BROKERS_MIN: Final = 8
"""If requests wait for so many brokers, their responses are judged together: that costs more with their number."""

_QUIET: Final = (RequestReceived, ResponseReceived, UpstreamOpened, UpstreamClosed, ClientClosed)
"""After these events nothing is due before `Turn.wakeup_ms`, unless they change the view or the wanted probes."""


class Sidecar:
    """All decisions of the sidecar.

    Args:
        settings: those of the gate.
        pace: the intervals and the timeout of probes.
        sessions_max: the number of sessions that are kept.
        session_idle_ms: how long a session without clients is kept.
    """

    def __init__(
        self,
        settings: GateSettings,
        *,
        pace: Pace | None = None,
        sessions_max: int = 10_000,
        session_idle_ms: int = 1_800_000,
    ) -> None:
        self.turn = Turn()
        self.cluster = Cluster(self.turn, pace or Pace())
        self.sessions = Sessions(sessions_max, session_idle_ms)
        self.connections: dict[int, ClientConnection] = {}
        self.gate = Gate(settings, self.cluster, self.sessions, self.turn, self.connections.values())
        self.fast_path = FastPath(
            self.gate.requirements, self.gate.uses, self.cluster, self.sessions, self.turn, self.gate.recent
        )
        self._clients_of: Counter[NodeId] = Counter()
        self._wanted_probes = self.gate.wanted_probes()
        self._promised_nothing = False
        self._last_id = 0
        self._forget_ms = float("-inf")
        self._to_check: set[NodeId] = set()

    def reconfigure(self, settings: GateSettings, *, sessions_max: int, session_idle_ms: int) -> None:
        """Changes the settings; held reads are not rerouted because of it."""
        self.gate.reconfigure(settings)
        self.fast_path.invalidate()
        self.sessions.limit(sessions_max, session_idle_ms)
        # Holds may end earlier now.
        self.turn.wakeup_ms = float("-inf")

    def awaits_responding_broker(self) -> bool:
        """Returns whether a client of the bootstrap port should wait, because no broker has been probed lately.

        Such a client has no other address to try, so it must not get a broker that has begun to hang since. The next
        event has the brokers probed that it would get.
        """
        cluster = self.cluster
        if not cluster.pace.can_idle:
            return False
        probed = [node_id for node_id in cluster.logged_in if cluster.view.brokers[node_id].responds]
        self._to_check.update(nsmallest(PROBE_FANOUT, probed, key=self._clients_of.__getitem__))
        return bool(probed) and not any(map(cluster.was_just_probed, probed))

    def open_client(self, node_id: NodeId | None, identity: Identity | None = OWN) -> ClientConnection | None:
        """Adds a client that connected to the port of ``node_id``, or to the bootstrap port (None).

        On the bootstrap port it gets the live broker with the fewest clients, of those that were probed lately.

        Args:
            identity: its principal; None: not authenticated yet, or in a way that the sidecar cannot repeat.

        Returns:
            Its connection, whose ``node_id`` is the broker to connect to; None if no broker can serve it.
        """

        def rank(node_id: NodeId) -> tuple[bool, bool, int, NodeId]:
            is_in_doubt = self.cluster.pace.can_idle and not self.cluster.was_just_probed(node_id)
            return is_bootstrap(node_id), is_in_doubt, self._clients_of[node_id], node_id

        if node_id is None:
            node_id = min(self.cluster.live, key=rank, default=None)
        if node_id is None or node_id not in self.cluster.addresses:
            return None
        self._to_check.add(node_id)
        self._last_id += 1
        self._clients_of[node_id] += 1
        connection = self.connections[self._last_id] = ClientConnection(self._last_id, node_id, identity)
        return connection

    def handle(self, event: Event, now_ms: float) -> list[Action]:
        """Handles one event; returns the resulting actions."""
        turn, cluster, gate = self.turn, self.cluster, self.gate
        turn.begin(now_ms)
        self.fast_path.invalidate()
        view = cluster.view
        cluster.head_tracker.needs_lease = gate.settings.level is Level.LINEARIZABLE
        self._dispatch(event)
        is_quiet = now_ms < turn.wakeup_ms and isinstance(event, _QUIET) and cluster.view is view
        if is_quiet and gate.wanted_probes() == self._wanted_probes:
            turn.next_seq()
            return turn.actions
        self._reset_overdue_probes()
        if cluster.has_no_offsets != self._promised_nothing:
            # Positions have ended or returned, and without them nothing is recorded: all sessions start again.
            self._promised_nothing = cluster.has_no_offsets
            gate.reset_bounds()
        if cluster.head_tracker.became_unavailable():
            gate.purgatory.wake_all()
        if len(self._wanted_probes[0]) >= BATCH_BROKERS_MIN and isinstance(event, (PositionReceived, BrokerAnswered)):
            # The tick comes after all responses that have arrived by now.
            turn.wake_by(now_ms)
            turn.next_seq()
            return turn.actions
        gate.run(is_tick=isinstance(event, Tick))
        self._want_probes()
        # Probes are numbered after the event, so that they resolve the promises that it made.
        turn.next_seq()
        cluster.probe()
        # New connections and the fast path are no events, but may call for a probe.
        check_ms = now_ms + ACTIVE_MS if cluster.pace.can_idle else float("inf")
        turn.wakeup_ms = min(gate.wakeup_ms(), cluster.wakeup_ms(), self._forget_ms + FORGET_INTERVAL_MS, check_ms)
        return turn.actions

    def wakeup_ms(self) -> float:
        """Returns when the next `Tick` is due at the latest."""
        return self.turn.wakeup_ms

    def _dispatch(self, event: Event) -> None:
        gate = self.gate
        match event:
            case RequestReceived(connection, request, correlation_id):
                if request.kind is Kind.WRITE and request.session_effect is not SessionEffect.NONE:
                    # The barrier has to know all live brokers by the time the response arrives.
                    self.cluster.idling.brokers_needed()
                gate.request(connection, request, correlation_id)
            case UseRequested(connection, api_key, use):
                if not connection.closed:
                    gate.uses.hold(connection, api_key, use)
            case ResponseReceived():
                self._response(event)
            case LeaderChanged(exchange, state):
                self._leader_changed(exchange, state)
            case ResponseBuilt(exchange, payload):
                if not exchange.connection.closed:
                    gate.deliver(exchange, payload)
            case BrokerAnswered():
                gate.checks.answered(event)
            case TokenRequested():
                TokenRequest(gate.purgatory, self.sessions, event).begin()
            case StateRequested():
                self.cluster.idling.looked()
            case ProgramEnded():
                gate.barrier.final_wait.begin()
            case UpstreamOpened():
                self._upstream_opened(event)
            case UpstreamClosed():
                self._upstream_closed(event)
            case ResponseBlocked(connection):
                if not connection.closed:
                    gate.response_blocked(connection)
            case ClientClosing(connection):
                gate.release_responses(connection)
            case ClientClosed(connection):
                self._remove_client(connection)
                if not connection.closed:
                    gate.client_closed(connection)
            case IdentityChanged(connection, identity):
                if not connection.closed:
                    gate.identity_changed(connection, identity)
            case IdentityGone(identity):
                gate.identity_gone(identity, self.connections.values())
            case ChannelThrottled(channel):
                # The broker mutes the connection, which other clients' reads share.
                gate.drop_channel(channel)
            case ChannelCongested(channel):
                gate.channels.congested(channel)
            case ChannelOpened():
                gate.channels.opened(event)
                gate.purgatory.wake_all()
            case ChannelClosed():
                if (closed := gate.channels.closed(event)) is not None:
                    gate.channel_lost(closed)
            case ProbeOpened(node_id, resolved_address, round_trip_ms):
                before = self.cluster.view
                self.cluster.probe_opened(node_id, resolved_address, round_trip_ms)
                self._broker_changed(before, node_id)
            case ProbeClosed(node_id):
                self._invalidate(node_id, probe_closed=True)
            case LoginRefused(node_id):
                before = self.cluster.view
                self.cluster.login_refused(event)
                self._broker_changed(before, node_id)
            case ProbeDelayed(node_id):
                before = self.cluster.view
                self.cluster.probe_delayed(event)
                self._broker_changed(before, node_id)
            case PositionReceived():
                self._position_received(event)
            case HeadReceived():
                self._head_received(event)
            case HeadFailed():
                self.cluster.head_failed(event)
                if event.refused:
                    # The highest position may replace the head from now on.
                    gate.head_confirmed()
            case ClusterDescribed() | BrokersSeen():
                self._brokers_described(event)
            case Tick():
                if self.turn.now_ms >= self._forget_ms + FORGET_INTERVAL_MS:
                    self._forget_ms = self.turn.now_ms
                    self.sessions.forget_idle(self.turn.now_ms)
            case _:
                assert_never(event)

    # Clients

    def _remove_client(self, connection: ClientConnection) -> None:
        if self.connections.pop(connection.connection_id, None) is not None:
            self._clients_of[connection.node_id] -= 1
            if not self._clients_of[connection.node_id]:
                del self._clients_of[connection.node_id]

    def _response(self, event: ResponseReceived) -> None:
        exchange = event.exchange
        channel = exchange.channel or exchange.connection.upstream
        if exchange.connection.closed or channel is None:
            return
        self.gate.channels.response_received(channel)
        no_brokers_anywhere = event.rejection is Rejection.NO_BROKERS and self.cluster.has_no_offsets
        if event.rejection is not None and not no_brokers_anywhere:
            self._rejected(exchange, channel, event.rejection)
            return
        view = self.cluster.view
        self._take_state(exchange, channel, event.state)
        broker, session = view.brokers.get(channel.node_id), exchange.connection.session
        if exchange.kind is Kind.READ and broker is not None and session is not None:
            self.gate.recent.answered(exchange, session.bound, broker, self.turn.now_ms)
        exchange.new_topics = event.new_topics
        if event.creates:
            self.gate.create_topics(exchange, event.topic_errors or {})
        else:
            self.gate.response(exchange, event.payload, event.topic_errors or {}, leader_changed=event.leader_changed)
        if self.cluster.view is not view:
            self._position_changed(view, channel.node_id)

    def _leader_changed(self, exchange: Exchange, state: ConsistencyState | None) -> None:
        channel = exchange.connection.upstream
        if not exchange.connection.closed and channel is not None:
            self._take_state(exchange, channel, state)
            self.gate.requirements.record(exchange, self.turn.seq, leader_changed=True)

    def _take_state(self, exchange: Exchange, channel: Channel, state: ConsistencyState | None) -> None:
        """Takes the ConsistencyState of a response, before the response is recorded in the session."""
        exchange.token = UNKNOWN_OFFSET
        if state is None or not self.cluster.accepts_state(state, channel):
            if self.cluster.is_foreign(state):
                self.cluster.doubt_cluster_id()
            return
        exchange.token = state.consistency_token
        if exchange.kind is Kind.READ:
            # In the response to a write, the offset may be above the broker's own position, so only reads count.
            channel.position = max(channel.position, exchange.token)
            self.cluster.position_reported(
                channel.node_id,
                process=exchange.process,
                sent=exchange.sent,
                sent_ms=exchange.sent_ms,
                offset=exchange.token,
            )

    def _rejected(self, exchange: Exchange, channel: Channel, rejection: Rejection) -> None:
        """Discards what contradicts the broker's response, and reroutes the read."""
        if rejection is Rejection.NO_BROKERS:
            self.cluster.lists_no_brokers(channel.node_id)
        else:
            if rejection is Rejection.FOREIGN:
                self.cluster.doubt_cluster_id()
            channel.position = UNKNOWN_OFFSET
            self._invalidate(channel.node_id, probe_closed=False)
        self.gate.rejected(exchange, rejection)

    def _upstream_opened(self, event: UpstreamOpened) -> None:
        connection = event.connection
        if connection.closed:
            return
        channel = self.gate.channels.connected(
            connection.node_id, event.channel_id, UNKNOWN_OFFSET, event.resolved_address
        )
        if channel is None:
            self.turn.add(CloseClient(connection, "broker_left"))
            return
        connection.upstream_opened(channel)
        self.gate.resume(connection)

    def _upstream_closed(self, event: UpstreamClosed) -> None:
        connection = event.connection
        if connection.closed:
            return
        cause = "broker_closed" if connection.upstream is not None else "broker_unreachable"
        if connection.waiting_bytes or self.gate.barrier.holds(connection):
            self.gate.upstream_lost(connection, cause)
        else:
            self.turn.add(Deliver(connection))
            self.turn.add(CloseClient(connection, cause))

    # The cluster

    def _brokers_described(self, event: ClusterDescribed | BrokersSeen) -> None:
        """Discovery, or a Metadata response, lists the brokers."""
        gate, cluster = self.gate, self.cluster
        channels = list(cluster.channels.values())
        if isinstance(event, ClusterDescribed):
            is_another_cluster = cluster.described(event)
        else:
            is_another_cluster = False
            cluster.idling.brokers_needed()
            cluster.seen(event.brokers)
        gone = [action.node_id for action in self.turn.actions if isinstance(action, Unwatch)]
        for node_id in gone:
            gate.broker_gone(node_id)
            if node_id not in cluster.addresses and not is_bootstrap(node_id):
                is_fenced = node_id in cluster.fenced
                why = "was fenced by the controllers" if is_fenced else "is no longer listed by the cluster"
                self.turn.add(LogMessage("warning", f"broker {node_id} {why}"))
        for channel in channels:
            if channel.node_id in gone:
                gate.channel_lost(channel)
        if is_another_cluster:
            gate.reset_bounds()

    def _position_received(self, event: PositionReceived) -> None:
        if event.node_id not in self.cluster.view.brokers:
            return
        if self.cluster.is_another_log(event):
            self.turn.add(LogMessage("warning", f"{Verdict.REGRESSED.value}: all sessions start again"))
            self.gate.reset_bounds()
        before = self.cluster.view
        broker = self.cluster.probed(event)
        if broker is not None and not before.brokers[event.node_id].up:
            where = f" at metadata offset {broker.visible}" if broker.positions else ""
            self.turn.add(LogMessage("info", f"{broker_name(event.node_id)} is up{where}"))
        self._position_changed(before, event.node_id)

    def _position_changed(self, before: View, node_id: NodeId) -> None:
        self._broker_changed(before, node_id)
        # Where DescribeQuorum is refused, the head is the highest position.
        if self.cluster.view.head is not before.head:
            self.gate.head_confirmed()

    def _invalidate(self, node_id: NodeId, *, probe_closed: bool) -> None:
        """Discards the positions of a broker that may have restarted."""
        before = self.cluster.view
        self.cluster.invalidate(node_id, probe_closed=probe_closed)
        self._broker_changed(before, node_id)

    def _broker_changed(self, before: View, node_id: NodeId) -> None:
        """Tells the gate what was learned of a broker since that view, if anything."""
        was, now = before.brokers.get(node_id), self.cluster.view.brokers.get(node_id)
        if was is None or now is None or was is now:
            return
        self.gate.broker_changed(was, now)

    def _head_received(self, event: HeadReceived) -> None:
        before = self.cluster.view
        verdict = self.cluster.head_received(event)
        above_head = [
            n for n, broker in self.cluster.view.brokers.items() if broker.positions != before.brokers[n].positions
        ]
        for node_id in above_head:
            self._broker_changed(before, node_id)
        if verdict is Verdict.REGRESSED or above_head:
            self.gate.reset_bounds()
        if verdict in (Verdict.CONFIRMED, Verdict.REGRESSED, Verdict.TENTATIVE):
            self.gate.head_confirmed()

    def _reset_overdue_probes(self) -> None:
        """Closes all connections to brokers that do not respond to a probe, except for those of clients."""
        for node_id in self.cluster.overdue():
            self.turn.add(ResetProbe(node_id))
            closed = self.cluster.remove_channels(node_id)
            self._invalidate(node_id, probe_closed=True)
            for channel in closed:
                self.gate.channel_lost(channel)

    def _end_idling(self) -> None:
        """Orders the probes that no request waits for, but that should not wait for the idle interval."""
        cluster, promised = self.cluster, self.sessions.promised
        if self.gate.channels.silent_since_ms <= (since_ms := self.turn.now_ms - SUSPECT_MS):
            self._to_check.update(channel.node_id for channel in self.gate.channels.silent(since_ms))
        for node_id in self._to_check:
            cluster.check(node_id)
        for node_id in promised:
            cluster.advance_probe(node_id)
        self._to_check.clear()
        promised.clear()
        cluster.keep_up(self.gate.late.given_up)

    def _want_probes(self) -> None:
        if self.cluster.pace.can_idle:
            self._end_idling()
        node_ids, head = self._wanted_probes = self.gate.wanted_probes()
        self.cluster.head_tracker.want_through(self.gate.purgatory.wanted_heads_through())
        if self.cluster.has_no_offsets:
            self.cluster.want(frozenset(), head=False)
        else:
            self.cluster.want(self.cluster.roster.with_position & node_ids, head=head)
