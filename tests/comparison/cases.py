"""The cases of the comparison: what happens to the cluster while clients work directly and through the sidecar.

Admin clients use the sidecar, so that the measured clients share a session with their changes.
"""

import itertools
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass, field
from secrets import token_hex
from typing import Any, Final, final

from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

from tests.comparison.client import Client
from tests.support.kafka import KafkaCluster

LAG_MS: Final = 500
CALL_S_MAX: Final = 30.0
CROWD: Final = 1000
BULK_TOPICS: Final = 40

PLAIN: Final = "PLAIN"
SCRAM: Final = "SCRAM-SHA-256"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class RunningCase:
    """The cluster and clients of a running case.

    Attributes:
        kafka: the cluster; its last broker leads the partitions of all clients.
        clients: one on each route, at work.
        bootstraps: `bootstrap.servers` of each route.
        admin: an admin client that uses the sidecar.
        half_s: half of the measured time.
    """

    kafka: KafkaCluster
    clients: Sequence[Client]
    bootstraps: Sequence[str]
    admin: AdminClient
    half_s: float
    numbers: "itertools.count[int]" = field(default_factory=itertools.count)

    def start_consumers(self) -> list[threading.Event]:
        """Starts one on each route, at the same time; each event is set with the first record."""
        return [client.start_consumer() for client in self.clients]

    def watch(self, act: Callable[[], object] = lambda: None, *, pause_s: float = 1.0) -> None:
        """Measures while `act` is repeated; half-way through, a consumer starts on each route."""
        self._repeat(act, pause_s)
        self.start_consumers()
        self._repeat(act, pause_s)

    def _repeat(self, act: Callable[[], object], pause_s: float) -> None:
        end_s = time.monotonic() + self.half_s
        while time.monotonic() < end_s:
            act()
            time.sleep(pause_s)


def no_fault(scene: RunningCase) -> None:
    """Nothing happens."""
    scene.watch()


def late_broker(scene: RunningCase) -> None:
    """The broker that leads the partition lags by 500 ms."""
    scene.kafka.lag(LAG_MS)
    scene.watch()


def missing_topics(scene: RunningCase) -> None:
    """The leader of the partition lags, and the producer also has records for three topics that do not exist."""
    scene.kafka.lag(LAG_MS)
    for client in scene.clients:
        client.produce_to(["missing-1", "missing-2", "missing-3"])
    scene.watch()


def topics_come_and_go(scene: RunningCase) -> None:
    """Topics are created and deleted continuously."""

    def act() -> None:
        name = f"passing-{next(scene.numbers)}"
        scene.admin.create_topics([NewTopic(name, 1, 1)])[name].result(CALL_S_MAX)
        scene.admin.delete_topics([name])[name].result(CALL_S_MAX)

    scene.watch(act, pause_s=0.1)


def acl_changes(scene: RunningCase) -> None:
    """ACLs change twice a second."""

    def act() -> None:
        rule = _bob_may(AclOperation.READ, f"passing-{next(scene.numbers)}")
        scene.admin.create_acls([rule])[rule].result(CALL_S_MAX)

    scene.watch(act, pause_s=0.5)


def bulk_job(scene: RunningCase) -> None:
    """A job creates forty topics, each with a config and two ACLs, one call at a time; consumers start meanwhile."""
    end_s = time.monotonic() + 2 * scene.half_s
    while time.monotonic() < end_s:
        for number, topic in enumerate(_bulk_topics(), 1):
            for write in (_create_topic, _set_config, _create_acls):
                for future in write(scene.admin, topic):
                    future.result(CALL_S_MAX)
            if number % 10 == 0:
                scene.start_consumers()


def bulk_job_queued(scene: RunningCase) -> None:
    """The same job makes all calls of a kind before it waits for the first; consumers start meanwhile."""
    end_s = time.monotonic() + 2 * scene.half_s
    while time.monotonic() < end_s:
        topics = _bulk_topics()
        for write in (_create_topic, _set_config, _create_acls):
            futures = [future for topic in topics for future in write(scene.admin, topic)]
            scene.start_consumers()
            for future in futures:
                future.result(CALL_S_MAX)
        # Without a pause, a fast cluster would end up with thousands of topics.
        time.sleep(2)


def controller_paused(scene: RunningCase) -> None:
    """The active controller is suspended for 5 s; a consumer starts meanwhile."""
    _stand_still(scene, [scene.kafka.active_controller()], 5)


