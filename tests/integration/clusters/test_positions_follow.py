"""The guarantee relies on an undocumented fact: brokers report the offset of their metadata image in ApiVersions."""

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka]

WRITES = 3
BROKEN = (
    "Kafka {version}: FinalizedFeaturesEpoch is not the offset of the broker's metadata image "
    "(DescribeQuorum's high watermark minus one). The sidecar takes it for the broker's position: without it there is "
    "no guarantee. Broker {broker_id} shows {shown}; the log was committed up to {before} before, to {after} after"
)


def test_finalized_features_epoch_is_the_offset_of_the_metadata_image(kafka: KafkaCluster, topic_name: str) -> None:
    for number in range(WRITES):
        topic = ("--create", "--topic", f"{topic_name}-{number}")
        kafka.tool("org.apache.kafka.tools.TopicCommand", "--bootstrap-server", kafka.bootstrap, *topic)
        before = kafka.head().offset
        kafka.wait_caught_up()
        for broker_id in kafka.brokers:
            shown, after = kafka.image_offset(broker_id), kafka.head().offset
            assert before <= shown <= after, BROKEN.format(
                version=kafka.version, broker_id=broker_id, shown=shown, before=before, after=after
            )
