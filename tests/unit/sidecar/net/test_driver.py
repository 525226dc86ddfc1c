"""The driver's duties: all actions of an event are carried out before the next event is taken."""

import asyncio
import math
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from tests.support.simulated_time import STARTS_S, at, elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.fakes import Harness, Listener
from tests.unit.sidecar.net.messages import request, response_to
from tests.unit.sidecar.net.string_socket import whole
from tests.unit.sidecar.net.test_fast_path import strings
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.headers import response_body_offset, stamp_request
from tidegate.codec.pausing import finish
from tidegate.codec.software import Software
from tidegate.config.sidecar import Limits, SidecarConfig
from tidegate.sidecar.core.cluster.actions import Unwatch, Watch
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed, ProbeClosed
from tidegate.sidecar.core.cluster.ids import OWN, NodeId, Seq
from tidegate.sidecar.core.exchanges import actions
from tidegate.sidecar.core.exchanges.events import ClientClosed, ClientClosing, StateRequested, Tick
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net.driver import Driver


async def test_a_new_broker_in_a_response_keeps_event_order() -> None:
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
    driver, story = harness.driver, list[str]()
    harness.probed(1)
    harness.probed(2)

    def probe(node_id: NodeId, sent: Seq) -> None:
        story.append(f"probe {node_id}")
        driver.handle(ProbeClosed(node_id, "closed"))

    handle = driver.core.handle

    def noted(event: object, now_ms: float) -> object:
        story.append(type(event).__name__)
        return handle(event, now_ms)  # type: ignore[arg-type]  # only passes it on

    driver.core.handle = noted  # type: ignore[method-assign,assignment]  # notes what passes
    harness.broker_pool.probe = probe  # type: ignore[method-assign]  # ends at once
    driver.clock_ms += 1000
    driver.responses._assign_ports((Address(NodeId(9), "broker-9", 9092),))  # type: ignore[attr-defined]  # of `Responses`
    assert story == ["BrokersSeen", "probe 1", "probe 2", "ProbeClosed", "ProbeClosed"]
    driver.close()


async def test_the_ports_learn_of_a_probe_that_times_out() -> None:
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
    harness.driver.reachability = ports = Mock()
    harness.probed(1)
    harness.waits(1001)
    assert ports.probe_timed_out.call_args_list == [call(2)]
    harness.driver.close()


async def test_an_exception_in_one_action_loses_no_other() -> None:
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
    driver, probed = harness.driver, list[NodeId]()
    harness.probed(1)
    harness.probed(2)

    def probe(node_id: NodeId, sent: Seq) -> None:
        probed.append(node_id)
        if node_id == 1:
            raise RuntimeError("a bug")

    harness.broker_pool.probe = probe  # type: ignore[method-assign]  # fails for one
    driver.clock_ms += 1000
    with pytest.raises(RuntimeError):
        driver.handle(Tick())
    assert probed == [1]
    driver.handle(Tick())
    assert probed == [1, 2]
    driver.close()


CONFIG = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": ["broker-1:9092"]}})
BROKERS = tuple(Address(NodeId(n), f"broker-{n}", 9092, f"rack-{n}") for n in (3, 2, 1))


