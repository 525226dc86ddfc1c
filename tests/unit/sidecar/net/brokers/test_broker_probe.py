"""What the sidecar's own connections to a broker report, and how many it takes."""

import asyncio
import contextlib
import weakref
from itertools import groupby, pairwise

import pytest

from tests.support.fake_broker import FakeCluster, HangUp
from tests.support.fake_login import FakeSasl
from tests.support.remedies import map_address
from tests.support.sidecar_app import FAST, serving
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.support.waiting import until
from tests.unit.sidecar.net.brokers.network import SILENCE, amend, delay, failure, ignore, plain_login, settle, wait
from tests.unit.sidecar.net.lone_driver import LoneDriver
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.events import (
    Address,
    HeadFailed,
    LoginRefused,
    PositionReceived,
    ProbeClosed,
    ProbeDelayed,
    ProbeOpened,
)
from tidegate.sidecar.core.exchanges.consistency_state import UNASKED
from tidegate.sidecar.core.exchanges.events import StateRequested
from tidegate.sidecar.net.brokers import broker_connection, connector
from tidegate.sidecar.net.brokers.addresses.broker_address import is_own
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.driver import Driver


@pytest.fixture
async def broker():
    async with FakeCluster(1) as cluster:
        yield cluster.brokers[1]


@pytest.fixture
def first(monkeypatch):
    """Returns the first event of a class that a sidecar of this broker gets."""
    events, handle = {}, Driver.handle

    def noted(driver, event):
        events.setdefault(type(event), event)
        handle(driver, event)

    async def first(kind, broker):
        async with serving(str(broker.address)):
            await until(lambda: kind in events)
        return events[kind]

    monkeypatch.setattr(Driver, "handle", noted)
    return first


async def test_the_round_trip_is_reported_in_milliseconds(broker, first):
    respond = broker.handlers[ApiKey.API_VERSIONS]
    broker.handlers[ApiKey.API_VERSIONS] = lambda request: asyncio.sleep(0.005, respond(request))
    assert (await first(ProbeOpened, broker)).round_trip_ms >= 4


@pytest.mark.parametrize(
    ("versions", "reason", "is_fault"), [(None, "UNSUPPORTED_VERSION", False), ((0, 0), "version 0", True)]
)
async def test_a_broker_whose_head_cannot_be_checked_is_not_asked_for_it(broker, first, versions, reason, is_fault):
    del broker.versions[ApiKey.DESCRIBE_QUORUM]
    if versions:
        broker.versions[ApiKey.DESCRIBE_QUORUM] = versions
    failed = await first(HeadFailed, broker)
    assert (failed.refused, failed.is_fault, reason in failed.reason) == (True, is_fault, True)
    assert not broker.asked_for(ApiKey.DESCRIBE_QUORUM)


async def test_heads_are_asked_on_one_connection_until_that_is_closed(broker):
    def connections():
        return [request.connection for request in broker.asked_for(ApiKey.DESCRIBE_QUORUM)]

    async with serving(str(broker.address), cluster={"probe": FAST}, consistency={"level": "linearizable"}):
        await until(lambda: len(connections()) >= 3)
        (used,) = set(connections())
        broker.hang_up(used)
        await until(lambda: connections()[-1] != used)


async def test_an_idle_connection_is_checked_before_the_head_is_asked_on_it(broker, monkeypatch):
    """A firewall may have dropped it, and DescribeQuorum may take long for good reasons."""

    def is_checked():
        heads = broker.asked_for(ApiKey.DESCRIBE_QUORUM)
        keys = [each.api_key for each in broker.asked if heads and each.connection == heads[-1].connection]
        return (ApiKey.DESCRIBE_QUORUM, ApiKey.API_VERSIONS) in pairwise(keys)

    monkeypatch.setattr(broker_connection, "IDLE_S", -1)
    async with serving(str(broker.address), cluster={"probe": FAST}, consistency={"level": "linearizable"}):
        await until(is_checked)


