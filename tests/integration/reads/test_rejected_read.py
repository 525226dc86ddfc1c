"""Kafka rejects a read by closing the connection, while the sidecar routes the read past a stuck broker."""

import subprocess

import pytest

from tests.support import raw_topics
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import GO, build_others

pytestmark = pytest.mark.kafka


def error_of_call(address):
    command = [GO / "build" / "clients", "bad-filter-sarama", str(address)]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.strip()


def test_saramas_call_fails_as_it_does_directly(kafka, topic_name):
    build_others()
    with SidecarProcess(kafka.bootstrap) as sidecar:
        kafka.pause_feed()
        raw_topics.create(sidecar.nodes[1], topic_name, [1])
        errors = [error_of_call(nodes[kafka.lagging_broker]) for nodes in (kafka.brokers, sidecar.nodes)]
        routed = SidecarAdmin(sidecar.admin).metric("tidegate_requests_total", api="DescribeAcls", decision="route")
    assert (errors, routed) == (["EOF", "EOF"], 3)