class Scripted:
    """A driver whose core knows the cluster, and returns the actions of the test's choice.

    Attributes:
        calls: what clients, broker pool and the other parts are asked to do.
        events: those that the core has got, with their times in ``times_s``.
    """

    def __init__(self):
        self.calls, self.events, self.times_s, self._actions, self.wakeup_s = Mock(), [], [], [], math.inf
        self.core = core = core_of(CONFIG)
        core.handle(ClusterDescribed("the-cluster", NodeId(2), BROKERS), 0)
        core.handle, core.wakeup_ms = self._handle, lambda: (STARTS_S + min(self.wakeup_s, 9999)) * 1000
        self.driver = driver = Driver(core, CONFIG)
        driver.clock_s = asyncio.get_running_loop().time
        driver.broker_pool, driver.responses = self.calls.pool, self.calls.responses
        driver.listeners = [Listener()]
        driver.listeners[0].serve = self.calls.serve

    def _handle(self, event, now_ms):
        self.events.append(event)
        self.times_s.append(round(now_ms / 1000 - STARTS_S, 6))
        if self.wakeup_s <= self.times_s[-1]:
            self.wakeup_s = math.inf
        due, self._actions = self._actions, []
        return due

    def executes(self, *due):
        """Returns the calls that the actions lead to."""
        self.calls.reset_mock()
        self._actions = due
        self.driver.handle(StateRequested())
        return self.calls.mock_calls

    def client(self, name="client", node_id=1, peer="192.0.2.1:1"):
        client = getattr(self.calls, name)
        client.configure_mock(listener=self.driver.listeners[0], peer=peer, software=Software.OTHER)
        client.connection = self.driver.open_client(client, node_id)
        return client


def exchange_of(client, api_key=ApiKey.METADATA, version=12, body=None):
    read = finish(read_request(request(api_key, version, 7, body or {})[4:]))
    return client.connection.enqueue(read, 7, Seq(1), STARTS_S * 1000)


@in_simulated_time
async def test_the_core_gets_a_tick_at_the_earliest_time_that_it_has_asked_for_until_the_driver_is_closed():
    scripted = Scripted()
    for wakeups_s, until_s in (((3, 1, 2), 4), ((5,), 6), ((7,), 6.5)):
        for scripted.wakeup_s in wakeups_s:
            scripted.executes()
        await sleep_until(until_s)
    scripted.driver.close()
    scripted.executes()
    await sleep_until(10)
    assert scripted.times_s == [0, 0, 0, 1, 2, 4, 5, 6]


@in_simulated_time
async def test_a_closed_driver_leaves_no_timer(monkeypatch):
    scripted = Scripted()
    monkeypatch.setattr(asyncio.get_running_loop(), "call_at", call_at := Mock())
    for scripted.wakeup_s in (2, 2, 3):
        scripted.executes()
    scripted.wakeup_s, scripted.calls.pool.execute.side_effect = 1, lambda _action: scripted.driver.close()
    scripted.executes(Unwatch(1))
    assert (call_at.call_count, call_at.return_value.cancel.call_count) == (1, 1)


@pytest.mark.parametrize("ending", ["caught up", "closed"])
@in_simulated_time
async def test_a_look_at_the_cluster_returns_within_5_ms_of_its_being_recent(ending):
    scripted = Scripted()
    probes = scripted.core.probes = SimpleNamespace(is_catching_up=True)
    at(0.012, scripted.driver.close if ending == "closed" else lambda: setattr(probes, "is_catching_up", False))
    await scripted.driver.look()
    assert [type(event) for event in scripted.events[:3]] == [StateRequested, Tick, Tick]
    assert elapsed_s() == pytest.approx(0.015)


@in_simulated_time
async def test_a_request_for_a_token_gets_its_answer_unless_it_was_given_up():
    scripted = Scripted()
    given_up, awaited = scripted.driver.request_token("a"), scripted.driver.request_token("b", 5)
    given_up.cancel()
    scripted.executes(*(actions.TokenAnswered(event, 42) for event in scripted.events))
    assert awaited.result() == 42


@in_simulated_time
async def test_dropped_bytes_are_counted_and_logged_once_for_a_host(caplog):
    driver = Scripted().driver
    for peer, size in (("a:1", 0), ("a:2", 1), ("a:3", 10), ("b:1", 100)):
        driver.dropped(peer, size, "cause")
    assert driver.counters.dropped_bytes == {"cause": 111}
    text = "client {}: up to {} bytes of its requests were dropped (cause)"
    assert caplog.messages == [text.format("a:2", 1), text.format("b:1", 100)]


