"""First uses, coordinators of new internal topics, and topics that a read creates, in a running sidecar."""

import asyncio
import contextlib
from functools import partial

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import running, serving, settings
from tests.support.state_client import StateClient
from tests.support.waiting import until
from tests.unit.sidecar.core.routing.writes.reader import MISSING, topic
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.routing.writes import coordinator_waits

pytestmark = pytest.mark.ci

ORDERS = {"topics": [{"name": "orders"}]}


@pytest.fixture
async def cluster():
    """Broker 1 creates topics, which broker 2 does not show yet."""
    async with FakeCluster(2) as fake:

        def create(request):
            fake.commit(seen_by=(1,))
            return ORDERS

        fake.brokers[1].handlers[ApiKey.CREATE_TOPICS] = create
        for broker in fake.brokers.values():
            broker.handlers[ApiKey.LIST_OFFSETS] = broker.handlers[ApiKey.PRODUCE] = lambda request: {}
        yield fake


@contextlib.asynccontextmanager
async def clients_of(cluster, *node_ids, **consistency):
    async with contextlib.AsyncExitStack() as stack:
        sidecar = await stack.enter_async_context(
            serving(
                str(cluster.brokers[1].address),
                consistency={**PATIENT, **consistency},
                cluster={"probe": {"timeout_ms": 60_000}},
            )
        )
        await until(lambda: sidecar.app.driver.core.cluster.live == [1, 2])
        clients = [await stack.enter_async_context(await StateClient.open(sidecar.nodes[n])) for n in node_ids]
        yield sidecar.app.driver, *clients


async def catches_up(cluster, driver):
    """Broker 2 shows all writes, and then the next record."""
    for _ in range(2):
        cluster.commit()
        await until(lambda: all(b.visible == cluster.offset for b in driver.core.cluster.view.brokers.values()))


async def test_a_use_waits_after_each_write_and_a_running_producer_never(cluster):
    late = cluster.brokers[2]
    async with clients_of(cluster, 1, 2, 2, write_barrier="on_use") as (driver, admin, monitor, producer):
        await producer.ask(ApiKey.PRODUCE, 9, {"acks": 1})
        for before in (1, 2):
            await monitor.ask(ApiKey.LIST_OFFSETS, 7, ORDERS)
            await admin.ask(ApiKey.CREATE_TOPICS, 7, ORDERS)
            await monitor.send(ApiKey.LIST_OFFSETS, 7, ORDERS)
            await until(lambda: bool(driver.core.gate.purgatory.held))
            await producer.ask(ApiKey.PRODUCE, 9, {"acks": 1})
            assert len(late.asked_for(ApiKey.LIST_OFFSETS)) == 2 * before - 1
            await until(lambda: next(iter(driver.core.gate.purgatory.held)).progress().offset is not None)
            await catches_up(cluster, driver)
            await monitor.receive()
        assert driver.counters.holds[ApiKey.LIST_OFFSETS, "first use", "proven"] == 2
        assert not driver.counters.given_up


async def test_a_first_record_without_acknowledgement_is_delivered_after_its_client_has_gone(cluster):
    async with clients_of(cluster, 1, 2, write_barrier="on_use") as (driver, admin, producer):
        await admin.ask(ApiKey.CREATE_TOPICS, 7, ORDERS)
        cluster.brokers[2].handlers[ApiKey.PRODUCE] = lambda request: None
        for _ in range(3):
            await producer.send(ApiKey.PRODUCE, 9, {"acks": 0, "topic_data": ORDERS["topics"]})
        await producer.__aexit__(None, None, None)
        await until(lambda: any(use.progress().offset is not None for use in driver.core.gate.purgatory.held))
        await catches_up(cluster, driver)
        await until(lambda: len(cluster.brokers[2].asked_for(ApiKey.PRODUCE)) == 3)
        await until(lambda: len(driver.clients) == 1)


async def test_a_long_first_produce_is_read_whole_and_does_not_wait_for_other_topics(cluster):
    async with clients_of(cluster, 1, 2, write_barrier="on_use", **PATIENT) as (driver, admin, producer):
        await admin.ask(ApiKey.CREATE_TOPICS, 7, ORDERS)
        old = {"name": "old", "partition_data": [{"records": bytes(900_000)}]}
        await producer.ask(ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [old]})
        assert driver.core.gate.barrier.pending.is_waiting
        await producer.send(ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [old, *ORDERS["topics"]]})
        await until(lambda: any(use.progress().offset is not None for use in driver.core.gate.purgatory.held))
        await catches_up(cluster, driver)
        await producer.receive()
        assert driver.counters.holds[ApiKey.PRODUCE, "first use", "proven"] == 1


