"""What becomes of a broker's response: the fast path, the cache, and what the core is told."""

from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import Owner, logged, settle
from tests.unit.sidecar.net.brokers.test_streamed_responses import fetch_response
from tests.unit.sidecar.net.messages import produced
from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header
from tidegate.codec.pausing import finish
from tidegate.sidecar.core.cluster.events import Address, BrokersSeen
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import ChannelThrottled, LeaderChanged, ResponseBlocked, ResponseReceived
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange
from tidegate.sidecar.core.messages.addresses import NodePorts
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.net.brokers.responses import Responses, version_sent
from tidegate.sidecar.net.piecewise_tasks import PiecewiseTasks
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN

STATE = ConsistencyState(cluster_id="c", consistency_token=10)
ORDERS = {"topics": [{"name": "orders"}], "allow_auto_topic_creation": True}
UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
VERSIONS = {"api_keys": [{"api_key": ApiKey.DESCRIBE_QUORUM, "max_version": 1}], "finalized_features_epoch": 42}


class Scene(Owner):
    """Stands in for the driver of one client. Brokers 1 and 2 have ports, and the core knows them unless `new`."""

    audit = None

    def __init__(self, *, new=(), moved=(), is_idle=False):
        super().__init__()
        self.ports = NodePorts(20000, 20001, advertised_host="sidecar")
        self.ports.assign((1, 2), present=(1, 2))
        self.client = Mock(peer="app:1", gets_state=False, is_slow=False, listener=SimpleNamespace(name="default"))
        self.connection = Mock(closed=False)
        self.timings, self.relay, self.piecewise_tasks = Mock(), Mock(), PiecewiseTasks()
        self.client.relay = self.relay
        self.client.listener.ports = self.ports
        members = SimpleNamespace(has_moved=lambda address: address.node_id in moved)
        self.core = SimpleNamespace(
            cluster=SimpleNamespace(is_news=lambda address: address.node_id in new, members=members),
            probes=SimpleNamespace(is_idle=is_idle),
            gate=SimpleNamespace(leader_waits=SimpleNamespace(is_enabled=False)),
            fast_path=Mock(),
        )
        self.responses = Responses(self)

    def now_ms(self):
        return 1050

    def client_of(self, connection):
        return self.client

    def gated(self, api_key=ApiKey.METADATA, version=12, body=None):
        """Returns an exchange that arrived at 1000 ms, and was sent 20 ms later."""
        header = RequestHeader(api_key=api_key, api_version=version, correlation_id=7, client_id="app")
        body = body or {"topics": [], "allow_auto_topic_creation": False}
        return self._sent(finish(read_request(encode_request_header(header) + encode_request(api_key, version, body))))

    def plain(self, api_key, version):
        return self._sent(plain_request(api_key, version))

    def _sent(self, request):
        exchange = Exchange(self.connection, request, 7, 1, 1000)
        exchange.sent, exchange.sent_ms, exchange.channel = 2, 1020, "channel"
        return exchange

    def receives(self, exchange, payload):
        self.responses.received(exchange, payload, self.ports)
        return self.taken()

    def is_fast(self, exchange, payload):
        return self.responses.deliver_fast(self.client, exchange, payload, 1050, None)


def response(api_key, version, body, state=None, correlation_id=7):
    header = ResponseHeader(correlation_id=correlation_id, consistency_state=state)
    return encode_response_header(header, api_key, version) + encode_response(api_key, version, body)


def metadata(node_ids=(1, 2), *, is_rewritten=False, version=12, state=None, correlation_id=7, **body):
    brokers = [
        {"node_id": n, "host": "sidecar" if is_rewritten else "kafka", "port": 19999 + n if is_rewritten else 9092}
        for n in node_ids
    ]
    return response(ApiKey.METADATA, version, {"brokers": brokers, **body}, state, correlation_id)


def of_size(size, **named):
    """Returns a Metadata response of this size, most of which is a tagged field that nobody knows."""
    payload = metadata(**named)[:-1] + b"\x01\x63"
    length = size - len(payload) - 3
    return payload + bytes((length & 127 | 128, length >> 7 & 127 | 128, length >> 14)) + bytes(length)


def facts(event):
    return event.payload, event.state, event.rejection