@pytest.mark.parametrize("identity", [OWN, None])
@in_simulated_time
async def test_a_new_client_gets_the_configured_limits_and_awaits_a_login_if_it_has_no_identity(identity):
    scripted = Scripted()
    driver, scripted.driver.listeners[0].identity = scripted.driver, identity
    driver.reachability = Mock(unprobed_broker=lambda: 3)
    connection = scripted.client(node_id=None).connection
    assert (connection.node_id, connection.awaits_login) == (3, identity is None)
    assert connection.in_flight_max == CONFIG.limits.in_flight_per_connection
    assert connection.waiting_bytes_max == CONFIG.limits.waiting_response_bytes
    assert [scripted.client("other", 2).connection.node_id, scripted.client("refused", 9).connection] == [2, None]
    assert driver.clients == [scripted.calls.client, scripted.calls.other]
    assert [driver.next_channel_id() for _ in range(2)] == [1, 2]


@in_simulated_time
async def test_nothing_is_done_for_a_closed_client_and_nothing_keeps_it(caplog):
    scripted = Scripted()
    driver, client = scripted.driver, scripted.client()
    connection, exchange, driver.audit = client.connection, exchange_of(client), Mock()
    driver.schedule_reading(client)
    driver.client_closed(client)
    assert (scripted.events, driver.audit.client_closed.called) == ([ClientClosed(connection)], True)
    assert (driver.clients, driver.client_of(connection), driver._destinations) == ([], None, {})
    scripted.executes(
        actions.Send(exchange, Mock()),
        actions.Deliver(connection),
        actions.Refuse(exchange, "late"),
        actions.CloseClient(connection, "too_many_held"),
        actions.ResumeClient(connection),
        actions.Decided(exchange, "unproven"),
        actions.WatchUses(),
    )
    await asyncio.sleep(0)
    assert (scripted.calls.mock_calls, caplog.messages) == ([], [])


@in_simulated_time
async def test_reading_is_updated_once_after_the_event():
    scripted = Scripted()
    client = scripted.client()
    for count in (1, 2):
        scripted.driver.schedule_reading(client)
        scripted.driver.schedule_reading(client)
        assert client.update_reading.call_count == count - 1
        await asyncio.sleep(0)
        assert client.update_reading.call_count == count


@pytest.mark.parametrize("is_so", [False, True])
@in_simulated_time
async def test_the_core_hears_of_a_closing_or_a_new_client_only_if_something_has_to_wait(is_so):
    scripted = Scripted()
    client, core = scripted.client(), scripted.core
    core.gate, core.awaits_responding_broker = Mock(holds_responses=lambda _connection: is_so), lambda: is_so
    assert (scripted.driver.client_closing(client), scripted.driver.bootstrap_must_wait()) == (is_so, is_so)
    assert [type(event) for event in scripted.events] == [ClientClosing, Tick] * is_so


@in_simulated_time
async def test_held_requests_are_counted_by_the_listener_of_their_client():
    scripted = Scripted()
    client, gone = scripted.client(), scripted.client("gone")
    scripted.driver.listeners.append(SimpleNamespace(name="idle"))
    scripted.driver.client_closed(gone)
    held = [SimpleNamespace(exchange=owner and exchange_of(owner)) for owner in (client, client, gone, None)]
    scripted.core.gate = SimpleNamespace(purgatory=SimpleNamespace(held=held))
    assert scripted.driver.held_by_listener() == {"default": 2, "idle": 0}


