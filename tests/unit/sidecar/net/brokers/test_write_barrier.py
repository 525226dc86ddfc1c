"""Held responses to metadata writes in a running sidecar, with fake brokers."""

import asyncio
import datetime as dt
import json
import logging
from collections.abc import AsyncIterator, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from kio.schema.create_topics.v7 import CreateTopicsRequest, CreateTopicsResponse
from kio.schema.create_topics.v7.request import CreatableTopic
from kio.schema.types import TopicName
from kio.static.primitive import i16, i32, i32Timedelta

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import ServingSidecar, running, settings
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until
from tests.support.workload.acls import erase_acls, write_acls
from tests.support.workload.exchange import Write
from tests.unit.sidecar.net import simulated_sidecar
from tests.unit.sidecar.net.messages import request as request_frame
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.sidecar import SidecarLogging
from tidegate.sidecar.net.tcp import reset

pytestmark = pytest.mark.ci

CREATE = CreateTopicsRequest(
    topics=(
        CreatableTopic(
            name=TopicName("orders"), num_partitions=i32(1), replication_factor=i16(1), assignments=(), configs=()
        ),
    ),
    timeout=i32Timedelta.parse(dt.timedelta(seconds=30)),
)


@pytest.fixture
async def cluster() -> AsyncIterator[FakeCluster]:
    """Broker 1 creates topics, which broker 2 does not show yet."""
    async with FakeCluster(2) as fake:

        def create(request: FakeRequest) -> dict[str, Any]:
            fake.commit(seen_by=(1,))
            return {"topics": [{"name": "orders", "error_code": ErrorCode.NONE}]}

        fake.brokers[1].handlers[ApiKey.CREATE_TOPICS] = create
        yield fake


def with_barrier(cluster: FakeCluster, level: str, **consistency: Any) -> Any:
    return settings(cluster.brokers[1].address, consistency={**PATIENT, "write_barrier": level, **consistency})


async def sends_write(sidecar: ServingSidecar, client: RawConnection) -> None:
    """The response to the write has arrived, and is held."""
    await client.send(CREATE)
    await until(lambda: bool(sidecar.app.driver.core.gate.barrier.writes))


async def connect(sidecar: ServingSidecar) -> RawConnection:
    """Connects to the port of broker 1, once both brokers are known."""
    await sidecar.ready()
    await until(lambda: len(sidecar.app.driver.core.cluster.live) == 2)
    return await RawConnection.open(sidecar.bootstrap._replace(port=sidecar.first_port))