async def test_a_further_connection_checks_that_it_has_reached_its_broker(broker):
    async with serving(str(broker.address)) as sidecar:
        await until(lambda: sidecar.app.driver.core.cluster.view.head is not None)
    number = broker.asked_for(ApiKey.DESCRIBE_QUORUM)[0].connection
    assert 1 in [each.body.get("node_id") for each in broker.asked if each.connection == number]


# In simulated time

OPENED = ProbeOpened(1, "127.0.0.1:9001", 0)
CLOSED = "the connection was closed before the response"
WRONG_PASSWORD = "SASL PLAIN login as 'alice' failed: Authentication failed"


@pytest.fixture
def any_rate(monkeypatch):
    monkeypatch.setattr(connector, "CONNECTS_MAX", 1000)


@contextlib.contextmanager
def watching(host="127.0.0.1", *, security=None, is_idle=False, spare=None, own=()):
    """Yields a probe of broker 1, and its driver. The test orders the probes in the core's place."""
    owner = LoneDriver()
    owner.own_addresses.update(own)
    owner.discover(1, 2)
    # A sidecar is idle while some broker is live and nobody looks at its state.
    owner.report(ProbeOpened(2))
    owner.report(PositionReceived(2, owner.probes[2], 100))
    if not is_idle:
        owner.report(StateRequested())
    probes = owner.core.probes
    assert probes.is_idle is is_idle
    probe = BrokerProbe(owner, Connector(security or ClusterSecurity()), Address(1, host, 9001), probes, spare)
    with contextlib.closing(probe):
        yield probe, owner


async def started(network, **settings):
    return (await network.cluster(**settings)).brokers[1]


def hang_up(request):
    raise HangUp


def probe_log(caplog):
    return [(record.levelname, record.message) for record in caplog.records if record.name == "tidegate.links"]


async def head_of(probe, owner):
    await settle()
    owner.taken()
    probe.probe_head(7)
    await wait(1)
    return owner.taken()[-1]


@pytest.mark.parametrize(
    ("own", "host", "expected"),
    [
        ({("127.0.0.1", 9092), ("127.0.0.1", 1)}, "127.0.0.1", True),
        ({("127.0.0.1", 9093)}, "127.0.0.1", False),
        ({("192.0.2.1", 9092)}, "127.0.0.1", False),
        ({("::", 9092)}, "127.0.0.1", True),
        ({("::", 9092)}, "192.0.2.1", False),
    ],
)
def test_an_address_is_our_own_if_we_listen_there_or_on_all_of_this_machine(own, host, expected):
    assert is_own(own, host, 9092) is expected


@pytest.mark.parametrize(
    ("versions", "carries_state"), [((0, 13), True), ((0, 13), False), ((0, 8), False), ((0, 0), False)]
)
@in_simulated_time
async def test_a_probe_reports_the_position_and_whether_responses_carry_it(network, versions, carries_state):
    broker = await started(network)
    broker.carries_state, broker.versions[ApiKey.METADATA] = carries_state, versions
    with watching() as (probe, owner):
        probe.probe(6)
        assert await failure(connection_of(probe)) == ("closed", "it is not connected")
        await settle()
        probe.probe(7)
        await settle()
        assert owner.events == [OPENED, PositionReceived(1, 7, 100, broker.versions, carries_state)]
        states = [request.state for request in broker.asked_for(ApiKey.METADATA)]
        assert states == {13: [UNASKED], 8: [None], 0: []}[versions[1]], "in version 0 it would list all topics"


async def connection_of(probe):
    return probe.probe_connection


@in_simulated_time
async def test_the_round_trip_and_each_throttle_are_reported(network):
    broker = await started(network)
    amend(broker, ApiKey.METADATA, throttle_time_ms=500)
    delay(broker, ApiKey.API_VERSIONS, 0.25)
    with watching() as (_, owner):
        await wait(1)
        assert owner.events == [ProbeOpened(1, "127.0.0.1:9001", 250), ProbeDelayed(1, 500, True)]