@in_simulated_time
async def test_each_action_reaches_its_client_or_its_counter(caplog):
    scripted = Scripted()
    client, counters = scripted.client(), scripted.driver.counters
    connection, exchange = client.connection, exchange_of(client)
    assert scripted.executes(
        actions.Deliver(connection),
        actions.WatchUses(),
        actions.ResumeClient(connection),
        actions.CloseClient(connection, "wait_timeout", exchange),
        ask := actions.AskBroker(1, 1, Mock(), OWN),
        actions.Prevented(3),
        actions.Decided(exchange, "route"),
        actions.Unanswered(exchange, 250),
        actions.Released(exchange, "why", actions.Outcome.PROVEN, 500),
    ) == [
        call.client.deliver(),
        call.client.watch_uses(),
        call.client.resume_use(),
        call.client.close("wait_timeout", exchange),
        call.pool.execute(ask),
    ]
    assert (counters.prevented, counters.requests, caplog.messages) == ({3: 1}, {(3, "route"): 1}, [])
    assert (counters.upstream_seconds[3].total, counters.held_seconds[3].total) == (0.25, 0.5)
    scripted.executes(actions.CloseClient(connection, "too_many_held"), actions.Decided(exchange, "unproven"))
    assert caplog.messages == [
        "connection from 192.0.2.1:1 closed: limits.held_requests or limits.held_bytes is reached",
        "connection from 192.0.2.1:1 received a possibly stale Metadata response: no broker had caught up in time",
    ]


@in_simulated_time
async def test_a_request_is_sent_with_its_stamp():
    scripted = Scripted()
    client = scripted.client()
    exchange, client.connection.upstream = exchange_of(client), Mock()
    exchange.stamp = ConsistencyState(cluster_id="the-cluster", consistency_token=5)
    stamped = stamp_request(request(ApiKey.METADATA, 12, 7, {})[4:], exchange.stamp)
    assert scripted.executes(actions.Send(exchange, client.connection.upstream)) == [call.client.send_upstream(stamped)]


@in_simulated_time
async def test_a_refused_read_gets_an_error_with_the_brokers_that_have_ports_and_is_timed(caplog):
    scripted = Scripted()
    client = scripted.client()
    exchange_of(client)
    exchange = exchange_of(client, ApiKey.DESCRIBE_CLUSTER, 1, {"endpoint_type": 1})
    await sleep_until(0.5)
    assert scripted.executes(actions.Refuse(exchange, "late")) == []
    payload = scripted.events[-1].payload
    body = decode_response(
        ApiKey.DESCRIBE_CLUSTER, 1, payload, response_body_offset(payload, ApiKey.DESCRIBE_CLUSTER, 1)
    )
    brokers = [(each["broker_id"], each["host"], each["port"], each["rack"]) for each in body["brokers"]]
    assert brokers == [(1, "sidecar", 20000, "rack-1"), (2, "sidecar", 20001, "rack-2")]
    assert (exchange.queued_ms, exchange.blocked_since_ms) == (500, STARTS_S * 1000 + 500)
    assert caplog.messages == ["client 192.0.2.1:1: DescribeCluster request failed: late"]


@pytest.mark.parametrize("cause", ["its API has no error", "it is malformed"])
@in_simulated_time
async def test_a_refused_read_closes_its_connection_if(cause, caplog):
    scripted = Scripted()
    client = scripted.client()
    exchange = exchange_of(client)
    if cause == "it is malformed":
        exchange.request = replace(exchange.request, api_key=ApiKey.DESCRIBE_CLUSTER, api_version=1, payload=bytes(11))
    exchange.recent = SimpleNamespace(decision="hold")
    assert scripted.executes(actions.Refuse(exchange, "late")) == [call.client.close("wait_timeout", exchange)]
    assert exchange.recent.decision == "close"
    assert caplog.messages[0].endswith(" request failed: late; its connection was closed")


@pytest.mark.parametrize(
    ("node_ids", "names", "counted"),
    [
        ((1,), "broker 1", [1]),
        ((1, -1, 2), "brokers 1, 2", [1, 2]),
        ((-1,), "the brokers, which are not known yet", [-1]),
    ],
)
@in_simulated_time
async def test_brokers_that_a_write_did_not_wait_for_are_named_and_counted(caplog, node_ids, names, counted):
    scripted = Scripted()
    scripted.executes(actions.GaveUp(exchange_of(scripted.client(), ApiKey.CREATE_TOPICS, 7), node_ids, "late"))
    why = "not caught up within consistency.wait_timeout_ms"
    assert caplog.messages == [f"the response to CreateTopics did not wait for {names}: {why}"]
    assert scripted.driver.counters.given_up == {(node_id, "late"): 1 for node_id in counted}


