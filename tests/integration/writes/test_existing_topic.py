"""Creating an old topic again and reading it waits for no record, although brokers of Kafka 3.9 trail the head."""

import statistics
import time

import pytest
from kio.schema.errors import ErrorCode

from tests.support import raw_topics
from tests.support.raw_client import ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.workload.topics import write_topics

pytestmark = pytest.mark.kafka

WRITES = 15
IDLE_INTERVAL_S = 0.5
"""`metadata.max.idle.interval.ms`. Writes in a row that each wait for the next record take so long each."""


def median_s(address, topic):
    write = write_topics([topic])
    times_s = []
    for _ in range(WRITES):
        started_s = time.monotonic()
        response = ask_once(address, write.request, write.response_type)
        assert raw_topics.partition(address, topic) is not None
        times_s.append(time.monotonic() - started_s)
        assert write.errors(response) == [ErrorCode.topic_already_exists]
    return statistics.median(times_s)


def test_existing_topic_waits_for_no_record(kafka_39, topic_name, record_property):
    raw_topics.create(kafka_39.brokers[1], topic_name, [1, 2, 3])
    kafka_39.wait_caught_up(effective=True)
    with SidecarProcess(kafka_39.bootstrap) as sidecar:
        direct_s = median_s(kafka_39.brokers[1], topic_name)
        through_s = median_s(sidecar.nodes[1], topic_name)
    record_property("median_s", {"direct": direct_s, "sidecar": through_s})
    assert through_s < direct_s + IDLE_INTERVAL_S / 2
