"""Three nodes that are both controller and broker restart in turn, so clients lose a broker and a controller at once.

The same job of writes, reads and records runs directly and through the sidecar at the same time, with librdkafka, whose
admin client repeats no call. The sidecar's metrics during the restarts must fire no alert.
"""

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import NamedTuple

import pytest
from confluent_kafka import KafkaError, KafkaException, TopicCollection
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.monitoring import EVER_FIRED, check_query, scrape
from tests.support.routes import both_routes
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import SteadyWork, go_on, librdkafka

pytestmark = [pytest.mark.kafka, pytest.mark.timeout(900)]

PACE_S = 0.1
CALL_TIMEOUT_S = 120
"""librdkafka repeats a cut Metadata request only at the same broker, on either route. So one call may last for a whole
restart, and for a reconnect backoff of 10 s."""
RECONNECT_S = 15
"""That backoff, with its jitter."""
EXTRA_S = 8
"""How much longer than the slowest direct call a call may take: 5 s for an election, and 3 s for a stopped broker."""
RECORDS_BETWEEN_RESTARTS = 300
RETENTION_MS = "3600000"
SCRAPE_S = 1
SLOW_MOTION = "3s"
"""The interval at which promtool gets the scrapes: nodes with real data take longer to restart than these."""
QUIET_SCRAPES = 600
LATE_S = 0.1
STALE = "stale"
CUT = "cut"
"""The call was in flight when its broker or the controller stopped, which hits either route by chance."""
REPEATED = {("_create", KafkaError.TOPIC_ALREADY_EXISTS), ("_delete", KafkaError.UNKNOWN_TOPIC_OR_PART)}
"""A broker sends a write again if the controller stops before it responds. The next controller finds the write done."""


class Call(NamedTuple):
    name: str
    began_s: float
    ended_s: float

    @property
    def took_s(self):
        return self.ended_s - self.began_s


class Restart(NamedTuple):
    stopping_s: float
    stopped_s: float
    back_s: float

    def explains(self, call):
        """Returns whether the call may have been cut, and has ended once its client could reconnect."""
        return call.began_s < self.stopped_s and self.stopping_s < call.ended_s < self.back_s + RECONNECT_S


class AdminJob:
    """Creates, describes, configures and deletes one topic after another, and counts how its calls end."""

    def __init__(self, bootstrap, prefix, node_is_stopping):
        self.outcomes = Counter()
        self.stale_steps = []
        self.calls = []
        self._node_is_stopping = node_is_stopping
        self._admin = AdminClient({"bootstrap.servers": bootstrap, "client.id": "admin-job"})
        self._prefix = prefix

    def run(self, stop):
        steps = (self._create, self._describe, self._configure, self._describe_config, self._delete)
        number = 0
        while not stop.is_set():
            number += 1
            for step in steps:
                began_s = time.monotonic()
                outcome = self._outcome(step, f"{self._prefix}-{number}")
                self.calls.append(Call(step.__name__, began_s, time.monotonic()))
                self.outcomes[outcome] += 1
                if outcome == STALE:
                    self.stale_steps.append((step.__name__, time.strftime("%T", time.gmtime())))
                stop.wait(PACE_S)
                if outcome not in ("ok", STALE):
                    break

    @property
    def failures(self):
        """Without stale reads, which would excuse as many errors through the sidecar."""
        return self.outcomes.total() - self.outcomes["ok"] - self.outcomes[STALE] - self.outcomes[CUT]

    @property
    def slowest_s(self):
        return max(call.took_s for call in self.calls)

    def _outcome(self, step, topic):
        was_stopping = self._node_is_stopping.is_set()
        try:
            return step(topic) or "ok"
        except KafkaException as exception:
            (error,) = exception.args
            is_stopping = self._node_is_stopping.is_set()
            if error.code() == KafkaError._TRANSPORT and is_stopping:
                return CUT
            if (step.__name__, error.code()) in REPEATED and (was_stopping or is_stopping):
                return CUT
            return STALE if error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART else error.name()

    def _call(self, method, argument):
        # librdkafka sends each call to the broker that the last Metadata response named as controller, which Kafka
        # draws at random. If that broker has stopped since, the call times out on either route. So ask again first.
        self._admin.list_topics(timeout=CALL_TIMEOUT_S)
        (future,) = method(argument, request_timeout=CALL_TIMEOUT_S).values()
        return future.result()

    def _create(self, topic):
        self._call(self._admin.create_topics, [NewTopic(topic, 1, 2)])

    def _describe(self, topic):
        self._call(self._admin.describe_topics, TopicCollection([topic]))

    def _configure(self, topic):
        entry = ConfigEntry("retention.ms", RETENTION_MS, incremental_operation=AlterConfigOpType.SET)
        self._call(self._admin.incremental_alter_configs, [ConfigResource("topic", topic, incremental_configs=[entry])])

    def _describe_config(self, topic):
        configs = self._call(self._admin.describe_configs, [ConfigResource("topic", topic)])
        return None if configs["retention.ms"].value == RETENTION_MS else STALE

    def _delete(self, topic):
        self._call(self._admin.delete_topics, [topic])


