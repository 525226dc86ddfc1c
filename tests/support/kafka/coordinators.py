"""Gives each broker the groups and transactions that it coordinates in a cluster without faults. Blocking."""

from kio.schema.elect_leaders.v2 import ElectLeadersRequest, ElectLeadersResponse
from kio.schema.metadata.v12 import MetadataRequest, MetadataResponse
from kio.schema.metadata.v12.request import MetadataRequestTopic
from kio.schema.types import TopicName
from kio.static.primitive import i8

from tests.support.kafka.cluster import KafkaCluster
from tests.support.raw_client import ask_once

_INTERNAL_TOPICS = MetadataRequest(
    topics=tuple(
        MetadataRequestTopic(topic_id=None, name=TopicName(name))
        for name in ("__consumer_offsets", "__transaction_state")
    ),
    allow_auto_topic_creation=False,
    include_topic_authorized_operations=False,
)
_ELECT_PREFERRED = ElectLeadersRequest(election_type=i8(0), topic_partitions=None)


def restore_coordinators(cluster: KafkaCluster) -> None:
    """Returns when the first replica leads each partition of the internal topics; the cluster must be healed.

    A broker that was away leads nothing until Kafka's own election, which comes only every five minutes.
    """
    broker = next(iter(cluster.brokers.values()))

    def are_preferred() -> bool:
        topics = ask_once(broker, _INTERNAL_TOPICS, MetadataResponse).topics
        return all(each.leader_id == each.replica_nodes[0] for topic in topics for each in topic.partitions)

    def elect() -> bool:
        ask_once(broker, _ELECT_PREFERRED, ElectLeadersResponse)
        cluster.wait_caught_up(effective=True)
        return are_preferred()

    if not are_preferred():
        cluster.wait_until(elect, "not every coordinator is the preferred replica")
