"""Does for the core what `sidecar.net` does, and judges each use when it reaches its broker.

With the real `sidecar.net` on the network of the whole simulation, the jobs take 2.1 times the processor time.
"""

from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field, replace
from functools import partial

from tests.simulation.jobs.kafka import NODE_IDS, OFFSETS_TOPIC
from tests.simulation.trace import Violation
from tests.unit.sidecar.core.conversation import address, response_of
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import encoder
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions, request_table
from tidegate.codec.software import Software
from tidegate.codec.use_requests import BEGINNINGS
from tidegate.sidecar.core.cluster import actions as orders
from tidegate.sidecar.core.cluster import events as news
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges import actions, events
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.named import named_by_use
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.core.sessions.apis import COORDINATED, DATA, PLAIN, RECORDS, TRAITS, Kind, SessionEffect
from tidegate.sidecar.core.sessions.session import session_name

LATENCY_MS = 1.0
"""From the sidecar to a broker, or back."""
_CLUSTER = news.ClusterDescribed("cluster", 1, tuple(map(address, NODE_IDS)))


@dataclass(eq=False, kw_only=True)
class Call:
    """A request of a client, which sends one at a time.

    Attributes:
        names: what it uses; a broker has to act upon the acknowledged changes of these.
        skipped: the brokers that the sidecar has counted as not awaited by the response to a write.
        cause: why it has not awaited them.
        owed: the highest offset of such a change when the client's program made the call.
    """

    link: "Link"
    api_key: int
    body: dict
    version: int | None = None
    names: tuple = ()
    owed: int = 0
    then: object = None
    response: dict | None = None
    written: tuple | None = None
    skipped: tuple = ()
    cause: str = ""


@dataclass(eq=False)
class Link:
    """A client's connection; ``relayed`` has the APIs that the relay forwards without the dispatcher."""

    connection: object
    client_id: str
    relayed: set = field(default_factory=set)
    call: Call | None = None