@pytest.mark.parametrize(
    ("api_key", "version", "payload", "is_fast"),
    [
        (ApiKey.HEARTBEAT, 4, bytes(12), True),
        (ApiKey.API_VERSIONS, 3, response(ApiKey.API_VERSIONS, 3, VERSIONS), True),
        (ApiKey.PRODUCE, 13, response(ApiKey.PRODUCE, 13, produced(13, moved=False)), True),
        (ApiKey.PRODUCE, 13, response(ApiKey.PRODUCE, 13, produced(13, moved=True)), False),
    ],
    ids=["opaque", "ApiVersions", "Produce", "a new leader"],
)
@in_simulated_time
async def test_a_plain_response_takes_the_fast_path_unless_there_is_something_to_rewrite(
    api_key, version, payload, is_fast
):
    it = Scene()
    exchange = it.plain(api_key, version)
    assert it.is_fast(exchange, payload) is is_fast
    assert it.relay.mock_calls == [call.respond(payload)] * is_fast
    assert it.timings.mock_calls == [call.forwarded(exchange, 1050)] * is_fast
    assert it.connection.upstream_reported.mock_calls == [call(42)] * (api_key == ApiKey.API_VERSIONS)


@in_simulated_time
async def test_a_repeated_response_takes_the_fast_path_until_ports_change():
    it = Scene()
    assert not it.is_fast(it.gated(), metadata())
    it.receives(it.gated(), metadata())
    it.timings.reset_mock()
    exchange = it.gated()
    assert it.is_fast(exchange, metadata())
    assert it.relay.mock_calls == [call.respond_early(metadata(is_rewritten=True))]
    assert it.timings.mock_calls == [call.forwarded(exchange, 1050)]
    it.responses.ports_changed()
    assert not it.is_fast(it.gated(), metadata())


@in_simulated_time
async def test_a_response_after_the_creation_of_topics_stands_with_their_errors_and_is_not_cached():
    it = Scene()
    exchange, topics = it.gated(body=ORDERS), [{"name": "orders", "error_code": UNKNOWN}]
    (first,) = it.receives(exchange, metadata(topics=topics))
    assert (first.creates, first.payload, first.topic_errors) == (True, b"", {"orders": UNKNOWN})
    exchange.missing, exchange.created_by = ("orders",), 10
    (second,) = it.receives(exchange, metadata(topics=topics))
    assert (second.creates, second.topic_errors) == (False, {"orders": UNKNOWN})
    assert (second.payload, len(it.responses.cache)) == (metadata(is_rewritten=True, topics=topics), 0)


@in_simulated_time
async def test_a_version_that_cannot_turn_creation_off_is_replaced_until_a_topic_is_missing():
    exchange = Scene().gated(version=1, body={"topics": ORDERS["topics"]})
    assert version_sent(exchange) == 4
    exchange.creates = True
    assert version_sent(exchange) == 1


@pytest.mark.parametrize("gets_state", [True, False])
@in_simulated_time
async def test_the_state_of_a_response_reaches_the_core_but_only_clients_that_get_it(gets_state):
    it = Scene()
    it.client.gets_state = gets_state
    (event,) = it.receives(it.gated(), metadata(state=STATE))
    assert facts(event) == (metadata(is_rewritten=True, state=STATE if gets_state else None), STATE, None)


@pytest.mark.parametrize("is_stamped", [True, False])
@in_simulated_time
async def test_a_refusal_of_the_sidecars_own_state_is_kept_from_the_client(is_stamped):
    it = Scene()
    exchange, refusal = it.gated(version=13), {"version": 13, "error_code": Rejection.STALE.value}
    exchange.stamp = STATE if is_stamped else None
    (event,) = it.receives(exchange, metadata(state=STATE, **refusal))
    assert event.payload == (b"" if is_stamped else metadata(is_rewritten=True, **refusal))
    assert (event.state, event.rejection is not None) == (STATE, is_stamped)


@in_simulated_time
async def test_the_time_of_a_read_is_split_into_queue_and_broker():
    it = Scene()
    it.receives(exchange := it.gated(), metadata())
    assert it.timings.mock_calls == [call.upstream(exchange, 30), call.response_received(exchange, 1050)]
    assert exchange.queued_ms == 20


@pytest.mark.parametrize("is_blocked", [True, False])
@in_simulated_time
async def test_a_plain_response_is_delivered_and_the_core_hears_only_if_it_has_to_wait(is_blocked):
    it = Scene()
    exchange, payload = it.plain(ApiKey.API_VERSIONS, 3), response(ApiKey.API_VERSIONS, 3, VERSIONS)
    exchange.response = payload if is_blocked else None
    assert it.receives(exchange, payload) == [ResponseBlocked(it.connection)] * is_blocked
    assert it.client.mock_calls == [call.respond_plain(exchange, payload), call.deliver()]
    assert (it.connection.mock_calls, exchange.queued_ms) == ([call.upstream_reported(42)], 0)


