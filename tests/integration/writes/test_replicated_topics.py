"""Change, then use, with twelve replicated partitions, SASL and both group protocols.

A broker needs long to create so many logs, and tells its coordinators of the topic only afterwards.
"""

import asyncio
import datetime as dt
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import NewPartitions, NewTopic
from kio.schema.alter_share_group_offsets.v0 import AlterShareGroupOffsetsResponse
from kio.schema.alter_share_group_offsets.v0.request import (
    AlterShareGroupOffsetsRequest,
    AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
)
from kio.schema.consumer_group_heartbeat.v1 import ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse
from kio.schema.describe_log_dirs.v4 import DescribeLogDirsResponse
from kio.schema.describe_log_dirs.v4.request import DescribableLogDirTopic, DescribeLogDirsRequest
from kio.schema.errors import ErrorCode
from kio.schema.find_coordinator.v4 import FindCoordinatorRequest, FindCoordinatorResponse

import tidegate
from tests.support import admin_wire
from tests.support.change_then_use import (
    CASES,
    TIMEOUT_S,
    Access,
    failures,
    grant_then_produce_and_consume,
    java_cases,
    late_group,
    prepare,
    recreate_under_running_producer,
    results,
)
from tests.support.matrix import Feature, every_kafka_nightly, has
from tests.support.raw_client import PlainLogin, RawConnection, ask_once
from tests.support.sidecar import PATIENT
from tests.support.write_series import LAG_MS, sidecar_of_alice
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka

PARTITIONS = 12
ROUNDS = 3
DIRECT_ROUNDS_MAX = 8


@pytest.fixture(scope="module")
def through(kafka, tmp_path_factory):
    with sidecar_of_alice(kafka, tmp_path_factory.mktemp("login")) as sidecar:
        yield Access(sidecar.nodes, kafka.lagging_broker, partitions=PARTITIONS)


@pytest.fixture
def direct(kafka, topic_name):
    """Deletes the test's topics at the end, because their logs would slow the shared cluster."""
    at = Access(kafka.sasl_brokers, kafka.lagging_broker, partitions=PARTITIONS)
    late_group(at)
    # On a new cluster, that call has created the offsets topic, and the coordinators still lack their logs.
    kafka.wait_caught_up(effective=True)
    yield at
    admin = at.admin()
    if names := [name for name in admin.list_topics(timeout=TIMEOUT_S).topics if name.startswith(topic_name)]:
        results(admin.delete_topics(names))


@pytest.fixture(scope="module")
def in_java(kafka):
    with java_cases(kafka, late_group(Access(kafka.sasl_brokers, kafka.lagging_broker))) as cases:
        yield cases


def create(at, admin, name):
    results(admin.create_topics([at.topic(name)]))


def extend(at, admin, name):
    first, *added = at.assignment()
    results(admin.create_topics([NewTopic(name, 1, replica_assignment=[first])]))
    results(admin.create_partitions([NewPartitions(name, PARTITIONS, added)]))


def exists(kafka, name):
    response = admin_wire.over(kafka.brokers[2])(ApiKey.METADATA, 12, {"topics": [{"name": name}]})
    return not response["topics"][0]["error_code"]


def pause_late_broker(kafka):
    """Returns after the next record, which ends the broker's fetch in flight. All later records then come together."""
    kafka.pause_feed()
    offset = kafka.image_offset(2)
    kafka.wait_until(lambda: kafka.image_offset(2) > offset, "no further record")


def create_beside_large_topic(kafka, pool, at, admin, name):
    """The late broker gets both topics in one step, and creates the large topic's follower replicas last."""
    large = NewTopic(f"{name}-large", 120, replica_assignment=[[1, at.late]] * 120)
    small = NewTopic(name, PARTITIONS, replica_assignment=[[1]] * PARTITIONS)
    other = at.admin()
    pause_late_broker(kafka)
    pool.submit(lambda: results(other.create_topics([large])))
    created = admin.create_topics([small])
    kafka.wait_until(lambda: exists(kafka, large.topic) and exists(kafka, name), "no topics")
    kafka.lag(0)
    results(created)


async def subscribe(coordinator, group, name):
    heartbeat = ConsumerGroupHeartbeatRequest(
        group_id=group,
        member_id="member",
        member_epoch=0,
        rebalance_timeout=dt.timedelta(seconds=TIMEOUT_S),
        subscribed_topic_names=(name,),
        topic_partitions=(),
    )
    assignment = (await coordinator.ask(heartbeat, ConsumerGroupHeartbeatResponse)).assignment
    return sum(len(topic.partitions) for topic in assignment.topic_partitions) == PARTITIONS


async def alter_share_offsets(coordinator, group, name):
    last = AlterShareGroupOffsetsRequestPartition(partition_index=PARTITIONS - 1, start_offset=0)
    topic = AlterShareGroupOffsetsRequestTopic(topic_name=name, partitions=(last,))
    request = AlterShareGroupOffsetsRequest(group_id=group, topics=(topic,))
    response = await coordinator.ask(request, AlterShareGroupOffsetsResponse, timeout_s=TIMEOUT_S)
    return response.responses[0].partitions[0].error_code is ErrorCode.none


async def works_at_once(at, change, use, name):
    """The client is connected to its coordinator beforehand, which is the last broker."""
    admin = at.admin()
    async with await RawConnection.open(at.nodes[at.late], login=PlainLogin.of("alice")) as coordinator:
        request = FindCoordinatorRequest(coordinator_keys=tuple(f"{name}-{number}" for number in range(10)))
        found = (await coordinator.ask(request, FindCoordinatorResponse)).coordinators
        group = next(each.key for each in found if each.node_id == at.late)
        await asyncio.to_thread(change, at, admin, name)
        return await use(coordinator, group, name)


