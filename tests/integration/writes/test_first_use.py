"""What a client's own request makes can be used at once: the coordinators' topics, and auto-created ones.

The cluster has one broker, as in most projects' CI. Each case runs alone, and at the end of a series of writes.
"""

import subprocess
import time
from contextlib import ExitStack

import pytest

from tests.support.change_then_use import (
    FIRST_USES,
    TIMEOUT_S,
    Access,
    ask_for_missing_topic,
    failures,
    failures_side_by_side,
    java_cases,
)
from tests.support.kafka import KafkaCluster
from tests.support.line_program import line_program
from tests.support.matrix import NEWEST, OLDER
from tests.support.programs import program
from tests.support.steady_work import BUILD_TIMEOUT_S, GO, start_program
from tests.support.write_series import ALONE, AUTO, ON_USE, ROUNDS, sidecar_with
from tidegate.sidecar.core.routing.writes.coordinator_waits import NEW_MS

pytestmark = pytest.mark.kafka

INTERNAL_TOPICS = {"__consumer_offsets", "__transaction_state"}
DIRECT_ROUNDS_MAX = 8
ROUND_S_MAX = 8
every_mode = pytest.mark.parametrize("mode", [ALONE, ON_USE, pytest.param(AUTO, marks=pytest.mark.nightly)])


@pytest.fixture(scope="module", params=[NEWEST, *(pytest.param(each, marks=pytest.mark.nightly) for each in OLDER)])
def node(request):
    # Kafka's default number of partitions, which take a while to load.
    overrides = {"auto.create.topics.enable": "true", "offsets.topic.num.partitions": 50}
    controllers = 1 if request.param == NEWEST else 3
    with KafkaCluster(version=request.param, controllers=controllers, brokers=1, overrides=overrides) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def in_java(node):
    with java_cases(node) as cases:
        yield cases


def first_uses(node, at, cases, name):
    """Returns what fails of these cases, while the broker has no coordinator, as when it was new."""
    node.lag(0)
    admin = at.admin()
    futures = admin.create_topics([at.topic(name)])
    # A new cluster for each round would take ten times as long.
    if made := list(INTERNAL_TOPICS & set(admin.list_topics(timeout=TIMEOUT_S).topics)):
        futures |= admin.delete_topics(made)
    for future in futures.values():
        future.result(TIMEOUT_S)
    node.wait_caught_up(effective=True)
    return failures_side_by_side(at, [(case, name) for case in cases])


def test_directly_the_first_use_of_a_group_fails(node, topic_name):
    direct = Access(node.sasl_brokers, node.lagging_broker)
    rounds = (first_uses(node, direct, FIRST_USES, f"{topic_name}-{n}") for n in range(DIRECT_ROUNDS_MAX))
    assert any("NOT_COORDINATOR" in error for errors in rounds for error in errors)


@every_mode
@pytest.mark.ci
def test_first_use_of_a_coordinator_works(node, in_java, mode, tmp_path, topic_name):
    cases = [*FIRST_USES, *map(in_java, FIRST_USES)]
    names = [f"{topic_name}-{n}" for n in range(ROUNDS)]
    while names:
        # To one sidecar a cluster is new only once, for `NEW_MS`.
        with sidecar_with(mode, node, tmp_path, names[-1]) as (at, sidecar):
            last_round_s = time.monotonic() + NEW_MS / 1000 - ROUND_S_MAX
            while names and time.monotonic() < last_round_s:
                assert first_uses(node, at, cases, names.pop()) == [], sidecar.log_tail()


@every_mode
@pytest.mark.ci
def test_topic_is_there_when_the_request_that_creates_it_returns(node, in_java, mode, tmp_path, topic_name):
    cases = {"librdkafka": ask_for_missing_topic, "java": in_java(ask_for_missing_topic)}
    with sidecar_with(mode, node, tmp_path, topic_name) as (at, sidecar):
        direct = Access(node.sasl_brokers, node.lagging_broker)
        for client, case in cases.items():
            assert failures(direct, case, [f"{topic_name}-{client}-direct"]), client
        rounds = [(case, f"{topic_name}-{client}-{n}") for n in range(ROUNDS) for client, case in cases.items()]
        assert failures_side_by_side(at, rounds) == [], sidecar.log_tail()


@pytest.mark.nightly
@every_mode
def test_kafka_go_group_gets_the_partitions_of_the_topic_that_it_creates(node, mode, tmp_path, topic_name):
    build = [program("go", "Go"), "build", "-o", "build/", "./watcher"]
    subprocess.run(build, cwd=GO, check=True, timeout=BUILD_TIMEOUT_S)
    with ExitStack() as stack:
        at, sidecar = stack.enter_context(sidecar_with(mode, node, tmp_path, topic_name))
        send = stack.enter_context(line_program(start_program(str(GO / "build" / "watcher"))))

        def watch_partitions(at, name):
            result = send(name, at.nodes[at.late]).result(TIMEOUT_S)
            assert result == "ok", result

        # With lag the watcher fails at its start, which makes the group join again, and hides the fault.
        node.lag(0)
        rounds = [(watch_partitions, f"{topic_name}-{n}") for n in range(ROUNDS)]
        assert failures_side_by_side(at, rounds) == [], sidecar.log_tail()