@in_simulated_time
async def test_all_connections_are_counted_and_end_with_the_probe_unreported(network):
    await started(network)
    with watching() as (probe, owner):
        await probe.connect(None, (lost := []).append)
        await settle()
        assert (owner.counters.broker_connections[1], owner.counters.opened["broker"]) == (2, 2)
    await wait(60)
    assert (owner.counters.broker_connections[1], owner.counters.closed["broker", "ours"]) == (0, 2)
    assert (owner.events, lost, network.open_wires, len(network.dialled)) == ([OPENED], ["ours"], [], 2)


@pytest.mark.parametrize(
    ("cause", "why"),
    [("closed", "it closed the connection"), ("timeout", "it did not respond to a probe in time"), ("ours", None)],
)
@in_simulated_time
async def test_a_lost_probe_connection_is_reported_once_and_replaced_at_once(network, caplog, cause, why):
    broker = await started(network)
    with watching() as (probe, owner):
        await wait(2)
        delay(broker, ApiKey.API_VERSIONS, 1)
        ends = {"closed": lambda: broker.hang_up(1), "timeout": probe.reset_probe, "ours": probe.probe_connection.close}
        ends[cause]()
        await settle()
        assert (owner.taken(), network.times) == ([OPENED, ProbeClosed(1, cause)], [0, 2])
        expected = "no response in time" if cause == "timeout" else "it is not connected"
        assert await failure(connection_of(probe)) == ("closed", expected)
        await wait(30)
        assert (owner.taken(), probe.fault) == ([ProbeOpened(1, "127.0.0.1:9001", 1000)], None)
    assert dict(owner.counters.probe_failures) == ({(1, cause): 1} if why else {})
    assert probe_log(caplog) == ([("WARNING", f"broker 1 at 127.0.0.1:9001 is down: {why}")] if why else [])


@pytest.mark.usefixtures("any_rate")
@in_simulated_time
async def test_a_broker_that_is_down_is_tried_at_growing_random_intervals_until_it_was_up(network, caplog):
    network.chance = 0.25
    with watching() as (probe, owner):
        await wait(2)
        assert network.times == [0, 0.0375, 0.1125, 0.2625, 0.5625, 1.1625, 1.9125]
        assert (owner.taken(), dict(owner.counters.probe_failures)) == (
            [ProbeClosed(1, "connect", is_refused=True)] * 7,
            {(1, "connect"): 7},
        )
        why = f"cannot connect: Connection refused; {map_address('127.0.0.1:9001')}"
        assert await failure(connection_of(probe)) == ("closed", why)
        assert probe_log(caplog) == [("WARNING", f"broker 1 at 127.0.0.1:9001 is down: {why}")]
        broker = await started(network)
        await wait(1)
        network.dialled.clear()
        await broker.stop()
        await wait(0.1)
        assert network.times == [3, 3.0375]


@pytest.mark.usefixtures("any_rate")
@in_simulated_time
async def test_an_idle_sidecar_puts_off_each_attempt_by_up_to_five_seconds(network):
    network.chance = 0.25
    with watching(is_idle=True):
        await wait(3)
        assert network.times == [1.25, 2.5375]


@pytest.mark.parametrize("is_open", [True, False])
@in_simulated_time
async def test_the_connection_of_discovery_saves_the_first_login_if_it_is_open(network, is_open):
    broker = await started(network, sasl=FakeSasl(passwords={"alice": "secret"}))
    spare = await Connector(plain_login()).connect(HostPort(*broker.address))
    if not is_open:
        spare.close()
    with watching(security=plain_login(), spare=spare, is_idle=True) as (_, owner):
        await wait(3)
        assert (owner.taken(), owner.counters.opened["broker"]) == ([OPENED], 1)
        assert network.times == ([0] if is_open else [0, 2.5])
        assert len(broker.asked_for(ApiKey.SASL_AUTHENTICATE)) == broker.accepted
        broker.hang_up(broker.accepted)
        await settle()
        assert owner.taken() == [ProbeClosed(1, "closed"), OPENED]


