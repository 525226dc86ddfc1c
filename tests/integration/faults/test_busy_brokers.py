"""Brokers that are seconds behind, as on busy cores, while the sidecar has default settings.

The tests delay or pause the brokers' metadata instead of loading the machine. Rounds that need seconds of such a fault
share it.
"""

import re
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import count

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kio.schema.describe_cluster.v1 import DescribeClusterRequest, DescribeClusterResponse

from tests.support import raw_topics
from tests.support.change_then_use import AS_JAVA, AT_ONCE, TIMEOUT_S, Access, alter_offsets, failures, results
from tests.support.kafka import KafkaCluster
from tests.support.kafka.java import end_group
from tests.support.line_program import line_program
from tests.support.matrix import NEWEST, OLDER
from tests.support.raw_client import ask_once
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import JAVA
from tests.support.write_series import LAG_MS, ROUNDS, in_batches, sidecar_of_alice

pytestmark = pytest.mark.kafka

BROKERS = (1, 2)
OLD_TOPIC = "old"
SCRAM_USER = "dora"
WAIT_TIMEOUT_MS = 3000
"""The default."""
EXTENDED_MS = 20_000
NOT_EXTENDED_MS = 15_000
"""A wait that was not extended to 20 s ends before this, also if the machine pauses."""
STEP_S = 3
"""Between two advances of a slow broker: two steps take twice the timeout."""
EXIT_CODE = 7


@pytest.fixture(scope="module", params=[NEWEST, *(pytest.param(each, marks=pytest.mark.nightly) for each in OLDER)])
def started(request):
    # By default a broker drops a fetch of metadata after two seconds, so it could not be later and still advance.
    slow_feed = {"controller.quorum.request.timeout.ms": 30_000, "controller.quorum.fetch.timeout.ms": 30_000}
    with KafkaCluster(
        version=request.param,
        controllers=1 if request.param == NEWEST else 3,
        brokers=len(BROKERS),
        node_overrides=dict.fromkeys(BROKERS, slow_feed),
    ) as cluster:
        admin, scram = AdminClient({"bootstrap.servers": cluster.bootstrap}), ScramMechanism.SCRAM_SHA_256
        user = UserScramCredentialUpsertion(SCRAM_USER, ScramCredentialInfo(scram, 4096), b"dora-secret")
        results(admin.alter_user_scram_credentials([user]))
        results(admin.create_topics([NewTopic(OLD_TOPIC, 2, replica_assignment=[[each] for each in BROKERS])]))
        del admin
        cluster.wait_caught_up(effective=True)
        yield cluster


@pytest.fixture
def cluster(started):
    yield started
    started.heal()


def stop_all_feeds(cluster, sidecar):
    SidecarAdmin(sidecar.admin).wait_for_moving_position()
    cluster.lag_everywhere(None)


def test_first_group_of_a_cluster_gets_its_offset_with_a_late_broker(cluster, tmp_path, topic_name):
    direct = Access(cluster.sasl_brokers, cluster.lagging_broker).admin()
    results(direct.create_topics([NewTopic(topic_name, 1, 1)]))
    for _ in range(ROUNDS):
        cluster.lag(0)
        # A new cluster for each round would take ten times as long.
        if "__consumer_offsets" in direct.list_topics(timeout=TIMEOUT_S).topics:
            results(direct.delete_topics(["__consumer_offsets"]))
        cluster.wait_caught_up()
        # To one sidecar a cluster is new only once.
        with sidecar_of_alice(cluster, tmp_path) as sidecar:
            cluster.lag(1000)
            # librdkafka asks any broker for the coordinator: of several clients, some ask the late one.
            at = Access(sidecar.nodes, cluster.lagging_broker)
            assert failures(at, alter_offsets, [topic_name] * AT_ONCE) == []


def describe(admin, number):
    """Returns the future of a read of the old topic: of its partitions or its configs, by turns."""
    if number % 2:
        return admin.describe_topics(TopicCollection([OLD_TOPIC]))[OLD_TOPIC]
    (future,) = admin.describe_configs([ConfigResource("topic", OLD_TOPIC)]).values()
    return future


