"""The fast path of gated reads that need not wait: they are forwarded to the client's own broker like plain requests.

Nearly every read of a healthy cluster takes it. It only recognises reads that the gate would forward in the same way;
if it declines, the request or response goes to the core as an event.

Deciding and recording are separate calls, so that the caller can send in between: nobody waits for the records. No
event may come between the two.

The result for a connection can change only with an event. So it is cached as an `UpstreamRoute` until the next one. A
test compares both paths (`tests/unit/sidecar/core/routing/reads/test_fast_path.py`).
"""

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request, process_behind
from tidegate.sidecar.core.exchanges.recent_reads import RecentReads
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.reads.decide import has_less_loaded_broker, upstream_may_answer
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.routing.writes.uses import Uses
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.core.sessions.bounds import Bound
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.core.sessions.session import Session, Sessions


class UpstreamRoute:
    """A client connection whose own broker may respond to reads, valid until the next event.

    Attributes:
        process, incarnation: for new exchanges, see `Exchange`.
        request: the latest request that was found to be allowed; None: there was none.
    """

    __slots__ = ("broker", "connection", "incarnation", "process", "request", "session", "upstream")

    def __init__(self, connection: ClientConnection, session: Session, upstream: Channel, broker: Broker) -> None:
        self.connection = connection
        self.session = session
        self.upstream = upstream
        self.broker = broker
        self.process, self.incarnation = process_behind(upstream, broker)
        self.request: Request | None = None


class FastPath:
    """Lets reads be sent upstream, and their responses be delivered, without an event."""

    def __init__(
        self,
        requirements: Requirements,
        uses: Uses,
        cluster: Cluster,
        sessions: Sessions,
        turn: Turn,
        recent: RecentReads,
    ) -> None:
        self._recent = recent
        self._requirements = requirements
        self._uses = uses
        self._cluster = cluster
        self._sessions = sessions
        self._turn = turn
        self._routes: dict[ClientConnection, UpstreamRoute] = {}

    def invalidate(self) -> None:
        """Clears the cached routes, because an event is handled."""
        self._routes.clear()

    def route_of_request(self, connection: ClientConnection, request: Request, now_ms: float) -> UpstreamRoute | None:
        """Returns the route if a new read can be sent upstream now; the caller then sends it, and calls `sent`."""
        if now_ms >= self._turn.wakeup_ms or not connection.can_follow_upstream():
            return None
        route = self._routes.get(connection) or self._find_route(connection)
        if route is None:
            return None
        if route.request is request:
            return None if has_less_loaded_broker(route.upstream, self._cluster.loads) else route
        if not self._may_send(route, request):
            return None
        route.request = request
        return route

    def sent(self, route: UpstreamRoute, request: Request, correlation_id: int, now_ms: float) -> None:
        """Records a read that was sent on its `route_of_request`."""
        self._sessions.seen(route.session, now_ms)
        route.connection.send_read_upstream(
            request, correlation_id, self._turn.skip_event(), now_ms, route.process, route.incarnation
        )

    def route_of_response(self, exchange: Exchange, now_ms: float) -> UpstreamRoute | None:
        """Returns the route if the next response from upstream can leave now; the caller then calls `delivered`.

        Call it only for the response to a gated read, without a ConsistencyState and without a missing topic.
        """
        connection = exchange.connection
        if now_ms >= self._turn.wakeup_ms or not connection.is_only_waiting_for(exchange):
            return None
        route = self._routes.get(connection) or self._find_route(connection)
        if (
            route is None
            or exchange.stamp is not None
            or exchange.use is not None
            or exchange.request.mixed
            or exchange.incarnation != route.broker.incarnation
        ):
            return None
        return route

    def delivered(self, route: UpstreamRoute, exchange: Exchange, now_ms: float) -> None:
        """Records a response that was delivered on its `route_of_response`.

        Its session now requires what `Requirements.record` would add: at least what this broker had when it responded.
        """
        request, session, seq = exchange.request, route.session, self._turn.skip_event()
        self._sessions.seen(session, now_ms)
        self._recent.answered(exchange, session.bound, route.broker, now_ms)
        if request.shows_shared_effects or not session.bound.renew_broker(route.broker, seq):
            self._sessions.require_broker(session, route.broker, seq, from_effective=request.shows_shared_effects)
            # A new promise may exclude brokers of other clients, and reads of what is effective.
            self.invalidate()
        route.connection.read_completed(exchange)

    def _may_send(self, route: UpstreamRoute, request: Request) -> bool:
        return (
            request.kind is Kind.READ
            and request.state is None
            and self._requirements.level is Level.SESSION
            and not self._requirements.pending.required_of_reads(
                route.connection, names_them=bool(request.names.prefixes)
            )
            and upstream_may_answer(request, route.session.bound, route.broker, route.upstream, self._cluster.loads)
            and (
                request.api_key != ApiKey.METADATA or self._uses.look_at_metadata(route.connection, request)[0] is None
            )
        )

    def _find_route(self, connection: ClientConnection) -> UpstreamRoute | None:
        session, upstream, cluster = connection.session, connection.upstream, self._cluster
        if session is None or upstream is None or connection.closed or not self._sessions.is_current(session):
            return None
        broker = cluster.view.brokers.get(upstream.node_id)
        if broker is None or not broker.positions or broker.carries_state or cluster.head_is_refused:
            return None
        if not _is_same_process(session.bound, broker) or connection in self._requirements.unacknowledged:
            return None
        route = self._routes[connection] = UpstreamRoute(connection, session, upstream, broker)
        return route


def _is_same_process(bound: Bound, broker: Broker) -> bool:
    """Returns whether the session's promises on this broker are all on its present incarnation."""
    shown, effective = bound.brokers.get(broker.node_id), bound.effective_brokers.get(broker.node_id)
    return (shown is None or shown.incarnation == broker.incarnation) and (
        effective is None or effective.incarnation == broker.incarnation
    )
