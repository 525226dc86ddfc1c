"""A producer without idempotence leaves, and a successor writes a second later: loss, duplicates and order as directly.

Both routes run at the same time, so that a pause of the machine meets both.
"""

import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.comparison.records.topics import read_logs
from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.line_program import line_program
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tests.support.write_series import ON_USE, change_retention
from tests.unit.sidecar.security.secured import secured, to_cluster

pytestmark = pytest.mark.kafka

HERE = Path(__file__).parent
SLOW_FOLLOWERS = {"replica.fetch.min.bytes": 1_000_000, "replica.fetch.wait.max.ms": 25}
LEADER = 2
SUCCESSOR = 1_000_000
SUCCESSOR_AFTER_S = 1
LAG_MS = 2000
TIMEOUT_MS = 2000
SPREAD = 8
"""By how many requests two runs differ: the broker's pace varies, and a close is noticed only by a failed write."""
JAVA_IN_FLIGHT = 5
"""Java's producer sends no further request until one of so many is answered."""


class Case(NamedTuple):
    """A row of the table.

    Attributes:
        is_known: the sidecar has seen the topic before.
        is_late: the topic's config has just been changed with `on_use`, and its leader is `LAG_MS` late.
        times_out: the leader is suspended until the producer has timed out. The producer then flushes.
    """

    records: int
    acks: str = "all"
    waits_s: float = 0
    is_known: bool = True
    is_killed: bool = False
    is_late: bool = False
    times_out: bool = False


CASES = {
    "exits": Case(120),
    "new sidecar": Case(120, is_known=False),
    "killed": Case(120, is_killed=True),
    "held and waits": Case(24, acks="1", waits_s=1, is_late=True),
    "held": Case(120, is_late=True),
    "times out": Case(300, times_out=True),
}


class Outcome(NamedTuple):
    arrived: int
    duplicates: int
    behind_successor: int


class Route(NamedTuple):
    topic: str
    settings: dict[str, str]
    process: subprocess.Popen[str]
    tell: Callable

    def do(self, *words):
        assert self.tell(*words).result(PATIENCE_S) == "done"


@pytest.fixture(scope="module")
def slow_kafka():
    with KafkaCluster(controllers=1, brokers=2, overrides=SLOW_FOLLOWERS) as kafka:
        yield kafka


def start_producer(kafka, library, topic, settings, case):
    settings = settings | {"acks": case.acks, "linger.ms": 0, "enable.idempotence": "false"}
    if case.times_out:
        settings["request.timeout.ms" if library == "java" else "socket.timeout.ms"] = TIMEOUT_MS
    arguments = [topic, *(f"{key}={value}" for key, value in settings.items())]
    if library == "java":
        return kafka.start_java(HERE.parent / "java" / "LeavingProducer.java", *arguments)
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    command = [sys.executable, HERE / "leaving_producer.py", *arguments]
    return subprocess.Popen(command, text=True, start_new_session=True, **pipes)


def leave(route, case):
    """Lets the producer send and leave, and then a successor write."""
    successor = Producer(route.settings | {"log_level": 0})
    if case.times_out:
        route.do("flush")
    else:
        route.do("describe")
        route.do("send", case.records)
    time.sleep(case.waits_s)
    if case.is_killed:
        route.process.kill()
    else:
        route.tell("exit")
    route.process.wait(PATIENCE_S)
    time.sleep(SUCCESSOR_AFTER_S)
    successor.produce(route.topic, str(SUCCESSOR))
    assert successor.flush(PATIENCE_S) == 0


def suspend_leader(kafka, routes, case, pool):
    for route in routes:
        route.do("send", 1)
        route.do("flush")
    kafka.stop(LEADER)
    try:
        list(pool.map(lambda route: route.do("send", case.records - 1), routes))
        time.sleep(1.5 * TIMEOUT_MS / 1000)
    finally:
        kafka.resume(LEADER)


def change_at_late_leader(kafka, route):
    admin = AdminClient(route.settings | {"log_level": 0})
    kafka.lag(LAG_MS)
    change_retention(admin, route.topic, SUCCESSOR)


def outcome_of(log):
    records = [number for number in log if number != SUCCESSOR]
    behind = [number for number in log[log.index(SUCCESSOR) :] if number != SUCCESSOR]
    return Outcome(len(set(records)), len(records) - len(set(records)), len(behind))


@pytest.mark.parametrize("name", CASES)
@pytest.mark.parametrize(
    ("library", "tls"), [("librdkafka", "none"), ("librdkafka", "broker"), ("librdkafka", "listener"), ("java", "none")]
)
def test_fares_as_directly(slow_kafka, library, tls, name, record_property):
    kafka = slow_kafka
    case = CASES[name]
    client_tls = {"security.protocol": "SSL", "ssl.ca.location": str(kafka.authority.ca_file)}
    direct = {"bootstrap.servers": kafka.bootstrap}
    options = {"settings": {"consistency": {"write_barrier": ON_USE}} if case.is_late else {}}
    if tls == "broker":
        direct = {"bootstrap.servers": kafka.tls_bootstrap, **client_tls}
        options["settings"]["cluster"] = to_cluster(kafka.authority)
    elif tls == "listener":
        options["listener"] = secured(kafka.authority.sign("listener"))
    topics = [f"{route}-{library}-{tls}-{name}".replace(" ", "-") for route in ("direct", "sidecar")]
    for topic in topics:
        raw_topics.create(kafka.brokers[1], topic, [LEADER, 1])
    kafka.wait_caught_up(effective=True)

    with ExitStack() as stack:
        stack.callback(kafka.heal)
        sidecar = stack.enter_context(SidecarProcess(direct["bootstrap.servers"], **options))
        pool = stack.enter_context(ThreadPoolExecutor())
        through = {"bootstrap.servers": str(sidecar.bootstrap), **(client_tls if tls == "listener" else {})}
        routes = []
        for topic, settings in zip(topics, (direct, through), strict=True):
            process = start_producer(kafka, library, topic, settings, case)
            routes.append(Route(topic, settings, process, stack.enter_context(line_program(process))))
        for route in routes:
            route.do("describe" if case.is_known else "flush")
        if case.is_late:
            change_at_late_leader(kafka, routes[1])
        if case.times_out:
            suspend_leader(kafka, routes, case, pool)
        list(pool.map(lambda route: leave(route, case), routes))
        released = SidecarAdmin(sidecar.admin).holds(why="first use", outcome="client_left")
        # No such record exists, so this reads until the logs stop growing.
        logs = read_logs(kafka, {topic: {case.records} for topic in topics}, quiet_s=1)

    directly, with_sidecar = (outcome_of(logs[topic]) for topic in topics)
    record_property("outcomes", {"directly": directly._asdict(), "with_sidecar": with_sidecar._asdict()})
    assert released == case.is_late
    assert with_sidecar.behind_successor == directly.behind_successor == 0
    assert with_sidecar.duplicates <= directly.duplicates + (SPREAD if case.times_out else 0)
    if library == "java" and case.is_late:
        # A known problem: the other records are still in the producer's own memory when the producer exits.
        assert with_sidecar.arrived >= JAVA_IN_FLIGHT
    elif case.times_out or case.waits_s:
        assert with_sidecar.arrived == directly.arrived == case.records
