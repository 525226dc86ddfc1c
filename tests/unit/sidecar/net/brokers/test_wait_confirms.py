"""`tidegate.wait` succeeds only for what it has checked. The tests run it against fake brokers in simulated time."""

import math
import tracemalloc
from collections import Counter

import pytest

import tidegate
from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions

OFFSETS_TOPIC = "__consumer_offsets"
STILL = "that the brokers have applied the last change"


def wait(cluster, **options):
    return tidegate.wait_async(str(cluster.brokers[1].address), **options)


def write_no_ops(cluster, seen_by=None):
    """Appends a record twice a second for a minute, as an idle controller does."""
    for number in range(1, 120):
        at(number / 2, lambda: cluster.commit(seen_by=seen_by and seen_by()))


class Topics:
    """The topics of a fake cluster. Broker 1 leads all partitions, and is their only replica in sync.

    Attributes:
        ids: the id of each topic that exists.
        denied: the topics and the types of config resources that the principal may not describe.
        asked: how often a broker was asked for a topic, by API and topic.
    """

    def __init__(self, cluster, *names, partitions=1, replicas=(1,)):
        self.ids = dict.fromkeys(names, b"1" * 16)
        self.configs = {"min.insync.replicas": "1", "offsets.topic.replication.factor": "1"}
        self.denied, self.asked = set(), Counter()
        self._cluster = cluster
        partition = {"leader_id": 1, "replica_nodes": list(replicas), "isr_nodes": [1]}
        self._partitions = [partition | {"partition_index": index} for index in range(partitions)]
        handlers = {
            ApiKey.METADATA: self._metadata,
            ApiKey.LIST_OFFSETS: self._offsets,
            ApiKey.DESCRIBE_CONFIGS: self._configs,
        }
        for broker in cluster.brokers.values():
            broker.handlers |= handlers
            broker.versions |= {key: (0, known_versions(key)[-1]) for key in (*handlers, ApiKey.PRODUCE)}

    def _metadata(self, request):
        assert not (request.body["topics"] and request.body["allow_auto_topic_creation"])
        return self._cluster.metadata() | {"topics": [self._topic(each["name"]) for each in request.body["topics"]]}

    def _topic(self, name):
        self.asked[ApiKey.METADATA, name] += 1
        if name in self.denied:
            return {"name": name, "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}
        if name not in self.ids:
            return {"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
        return {"name": name, "topic_id": self.ids[name], "partitions": self._partitions}

    def _offsets(self, request):
        self.asked.update((ApiKey.LIST_OFFSETS, topic["name"]) for topic in request.body["topics"])
        return {
            "topics": [
                {"name": topic["name"], "partitions": [{"partition_index": 0}]} for topic in request.body["topics"]
            ]
        }

    def _configs(self, request):
        def result(resource):
            named = {key: resource[key] for key in ("resource_type", "resource_name")}
            if resource["resource_type"] in self.denied:
                return named | {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED}
            return named | {"configs": [{"name": k, "value": self.configs[k]} for k in resource["configuration_keys"]]}

        return {"results": [result(resource) for resource in request.body["resources"]]}


# The log head and the brokers' offsets


@pytest.mark.parametrize("options", [{}, {"effective": False}, {"brokers": 2, "effective": True}])
@in_simulated_time
async def test_without_the_log_head_the_call_raises_at_once(network, options):
    cluster = await network.cluster(2)
    cluster.refuses_quorum = True
    write_no_ops(cluster)
    with pytest.raises(RuntimeError, match=r'(?s)needs Describe.*topics=\[NAME\].*require_guarantee="degraded"'):
        await wait(cluster, **options)
    assert elapsed_s() < 0.5


@in_simulated_time
async def test_one_broker_without_an_offset_fails_a_bare_wait(network):
    cluster = await network.cluster(3)
    del cluster.brokers[2].versions[ApiKey.DESCRIBE_QUORUM]
    with pytest.raises(RuntimeError, match="no metadata offset is reported by broker 2;"):
        await wait(cluster)
    assert elapsed_s() < 0.5


@pytest.mark.parametrize(
    "options",
    [
        {"brokers": 1},
        {"topics": ["orders"]},
        {"require_guarantee": "degraded"},
        {"require_guarantee": "degraded", "effective": True},
    ],
)
@in_simulated_time
async def test_what_can_be_checked_without_the_log_head_succeeds(network, options):
    cluster = await network.cluster(2)
    cluster.refuses_quorum = True
    Topics(cluster, "orders")
    write_no_ops(cluster)
    caught_up = await wait(cluster, **options)
    assert (len(caught_up.unproven), caught_up.is_complete, elapsed_s() >= 0.5) == (1, False, True)


async def loading_controller(network, until_s, brokers):
    cluster = await network.cluster(brokers)
    write_no_ops(cluster)
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: (
            cluster.quorum() if elapsed_s() >= until_s else {"error_code": ErrorCode.UNKNOWN_SERVER_ERROR}
        )
    return cluster


@pytest.mark.parametrize("brokers", [1, 4])
@pytest.mark.parametrize("until_s", [0.1, 3.1, 4.9])
@in_simulated_time
async def test_a_bare_wait_outlasts_a_loading_controller(network, until_s, brokers):
    caught_up = await wait(await loading_controller(network, until_s, brokers))
    assert (caught_up.unproven, until_s < elapsed_s() < until_s + 1) == ((), True)


@in_simulated_time
async def test_a_lasting_error_fails_a_bare_wait_after_five_seconds(network):
    with pytest.raises(RuntimeError, match="UNKNOWN_SERVER_ERROR"):
        await wait(await loading_controller(network, math.inf, 3))
    assert 5 <= elapsed_s() < 5.5


# Applied changes


@pytest.mark.parametrize(("options", "ends_s"), [({}, 0.5), ({"effective": True}, 0.5), ({"effective": False}, 0)])
@in_simulated_time
async def test_by_default_the_wait_lasts_until_the_next_record(network, options, ends_s):
    cluster = await network.cluster(2)
    write_no_ops(cluster)
    assert (await wait(cluster, **options)).unproven == ()
    assert ends_s <= elapsed_s() < ends_s + 0.1


@pytest.mark.parametrize("options", [{}, {"topics": ["orders"]}])
@in_simulated_time
async def test_a_still_log_ends_the_wait_after_three_seconds_unproven(network, options):
    cluster = await network.cluster(2)
    Topics(cluster, "orders")
    (clause,) = (await wait(cluster, **options)).unproven
    assert (clause.startswith(STILL), 3 <= elapsed_s() < 3.2) == (True, True)


@in_simulated_time
async def test_an_explicit_effective_fails_on_a_still_log(network):
    with pytest.raises(TimeoutError, match="may not have applied"):
        await wait(await network.cluster(2), effective=True, timeout_s=4)


@in_simulated_time
async def test_stuck_brokers_are_no_still_log(network):
    cluster = await network.cluster(2)
    write_no_ops(cluster, seen_by=tuple)
    with pytest.raises(TimeoutError, match="broker 1 is at metadata offset 100, but may not have applied"):
        await wait(cluster, timeout_s=7)


@in_simulated_time
async def test_the_old_log_of_a_recreated_topic_confirms_nothing(network):
    """Broker 1 lists the new topic at once, but removes the old log only after 2 s. That log answers ListOffsets."""
    cluster = await network.cluster(2)
    Topics(cluster, "orders").ids["orders"] = b"2" * 16
    cluster.commit()
    write_no_ops(cluster, seen_by=lambda: (1, 2) if elapsed_s() >= 2 else (2,))
    caught_up = await wait(cluster, topics=["orders"])
    assert (caught_up.unproven, elapsed_s() >= 2) == ((), True)


@in_simulated_time
async def test_the_higher_offset_must_be_reported_after_the_topic_was_seen(network):
    """The image with the topic comes after several others, and broker 2 applies it from 1.2 s to 3 s."""
    cluster = await network.cluster(2)
    topics = Topics(cluster)
    write_no_ops(cluster, seen_by=lambda: (1,) if 1.2 < elapsed_s() < 3 else (1, 2))
    respond = cluster.brokers[1].handlers[ApiKey.METADATA]

    def create_between_probe_and_metadata(request):
        if elapsed_s() > 1.2 and not topics.ids:
            topics.ids["orders"] = b"2" * 16
            cluster.commit()
        return respond(request)

    cluster.brokers[1].handlers[ApiKey.METADATA] = create_between_probe_and_metadata
    await wait(cluster, topics=["orders"])
    assert 3 <= elapsed_s() < 3.1


# Topics


@pytest.mark.parametrize(
    ("produce_version", "replicas", "problem"),
    [
        (10, (1,), None),
        (10, (1, 2), "has 1 replicas in sync, and min.insync.replicas is 3$"),
        (9, (1,), "min.insync.replicas is 3; before Kafka 3.7, it must not exceed the replication factor"),
    ],
)
@in_simulated_time
async def test_min_insync_replicas_is_capped_as_the_leader_caps_it(network, produce_version, replicas, problem):
    cluster = await network.cluster(2)
    Topics(cluster, "orders", replicas=replicas).configs["min.insync.replicas"] = "3"
    cluster.brokers[1].versions[ApiKey.PRODUCE] = (3, produce_version)
    waiting = wait(cluster, topics=["orders"], effective=False, timeout_s=0.2)
    if problem is None:
        assert (await waiting).unproven == ()
    else:
        with pytest.raises(TimeoutError, match=problem):
            await waiting


@pytest.mark.parametrize(
    ("factor", "existing", "denied", "is_named"),
    [
        ("3", (), (), True),
        ("1", (), (), False),
        ("3", (OFFSETS_TOPIC,), (), False),
        ("3", (), (OFFSETS_TOPIC,), False),
        ("3", (), (4,), False),
    ],
)
@in_simulated_time
async def test_too_few_brokers_for_the_offsets_topic_are_named(network, factor, existing, denied, is_named):
    cluster = await network.cluster(1)
    topics = Topics(cluster, "orders", *existing)
    topics.configs["offsets.topic.replication.factor"], topics.denied = factor, denied
    unproven = (await wait(cluster, topics=["orders"], effective=False)).unproven
    assert ["offsets.topic.replication.factor is 3, but only 1 broker is live" in each for each in unproven] == [
        True
    ] * is_named


@in_simulated_time
async def test_only_the_missing_topic_is_requested_again(network):
    cluster = await network.cluster(3)
    topics = Topics(cluster, "early")
    write_no_ops(cluster)
    at(0.2, topics.ids.update, {"late": b"2" * 16})
    await wait(cluster, topics=["early", "late"])
    assert (topics.asked[ApiKey.METADATA, "early"], topics.asked[ApiKey.LIST_OFFSETS, "early"]) == (3, 1)
    assert topics.asked[ApiKey.METADATA, "late"] > 3


@pytest.mark.ci
@in_simulated_time
async def test_memory_does_not_grow_with_a_decoded_response_for_each_broker(network):
    names = [f"topic-{number}" for number in range(100)]

    async def peak_bytes(brokers):
        cluster = await network.cluster(brokers)
        Topics(cluster, *names, partitions=12)
        tracemalloc.start()
        try:
            await wait(cluster, topics=names, effective=False)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    await peak_bytes(1)
    assert await peak_bytes(16) < 4 * await peak_bytes(2)
