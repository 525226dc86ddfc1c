"""When the call returns, the change can be used: with default settings, while the same clients fail directly."""

import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from confluent_kafka import KafkaException

from tests.support import raw_topics
from tests.support.change_then_use import (
    CASES,
    TIMEOUT_S,
    Access,
    failures,
    failures_side_by_side,
    java_cases,
    late_group,
    prepare,
    recreate_under_running_producer,
)
from tests.support.complaints import scripts
from tests.support.matrix import every_kafka_nightly
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import PATIENT, SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import GO
from tests.support.workload.spread import login_settings
from tests.support.write_series import AUTO, LAG_MS, ON_USE, ROUNDS, sidecar_with

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka_nightly]

ALL_CASES = (*CASES, recreate_under_running_producer)
DIRECT_ROUNDS_MAX = 8
DIRECTLY = {
    "grant_then_produce_and_consume": "authoriz",
    "recreate_then_produce": "the record is lost",
    "recreate_under_running_producer": "the record is lost",
    "add_user_then_log_in": "authentication",
    "create_then_use_offsets": "unknown|leader",
    "raise_limit_then_produce": "too_?large",
}


@pytest.fixture(scope="module")
def sidecar(kafka, tmp_path_factory):
    login = login_settings(PlainLogin.of("alice"), tmp_path_factory.mktemp("login"))
    with SidecarProcess(kafka.sasl_bootstrap, settings=login) as process:
        yield process


@pytest.fixture(scope="module")
def in_java(kafka):
    with java_cases(kafka, late_group(Access(kafka.sasl_brokers, kafka.lagging_broker))) as cases:
        yield cases


@pytest.mark.parametrize("case", ALL_CASES, ids=lambda case: case.__name__)
def test_change_can_be_used_at_once(kafka, sidecar, in_java, case, topic_name):
    direct, through = (Access(nodes, kafka.lagging_broker) for nodes in (kafka.sasl_brokers, sidecar.nodes))
    clients = {"librdkafka": case, "java": in_java(case)}
    names = {client: [f"{topic_name}-{client}-{n}" for n in range(ROUNDS + DIRECT_ROUNDS_MAX)] for client in clients}
    prepare(direct, case, names["librdkafka"] + names["java"], partial(kafka.wait_caught_up, effective=True))
    kafka.lag(LAG_MS)

    def compare(client):
        # A slow machine may give the broker time to catch up: so until a round fails.
        errors = (error for name in names[client][ROUNDS:] for error in failures(direct, clients[client], [name]))
        assert any(re.search(DIRECTLY[case.__name__], error, re.IGNORECASE) for error in errors), client
        assert failures(through, clients[client], names[client][:ROUNDS]) == [], f"{client}\n{sidecar.log_tail()}"

    with ThreadPoolExecutor() as pool:
        list(pool.map(compare, clients))


@pytest.mark.parametrize("mode", [AUTO, ON_USE])
def test_change_can_be_used_at_the_end_of_a_series(kafka, in_java, mode, tmp_path, topic_name):
    direct = Access(kafka.sasl_brokers, kafka.lagging_broker)
    names = {case: [f"{topic_name}-{index}-{n}" for n in range(2 * ROUNDS)] for index, case in enumerate(ALL_CASES)}
    settle = partial(kafka.wait_caught_up, effective=True)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda case: prepare(direct, case, names[case], settle), names))
    rounds = [(in_java(case) if n % 2 else case, names[case][n]) for n in range(2 * ROUNDS) for case in names]
    with sidecar_with(mode, kafka, tmp_path, topic_name) as (at, sidecar):
        assert failures_side_by_side(at, rounds) == [], sidecar.log_tail()


def test_writes_wait_only_for_a_change_and_within_their_timeout(kafka, tmp_path, topic_name):
    consistency = {"write_barrier": "effective", **PATIENT}
    settings = {**login_settings(PlainLogin.of("alice"), tmp_path), "consistency": consistency}
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as patient:
        at, metrics = Access(patient.nodes, kafka.lagging_broker), SidecarAdmin(patient.admin)
        admin, topic = at.admin(), [at.topic(topic_name)]
        admin.list_topics(timeout=TIMEOUT_S)
        kafka.pause_feed()
        admin.create_topics(topic, validate_only=True)[topic_name].result()
        with pytest.raises(KafkaException, match="INVALID_CONFIG"):
            admin.create_topics([at.topic(topic_name, {"no": "such"})])[topic_name].result()
        assert metrics.metric("tidegate_holds_total", api="CreateTopics") == 0
        # The sidecar would wait for longer than this client.
        timeouts = {"operation_timeout": 1, "request_timeout": 15}
        admin.create_topics(topic, **timeouts)[topic_name].result()
        with pytest.raises(KafkaException, match="TOPIC_ALREADY_EXISTS"):
            admin.create_topics(topic, **timeouts)[topic_name].result()
        assert metrics.metric("tidegate_write_barrier_given_up_total", node_id=str(at.late), cause="timeout") == 2


@pytest.mark.nightly
def test_calls_that_java_has_queued_do_not_expire(kafka, in_java, tmp_path, topic_name):
    settings = {**login_settings(PlainLogin.of("alice"), tmp_path), "consistency": {"write_barrier": "effective"}}
    with SidecarProcess(kafka.sasl_bootstrap, settings=settings) as sidecar:
        kafka.lag(LAG_MS)
        in_java("queue_topics")(Access(sidecar.nodes, kafka.lagging_broker), topic_name)
        assert SidecarAdmin(sidecar.admin).metric("tidegate_write_barrier_given_up_total", cause="timeout") > 0


@pytest.mark.nightly
@pytest.mark.parametrize("client", ["franz-go", "sarama", "kafka-go"])
def test_one_client_object_administers_while_it_produces(kafka, client, topic_name):
    subprocess.run(["go", "build", "-o", "build/", "./oneclient"], cwd=GO, check=True)
    direct, through = f"{topic_name}-direct", f"{topic_name}-through"
    for topic in (direct, through):
        raw_topics.create(kafka.brokers[1], topic, [kafka.lagging_broker], max_message_bytes="1000")
        scripts.create(kafka.bootstrap, f"{topic}-busy")
    kafka.wait_caught_up(effective=True)
    kafka.lag(LAG_MS)

    def run(address, topic):
        command = [GO / "build" / "oneclient", client, str(address), topic]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)

    assert "large" in run(kafka.brokers[1], direct).stderr.lower()
    with SidecarProcess(kafka.bootstrap) as by_default:
        result = run(by_default.bootstrap, through)
        assert result.returncode == 0, result.stderr + by_default.log_tail()
