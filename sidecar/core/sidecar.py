"""The core of the sidecar: a deterministic state machine with events as input and actions as output.

The driver (`sidecar.net.driver`) has to:

- report every event as it happens, one at a time, and execute all its actions in order before the next event;
- send a `Tick` at `wakeup_ms` at the latest;
- forward plain requests on their own connection (`ClientConnection.forward`), and try `fast_path` for gated reads and
  their responses: only what that declines is an event;
- stop reading from a client while `ClientConnection.room` is 0.

It is one file because this is the one place that lists every event. The only clock is ``now_ms``, and events are
ordered by sequence numbers, so the same events lead to the same actions.
"""

from collections import Counter
from typing import Final, assert_never

from tidegate.codec.consistency_state import ConsistencyState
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
from tidegate.sidecar.core.cluster.ids import OWN, UNKNOWN_OFFSET, Identity, NodeId, is_bootstrap
from tidegate.sidecar.core.cluster.probing import Pace
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.actions import Action, CloseClient, Deliver, ReopenUpstream
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import (
    ChannelThrottled,
    ChannelWanted,
    ClientClosed,
    ClientClosing,
    EffectProven,
    Event,
    IdentityChanged,
    IdentityGone,
    LeaderAnswered,
    LeaderChanged,
    RequestReceived,
    ResponseBlocked,
    ResponseBuilt,
    ResponseReceived,
    Tick,
    TokenRequested,
    UpstreamClosed,
    UpstreamOpened,
    WriteFound,
)
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.channels import Channels
from tidegate.sidecar.core.routing.cluster_changes import ClusterChanges
from tidegate.sidecar.core.routing.deadlines import Deadlines
from tidegate.sidecar.core.routing.fast_path import FastPath
from tidegate.sidecar.core.routing.gate import Gate
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.core.sessions.session import Sessions

FORGET_INTERVAL_MS: Final = 10_000