async def test_response_leaves_when_every_broker_shows_the_write(cluster: FakeCluster) -> None:
    async with running(with_barrier(cluster, "visible")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        _, (row,) = await sidecar.get("/held")
        assert (row["api"], row["why"]) == ("CreateTopics", "write barrier")
        cluster.brokers[2].position = cluster.offset
        response = await client.receive(CreateTopicsResponse)
        assert [topic.name for topic in response.topics] == ["orders"]


@pytest.mark.logs("did not wait for")
@in_simulated_time
async def test_broker_that_is_given_up_is_logged_and_counted(network, caplog):
    caplog.set_level(logging.WARNING)
    async with simulated_sidecar.simulated(network, consistency={"write_barrier": "visible"}) as sidecar:
        client = await sidecar.connect(1)
        for _ in range(3):
            assert (await client.ask(simulated_sidecar.CREATE))["topics"]
        assert sidecar.app.driver.counters.given_up[2, "late"] == 3
    why = "not known to have caught up within consistency.wait_timeout_ms"
    text = f"the response to CreateTopics did not wait for broker 2: {why}"
    assert [line for line in caplog.messages if line.endswith(text)] == [
        f"connection from {simulated_sidecar.PEER}: {text}"
    ]


async def test_broker_that_dies_takes_no_response_along(cluster: FakeCluster) -> None:
    async with running(with_barrier(cluster, "visible")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        await cluster.brokers[1].stop()
        # Now the cluster no longer lists it, and the sidecar closes the connections of its clients.
        del cluster.brokers[1]
        assert (await client.receive(CreateTopicsResponse)).topics


async def test_sidecar_that_ends_delivers_held_responses(cluster: FakeCluster) -> None:
    async with running(with_barrier(cluster, "visible")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        ending = asyncio.create_task(sidecar.end())
        assert (await client.receive(CreateTopicsResponse)).topics
        await ending


async def test_held_write_is_audited_once(cluster: FakeCluster, tmp_path: Path) -> None:
    file = tmp_path / "audit.log"
    config = with_barrier(cluster, "visible").model_copy(update={"logging": SidecarLogging(audit_file=file)})
    async with running(config) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        reset(client._writer.transport)  # type: ignore[arg-type]  # asyncio gives a Transport
        await until(lambda: not sidecar.app.driver.core.gate.barrier.writes)
    (event,) = map(json.loads, file.read_text().splitlines())
    assert (event["resource_name"], event["error"]) == ("orders", "NONE")


async def test_client_closed_for_its_errors_gets_held_responses(cluster: FakeCluster) -> None:
    async with running(with_barrier(cluster, "visible")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        await client.send_bytes(b"no request")
        assert (await client.receive(CreateTopicsResponse)).topics


def shows_topic(cluster: FakeCluster, partitions: int) -> None:
    """Broker 2 leads all partitions of the new topic."""
    described = [
        {"error_code": 0, "partition_index": index, "leader_id": 2, "leader_epoch": 0, "isr_nodes": [2]}
        for index in range(partitions)
    ]

    def metadata(request: FakeRequest) -> dict[str, Any]:
        assert request.body is not None
        names = [topic["name"] for topic in request.body["topics"] or ()]
        return {
            **cluster.metadata(),
            "topics": [{"name": name, "error_code": 0, "partitions": described} for name in names],
        }

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.METADATA] = metadata


async def test_many_partitions_are_not_read_again_and_again(cluster: FakeCluster) -> None:
    broker = cluster.brokers[1]
    create = broker.handlers[ApiKey.CREATE_TOPICS]

    def asked() -> int:
        return sum(bool(request.body and request.body["topics"]) for request in broker.asked_for(ApiKey.METADATA))

    async def create_after_the_lookup(request: FakeRequest) -> dict[str, Any]:
        await until(lambda: asked() == 1)
        shows_topic(cluster, 15_000)
        return create(request)

    broker.handlers[ApiKey.CREATE_TOPICS] = create_after_the_lookup
    async with running(with_barrier(cluster, "effective")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        cluster.brokers[2].position = cluster.offset
        await until(lambda: asked() > 1)
        probes = len(broker.asked_for(ApiKey.API_VERSIONS))
        await until(lambda: len(broker.asked_for(ApiKey.API_VERSIONS)) > probes + 30)
        cluster.commit()
        assert (await client.receive(CreateTopicsResponse)).topics
        assert asked() == 2, "one lookup before the topic existed, and one check"


async def test_new_topic_is_effective_once_its_leader_serves_it(cluster: FakeCluster) -> None:
    codes = iter((ErrorCode.NOT_LEADER_OR_FOLLOWER, ErrorCode.NONE))
    shows_topic(cluster, 1)

    def offsets(request: FakeRequest) -> dict[str, Any]:
        return {"topics": [{"name": "orders", "partitions": [{"partition_index": 0, "error_code": next(codes)}]}]}

    cluster.brokers[2].handlers[ApiKey.LIST_OFFSETS] = offsets
    async with running(with_barrier(cluster, "effective")) as sidecar, await connect(sidecar) as client:
        await sends_write(sidecar, client)
        cluster.brokers[2].position = cluster.offset
        assert (await client.receive(CreateTopicsResponse)).topics
        assert next(codes, None) is None, "there is no later record, so only the leader can have proven it"


@pytest.mark.parametrize("write", [write_acls(["orders"]), erase_acls(["orders"])], ids=["created", "deleted"])
async def test_acl_is_effective_once_every_authorizer_says_so(cluster: FakeCluster, write: Write[Any]) -> None:
    created = int(write.request.__api_key__) == ApiKey.CREATE_ACLS
    for broker in cluster.brokers.values():
        answers = iter((not created, created))
        broker.handlers[ApiKey.DESCRIBE_ACLS] = partial(describe_acls, answers)

    def change(request: FakeRequest) -> dict[str, Any]:
        cluster.commit()
        return {"results": [{}]} if created else {"filter_results": [{"matching_acls": []}]}

    cluster.brokers[1].handlers[write.request.__api_key__] = change
    async with running(with_barrier(cluster, "effective")) as sidecar, await connect(sidecar) as client:
        await client.ask(write.request, write.response_type)
    for broker in cluster.brokers.values():
        assert len(broker.asked_for(ApiKey.DESCRIBE_ACLS)) == 2


def describe_acls(answers: Iterator[bool], request: FakeRequest) -> dict[str, Any]:
    assert request.body is not None
    assert request.body["resource_name_filter"] == "orders"
    return {"resources": [{"resource_name": "orders", "acls": []}] if next(answers) else []}


async def stays_held_until_the_next_record(cluster, sidecar, client):
    """Many probes later, the write is still held."""
    broker = cluster.brokers[2]
    probes = len(broker.asked_for(ApiKey.API_VERSIONS))
    held = sidecar.app.driver.core.gate.barrier.writes
    await until(lambda: not held or len(broker.asked_for(ApiKey.API_VERSIONS)) > probes + 30)
    assert held
    cluster.commit()
    await client.receive_frame()
    assert not sidecar.app.driver.counters.given_up


async def test_a_write_is_not_proven_while_one_broker_cannot_be_asked(cluster):
    def change(request):
        cluster.commit()
        return {"results": [{}]}

    cluster.brokers[1].handlers[ApiKey.CREATE_ACLS] = change
    cluster.brokers[1].handlers[ApiKey.DESCRIBE_ACLS] = lambda request: {"resources": [{}]}
    del cluster.brokers[2].versions[ApiKey.DESCRIBE_ACLS]
    async with running(with_barrier(cluster, "effective")) as sidecar, await connect(sidecar) as client:
        await client.send(write_acls(["orders"]).request)
        await until(lambda: bool(sidecar.app.driver.core.gate.barrier.writes))
        await until(lambda: bool(cluster.brokers[1].asked_for(ApiKey.DESCRIBE_ACLS)))
        await stays_held_until_the_next_record(cluster, sidecar, client)


async def test_a_deleted_credential_is_not_in_effect_because_brokers_no_longer_show_it(cluster):
    def change(request):
        cluster.commit()
        return {"results": [{"user": "carol"}]}

    cluster.brokers[1].handlers[ApiKey.ALTER_USER_SCRAM_CREDENTIALS] = change
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS] = lambda request: {"results": []}
    async with running(with_barrier(cluster, "effective")) as sidecar, await connect(sidecar) as client:
        deletion = {"deletions": [{"name": "carol", "mechanism": 1}]}
        await client.send_bytes(request_frame(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, 1, deletion))
        await until(lambda: bool(sidecar.app.driver.core.gate.barrier.writes))
        await stays_held_until_the_next_record(cluster, sidecar, client)
