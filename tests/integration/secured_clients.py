"""Real clients of clusters with TLS or SASL."""

import base64
import json
import os
import time
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

JAVA = Path(__file__).parent / "java"


def cluster_id_by(java, file):
    java.stdin.write(f"{file}\n")
    java.stdin.flush()
    return java.stdout.readline().strip()


TIMEOUT_S = 60.0


def token(principal: str, lifetime_s: float) -> str:
    """An unsigned token, which Kafka's own validator for tests accepts."""
    now_s = time.time()
    parts = ({"alg": "none"}, {"sub": principal, "iat": now_s, "exp": now_s + lifetime_s})
    coded = (base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=").decode() for part in parts)
    return f"{'.'.join(coded)}."


def issue(file: Path, lifetime_s: float) -> None:
    """Replaces the token in the file atomically: the sidecar may read it at any time."""
    fresh = file.with_suffix(".fresh")
    fresh.write_text(token("tidegate", lifetime_s))
    os.replace(fresh, file)


def round_trip(bootstrap: str, settings: dict[str, Any], topic: str) -> None:
    """Creates a topic, produces to it at once, and consumes in a group."""
    client = {"bootstrap.servers": bootstrap, **settings}
    admin = AdminClient(client)
    admin.create_topics([NewTopic(topic, num_partitions=3, replication_factor=3)])[topic].result(TIMEOUT_S)
    assert set(admin.list_topics(topic, timeout=TIMEOUT_S).topics[topic].partitions) == {0, 1, 2}
    producer = Producer({**client, "acks": "all"})
    for number in range(30):
        producer.produce(topic, str(number).encode(), partition=number % 3)
    assert producer.flush(TIMEOUT_S) == 0
    consumer = Consumer({**client, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    found: set[int] = set()
    deadline_s = time.monotonic() + TIMEOUT_S
    while len(found) < 30 and time.monotonic() < deadline_s:
        for message in consumer.consume(30, timeout=1.0):
            assert message.error() is None, message.error()
            found.add(int(message.value() or b""))
    consumer.close()
    assert found == set(range(30))
    admin.delete_topics([topic])[topic].result(TIMEOUT_S)