def test_neighbours_read_waits_while_every_broker_is_behind(cluster, tmp_path, topic_name):
    rule = (ResourcePatternType.LITERAL, "User:bob", "*", AclOperation.READ, AclPermissionType.ALLOW)
    with sidecar_of_alice(cluster, tmp_path) as sidecar:
        at, counters = Access(sidecar.nodes, cluster.lagging_broker), SidecarAdmin(sidecar.admin)
        logins = {"PLAIN": at.client(), "SCRAM": at.client(SCRAM_USER, "SCRAM-SHA-256")}
        writer = at.admin()
        for batch in in_batches(AT_ONCE):
            name = f"{topic_name}-{batch[0]}"
            neighbours = {(login, number): AdminClient(logins[login]) for login in logins for number in batch}
            for admin in (writer, *neighbours.values()):
                describe(admin, 0).result(TIMEOUT_S)
            # The writer is connected to the broker that takes its writes before reads begin to wait.
            results(writer.create_topics([at.topic(name)], validate_only=True))
            stop_all_feeds(cluster, sidecar)
            results(writer.create_topics([at.topic(name)]))
            results(writer.create_acls([AclBinding(ResourceType.TOPIC, name, *rule)]))
            reads = {key: describe(admin, key[1]) for key, admin in neighbours.items()}
            wait_past_the_timeout(counters, reads.values())
            assert [key for key, read in reads.items() if read.done()] == [], "no broker has caught up"
            cluster.heal()
            assert {key: read.exception(TIMEOUT_S) for key, read in reads.items()} == dict.fromkeys(reads)
        assert counters.holds(outcome="error") == 0


def wait_past_the_timeout(counters, reads):
    """Returns when a read has ended, or has been held for a second more than the timeout."""

    def is_past():
        held_ms = [row["held_ms"] for row in counters.rows("/held")]
        return any(read.done() for read in reads) or max(held_ms, default=0) > WAIT_TIMEOUT_MS + 1000

    counters.wait_until(is_past, "no read is held")


def test_read_with_scram_fails_in_time_if_another_broker_has_caught_up(cluster, tmp_path, topic_name):
    """It can only wait for its own broker, but a retry may reach the other one."""
    with sidecar_of_alice(cluster, tmp_path) as sidecar:
        at = Access(sidecar.nodes, cluster.lagging_broker)
        writer, reader = at.admin(), AdminClient(at.client(SCRAM_USER, "SCRAM-SHA-256"))
        # librdkafka sends a read of a broker's configs to that broker.
        its_own = ConfigResource("broker", str(at.late))
        results(reader.describe_configs([its_own]))
        cluster.pause_feed()
        results(writer.create_topics([NewTopic(topic_name, 1, replica_assignment=[[1]])]))
        with pytest.raises(KafkaException) as failure:
            # Without the topic, the read would be about that broker alone, which would answer it in the end.
            results(reader.describe_configs([its_own, ConfigResource("topic", topic_name)]))
        assert failure.value.args[0].code() in (KafkaError._TRANSPORT, KafkaError.REQUEST_TIMED_OUT)
        said = sidecar.wait_for_line(r"DescribeConfigs.* within \d+ ms")
        assert WAIT_TIMEOUT_MS <= waited_ms(said) < NOT_EXTENDED_MS


def waited_ms(message):
    said = re.search(r"within (\d+) ms", message or "")
    assert said is not None, message
    return int(said[1])


def failed_after_ms(sidecar):
    """Returns how long the sidecar says that it has held a read, which must fail."""
    request = DescribeClusterRequest(include_cluster_authorized_operations=False)
    response = ask_once(sidecar.nodes[1], request, DescribeClusterResponse)
    assert response.error_message, sidecar.log_tail()
    return waited_ms(response.error_message)


@pytest.mark.parametrize("level", ["linearizable", "session"])
def test_read_fails_in_time_while_the_controllers_are_down(cluster, topic_name, level):
    """No broker can catch up then. Only the first read waits longer, since the controllers may be electing."""
    with SidecarProcess(cluster.bootstrap, settings={"consistency": {"level": level}}) as sidecar:
        stop_all_feeds(cluster, sidecar)
        raw_topics.create(sidecar.nodes[1], topic_name, [1])
        for controller_id in cluster.controllers:
            cluster.stop(controller_id)
        assert EXTENDED_MS / 2 <= failed_after_ms(sidecar) < EXTENDED_MS + NOT_EXTENDED_MS, sidecar.log_tail()
        assert WAIT_TIMEOUT_MS <= failed_after_ms(sidecar) < NOT_EXTENDED_MS, sidecar.log_tail()