class Sidecar:
    """
    Attributes:
        acknowledged: the offset of the latest acknowledged change, by what it names.
        holds: by client id, API key and outcome, without the writes that have returned early for the client's sake.
        software: the library of the clients that connect from now on.
        looks: by client id, the produce and fetch requests that were read for their names.
    """

    def __init__(self, clock, kafka, core, scope, *, holds_writes):
        self.core, self.clock, self.kafka = core, clock, kafka
        self.acknowledged = defaultdict(int)
        self.holds, self.looks, self.given_up = Counter(), Counter(), Counter()
        self.log = []
        self.software = Software.JAVA
        self._scope = scope
        self._holds_writes = holds_writes
        self._links = {}
        self._events = deque()
        self._tick_ms = float("inf")
        self._channels = 0
        self.handle(_CLUSTER)

    def handle(self, event):
        self._events.append(event)
        while len(self._events) == 1 or (self._events and event is None):
            turn = self.core.handle(self._events[0], self.clock.now_ms)
            # `Deliver` sends all that is ready at the end of the turn, also a response that a later action gives up.
            for action in sorted(turn, key=lambda each: not isinstance(each, actions.GaveUp)):
                self._execute(action)
            self._events.popleft()
            event = None
        if not self._events and (wakeup_ms := max(self.core.wakeup_ms(), self.clock.now_ms)) < self._tick_ms:
            self._tick_ms = wakeup_ms
            self.clock.at(wakeup_ms, self._tick, wakeup_ms)

    def _tick(self, planned_ms):
        if planned_ms == self._tick_ms:
            self._tick_ms = float("inf")
            self.handle(events.Tick())

    def _ask(self, event):
        """Reports ``event()``, as of the moment at which a request reaches its broker, when the response is back."""
        self.clock.after(LATENCY_MS, lambda: self.clock.after(LATENCY_MS, self.handle, event()))

    def _execute(self, action):
        kafka = self.kafka
        match action:
            case orders.Watch(broker):
                self._ask(lambda: news.ProbeOpened(broker.node_id))
            case orders.Probe(node_id, sent):
                self._ask(lambda: news.PositionReceived(node_id, sent, kafka.brokers[node_id].visible))
            case orders.ProbeHead(via, sent):
                self._ask(lambda: news.HeadReceived(via, sent, kafka.describe_quorum()))
            case orders.ListBrokers(via, sent):
                self._ask(lambda: news.BrokersListed(via, sent, _CLUSTER))
            case orders.OpenChannel(node_id, identity):
                self._ask(lambda: news.ChannelOpened(node_id, self._next_channel(), -1, identity))
            case orders.LogMessage("warning", message):
                self.log.append(message)
            case actions.AskBroker(number, node_id, check):
                self._ask(lambda: events.BrokerAnswered(number, self._checked(node_id, check)))
            case actions.Send(exchange, channel):
                self.clock.after(LATENCY_MS, self._arrives, exchange, channel)
            case actions.Deliver(connection):
                for _ in connection.take_ready():
                    self._deliver(self._links[connection])
            case actions.WatchUses():
                for link in self._links.values():
                    link.relayed.clear()
            case actions.ResumeClient(connection):
                self.clock.after(0, self._forward, self._links[connection].call)
            case actions.Released(exchange, _, outcome):
                link = self._links[exchange.connection]
                if link.call.cause != "client_limit":
                    self.holds[link.client_id, exchange.request.api_key, outcome] += 1
            case actions.GaveUp(exchange, node_ids, cause):
                call = self._links[exchange.connection].call
                call.skipped += node_ids
                call.cause = cause
                self.given_up[cause] += 1
            case actions.Refuse() | actions.CloseClient():
                raise Violation("no_call_fails", str(action))

    def _next_channel(self):
        self._channels += 1
        return self._channels

    def _checked(self, node_id, check):
        answer = self.kafka.answer(node_id, check.api_key, check.request) if hasattr(check, "request") else None
        if answer is None:
            return events.NoAnswer.UNSUPPORTED
        version = known_versions(check.api_key)[-1]
        return decode_response(check.api_key, version, encode_response(check.api_key, version, answer))

    # Clients

    def connect(self, node_id, client_id, *, is_pinned):
        connection = self.core.open_client(node_id, None if is_pinned else OWN)
        connection.session_name = session_name(self._scope, connection.connection_id, client_id)
        connection.software = self.software
        connection.java_client_id = client_id if self.software is Software.JAVA else None
        self._links[connection] = link = Link(connection, client_id)
        self.handle(events.UpstreamOpened(connection, self._next_channel()))
        return link

    def call(self, call):
        link, api_key, uses = call.link, call.api_key, self.core.gate.uses
        link.call = call
        if api_key not in DATA:
            self.core.gate.barrier.java_queues.request_arrived(link.connection, self.clock.now_ms)
        if api_key not in link.relayed and uses.watches(link.connection, api_key):
            self.looks[link.client_id] += api_key in RECORDS
            use = uses.record_use(link.connection, api_key, named_by_use(_payload(call)))
            if uses.must_wait(link.connection, use):
                if not (call.owed or any(self.acknowledged[name] for name in call.names)):
                    raise Violation("a_use_waits_only_for_writes_that_name_it", f"{link.client_id}: {call.names}")
                self.handle(events.UseRequested(link.connection, api_key, use))
                return
        self._forward(call)

    def _forward(self, call):
        link, core, now_ms = call.link, self.core, self.clock.now_ms
        connection = link.connection
        if TRAITS.get(call.api_key, PLAIN).kind is Kind.PLAIN:
            request = plain_request(call.api_key, _version(call))
            if call.api_key == ApiKey.FIND_COORDINATOR:
                request = replace(request, payload=_payload(call))
            core.gate.uses.record_forwarded(connection, request)
            if connection.is_running or call.api_key in COORDINATED:
                connection.client_id = link.client_id
            if call.api_key not in link.relayed and not core.gate.uses.watches(connection, call.api_key):
                link.relayed.add(call.api_key)
            exchange = connection.forward(request, 0, now_ms)
        else:
            request = finish(read_request(_payload(call)))
            route = core.fast_path.route_of_request(connection, request, now_ms) if request.kind is Kind.READ else None
            if route is None:
                self.handle(events.RequestReceived(connection, request))
                return
            exchange = core.fast_path.sent(route, request, 0, now_ms)
        self.clock.after(LATENCY_MS, self._arrives, exchange, exchange.channel or connection.upstream)

    def _arrives(self, exchange, channel):
        call, broker = self._links[exchange.connection].call, self.kafka.brokers[channel.node_id]
        respond = partial(self.clock.after, LATENCY_MS, self._responded, exchange, channel)
        if exchange.kind is Kind.WRITE and exchange.request.session_effect is not SessionEffect.NONE:

            def committed(response, name, offset):
                call.written = name, offset
                respond(response)

            self.kafka.write(call.api_key, call.body, committed)
            return
        has = broker.visible if call.api_key == ApiKey.METADATA else broker.effective
        # These coordinators look a topic up in the image, and need no log for it.
        looks_up_topic = call.api_key in (ApiKey.OFFSET_COMMIT, ApiKey.ADD_PARTITIONS_TO_TXN)
        if (broker.visible if looks_up_topic and call.owed in self.kafka.created.values() else has) < call.owed:
            what = f"{call.api_key.name} of {call.link.client_id} at broker {channel.node_id}"
            raise Violation("no_use_misses_a_write", f"{what}: {call.names} at {call.owed}, it has {has}")
        if call.api_key == ApiKey.OFFSET_COMMIT and has < self.kafka.created[OFFSETS_TOPIC]:
            raise Violation("no_call_fails", "the coordinator is none yet")
        body = call.body | {"allow_auto_topic_creation": False} if exchange.is_read_only else call.body
        respond(self.kafka.answer(channel.node_id, call.api_key, body) or {})

    def _responded(self, exchange, channel, response):
        core, connection, request, now_ms = self.core, exchange.connection, exchange.request, self.clock.now_ms
        link = self._links[connection]
        link.call.response = response
        if exchange.kind is Kind.PLAIN and request.api_key != ApiKey.FIND_COORDINATOR:
            connection.forwarded(exchange)
            self._deliver(link)
            return
        payload, new = response_of(request.api_key, request.api_version, response), None
        errors = {each["name"]: each["error_code"] for each in response.get("topics", ()) if "error_code" in each}
        creates = bool(errors) and exchange.is_read_only and not exchange.is_repeated
        if request.api_key == ApiKey.METADATA and not creates and core.gate.leader_waits.is_enabled:
            new = finish(
                core.cluster.log.topics.find_new(payload, request.api_version, is_listing=request.lists_all_topics)
            )
        is_upstream = channel is connection.upstream
        may_be_fast = exchange.kind is Kind.READ and new is None and not errors
        if may_be_fast and (route := core.fast_path.route_of_response(exchange, now_ms)):
            core.fast_path.delivered(route, exchange, now_ms)
            self._deliver(link)
            return
        if is_upstream:
            connection.upstream_responded()
        self.handle(events.ResponseReceived(exchange, payload, new_topics=new, creates=creates, topic_errors=errors))

    def _deliver(self, link):
        call, link.call = link.call, None
        self.core.gate.barrier.java_queues.response_sent(link.connection, self.clock.now_ms)
        if call.written is not None:
            name, offset = call.written
            self.acknowledged[name] = max(self.acknowledged[name], offset)
            self._live_brokers_have_the_write(call, offset)
        self.clock.after(0.1, call.then, call.response)

    @property
    def has_reported_bulk_job(self):
        return any("acknowledged at once" in line for line in self.log)

    def _live_brokers_have_the_write(self, call, offset):
        if self._holds_writes:
            for node_id, broker in self.kafka.brokers.items():
                if broker.visible < offset and node_id not in call.skipped:
                    raise Violation("live_brokers_have_the_write", f"broker {node_id} lacks {call.written}")


def _table(call):
    return BEGINNINGS.get(call.api_key) or request_table(call.api_key)


def _version(call):
    return _table(call).versions.last if call.version is None else call.version


def _payload(call):
    header = RequestHeader(
        api_key=call.api_key, api_version=_version(call), correlation_id=0, client_id=call.link.client_id
    )
    return encode_request_header(header) + encoder(_table(call), _version(call))(call.body)