@pytest.mark.parametrize(("node_id", "served"), [(1, [call.serve(1)]), (-1, [])])
@in_simulated_time
async def test_a_broker_gets_a_port_and_is_watched_until_it_leaves(node_id, served):
    scripted, address = Scripted(), Address(node_id, "broker", 9092)
    scripted.driver.reachability = scripted.calls.reachability
    assert scripted.executes(Watch(address), Unwatch(node_id)) == [
        *served,
        call.pool.execute(Watch(address)),
        call.reachability.watch(address),
        call.responses.ports_changed(),
        call.pool.execute(Unwatch(node_id)),
        call.reachability.unwatch(node_id),
    ]


CLOSED, FENCED = [call.deliver(), call.close("broker_left")], []


@pytest.mark.parametrize(
    ("node_id", "before", "after", "end_cause", "expected"),
    [
        (1, ("a", 9092), ("a", 9092), "", []),
        (1, (None, 9092), ("a", 9092), "", []),
        (1, ("a", 9092), ("b", 9092), "", CLOSED),
        (1, ("a", 9092), ("a", 9093), "", CLOSED),
        (1, ("a", 9092), ("a", None), "", FENCED),
        (1, ("a", 9092), ("b", None), "", CLOSED),
        (1, ("a", 9092), ("a", None), "broker_closed", CLOSED),
        (-1, ("a", 9092), ("a", None), "", CLOSED),
    ],
)
@in_simulated_time
async def test_a_client_is_closed_if_its_broker_is_another_and_stays_if_that_is_only_fenced(
    node_id, before, after, end_cause, expected
):
    scripted = Scripted()

    def lists(cluster_id, port):
        addresses = {2: BROKERS[1]} | ({node_id: Address(node_id, "broker", port)} if port else {})
        scripted.core.cluster.members = SimpleNamespace(cluster_id=cluster_id, addresses=addresses)

    lists(*before)
    other, client = scripted.client("other", 2), scripted.client(node_id=node_id)
    client.connection.end_cause = end_cause
    lists(*after)
    scripted.executes(Watch(Address(node_id, "broker", after[1])) if after[1] else Unwatch(node_id))
    assert (client.mock_calls, other.mock_calls) == (expected, [])


@in_simulated_time
async def test_an_event_that_an_action_causes_waits_until_that_and_all_behind_it_are_done():
    scripted, seen = Scripted(), []
    client = scripted.client()
    client.deliver.side_effect = lambda: scripted.driver.handle(Tick()) or seen.append(len(scripted.events))
    scripted.executes(actions.Deliver(client.connection), actions.Deliver(client.connection))
    assert (seen, len(scripted.events)) == ([1, 1], 3)


@in_simulated_time
async def test_with_the_scope_connection_each_client_has_a_session_of_its_own():
    scripted = Scripted()
    scripted.driver.scope = Scope.CONNECTION
    assert [scripted.client(name).connection.session_name for name in "ab"] == ["connection:1", "connection:2"]


@in_simulated_time
async def test_a_login_that_is_sent_gives_an_identity_whose_channels_close_with_the_client():
    scripted = Scripted()
    driver, client = scripted.driver, scripted.client()
    client.connection.upstream = upstream = Mock()
    for api_key, body in ((ApiKey.SASL_HANDSHAKE, {"mechanism": "PLAIN"}), (ApiKey.SASL_AUTHENTICATE, {})):
        exchange = exchange_of(client, api_key, 1, body)
        scripted.executes(actions.Send(exchange, upstream))
        response = response_to(request(api_key, 1, 7, body)[4:], offset=0, state=None)[4:]
        driver.identities.response_received(client.connection, exchange.request, response)
    driver.client_closed(client)
    scripted.calls.pool.close_channels.assert_called_once_with(1)
