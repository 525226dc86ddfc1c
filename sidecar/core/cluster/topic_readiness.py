"""Tracks which topics of `tidegate wait --topic` are ready for clients, so that the command asks again only for the
others.

A topic passes three steps: every broker lists it in the same way, its leaders serve it, and enough of its replicas are
in sync. A topic that fails a step starts again, because its leaders or replicas may have changed. No response is kept,
because each broker's response describes all partitions.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import combinations
from typing import Any, Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.checks.topic_checks import Body, Partition
from tidegate.sidecar.core.cluster.checks.write_checks import BROKER
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.ids import NodeId

OFFSETS_TOPIC: Final = "__consumer_offsets"
_OFFSETS_REPLICAS: Final = "offsets.topic.replication.factor"
_PRODUCE_VERSION_OF_3_7: Final = 10

Versions = Mapping[int, tuple[int, int]]


class Shape(NamedTuple):
    """What all brokers must report alike for a topic. Old versions of Metadata have no topic id."""

    topic_id: bytes | None
    partition_count: int


@dataclass(slots=True)
class _Topic:
    """The progress of one topic.

    Attributes:
        listed_by: the brokers that list all partitions with a leader, grouped by what they have reported.
        partitions: as the first of these brokers has described them.
        replicas: the number of replicas of each of ``partitions``, and the number of replicas in sync.
    """

    listed_by: dict[Shape, set[NodeId]] = field(default_factory=dict)
    partitions: list[Partition] = field(default_factory=list)
    replicas: list[tuple[int, int]] = field(default_factory=list)
    is_served: bool = False
    is_in_sync: bool = False


class TopicReadiness:
    """Builds the requests for the topics that are not ready yet, and evaluates the responses.

    The methods that take a response return a message for each problem.

    Attributes:
        unproven: a message for each topic whose `min.insync.replicas` could not be read.
    """

    def __init__(self, names: Iterable[str]) -> None:
        self.unproven: dict[str, str] = {}
        self._topics = {name: _Topic() for name in names}

    @property
    def partitions(self) -> list[Partition]:
        """The partitions of all topics that a broker has listed."""
        return [partition for topic in self._topics.values() for partition in topic.partitions]

    @property
    def shapes(self) -> frozenset[tuple[str, Shape]]:
        """The topics as the brokers have listed them. The value changes if a topic is recreated or extended."""
        return frozenset((name, shape) for name, topic in self._topics.items() for shape in topic.listed_by)

    def unlisted(self, node_id: NodeId) -> list[str]:
        """Returns the topics that a broker has not listed yet with all their leaders."""
        return [
            name
            for name, topic in self._topics.items()
            if not any(node_id in brokers for brokers in topic.listed_by.values())
        ]

    def metadata_received(self, node_id: NodeId, response: Body) -> list[str]:
        """Records which topics a broker lists with all their leaders."""
        asked = set(self.unlisted(node_id))
        missing = []
        for listed in response["topics"]:
            if listed["name"] not in asked:
                continue
            asked.remove(listed["name"])
            alone = {"topics": [listed]}
            if problem := next(topic_checks.without_leaders(node_id, alone), None):
                missing.append(problem)
                continue
            topic = self._topics[listed["name"]]
            if not topic.listed_by:
                topic.partitions = topic_checks.partitions(alone)
                topic.replicas = [(len(each["replica_nodes"]), len(each["isr_nodes"])) for each in listed["partitions"]]
            topic.listed_by.setdefault(Shape(listed.get("topic_id"), len(listed["partitions"])), set()).add(node_id)
        return [*missing, *(f"broker {node_id} does not list topic {name}" for name in sorted(asked))]

    def drop_disputed(self) -> list[str]:
        """Starts again with each topic whose id or number of partitions differs between brokers, and returns a message
        for each of these topics.

        If brokers report no metadata offsets, only this shows that a broker still has an old state of a topic.
        """
        disputed = {name: text for name, topic in self._topics.items() if (text := _dispute(name, topic.listed_by))}
        self._start_again(disputed)
        return list(disputed.values())

    def offset_requests(self) -> dict[NodeId, dict[str, Any]]:
        """Returns a ListOffsets request for each leader of a topic that is not known to be served."""
        unserved = (topic for topic in self._topics.values() if not topic.is_served)
        return topic_checks.offset_requests(partition for topic in unserved for partition in topic.partitions)

    def offsets_received(self, node_id: NodeId, response: Body) -> list[str]:
        """Starts again with the topics of which a leader does not serve a partition."""
        self._start_again(
            topic["name"] for topic in response["topics"] if any(each["error_code"] for each in topic["partitions"])
        )
        return list(topic_checks.without_offsets(node_id, response))

    def leaders_asked(self, silent: Collection[NodeId]) -> None:
        """Ends a round of `offset_requests`, in which the leaders ``silent`` have not responded."""
        for name, topic in self._topics.items():
            if not topic.is_served and any(partition.leader_id in silent for partition in topic.partitions):
                self._start_again([name])
            else:
                topic.is_served = bool(topic.listed_by)

    def unsynced(self) -> list[str]:
        """Returns the served topics that are not known to have enough replicas in sync."""
        return [name for name, topic in self._topics.items() if topic.is_served and not topic.is_in_sync]

    def configs_received(self, response: Body, versions: Mapping[NodeId, Versions]) -> list[str]:
        """Starts again with the topics of which a partition would refuse records with ``acks=all``.

        Args:
            versions: the API versions of each broker.
        """
        results = {result["resource_name"]: result for result in response["results"]}
        missing = []
        for name in self.unsynced():
            topic, result = self._topics[name], results.get(name, {"error_code": 0, "configs": ()})
            if error_code := result["error_code"]:
                self.unproven[name] = f"that topic {name} has enough replicas in sync: {error_name(error_code)}"
            if problems := list(_out_of_sync(topic, _number_in(result), versions)):
                missing += problems
                self._start_again([name])
            else:
                topic.is_in_sync = True
        return missing

    def _start_again(self, names: Iterable[str]) -> None:
        for name in self._topics.keys() & set(names):
            self._topics[name] = _Topic()
            self.unproven.pop(name, None)


def _dispute(name: str, listed_by: Mapping[Shape, set[NodeId]]) -> str | None:
    witnesses = {min(brokers): shape for shape, brokers in listed_by.items()}
    for (one, its), (other, others) in combinations(sorted(witnesses.items()), 2):
        if its.topic_id and others.topic_id and its.topic_id != others.topic_id:
            return f"brokers {one} and {other} report different ids for topic {name}"
        if its.partition_count != others.partition_count:
            return (
                f"broker {one} reports {its.partition_count} partitions of topic {name}, but broker {other} reports "
                f"{others.partition_count}"
            )
    return None


def _out_of_sync(topic: _Topic, configured: int, versions: Mapping[NodeId, Versions]) -> Iterator[str]:
    for partition, (replicas, in_sync) in zip(topic.partitions, topic.replicas, strict=True):
        is_capped = _caps_min_insync_replicas(versions.get(partition.leader_id, {}))
        if in_sync < (min(configured, replicas) if is_capped else configured):
            remedy = "; before Kafka 3.7, it must not exceed the replication factor"
            yield (
                f"partition {partition.index} of topic {partition.topic} has {in_sync} replicas in sync, and "
                f"min.insync.replicas is {configured}{remedy if configured > replicas and not is_capped else ''}"
            )


def _caps_min_insync_replicas(versions: Versions) -> bool:
    """Returns whether a leader never requires more replicas in sync than the partition has.

    Kafka does so since 3.7 (`Partition.effectiveMinIsr`). A broker does not report its release, but its newest version
    of Produce shows it.
    """
    return ApiKey.PRODUCE not in versions or versions[ApiKey.PRODUCE][1] >= _PRODUCE_VERSION_OF_3_7


def _number_in(result: Body) -> int:
    """Returns the value of the only config in a result of DescribeConfigs, or 0 if there is no value."""
    return next((int(config["value"]) for config in result["configs"] if config["value"]), 0)


def lacks_offsets_topic(response: Body) -> bool:
    """Returns whether a Metadata response for `OFFSETS_TOPIC` says that the topic does not exist."""
    return any(
        (topic["name"], topic["error_code"]) == (OFFSETS_TOPIC, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        for topic in response["topics"]
    )


def offsets_replicas_request(node_id: NodeId) -> dict[str, Any]:
    """Returns a DescribeConfigs request for the replication factor with which a broker creates `OFFSETS_TOPIC`."""
    resource = {"resource_type": BROKER, "resource_name": str(node_id), "configuration_keys": [_OFFSETS_REPLICAS]}
    return {"resources": [resource]}


def too_few_brokers_for_groups(response: Body, live: int) -> list[str]:
    """Returns a message if the response to `offsets_replicas_request` shows that ``live`` brokers are too few to create
    `OFFSETS_TOPIC`.
    """
    return [
        f"that consumer groups work: topic {OFFSETS_TOPIC} does not exist, and {_OFFSETS_REPLICAS} is {factor}, but "
        f"only {live} {'broker is' if live == 1 else 'brokers are'} live; lower that setting, or start more brokers"
        for factor in map(_number_in, response["results"])
        if factor > live
    ]