@pytest.mark.nightly
def test_explicit_timeout_is_not_extended(cluster, topic_name):
    with SidecarProcess(cluster.bootstrap, settings={"consistency": {"wait_timeout_ms": WAIT_TIMEOUT_MS}}) as sidecar:
        stop_all_feeds(cluster, sidecar)
        raw_topics.create(sidecar.nodes[1], topic_name, [1])
        assert WAIT_TIMEOUT_MS <= failed_after_ms(sidecar) < NOT_EXTENDED_MS, sidecar.log_tail()


def test_java_producer_with_one_request_in_flight_waits_only_for_the_stall_limit(cluster, topic_name):
    """It sends nothing behind its Metadata request, so no response shows that it is kept waiting."""
    with (
        SidecarProcess(cluster.bootstrap) as sidecar,
        line_program(cluster.start_java(JAVA / "RefreshingProducer.java", str(sidecar.bootstrap), OLD_TOPIC)) as send,
    ):
        counters = SidecarAdmin(sidecar.admin)
        assert send("first").result(TIMEOUT_S) == "ok"
        stop_all_feeds(cluster, sidecar)
        raw_topics.create(sidecar.nodes[1], topic_name, [1])
        before = counters.holds(api="Metadata", outcome="stalled")

        def has_refreshed():
            assert send("next").result(TIMEOUT_S) == "ok"
            assert counters.holds(api="Metadata", outcome="error") == 0, sidecar.log_tail()
            return counters.holds(api="Metadata", outcome="stalled") >= before + ROUNDS

        counters.wait_until(has_refreshed, "the refreshes do not end at the stall limit")


@contextmanager
def under_run(cluster):
    """Yields `tidegate run` with a command that prints the sidecar's address, and ends when its input does."""
    script = f'echo "$KAFKA_BOOTSTRAP_SERVERS"; cat; exit {EXIT_CODE}'
    command = [sys.executable, "-m", "tidegate", "run", "--bootstrap", cluster.bootstrap, "--", "sh", "-c", script]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, start_new_session=True, **pipes) as process:
        try:
            yield process
        finally:
            end_group(process)


def end_bulk_jobs(cluster, prefix, jobs):
    """Runs bulk jobs side by side, whose last topics reach the late broker with its second step after their end."""
    late, end_s = cluster.brokers[cluster.lagging_broker], time.monotonic() + TIMEOUT_S

    def is_lacking(topic):
        return raw_topics.partition(late, topic) is None

    def create_one_each(step):
        topics = [f"{prefix}-{job}-{step}" for job in range(jobs)]
        calls = [admin.create_topics([NewTopic(topic, 1, 1)]) for admin, topic in zip(admins, topics, strict=True)]
        for call in calls:
            results(call)
        return topics

    def wait_for_end(topic, run):
        assert run.wait(TIMEOUT_S) == EXIT_CODE
        assert not is_lacking(topic), run.stderr.read()
        assert "waiting up to 30 s" in run.stderr.read()

    with ThreadPoolExecutor(jobs) as pool, ExitStack() as stack:
        runs = [stack.enter_context(under_run(cluster)) for _ in range(jobs)]
        addresses = [run.stdout.readline().strip() for run in runs]
        admins = [AdminClient({"bootstrap.servers": address, "log_level": 0, **AS_JAVA}) for address in addresses]
        cluster.lag(LAG_MS)
        steps = count()
        while not all(map(is_lacking, create_one_each(next(steps)))):
            assert time.monotonic() < end_s, "the writes of a series are still held"
        # The response to its present fetch stays under way, and cannot have the topics that follow it.
        cluster.pause_feed()
        fetched = cluster.head().offset
        # The jobs go on meanwhile, because a pause would end them.
        while cluster.head().offset <= fetched + 1:
            create_one_each(next(steps))
        topics = create_one_each("last")
        admins.clear()
        for run in runs:
            run.stdin.close()
        ends = pool.map(wait_for_end, topics, runs)
        time.sleep(STEP_S)  # The duration of the fault.
        cluster.lag(STEP_S * 1000)
        list(ends)


def test_run_waits_for_a_bulk_job_while_the_late_broker_advances(cluster, topic_name):
    for batch in in_batches(AT_ONCE):
        end_bulk_jobs(cluster, f"{topic_name}-{batch[0]}", len(batch))
        cluster.heal()