@pytest.mark.usefixtures("any_rate")
@in_simulated_time
async def test_a_refused_login_is_tried_rarely_but_the_broker_every_second(network, caplog):
    broker = await started(network, sasl=(sasl := FakeSasl()))
    with watching(security=plain_login(), is_idle=True) as (probe, owner):
        probe.idle_pause.end()
        await wait(5)
        assert network.times == [0, 1, 1.6, 2.6, 3.6, 4.6, 4.8]
        assert [each.connection for each in broker.asked_for(ApiKey.SASL_AUTHENTICATE)] == [1, 3, 7]
        assert (owner.taken(), network.open_wires) == ([LoginRefused(1, WRONG_PASSWORD)] * 3, [])
        assert (await failure(connection_of(probe)), probe_log(caplog)) == (("login", WRONG_PASSWORD), [])
        sasl.passwords["alice"] = "secret"
        await wait(7)
        assert owner.taken() == [OPENED]
        sasl.passwords.clear()
        broker.hang_up(broker.accepted)
        network.dialled.clear()
        await wait(2)
        assert network.times == [12, 13, 13.6], "the delays begin anew"


@in_simulated_time
async def test_the_end_of_a_broker_that_refuses_the_login_is_noticed_within_a_second(network):
    broker = await started(network, sasl=FakeSasl())
    with watching(security=plain_login()) as (_, owner):
        await settle()
        await broker.stop()
        await wait(1)
        assert owner.events == [LoginRefused(1, WRONG_PASSWORD), *[ProbeClosed(1, "connect", is_refused=True)] * 2]


@in_simulated_time
async def test_a_session_that_cannot_be_renewed_counts_as_a_refused_login(network):
    await started(network, sasl=(sasl := FakeSasl(passwords={"alice": "secret"}, lifetime_ms=10_000)))
    with watching(security=plain_login()) as (_, owner):
        await settle()
        sasl.passwords.clear()
        await wait(8.5)
        assert owner.events == [OPENED], "the session still lasts"
        await wait(1)
        assert owner.events == [OPENED, *[LoginRefused(1, WRONG_PASSWORD)] * 2]


@in_simulated_time
async def test_a_listener_that_closes_twice_after_api_versions_misses_a_login(network):
    broker = await started(network, sasl=FakeSasl())
    with watching() as (_, owner):
        await settle()
        (refused,) = owner.events
        assert (type(refused), "probably requires SASL" in refused.reason, broker.accepted) == (LoginRefused, True, 2)


@in_simulated_time
async def test_a_broker_that_hangs_after_api_versions_is_down_and_left(network):
    ignore(await started(network), ApiKey.METADATA)
    with watching() as (_, owner):
        await wait(10)
        assert (owner.events, [wire.ended for wire in network.wires]) == (
            [ProbeClosed(1, "timeout")],
            [("aborted", 10)],
        )
        assert owner.counters.closed["broker", "timeout"] == 1


@in_simulated_time
async def test_a_connection_that_breaks_with_its_first_responses_is_not_reported_as_open(network):
    broker = await started(network)
    respond = broker.handlers[ApiKey.METADATA]

    def once(request):
        broker.handlers[ApiKey.METADATA] = respond
        asyncio.get_running_loop().call_soon(network.wires[0].comes, b"\xff" * 4)
        return respond(request)

    broker.handlers[ApiKey.METADATA] = once
    with watching() as (_, owner):
        await wait(1)
        assert owner.events == [ProbeClosed(1, "protocol"), OPENED]


