"""Reads what a job has written, directly from the brokers, so that the result does not depend on the sidecar."""

from contextlib import closing

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition

from tests.support.waiting import PATIENCE_S


def committed_records(kafka, topic):
    """Returns the key and the value of each committed record, in the order of each partition.

    Every broker must have applied the creation of the topic.
    """
    settings = {
        "bootstrap.servers": kafka.bootstrap,
        "group.id": "unused",
        "enable.auto.commit": False,
        "enable.partition.eof": True,
    }
    with closing(Consumer(settings)) as consumer:
        unfinished = set(consumer.list_topics(topic, PATIENCE_S).topics[topic].partitions)
        consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in unfinished])
        records = []
        while unfinished:
            message = consumer.poll(PATIENCE_S)
            assert message is not None, f"the partitions {unfinished} of {topic} do not end"
            if message.error() is None:
                records.append((message.key(), message.value()))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
        return records