_QUIET: Final = (RequestReceived, ResponseReceived, UpstreamOpened, UpstreamClosed, ClientClosed)
"""After these events no probe is due earlier than before, unless the gate wants one, so the check is skipped."""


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
        self.gate = Gate(settings, self.cluster, self.sessions, self.turn)
        self._channels = Channels(self.gate, self.cluster, self.turn)
        self._changes = ClusterChanges(self.cluster, self.sessions, self.gate, self._channels, self.turn)
        self._deadlines = Deadlines(self.gate, self._channels, self.cluster, self.turn)
        self.fast_path = FastPath(self.gate.requirements, self.cluster, self.sessions, self.turn, self.gate.recent)
        self.connections: dict[int, ClientConnection] = {}
        self._last_id = 0
        self._forget_ms = float("-inf")

    def reconfigure(self, settings: GateSettings, *, sessions_max: int, session_idle_ms: int) -> None:
        """Changes the settings; held reads are not rerouted because of it."""
        self.gate.reconfigure(settings)
        self.fast_path.invalidate()
        self.sessions.limit(sessions_max, session_idle_ms)
        # Holds may end earlier now: the next event checks them all.
        self.turn.wakeup_ms = float("-inf")

    def open_client(self, node_id: NodeId | None, identity: Identity | None = OWN) -> ClientConnection | None:
        """Adds a client that connected to the port of ``node_id``, or to the bootstrap port (None).

        On the bootstrap port it gets the live broker with the fewest clients.

        Args:
            identity: its principal; None: not authenticated yet, or in a way that the sidecar cannot repeat.

        Returns:
            Its connection, whose ``node_id`` is the broker to connect to; None if no broker can serve it.
        """
        if node_id is None:
            connections = Counter(connection.node_id for connection in self.connections.values())
            node_id = min(self.cluster.live, key=lambda n: (is_bootstrap(n), connections[n], n), default=None)
        if node_id is None or node_id not in self.cluster.addresses:
            return None
        self._last_id += 1
        connection = self.connections[self._last_id] = ClientConnection(self._last_id, node_id, identity)
        return connection

    def handle(self, event: Event, now_ms: float) -> list[Action]:
        """Handles one event; returns the resulting actions."""
        turn = self.turn
        turn.begin(now_ms)
        self.fast_path.invalidate()
        self._dispatch(event)
        if now_ms < turn.wakeup_ms and isinstance(event, _QUIET) and not self.gate.wanted_probes_changed:
            turn.next_seq()
            return turn.actions
        self._changes.reset_overdue_probes()
        self._changes.check_offer()
        self._changes.check_head()
        self.gate.release_writes()
        self.gate.release_new_topics()
        self.gate.answer_token_requests()
        self._changes.want_probes()
        # Probes are numbered after the event, so that they resolve the promises that it made.
        turn.next_seq()
        self.cluster.probe()
        forget_ms = self._forget_ms + FORGET_INTERVAL_MS
        turn.wakeup_ms = min(self._deadlines.wakeup_ms(), self.cluster.wakeup_ms(), forget_ms)
        turn.wake_by(self.gate.leader_waits.wakeup_ms())
        return turn.actions

    def wakeup_ms(self) -> float:
        """Returns when the next `Tick` is due at the latest."""
        return self.turn.wakeup_ms

    def _dispatch(self, event: Event) -> None:
        gate, changes = self.gate, self._changes
        match event:
            case RequestReceived(connection, request, correlation_id):
                gate.request(connection, request, correlation_id)
            case ResponseReceived():
                self._response(event)
            case LeaderChanged(exchange, state):
                self._leader_changed(exchange, state)
            case ResponseBuilt(exchange, payload):
                if not exchange.connection.closed:
                    gate.deliver(exchange, payload)
            case EffectProven(exchange):
                gate.barrier.effect_proven(exchange)
            case LeaderAnswered():
                gate.leader_waits.leader_answered(event)
            case WriteFound():
                gate.barrier.write_found(event)
            case ChannelWanted(node_id, identity):
                gate.opening.open(node_id, identity)
            case TokenRequested():
                gate.token_requests.add(event, gate.settings.wait_timeout_ms)
                gate.wanted_probes_changed = True
            case UpstreamOpened():
                self._upstream_opened(event)
            case UpstreamClosed():
                self._upstream_closed(event)
            case ResponseBlocked(connection):
                if not connection.closed:
                    gate.response_blocked(connection)
            case ClientClosing(connection):
                gate.barrier.release_all(connection)
            case ClientClosed(connection):
                self.connections.pop(connection.connection_id, None)
                if not connection.closed:
                    gate.client_closed(connection)
            case IdentityChanged(connection, identity):
                if not connection.closed:
                    gate.identity_changed(connection, identity)
            case IdentityGone(identity):
                self._channels.identity_gone(identity, self.connections.values())
            case ChannelThrottled(channel):
                # The broker mutes the connection, which other clients' reads share.
                self._channels.drop(channel)
            case ChannelOpened():
                self._channels.opened(event)
            case ChannelClosed():
                self._channels.closed(event)
            case ProbeOpened(node_id, resolved_address, round_trip_ms):
                self.cluster.probe_opened(node_id, resolved_address, round_trip_ms)
            case ProbeClosed(node_id):
                changes.invalidate(node_id, probe_closed=True)
            case LoginRefused():
                changes.login_refused(event)
            case ProbeDelayed():
                self.cluster.probe_delayed(event)
                gate.review()
            case PositionReceived():
                changes.position_received(event)
            case HeadReceived():
                changes.head_received(event)
            case HeadFailed():
                changes.head_failed(event)
            case ClusterDescribed() | BrokersSeen():
                changes.brokers_described(event)
            case Tick():
                if self.turn.now_ms >= self._forget_ms + FORGET_INTERVAL_MS:
                    self._forget_ms = self.turn.now_ms
                    self.sessions.forget_idle(self.turn.now_ms)
                self._deadlines.expire()
            case _:
                assert_never(event)

    # Clients

    def _response(self, event: ResponseReceived) -> None:
        exchange = event.exchange
        channel = exchange.channel or exchange.connection.upstream
        if exchange.connection.closed or channel is None:
            return
        self.gate.routed_reads.response_received(channel, self.turn.now_ms)
        no_brokers_anywhere = event.rejection is Rejection.NO_BROKERS and self.cluster.promises_nothing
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
            self.gate.create_topics(exchange)
        else:
            self.gate.response(exchange, event.payload, leader_changed=event.leader_changed)
        self._changes.response_received(view, channel.node_id)

    def _leader_changed(self, exchange: Exchange, state: ConsistencyState | None) -> None:
        channel = exchange.connection.upstream
        if not exchange.connection.closed and channel is not None:
            self._take_state(exchange, channel, state)
            self.gate.record(exchange, leader_changed=True)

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
            self._changes.invalidate(channel.node_id, probe_closed=False)
        self.gate.rejected(exchange, rejection)

    def _upstream_opened(self, event: UpstreamOpened) -> None:
        connection = event.connection
        if connection.closed:
            return
        channel = self._channels.connected(connection.node_id, event.channel_id, UNKNOWN_OFFSET, event.resolved_address)
        if channel is None:
            self.turn.add(CloseClient(connection, "broker_left"))
            return
        connection.upstream_opened(channel)
        self.gate.resume(connection)

    def _upstream_closed(self, event: UpstreamClosed) -> None:
        connection = event.connection
        if event.served and not event.half_read and connection.upstream_is_replaceable:
            # Brokers close idle connections; the client need not notice.
            connection.upstream_closed()
            self.turn.add(ReopenUpstream(connection))
            return
        if connection.closed:
            return
        cause = "broker_closed" if connection.upstream is not None else "broker_unreachable"
        if connection.waiting_bytes or self.gate.barrier.holds(connection):
            self.gate.upstream_lost(connection, cause)
        else:
            self.turn.add(Deliver(connection))
            self.turn.add(CloseClient(connection, cause))