def restart(kafka, node_id, node_is_stopping):
    stopping_s = time.monotonic()
    node_is_stopping.set()
    kafka.shut_down(node_id)
    node_is_stopping.clear()
    stopped_s = time.monotonic()
    kafka.heal()
    return Restart(stopping_s, stopped_s, time.monotonic())


def assert_no_slower(through, direct, restarts):
    """A single call may have waited for its broker's restart, which hits either route by chance."""
    limit_s = direct.slowest_s + EXTRA_S
    slow = [call for call in through.calls if call.took_s > limit_s]
    assert len(slow) <= 1, (slow, limit_s)
    assert all(any(each.explains(call) for each in restarts) for call in slow), (slow, limit_s, restarts)


def has_recovered(admin, node_id):
    """A broker that has just started is late for its first few changes, so its delay has to be known and small."""
    # Unlike `/metrics`, this report starts a measurement.
    admin.get("/brokers")
    values = scrape(admin.address)
    up, fenced, delay_s = (
        float(values.get(f'tidegate_broker_{name}{{node_id="{node_id}"}}', "inf"))
        for name in ("up", "fenced", "typical_delay_seconds")
    )
    return up == 1 and fenced == 0 and delay_s < LATE_S


def scrape_until(stop, admin):
    scrapes = [scrape(admin)]
    while not stop.wait(SCRAPE_S):
        scrapes.append(scrape(admin))
    return [*scrapes, scrape(admin)]


def as_series(scrapes):
    """Returns promtool's values for each series, which keeps its last value for half an hour."""
    series = {}
    for name in set().union(*scrapes):
        values = " ".join(each.get(name, "stale") for each in scrapes)
        series[name] = f"{values}x{QUIET_SCRAPES}" if name in scrapes[-1] else values
    return series


def test_job_fails_no_more_than_directly_and_fires_no_alert(tmp_path, record_property):
    SLOT.close()
    with ExitStack() as stack:
        kafka = stack.enter_context(KafkaCluster(combined=True))
        sidecar = stack.enter_context(SidecarProcess(kafka.bootstrap))
        admin = SidecarAdmin(sidecar.admin)
        routes = both_routes(kafka, sidecar)
        for route in routes:
            raw_topics.create(kafka.brokers[1], route.name, [1, 2, 3])
        kafka.wait_caught_up()
        works = [stack.enter_context(SteadyWork(librdkafka(kafka, route, route.name))) for route in routes]
        node_is_stopping = threading.Event()
        direct, through = jobs = [AdminJob(route.bootstrap, route.name, node_is_stopping) for route in routes]
        go_on(*works)

        restarts = []
        stop = threading.Event()
        with ThreadPoolExecutor(len(jobs) + 1) as pool:
            running = [pool.submit(job.run, stop) for job in jobs]
            scrapes = pool.submit(scrape_until, stop, sidecar.admin)
            try:
                for node_id in kafka.node_ids:
                    restarts.append(restart(kafka, node_id, node_is_stopping))
                    go_on(*works, records=RECORDS_BETWEEN_RESTARTS)
                # The last scrape stands for the next half hour, so the last restart has to be over for the sidecar.
                admin.wait_until(
                    lambda: all(has_recovered(admin, node_id) for node_id in kafka.node_ids),
                    "the sidecar does not report all brokers as healthy again",
                )
            finally:
                stop.set()
        for job in running:
            job.result()
        records = [work.finish() for work in works]
        failed_reads = sum(admin.holds(outcome=outcome) for outcome in ("error", "close"))
        log = "\n".join(sidecar.log)

    record_property("calls", {"direct": dict(direct.outcomes), "sidecar": dict(through.outcomes)})
    record_property("slowest_s", {"direct": direct.slowest_s, "sidecar": through.slowest_s})
    assert [(report["errors"], report["lost"]) for report in records] == [([], 0), ([], 0)]
    assert through.outcomes["ok"] > 0
    assert (through.stale_steps, failed_reads) == ([], 0), log
    assert through.outcomes[CUT] <= len(kafka.node_ids), (through.outcomes, log)
    assert through.failures <= direct.failures, (through.outcomes, direct.outcomes, log)
    assert_no_slower(through, direct, restarts)
    check_query(tmp_path, EVER_FIRED, 30, {}, as_series(scrapes.result()), interval=SLOW_MOTION)