@pytest.mark.parametrize(
    ("known", "seen"),
    [
        ({}, None),
        ({"new": (2,)}, (Address(2, "kafka", 9092),)),
        ({"is_idle": True}, None),
        ({"moved": (2,)}, None),
        ({"moved": (2,), "is_idle": True}, ()),
    ],
)
@in_simulated_time
async def test_the_core_hears_of_new_brokers_and_while_it_is_idle_of_those_that_have_moved(known, seen):
    it = Scene(**known)
    assert it.receives(it.gated(), metadata())[:-1] == [BrokersSeen(seen)] * (seen is not None)


@in_simulated_time
async def test_the_tail_of_a_streamed_response_names_brokers_to_the_core_and_their_ports_to_the_client():
    it = Scene(new=(2,))
    exchange = it.plain(ApiKey.FETCH, 17)
    payload = b"".join(fetch_response(7, 0, moved=True, hosts={2: "kafka-2.example"}, version=17))[4:]
    tail = payload[len(b"".join(fetch_response(7, 0, version=17))) - 5 :]
    rewritten = it.responses.streamed_tail(exchange, tail, frozenset({6}), STATE, it.ports)
    assert it.events == [BrokersSeen((Address(2, "kafka-2.example", 9092),)), LeaderChanged(exchange, STATE)]
    assert (len(rewritten), b"sidecar" in rewritten) == (len(tail), True)


@pytest.mark.parametrize(
    ("payload", "cause", "level", "why"),
    [
        (metadata()[:12], "broker_malformed", "WARNING", "malformed response from a broker: "),
        (metadata([3]), "no_node_port", "ERROR", "listener default has no node port for any of the brokers; widen"),
    ],
    ids=["malformed", "no port"],
)
@in_simulated_time
async def test_a_response_that_cannot_be_rewritten_closes_its_client(caplog, payload, cause, level, why):
    it = Scene()
    assert (it.receives(it.gated(), payload), it.client.mock_calls) == ([], [call.close(cause)])
    assert [(each, text.startswith(f"client app:1 closed: {why}")) for each, text in logged(caplog)] == [(level, True)]


@in_simulated_time
async def test_a_response_for_a_client_that_has_left_is_ignored():
    it = Scene(new=(2,))
    it.client = None
    assert (it.receives(it.gated(), metadata()), it.timings.mock_calls) == ([], [])


@pytest.mark.parametrize(
    "change",
    [
        None,
        lambda it, exchange: setattr(it, "client", None),
        lambda it, exchange: setattr(exchange, "channel", "another"),
        lambda it, exchange: setattr(exchange, "sent", 3),
    ],
    ids=["nothing", "the client leaves", "another channel", "sent again"],
)
@in_simulated_time
async def test_a_large_response_is_read_in_its_turn_and_dropped_if_it_is_unwanted_by_then(change):
    it = Scene(new=(2,))
    assert len(it.receives(it.gated(), of_size(LARGE_BYTES_MIN - 1))) == 2
    exchange = it.gated()
    assert it.receives(exchange, of_size(LARGE_BYTES_MIN)) == []
    if change:
        change(it, exchange)
    await settle()
    assert [type(event) for event in it.events] == [BrokersSeen] + [ResponseReceived] * (change is None)


@pytest.mark.parametrize("throttle_ms", [0, 1])
@pytest.mark.parametrize("fate", ["wanted", "sent again", "closed"])
@in_simulated_time
async def test_a_routed_response_gets_the_clients_id_and_its_throttle_counts_in_any_case(fate, throttle_ms):
    it = Scene()
    it.connection.closed = fate == "closed"
    payload = metadata(correlation_id=999, throttle_time_ms=throttle_ms)
    it.responses.received_routed(it.gated(), 1 if fate == "sent again" else 2, "channel", it.ports, payload)
    if fate == "wanted":
        assert it.events.pop(0).payload == metadata(is_rewritten=True, throttle_time_ms=throttle_ms)
    assert it.events == [ChannelThrottled("channel")] * throttle_ms


@pytest.mark.parametrize(
    ("size", "sent", "counts"),
    [(LARGE_BYTES_MIN, 2, True), (LARGE_BYTES_MIN - 1, 2, False), (LARGE_BYTES_MIN, 1, False)],
)
@in_simulated_time
async def test_a_large_routed_response_takes_room_until_its_client_has_read_it(size, sent, counts):
    it = Scene()
    it.responses.budget = budget = Mock()
    it.responses.received_routed(exchange := it.gated(), sent, "channel", it.ports, of_size(size))
    await settle()
    claims = [each.args[1] for each in budget.admits.mock_calls]
    assert [claim.size for claim in claims] == [size] * counts
    for claim in claims:
        assert not claim.is_over()
        exchange.state, it.client.is_slow = DELIVERED, True
        assert not claim.is_over()
        it.client.is_slow = False
        assert claim.is_over()