async def test_the_sidecar_ends_only_when_what_it_has_acknowledged_is_in_effect(cluster):
    async with running(
        settings(cluster.brokers[1].address, consistency={**PATIENT, "write_barrier": "on_use"})
    ) as sidecar:
        await sidecar.ready()
        driver, late = sidecar.app.driver, cluster.brokers[2]
        await until(lambda: driver.core.cluster.live == [1, 2])
        async with await StateClient.open(sidecar.bootstrap._replace(port=sidecar.first_port)) as admin:
            await admin.ask(ApiKey.CREATE_TOPICS, 7, ORDERS)
        sidecar.app.stop()
        ending, probes = sidecar.task, len(late.asked)
        await until(lambda: ending.done() or len(late.asked) > probes + 30)
        assert not ending.done()
        cluster.commit()
        await until(lambda: driver.core.cluster.view.brokers[2].visible == cluster.offset)
        cluster.commit()
        await ending
        assert not driver.core.gate.barrier.pending.is_waiting


class Coordinators:
    """The first FindCoordinator finds none, all later ones broker 2, which responds with these errors in turn."""

    def __init__(self, cluster, errors, *, is_new=True):
        self.named, self.broker = not is_new, cluster.brokers[2]
        cluster.brokers[1].handlers[ApiKey.FIND_COORDINATOR] = self._find
        self.broker.handlers[ApiKey.DESCRIBE_GROUPS] = lambda request: {"groups": [{"error_code": next(errors)}]}
        self.broker.handlers[ApiKey.DESCRIBE_TRANSACTIONS] = lambda request: {
            "transaction_states": [{"error_code": next(errors)}]
        }

    def _find(self, request):
        found = {"node_id": 2, "host": self.broker.address.host, "port": self.broker.address.port}
        found = found if self.named else {"node_id": -1, "port": -1, "error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE}
        self.named = True
        return {**found, "coordinators": [{"key": "app", **found}]}


async def find(client, version=4, key_type=0):
    body = (
        await client.ask(
            ApiKey.FIND_COORDINATOR, version, {"key": "app", "coordinator_keys": ["app"], "key_type": key_type}
        )
    ).body
    return body.get("coordinators", [body])[0]["node_id"]


@pytest.mark.parametrize("is_new", [True, False], ids=["created through the sidecar", "created by another"])
@pytest.mark.parametrize(("version", "key_type", "check"), [(0, 0, 15), (4, 0, 15), (2, 1, 65), (6, 1, 65)])
async def test_a_coordinator_is_named_once_it_acts_as_one(cluster, version, key_type, check, is_new):
    errors = iter((ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.GROUP_ID_NOT_FOUND, 0))
    broker = Coordinators(cluster, errors, is_new=is_new).broker
    async with clients_of(cluster, 1) as (_, client):
        assert await find(client, version, key_type) == 2
        assert [b"app" in asked.payload for asked in broker.asked_for(check)] == [True] * 3
        assert await find(client, version, key_type) == 2
        assert len(broker.asked_for(check)) == 4, "another key may have another partition"


async def test_the_coordinator_of_an_old_topic_is_asked_once(cluster):
    coordinators = Coordinators(cluster, iter([0]), is_new=False)
    async with clients_of(cluster, 1) as (_, client):
        assert await find(client) == 2
        coordinators.named = False
        assert [await find(client) for _ in range(3)] == [-1, 2, 2], "a failover is not delayed"
    assert len(coordinators.broker.asked_for(ApiKey.DESCRIBE_GROUPS)) == 1


async def test_a_coordinator_that_may_not_be_asked_needs_the_next_record(cluster):
    Coordinators(cluster, iter([ErrorCode.GROUP_AUTHORIZATION_FAILED]))
    async with clients_of(cluster, 1) as (driver, client):
        finding = asyncio.create_task(find(client))
        await until(lambda: driver.core.gate.wanted_probes() == ({2}, False))
        assert not finding.done()
        cluster.commit()
        assert await finding == 2


async def test_beyond_a_limit_responses_wait_for_the_next_record_without_asking(cluster, monkeypatch):
    monkeypatch.setattr(coordinator_waits, "ASKING_MAX", 0)
    broker = Coordinators(cluster, iter(())).broker
    async with clients_of(cluster, 1) as (driver, client):
        finding = asyncio.create_task(find(client))
        await until(lambda: driver.core.gate.wanted_probes() == ({2}, False))
        cluster.commit()
        assert await finding == 2
    assert not broker.asked_for(ApiKey.DESCRIBE_GROUPS)


async def test_a_coordinator_that_still_denies_it_at_the_deadline_is_not_named(cluster):
    broker = Coordinators(cluster, iter(lambda: ErrorCode.NOT_COORDINATOR, None), is_new=False).broker
    async with clients_of(cluster, 1) as (driver, client):
        finding = asyncio.create_task(find(client))
        await until(lambda: len(broker.asked_for(ApiKey.DESCRIBE_GROUPS)) > 1)
        (held,) = driver.core.gate.purgatory.held
        held.deadline_ms = 0.0
        assert await finding == -1


def creating(cluster, error_code=None):
    """A broker forwards the creation of a topic, and DescribeQuorum behind it; returns the requests for the topic."""
    asked, exists, forwarding = [], [], set()

    def metadata(node_id, request):
        if not request.body["topics"]:
            return cluster.metadata()
        asked.append(creates := request.body.get("allow_auto_topic_creation", True))
        forwarding.update([node_id] * creates)
        missing = {**MISSING, "name": request.body["topics"][0]["name"]}
        if creates and error_code:
            missing["error_code"] = error_code
        return {**cluster.metadata(), "topics": [topic() if exists else missing]}

    def quorum(node_id, request):
        if node_id in forwarding and error_code is None and not exists:
            exists.append(cluster.commit())
        return cluster.quorum()

    for each in cluster.brokers.values():
        each.handlers[ApiKey.METADATA] = partial(metadata, each.node_id)
        each.handlers[ApiKey.DESCRIBE_QUORUM] = partial(quorum, each.node_id)
    return asked


async def error_of(client, version=12):
    response = await client.ask(ApiKey.METADATA, version, {**ORDERS, "allow_auto_topic_creation": True})
    return response.body["topics"][0]["error_code"]


@pytest.mark.parametrize("version", [1, 6, 12])
async def test_a_request_that_creates_its_topic_returns_it(cluster, version):
    asked = creating(cluster)
    async with clients_of(cluster, 1) as (_, client):
        assert await error_of(client, version) == 0
        assert asked == [True, False]
        assert cluster.brokers[2].asked_for(ApiKey.LIST_OFFSETS), "its leader serves it"


async def ask_at_once(client, names):
    """Pipelines a Metadata request that may create its topic for each name; returns the topics' errors."""
    bodies = [{"topics": [{"name": name}], "allow_auto_topic_creation": True} for name in names]
    await asyncio.gather(*(client.send(ApiKey.METADATA, 12, body) for body in bodies))
    return [(await client.receive()).body["topics"][0]["error_code"] for _ in names]


@pytest.mark.parametrize("count", [2, 5])
async def test_repeats_of_a_creating_request_all_return_the_topic(cluster, count):
    asked = creating(cluster)
    async with clients_of(cluster, 1) as (_, client):
        assert await ask_at_once(client, ["orders"] * count) == [0] * count
        assert asked == [True] * count + [False] * count


@pytest.mark.parametrize("name", ["orders", "orders-{}"], ids=["repeats", "different topics"])
async def test_requests_do_not_wait_in_turn(cluster, name):
    asked = creating(cluster, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    async with clients_of(cluster, 1) as (_, client):
        await ask_at_once(client, [name.format(number) for number in range(5)])
        assert asked == [True] * 5 + [False] * 5


async def test_where_brokers_create_none_a_missing_topic_costs_one_more_read_now_and_then(cluster):
    asked = creating(cluster, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    async with clients_of(cluster, 1) as (driver, client):
        assert [await error_of(client) for _ in range(3)] == [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION] * 3
        assert asked == [True, False, True, True]
        driver.core.gate.creation._in_vain_until_ms["orders"] -= 30_000
        await error_of(client)
        assert asked[4:] == [True, False]


@pytest.mark.parametrize(("barrier", "error_code"), [("auto", ErrorCode.TOPIC_AUTHORIZATION_FAILED), ("none", 3)])
async def test_a_refusal_to_create_stands_and_so_does_any_response_without_a_barrier(cluster, barrier, error_code):
    asked = creating(cluster, error_code)
    async with clients_of(cluster, 1, write_barrier=barrier) as (_, client):
        assert await error_of(client) == error_code
        assert asked == [True]