@pytest.mark.parametrize("host", ["127.0.0.1", "nowhere"])
@in_simulated_time
async def test_a_broker_that_is_advertised_at_our_own_port_is_not_used(network, caplog, host):
    with watching(host, own={("127.0.0.1", 9001)}) as (probe, _):
        cause, text = await failure(probe.endpoint())
    ours = "it is advertised at 127.0.0.1:9001, a port of this sidecar; correct the broker's advertised.listeners"
    assert (cause, text == ours) == (("resolve", False) if host == "nowhere" else ("connect", True))
    assert (("WARNING", f"broker 1 is not used: {text}") in probe_log(caplog)) is (cause == "connect")
    assert network.dialled == []


@in_simulated_time
async def test_any_address_of_a_name_that_is_our_own_counts(network):
    network.names["kafka"] = ["10.0.0.1", "127.0.0.1"]
    with watching("kafka", own={("127.0.0.1", 9001)}) as (probe, _):
        assert (await failure(probe.endpoint()))[0] == "connect"


@in_simulated_time
async def test_clients_get_the_address_that_responds_and_it_is_tried_first_again(network):
    broker = await started(network)
    network.names["kafka"], network.faults["10.0.0.1", 9001] = ["10.0.0.1", "127.0.0.1"], SILENCE
    with watching("kafka", is_idle=True) as (probe, _):
        assert (await probe.endpoint(), elapsed_s()) == (("127.0.0.1", 9001, None, None), 0.25)
        probe.record_accepting_address(HostPort("10.0.0.1", 9001))
        await wait(1)
        assert (await probe.endpoint()).host == "127.0.0.1"
        broker.hang_up(1)
        await settle()
        assert network.dialled[2:] == [(1.25, ("127.0.0.1", 9001))]


@in_simulated_time
async def test_without_a_probe_connection_clients_get_the_first_address_or_one_that_accepts(network):
    broker = await started(network)
    network.names["kafka"] = ["10.0.0.1", "127.0.0.1"]
    with watching("kafka") as (probe, _):
        await settle()
        await broker.stop()
        await settle()
        assert (await probe.endpoint()).host == "10.0.0.1"
        probe.record_accepting_address(HostPort("127.0.0.1", 9001))
        assert (await probe.endpoint()).host == "127.0.0.1"
    with watching("kafka") as (probe, _):
        assert (await probe.endpoint()).host == "10.0.0.1"


@pytest.mark.parametrize(
    ("has_sasl", "logs_in", "is_probed", "is_named"),
    [(True, True, True, True), (True, False, True, False), (False, False, True, True), (False, False, False, False)],
)
@in_simulated_time
async def test_a_connection_names_its_broker_only_if_no_login_can_be_missing(
    network, has_sasl, logs_in, is_probed, is_named
):
    broker = await started(network, sasl=FakeSasl(passwords={"alice": "secret"}) if has_sasl else None)
    with watching(security=plain_login() if has_sasl else None, is_idle=not is_probed) as (probe, _):
        await settle()
        await probe.connect(probe.login if logs_in else None)
        await settle()
        named = [each.connection for each in broker.asked if each.body.get("node_id") == 1]
        assert named == [1] * is_probed + [broker.accepted] * is_named
        assert broker.asked[-1].principal == ("alice" if logs_in else None)


@pytest.mark.usefixtures("any_rate")
@in_simulated_time
async def test_a_corrected_address_is_resolved_again_and_gets_new_connections(network):
    broker = await started(network)
    respond = broker.handlers[ApiKey.API_VERSIONS]
    refusal = {"error_code": ErrorCode.REBOOTSTRAP_REQUIRED}
    broker.handlers[ApiKey.API_VERSIONS] = lambda request: refusal if request.api_version == 5 else respond(request)
    network.names["kafka"] = ["127.0.0.1"]
    with watching("kafka") as (probe, owner):
        await settle()
        probe.probe(7)
        await settle()
        assert owner.taken() == [OPENED, PositionReceived(1, 7, None, broker.versions, is_misdirected=True)]
        broker.handlers[ApiKey.API_VERSIONS] = respond
        network.names["kafka"] = ["10.0.0.1", "127.0.0.1"]
        network.listeners["10.0.0.1", 9001] = network.listeners["127.0.0.1", 9001]
        await wait(10)
        assert owner.taken() == [ProbeClosed(1, "ours"), ProbeOpened(1, "10.0.0.1:9001", 0)]


