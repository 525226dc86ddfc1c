"""The Python jobs of `wide.py`, with librdkafka's default settings. Each job is a process, so that it can be killed.

python -m tests.benchmarks.wide_jobs JOB BOOTSTRAP TOPIC ...

A job connects, prints `ready`, and waits for a line. Then it works, prints its seconds as a JSON object, and waits for
the end of its input. A job that fails exits with the reason. The programs in Java and Go do the same.
"""

import json
import sys
import time
from collections import deque
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle

from confluent_kafka import KafkaError, Producer, TopicCollection
from confluent_kafka.admin import AdminClient

STEADY = "steady"
STEADY_PARTITIONS = 3
STEADY_INTERVAL_S = 0.01
PAUSE_S = 0.0005
"""Lets librdkafka's thread send a Metadata request for each new topic. Without a pause, the scheduler decides whether
a producer sends one request for each topic or one for all."""
THREADS = 20
BOB = {
    "security.protocol": "SASL_PLAINTEXT",
    "sasl.mechanism": "PLAIN",
    "sasl.username": "bob",
    "sasl.password": "bob-secret",
}


def begin():
    """Reports that the client is connected, and waits for the order to start; returns the time."""
    print("ready", flush=True)  # noqa: T201 - the benchmark reads this line
    sys.stdin.readline()
    return time.perf_counter()


def end(**seconds):
    """Reports the result. The client stays open, so that its close is not counted."""
    print(json.dumps(seconds), flush=True)  # noqa: T201 - the benchmark reads this line
    sys.stdin.read()


def list_topics(bootstrap, topics):
    """Threads share one client, and ask for one topic in each call."""
    admin = _connected_admin(bootstrap)

    def partitions(topic):
        found = admin.list_topics(topic).topics[topic]
        return found.error or len(found.partitions)

    began_s = begin()
    with ThreadPoolExecutor(THREADS) as pool:
        results = set(pool.map(partitions, topics))
    assert results == {1}, results
    end(job=time.perf_counter() - began_s)


def list_one_topic(bootstrap, topics):
    """As many calls as `list_topics`, all for the first topic."""
    list_topics(bootstrap, topics[:1] * len(topics))


def describe_topics(bootstrap, topics):
    """One call for each topic, all in flight together."""
    admin = _connected_admin(bootstrap)
    began_s = begin()
    futures = [admin.describe_topics(TopicCollection([topic]))[topic] for topic in topics]
    assert [future.result().name for future in futures] == topics
    end(job=time.perf_counter() - began_s)


def produce(bootstrap, topics, *, login=None, expected=None):
    """A producer with a steady topic sends one record to each other topic, which ends with the error `expected`."""
    producer = _connected_producer(bootstrap, login or {})
    results = []
    steady = []

    def delivered(error, _):
        results.append((error and error.code(), time.perf_counter()))

    def steady_delivered(error, record):
        steady.append((error, record.latency()))

    began_s = begin()
    unused = deque(topics)
    partitions = cycle(range(STEADY_PARTITIONS))
    steady_due_s = began_s
    while len(results) < len(topics):
        if unused:
            producer.produce(unused.popleft(), b"first", on_delivery=delivered)
        if time.perf_counter() >= steady_due_s:
            producer.produce(STEADY, b"steady", partition=next(partitions), on_delivery=steady_delivered)
            steady_due_s = time.perf_counter() + STEADY_INTERVAL_S
        time.sleep(PAUSE_S)
        producer.poll(0)
    producer.flush()
    codes = {code for code, _ in results}
    assert codes == {expected}, f"error codes {codes}"
    steady_errors = {error.name() for error, _ in steady if error}
    assert not steady_errors, steady_errors
    end(job=results[-1][1] - began_s, steady=max(latency_s for _, latency_s in steady))


def produce_forbidden(bootstrap, topics):
    """As `produce`, by a user who may only use the steady topic."""
    produce(bootstrap, topics, login=BOB, expected=KafkaError.TOPIC_AUTHORIZATION_FAILED)


def transaction(bootstrap, topics):
    """One transaction with a record for each topic. The commit fails unless every record is acknowledged."""
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "wide", "log_level": 0})
    producer.init_transactions()
    began_s = begin()
    producer.begin_transaction()
    for topic in topics:
        producer.produce(topic, b"first")
    producer.commit_transaction()
    end(job=time.perf_counter() - began_s)


def _connected_admin(bootstrap):
    admin = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0})
    admin.describe_topics(TopicCollection([STEADY]))[STEADY].result()
    admin.list_topics(STEADY)
    return admin


def _connected_producer(bootstrap, login):
    """Returns a producer that has sent to every broker: each broker leads one partition of the steady topic."""
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, **login})
    for partition in range(STEADY_PARTITIONS):
        producer.produce(STEADY, b"steady", partition=partition)
    producer.flush()
    return producer


JOBS = (list_topics, list_one_topic, describe_topics, produce, produce_forbidden, transaction)

if __name__ == "__main__":
    {job.__name__: job for job in JOBS}[sys.argv[1]](sys.argv[2], sys.argv[3:])
