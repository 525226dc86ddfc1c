"""The application of compose.yaml: creates a topic, and uses it at once from another client, as two services would.

It knows nothing of Tidegate. KAFKA_BOOTSTRAP_SERVERS decides whether it connects to the sidecar or to the brokers.
With RECORDS=1 it also produces and consumes, which Tidegate's metadata backend does not support.
"""

import itertools
import os
import sys
import time

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer

PAUSE_S = 2.0
"""Longer than a round's two writes wait for the late broker. Otherwise the sidecar would warn of a bulk job."""


def exists(bootstrap: str, topic: str) -> bool:
    """Returns whether a new client sees the topic."""
    admin = KafkaAdminClient(bootstrap_servers=bootstrap)
    try:
        (found,) = admin.describe_topics([topic])
        return found["error_code"] == 0
    finally:
        admin.close()


def exchange(bootstrap: str, topic: str) -> None:
    """Produces a record, and consumes it."""
    producer = KafkaProducer(bootstrap_servers=bootstrap)
    producer.send(topic, b"order").get(timeout=30)
    producer.close()
    consumer = KafkaConsumer(
        topic, bootstrap_servers=bootstrap, auto_offset_reset="earliest", consumer_timeout_ms=30_000
    )
    record = next(consumer)
    assert record.value == b"order"
    consumer.close()


def main(rounds: int | None = None) -> None:
    """Runs until it is stopped, or for so many rounds."""
    bootstrap, with_records = os.environ["KAFKA_BOOTSTRAP_SERVERS"], os.environ.get("RECORDS") == "1"
    admin = KafkaAdminClient(bootstrap_servers=bootstrap)
    missing = 0
    for number in itertools.count(1) if rounds is None else range(1, rounds + 1):
        topic = f"orders-{time.time_ns()}"
        admin.create_topics({topic: {"num_partitions": 3, "replication_factor": 3}})
        if not exists(bootstrap, topic):
            missing += 1
        elif with_records:
            exchange(bootstrap, topic)
        admin.delete_topics([topic])
        print(f"{number} topics created; {missing} were missing when they were used", flush=True)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else None)