def quorum_lost(scene: RunningCase) -> None:
    """Two of three controllers are suspended for 25 s; a consumer starts meanwhile."""
    active = scene.kafka.active_controller()
    other = next(each for each in scene.kafka.controllers if each != active)
    _stand_still(scene, [active, other], 25)


def consumers_starting(scene: RunningCase) -> None:
    """Consumers start continuously."""
    scene.watch(scene.start_consumers)


def thousand_connections(scene: RunningCase) -> None:
    """A thousand clients connect at once, repeatedly."""

    def act() -> None:
        command = (sys.executable, "-m", "tests.comparison.crowd")
        crowds = [subprocess.Popen([*command, at.partition(",")[0], str(CROWD)]) for at in scene.bootstraps]
        for crowd in crowds:
            crowd.wait()

    scene.watch(act)


def broker_killed(scene: RunningCase) -> None:
    """The broker that leads the partition is killed, and restarted after 5 s."""
    broker_id = scene.kafka.lagging_broker
    scene.kafka.kill(broker_id)
    time.sleep(5)
    scene.kafka.start(broker_id)
    scene.watch()


def _bulk_topics() -> list[str]:
    job = token_hex(4)
    return [f"bulk-{job}-{number}" for number in range(BULK_TOPICS)]


def _create_topic(admin: AdminClient, topic: str) -> list[Future[Any]]:
    return list(admin.create_topics([NewTopic(topic, 1, 1)]).values())


def _set_config(admin: AdminClient, topic: str) -> list[Future[Any]]:
    entry = ConfigEntry("retention.ms", "3600000", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])
    return list(admin.incremental_alter_configs([resource]).values())


def _create_acls(admin: AdminClient, topic: str) -> list[Future[Any]]:
    return list(admin.create_acls([_bob_may(each, topic) for each in (AclOperation.READ, AclOperation.WRITE)]).values())


def _bob_may(operation: AclOperation, topic: str) -> AclBinding:
    literal, allow = ResourcePatternType.LITERAL, AclPermissionType.ALLOW
    return AclBinding(ResourceType.TOPIC, topic, literal, "User:bob", "*", operation, allow)


def _stand_still(scene: RunningCase, controller_ids: Sequence[int], seconds: float) -> None:
    for controller_id in controller_ids:
        scene.kafka.stop(controller_id)
    time.sleep(1)
    scene.start_consumers()
    time.sleep(seconds - 1)
    for controller_id in controller_ids:
        scene.kafka.resume(controller_id)
    time.sleep(scene.half_s)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One comparison.

    Attributes:
        story: runs the case; its docstring is the description.
        mechanism: how clients log in, as alice; None for anonymous ones.
        more_ms_max: how much the 99th percentile of produce latency may be higher through the sidecar.
        replicas: of the clients' partitions. One if possible: on a busy machine, followers slow down produce on both
            routes.
    """

    story: Callable[[RunningCase], object]
    mechanism: str | None = None
    more_ms_max: float = 10.0
    replicas: int = 1

    @property
    def description(self) -> str:
        """The description of the case."""
        clients = "" if self.mechanism is None else f" Clients log in with {self.mechanism}."
        return f"{self.story.__doc__}{clients}"

    @property
    def login(self) -> dict[str, Any]:
        """The login settings of librdkafka."""
        if self.mechanism is None:
            return {}
        user = {"sasl.username": "alice", "sasl.password": "alice-secret"}
        return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": self.mechanism, **user}


STALL_MS: Final = 100.0
"""How long a held read may delay a client that only its own broker can serve: `stall_limit_ms`."""

CASES: Final[Mapping[str, Case]] = {
    "no-fault": Case(story=no_fault),
    "late-broker": Case(story=late_broker),
    "late-broker-plain": Case(story=late_broker, mechanism=PLAIN),
    "late-broker-scram": Case(story=late_broker, mechanism=SCRAM, more_ms_max=STALL_MS),
    "missing-topics": Case(story=missing_topics),
    "missing-topics-scram": Case(story=missing_topics, mechanism=SCRAM, more_ms_max=STALL_MS),
    "topics-come-and-go": Case(story=topics_come_and_go),
    "acl-changes": Case(story=acl_changes),
    "bulk-job": Case(story=bulk_job),
    "bulk-job-queued": Case(story=bulk_job_queued),
    "controller-paused": Case(story=controller_paused),
    "quorum-lost": Case(story=quorum_lost),
    "consumers-starting": Case(story=consumers_starting),
    "thousand-connections": Case(story=thousand_connections),
    "broker-killed": Case(story=broker_killed, replicas=3),
}