@pytest.mark.parametrize(
    ("change", "use"),
    [
        pytest.param(create, subscribe, marks=pytest.mark.ci),
        (create, alter_share_offsets),
        (extend, alter_share_offsets),
    ],
)
def test_coordinator_knows_the_topic(direct, through, change, use, topic_name):
    def rounds(at, route, count):
        return (asyncio.run(works_at_once(at, change, use, f"{topic_name}-{route}-{n}")) for n in range(count))

    assert all(rounds(through, "through", 2 * ROUNDS))
    assert not all(rounds(direct, "direct", DIRECT_ROUNDS_MAX))


@pytest.mark.parametrize("use", [subscribe, alter_share_offsets])
def test_overlapping_creations(kafka, direct, use, tmp_path, topic_name):
    def works(at, name):
        with ThreadPoolExecutor() as pool:
            return asyncio.run(works_at_once(at, partial(create_beside_large_topic, kafka, pool), use, name))

    with sidecar_of_alice(kafka, tmp_path, PATIENT) as sidecar:
        assert all(works(replace(direct, nodes=sidecar.nodes), f"{topic_name}-{n}") for n in range(ROUNDS))
    assert not all(works(direct, f"{topic_name}-direct-{n}") for n in range(DIRECT_ROUNDS_MAX))


def test_recreated_topic_has_no_offsets(kafka, direct, tmp_path, topic_name):
    group = late_group(direct)

    def keeps_offset(at, name):
        admin = at.admin()
        reader = direct.admin()
        offsets = [ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0, 7)])]
        asked = [ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0)])]
        create(direct, reader, name)
        kafka.wait_caught_up(effective=True)
        results(reader.alter_consumer_group_offsets(offsets))
        pause_late_broker(kafka)
        results(admin.delete_topics([name]))
        kafka.wait_until(lambda: not exists(kafka, name), "not deleted")
        with ThreadPoolExecutor() as pool:
            create_beside_large_topic(kafka, pool, at, admin, name)
            return results(reader.list_consumer_group_offsets(asked))[0].topic_partitions[0].offset == 7

    with sidecar_of_alice(kafka, tmp_path, {"write_barrier": "on_use", **PATIENT}) as sidecar:
        assert not any(keeps_offset(replace(direct, nodes=sidecar.nodes), f"{topic_name}-{n}") for n in range(ROUNDS))
    assert any(keeps_offset(direct, f"{topic_name}-direct-{n}") for n in range(DIRECT_ROUNDS_MAX))


@pytest.mark.parametrize("barrier", ["auto", "on_use"])
@pytest.mark.parametrize("names_topic", [False, True])
def test_deleted_topic_has_no_offsets(kafka, direct, tmp_path, topic_name, barrier, names_topic):
    group = late_group(direct)

    def keeps_offset(at, name):
        admin = at.admin()
        asked = [ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0)] if names_topic else None)]

        def is_listed():
            found = results(admin.list_consumer_group_offsets(asked))[0].topic_partitions
            return any((each.topic, each.offset) == (name, 7) for each in found)

        writer = direct.admin()
        create(replace(direct, partitions=4 * PARTITIONS), writer, name)
        kafka.wait_caught_up(effective=True)
        results(
            writer.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition(name, 0, 7)])])
        )
        assert is_listed()
        results(admin.delete_topics([name]))
        return is_listed()

    with sidecar_of_alice(kafka, tmp_path, {"write_barrier": barrier, **PATIENT}) as sidecar:
        assert not any(keeps_offset(replace(direct, nodes=sidecar.nodes), f"{topic_name}-{n}") for n in range(ROUNDS))
    assert any(keeps_offset(direct, f"{topic_name}-direct-{n}") for n in range(DIRECT_ROUNDS_MAX))


@every_kafka_nightly
def test_wait_covers_followers(kafka, direct, topic_name):
    admin = direct.admin()
    count = 4 * PARTITIONS
    for name in (f"{topic_name}-{number}" for number in range(ROUNDS)):
        create(replace(direct, partitions=count), admin, name)
        caught_up = tidegate.wait(kafka.bootstrap, topics=[name])
        request = DescribeLogDirsRequest(topics=(DescribableLogDirTopic(topic=name, partitions=tuple(range(count))),))
        (log_dir,) = ask_once(kafka.brokers[direct.late], request, DescribeLogDirsResponse).results
        assert (sum(len(topic.partitions) for topic in log_dir.topics), caught_up.unproven) == (count, ())


@every_kafka_nightly
@pytest.mark.parametrize(
    ("case", "protocol"),
    [
        *((case, "classic") for case in (*CASES, recreate_under_running_producer)),
        (grant_then_produce_and_consume, "consumer"),
    ],
)
def test_change_then_use(kafka, direct, through, in_java, case, protocol, topic_name):
    if protocol == "consumer" and not has(kafka, Feature.CONSUMER_PROTOCOL):
        pytest.skip("this version lacks the group protocol")

    def failed(at, client, name):
        kafka.lag(0)
        prepare(direct, case, [name], partial(kafka.wait_caught_up, effective=True))
        kafka.lag(LAG_MS)
        return failures(replace(at, group_protocol=protocol), client, [name])

    assert failed(through, case, f"{topic_name}-librdkafka") == []
    assert failed(through, in_java(case), f"{topic_name}-java") == []
    assert any(failed(direct, case, f"{topic_name}-direct-{number}") for number in range(DIRECT_ROUNDS_MAX))
