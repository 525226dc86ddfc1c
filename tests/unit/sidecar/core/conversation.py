"""Drives the core in tests: each method reports one event, and returns the actions, one line each.

Keeps the sequence numbers of probes, so that a test names only the broker that responds.
"""

import logging

from tidegate.codec import decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions
from tidegate.codec.software import Software
from tidegate.sidecar.core.cluster.actions import (
    CheckProbe,
    CloseChannel,
    IdleEnded,
    ListBrokers,
    LogMessage,
    MarkDown,
    OpenChannel,
    Probe,
    ProbeHead,
    Rediscover,
    ResetProbe,
    Unwatch,
    Watch,
)
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin
from tidegate.sidecar.core.cluster.events import (
    Address,
    BrokersListed,
    ChannelClosed,
    ChannelOpened,
    ClusterDescribed,
    HeadFailed,
    HeadReceived,
    PositionReceived,
    ProbeClosed,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.followers import WAKING_MS
from tidegate.sidecar.core.cluster.head import QuorumDescription, Voter
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.exchanges.actions import (
    Action,
    AskBroker,
    CloseClient,
    Decided,
    Deliver,
    GaveUp,
    Prevented,
    Refuse,
    Released,
    ResumeClient,
    Send,
    TokenAnswered,
    TokenRefusal,
    Unanswered,
    WatchUses,
)
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import (
    BrokerAnswered,
    ClientClosed,
    Event,
    RequestReceived,
    ResponseBuilt,
    ResponseReceived,
    Tick,
    TokenRequested,
    UpstreamClosed,
    UpstreamOpened,
    UseRequested,
)
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Resource
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.core.routing.reads.channels import REOPEN_MS
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.routing.writes.absence import AbsenceLookup
from tidegate.sidecar.core.sessions import apis
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.core.sidecar import Sidecar

CLUSTER = "the-cluster"
PROBE_SETTINGS = ProbeSettings(idle_interval_ms=1000, min_interval_ms=2, timeout_ms=5000)
_ABSENT = {
    ApiKey.METADATA: {"topics": [{"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]},
    ApiKey.DESCRIBE_ACLS: {},
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: {"results": [{"error_code": ErrorCode.RESOURCE_NOT_FOUND}]},
}
_PRESENT = {
    ApiKey.METADATA: {"topics": [{}]},
    ApiKey.DESCRIBE_ACLS: {"resources": [{}]},
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: {"results": [{"user": "alice", "credential_infos": [{"mechanism": 1}]}]},
}


def address(node_id: int, *, port: int = 9092) -> Address:
    """The address of a broker."""
    return Address(NodeId(node_id), f"broker-{node_id}", port)


def topics(*names: str) -> Names:
    """These topics, as a request names them."""
    return Names(frozenset((Resource.TOPIC, name) for name in names))


def quorum(offset: int, *, epoch: int = 5, fetched_ms_ago: int = -WAKING_MS) -> QuorumDescription:
    """The DescribeQuorum response of the leader of ``epoch`` when ``offset`` is the last committed one.

    Args:
        fetched_ms_ago: how long ago the voters have fetched; by default so late that earlier pauses do not matter.
    """
    now_ms = 1_000_000
    others = [
        Voter(replica_id=n, last_fetch_ms=now_ms - fetched_ms_ago, last_caught_up_ms=now_ms - fetched_ms_ago)
        for n in (102, 103)
    ]
    leader = Voter(replica_id=101, last_fetch_ms=-1, last_caught_up_ms=now_ms)
    return QuorumDescription(leader_id=101, leader_epoch=epoch, high_watermark=offset + 1, voters=(leader, *others))


class Conversation:
    """One core. Brokers 1 to ``brokers`` are known from the start.

    Attributes:
        carries_state: the brokers implement the proposal.
        lists_at_once: brokers respond to `ListBrokers` at once, with the brokers that the core knows.
        list_requests: the requests that are unanswered otherwise.
        fast: reads and their responses take the fast path where they can.
        software: the library of the clients that connect from now on.
    """

    def __init__(
        self,
        *,
        brokers: int = 2,
        settings: GateSettings | None = None,
        level: Level = Level.SESSION,
        sessions_max: int = 100,
        probe_settings: ProbeSettings = PROBE_SETTINGS,
        carries_state: bool = False,
        fast: bool = False,
    ) -> None:
        self.carries_state = carries_state
        self.fast = fast
        self.software = Software.UNNAMED
        self.now_ms = 1000.0
        settings = settings or GateSettings(level=level)
        self.core = Sidecar(settings, probe_settings=probe_settings, sessions_max=sessions_max)
        self.probes: dict[int, Seq] = {}
        self.head_probes: dict[int, Seq] = {}
        self.last: list[Exchange] = []
        self.questions: list[AskBroker] = []
        self.lists_at_once = True
        self.list_requests: list[ListBrokers] = []
        self.prevented = 0
        self._channels = 0
        self.described(*range(1, brokers + 1))
        self(Tick())

    def __call__(self, event: Event) -> list[str]:
        """Reports an event; returns the actions, without probes."""
        lines = []
        for action in self.core.handle(event, self.now_ms):
            if isinstance(action, AskBroker):
                self.questions.append(action)
            if isinstance(action, Probe):
                self.probes[action.node_id] = action.sent
            elif isinstance(action, ProbeHead):
                self.head_probes[action.via] = action.sent
            elif isinstance(action, ListBrokers):
                self.list_requests.append(action)
            elif isinstance(action, Prevented):
                self.prevented += 1
            elif isinstance(action, LogMessage):
                logging.getLogger(__name__).log(logging.getLevelNamesMapping()[action.level.upper()], action.message)
            elif not isinstance(action, (Decided, Unanswered)):
                lines.append(_describe(action))
        if self.lists_at_once and self.list_requests:
            lines += self.listed(*self.core.cluster.members.addresses)
        return lines

    # The cluster

    def listed(self, *node_ids: int) -> list[str]:
        """The oldest `ListBrokers` returns these brokers; without any, it fails."""
        request = self.list_requests.pop(0)
        members = self.core.cluster.members
        addresses = tuple(members.addresses.get(NodeId(node_id), address(node_id)) for node_id in node_ids)
        found = ClusterDescribed(members.cluster_id, NodeId(-1), addresses) if addresses else None
        return self(BrokersListed(request.via, request.sent, found))

    def described(self, *node_ids: int, cluster_id: str = CLUSTER) -> list[str]:
        """Discovery found these brokers."""
        return self(ClusterDescribed(cluster_id, NodeId(-1), tuple(address(node_id) for node_id in node_ids)))

    def up(self, *node_ids: int, at: int | None) -> None:
        """The probe connections of these brokers open, and the brokers respond to their first probes."""
        for node_id in node_ids:
            self(ProbeOpened(NodeId(node_id)))
            self.probed(node_id, at)

    def probe_soon(self, *node_ids: int) -> None:
        """Has these brokers probed with the next tick, so that `shows` need not wait a second for an idle probe."""
        for node_id in node_ids:
            self.core.cluster.position_probes.measure(NodeId(node_id), 0)
        self.wait(0)

    def shows(self, node_id: int, offset: int | None) -> list[str]:
        """A broker responds to a probe that is sent now; a response to an earlier one shows nothing new."""
        lines = []
        if node_id in self.probes:
            known = self.core.cluster.view.brokers[NodeId(node_id)].visible
            lines += self.probed(node_id, offset if known < 0 else known)
        for pause_ms in (3, 60, 940):
            if node_id not in self.probes:
                lines += self.wait(pause_ms)
        return lines + self.probed(node_id, offset)

    def probed(self, node_id: int, offset: int | None) -> list[str]:
        """A broker responds to the probe in flight."""
        sent = self.probes.pop(node_id)
        return self(PositionReceived(NodeId(node_id), sent, offset, carries_state=self.carries_state))

    def down(self, node_id: int) -> list[str]:
        """Its probe connection ends."""
        self.probes.pop(node_id, None)
        self.head_probes.pop(node_id, None)
        return self(ProbeClosed(NodeId(node_id), "closed"))

    def head(self, response: QuorumDescription) -> list[str]:
        """DescribeQuorum in flight gets this response, and so does the next if it follows at once."""
        if not self.head_probes:
            self.wait(1000)
        lines = self.head_response(response) + self.wait(3)
        return lines + (self.head_response(response) if self.head_probes else [])

    def head_response(self, response: QuorumDescription) -> list[str]:
        """DescribeQuorum in flight gets this response."""
        via = next(iter(self.head_probes))
        return self(HeadReceived(NodeId(via), self.head_probes.pop(via), response))

    def refuses_head(self) -> list[str]:
        """DescribeQuorum is refused."""
        via = next(iter(self.head_probes))
        return self(HeadFailed(NodeId(via), self.head_probes.pop(via), refused=True))

    def all_refuse_head(self) -> None:
        """DescribeQuorum is refused by every live broker."""
        while not self.core.cluster.head_is_refused:
            if not self.head_probes:
                self.wait(1000)
            self.refuses_head()

    def wait(self, ms: float) -> list[str]:
        """Time passes, all at once."""
        self.now_ms += ms
        return self(Tick())

    def settle(self) -> list[str]:
        """The ticks that the core asks for at once, while it works through what was woken."""
        lines = []
        while self.core.wakeup_ms() <= self.now_ms:
            lines += self(Tick())
        return lines

    def channel(self, node_id: int, *, position: int = -1, identity: Identity = OWN) -> list[str]:
        """A channel for routed reads opens."""
        self._channels += 1
        return self(ChannelOpened(NodeId(node_id), 1000 + self._channels, position, identity))

    def refuse_channel(self, node_id: int) -> list[str]:
        """The channel that was requested cannot be opened."""
        return self(ChannelClosed(NodeId(node_id), None))

    def no_channels(self) -> None:
        """None of the requested channels can be opened, and they may be tried again."""
        for node_id, identity in list(self.core.gate.channels._not_before_ms):
            self(ChannelClosed(node_id, None, identity))
        self.wait(REOPEN_MS)

    def close_channel(self, node_id: int, identity: Identity = OWN) -> list[str]:
        """The channel to a broker closes."""
        channel = self.core.gate.channels.established[NodeId(node_id), identity][0]
        return self(ChannelClosed(NodeId(node_id), channel.channel_id, identity))

    def answers(self, node_id: int, answer) -> list[str]:
        """A broker answers the oldest check that it was sent: with the fields of a response, or not at all."""
        return self._answer(next(each for each in self.questions if each.node_id == node_id), answer)

    def _answer(self, question: AskBroker, answer) -> list[str]:
        self.questions.remove(question)
        if isinstance(answer, dict):
            key = question.check.api_key
            version = known_versions(key)[-1]
            answer = decode_response(key, version, encode_response(key, version, answer))
        return self(BrokerAnswered(question.number, answer))

    def token(self, session_name: str = "service", *, merged: int = -1) -> list[str]:
        """Somebody asks for the token of a session, or merges one into it."""
        return self(TokenRequested(session_name, Offset(merged)))

    # Clients

    def client(
        self,
        node_id: int | None = 1,
        *,
        connected: bool = True,
        identity: Identity | None = OWN,
        session: str = "service",
    ) -> ClientConnection:
        """A client connects to the node port of a broker, and its upstream connection opens."""
        connection = self.core.open_client(None if node_id is None else NodeId(node_id), identity)
        assert connection is not None
        connection.session_name = session
        connection.software = self.software
        if connected:
            self.open_upstream(connection)
        return connection

    def open_upstream(self, client: ClientConnection) -> list[str]:
        """The upstream connection of a client opens."""
        self._channels += 1
        return self(UpstreamOpened(client, self._channels))

    def close_upstream(self, client: ClientConnection) -> list[str]:
        """The broker closes the upstream connection of a client."""
        return self(UpstreamClosed(client))

    def close(self, client: ClientConnection) -> list[str]:
        """A client closes its connection."""
        return self(ClientClosed(client))

    def request(
        self,
        client: ClientConnection,
        api_key: ApiKey,
        *,
        may_create: bool = False,
        payload: bytes = b"request",
        api_version: int = 1,
        state: ConsistencyState | None = None,
        names: Names = EVERYTHING,
        client_id: str | None = None,
    ) -> list[str]:
        """A client sends a gated read or a write; its exchange is then the last of `last`."""
        traits = apis.TRAITS[api_key]
        request = Request(
            api_key=api_key,
            api_version=api_version,
            kind=traits.kind,
            session_effect=traits.session_effect,
            pinned=traits.pinned,
            is_about_one_broker=traits.pinned,
            effective=traits.effective,
            shows_shared_effects=traits.shows_shared_effects,
            topics_end=int(may_create),
            payload=payload,
            state=state,
            names=names,
        )
        if client_id is not None:
            request.client_id = client_id
        if self.fast and (route := self.core.fast_path.route_of_request(client, request, self.now_ms)):
            exchange = self.core.fast_path.sent(route, request, 0, self.now_ms)
            lines = [_describe(Send(exchange, route.channel, exchange.is_read_only))]
        else:
            lines = self(RequestReceived(client, request))
        self.last.append(client.exchanges[-1])
        return lines

    def respond(
        self,
        exchange: Exchange,
        *,
        creates: bool = False,
        token: int | None = None,
        cluster_id: str | None = CLUSTER,
        payload: bytes = b"response",
    ) -> list[str]:
        """The broker responds, with this token in the header."""
        upstream = exchange.channel is exchange.connection.upstream
        state = None if token is None else ConsistencyState(cluster_id=cluster_id, consistency_token=token)
        if self.fast and exchange.kind is apis.Kind.READ and not creates:
            assert not upstream or exchange.connection.next_upstream() is exchange
            if route := self.core.fast_path.route_of_response(exchange, self.now_ms, state):
                self.core.fast_path.delivered(route, exchange, self.now_ms, state)
                self.delivered(exchange.connection)
                return ["deliver"]
        if upstream:
            assert exchange.connection.upstream_responded() is exchange
        lines = self(ResponseReceived(exchange, payload, creates=creates, state=state))
        self.delivered(exchange.connection)
        return lines

    def write(
        self, client: ClientConnection, api_key: ApiKey, request, response, *, client_id: str = "", is_new: bool = True
    ) -> list[str]:
        """A client sends a write with this body, and its broker responds with that one.

        Args:
            is_new: if the core asks while the write is on its way, the brokers lack the written objects.
        """
        asked_before = len(self.questions)
        version = known_versions(api_key)[-1]
        header = encode_request_header(
            RequestHeader(api_key=api_key, api_version=version, correlation_id=0, client_id="")
        )
        payload = header + encode_request(api_key, version, request)
        names = finish(read_request(payload)).names
        self.request(client, api_key, payload=payload, api_version=version, names=names, client_id=client_id)
        self.last[-1].request.validate_only = request.get("validate_only", False)
        self._answer_lookups(asked_before, is_new=is_new)
        return self.respond(self.last[-1], payload=response_of(api_key, version, response))

    def _answer_lookups(self, asked_before: int, *, is_new: bool) -> None:
        if self.core.gate.purgatory.of_kind(AbsenceLookup):
            self.settle()
            for node_id in list(self.probes):
                self.probed(node_id, self.core.cluster.view.brokers[NodeId(node_id)].visible)
        while len(self.questions) > asked_before:
            question = self.questions[asked_before]
            self._answer(question, (_ABSENT if is_new else _PRESENT)[question.check.api_key])

    def uses(self, client: ClientConnection, api_key: ApiKey, names: Names = EVERYTHING) -> list[str] | None:
        """A client sends a request that is not gated; None: it is forwarded at once."""
        uses = self.core.gate.uses
        if uses.watches(client, api_key) and uses.must_wait(client, use := uses.record_use(client, api_key, names)):
            return self(UseRequested(client, api_key, use))
        uses.record_forwarded(client, plain_request(api_key, 0))
        return None

    def reject(self, exchange: Exchange, rejection: Rejection) -> list[str]:
        """The broker rejects a read because of its stamp."""
        if exchange.channel is exchange.connection.upstream:
            assert exchange.connection.upstream_responded() is exchange
        return self(ResponseReceived(exchange, b"", rejection=rejection))

    def refuse(self, exchange: Exchange) -> list[str]:
        """The shell has built the error response that it was told to."""
        lines = self(ResponseBuilt(exchange, b"sorry"))
        self.delivered(exchange.connection)
        return lines

    def delivered(self, client: ClientConnection) -> list[str]:
        """The responses that can be delivered now."""
        return [_name(exchange) for exchange in client.take_ready()]


def response_of(api_key: ApiKey, version: int, body) -> bytes:
    """The payload of a response."""
    header = encode_response_header(ResponseHeader(correlation_id=0), api_key, version)
    return header + encode_response(api_key, version, body)


def _name(exchange: Exchange) -> str:
    return apis.api_name(exchange.request.api_key)


def _describe(action: Action) -> str:
    match action:
        case Send(exchange, channel, read_only):
            where = "upstream" if channel is exchange.connection.upstream else f"to broker {channel.node_id}"
            return f"send {_name(exchange)} {where}{', read-only' if read_only else ''}"
        case Deliver():
            return "deliver"
        case Rediscover():
            return "rediscover"
        case IdleEnded():
            return "idle ended"
        case Refuse(exchange, reason):
            return f"refuse {_name(exchange)}: {reason}"
        case CloseClient(_, cause):
            return f"close client: {cause}"
        case OpenChannel(node_id, identity):
            return f"open channel to {node_id}{'' if identity == OWN else f' as {identity}'}"
        case CloseChannel(node_id):
            return f"close channel to {node_id}"
        case Watch(broker):
            return f"watch {broker.node_id}"
        case Unwatch(node_id):
            return f"unwatch {node_id}"
        case TokenAnswered(_, result):
            return f"token: {result.name if isinstance(result, TokenRefusal) else result}"
        case CheckProbe(node_id):
            return f"check probe of {node_id}"
        case MarkDown(node_id):
            return f"mark {node_id} down"
        case ResetProbe(node_id):
            return f"reset probe of {node_id}"
        case Released(exchange, why, outcome):
            return f"release {_name(exchange)}: {outcome} ({why})"
        case AskBroker(_, node_id, BeginLogin()):
            return f"ask {node_id}: a login"
        case AskBroker(_, node_id, check):
            return f"ask {node_id}: {apis.api_name(check.api_key)}"
        case WatchUses():
            return "watch uses"
        case ResumeClient():
            return "resume"
        case GaveUp(exchange, node_ids, cause):
            return f"{_name(exchange)} gives up {', '.join(map(str, node_ids))}: {cause}"
        case _:
            raise AssertionError(f"no description of {action}")