@in_simulated_time
async def test_the_head_is_reported_with_the_time_that_its_connection_took(network):
    broker = await started(network)
    broker.versions[ApiKey.DESCRIBE_QUORUM] = (0, 1)
    with watching() as (probe, owner):
        await settle()
        delay(broker, ApiKey.API_VERSIONS, 0.25)
        heads = [await head_of(probe, owner) for _ in range(2)]
        assert [(each.sent, each.response.high_watermark, each.connect_ms) for each in heads] == [
            (7, 101, 250),
            (7, 101, 0),
        ]
        assert len(broker.asked_for(ApiKey.DESCRIBE_QUORUM)) == 2


@pytest.mark.parametrize(
    ("respond", "refused", "reason", "is_fault"),
    [
        (lambda _: {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED}, True, "CLUSTER_AUTHORIZATION_FAILED", False),
        (lambda _: {"error_code": ErrorCode.REQUEST_TIMED_OUT}, False, "REQUEST_TIMED_OUT", False),
        (lambda _: {"error_code": ErrorCode.INVALID_REQUEST}, True, "INVALID_REQUEST", True),
        (lambda _: {}, True, "the response has no metadata log", True),
        (hang_up, True, CLOSED, True),
    ],
)
@in_simulated_time
async def test_a_head_is_asked_twice_only_if_it_fails_in_a_way_that_is_not_kafkas(
    network, respond, refused, reason, is_fault
):
    broker = await started(network)
    broker.handlers[ApiKey.DESCRIBE_QUORUM] = respond
    with watching() as (probe, owner):
        assert await head_of(probe, owner) == HeadFailed(1, 7, refused, reason, is_fault)
    assert len(broker.asked_for(ApiKey.DESCRIBE_QUORUM)) == 1 + is_fault


@in_simulated_time
async def test_a_head_without_a_second_connection_is_refused_with_the_reason(network):
    await started(network)
    with watching() as (probe, owner):
        await settle()
        network.listeners.clear()
        assert await head_of(probe, owner) == HeadFailed(1, 7, True, "cannot connect: Connection refused", True)


@in_simulated_time
async def test_a_broker_that_dies_or_is_down_has_not_refused_the_head(network):
    broker = await started(network)
    with watching() as (probe, owner):
        await settle()
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = hang_up
        respond = broker.handlers[ApiKey.API_VERSIONS]
        broker.handlers[ApiKey.API_VERSIONS] = lambda request: (respond if request.connection == 2 else hang_up)(
            request
        )
        for _ in range(2):
            probe.probe_head(7)
            await settle()
            assert [each.refused for each in owner.taken() if isinstance(each, HeadFailed)] == [False]


@in_simulated_time
async def test_a_task_that_has_ended_is_not_kept(network):
    with watching() as (probe, _):
        work = asyncio.sleep(0)
        probe.start_task(work)
        work = weakref.ref(work)
        await settle()
        assert work() is None


@pytest.mark.parametrize(
    ("address", "reports"),
    [("refuses", []), ("drops packets", []), ("stays silent", [True]), ("closes", [True, False])],
)
@in_simulated_time
async def test_only_a_silent_port_is_left_as_accepting(network, address, reports):
    if address == "drops packets":
        network.faults["127.0.0.1", 9001] = SILENCE
    elif address == "stays silent":
        network.listen("127.0.0.1", 9001)
    elif address == "closes":
        (await started(network)).handlers[ApiKey.API_VERSIONS] = hang_up
    with watching() as (_, owner):
        await wait(25)
    assert [accepts for accepts, _ in groupby(event.accepts for event in owner.ports)] == reports
