"""Write barrier `effective`: new clients use a new topic, user and ACL at once, without the sidecar.

One broker is a second late, and it is the first that the clients connect to. What they do is in `go/fresh.go`. Nightly,
clients of all kinds go through 200 rounds, and the result is printed after each.
"""

import os
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.support.kafka import KafkaCluster
from tests.support.line_program import line_program
from tests.support.matrix import every_kafka_nightly
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.steady_work import GO, JAVA, JS, build_others, start_program
from tests.support.workload.spread import login_settings

pytestmark = pytest.mark.kafka

ALICE: Final = PlainLogin.of("alice")
LATE_MS: Final = 1000
NIGHTLY: Final = bool(os.environ.get("TIDEGATE_NIGHTLY"))
ROUNDS: Final = 200 if NIGHTLY else 4
AT_ONCE: Final = 4
PARTITIONS: Final = 3
RECORDS: Final = 10
PASSWORD: Final = "correct-horse"
TIMEOUT_S: Final = 120.0

Start = Callable[[KafkaCluster, str], "subprocess.Popen[str]"]
CLIENTS: Final[dict[str, Start]] = {
    "librdkafka": lambda _, servers: start_program(sys.executable, "-m", "tests.support.fresh_client", servers),
    "java": lambda kafka, servers: kafka.start_java(JAVA / "FreshClients.java", servers),
}
NIGHTLY_CLIENTS: Final[dict[str, Start]] = {
    "franz-go": lambda _, servers: start_program(str(GO / "build" / "clients"), "fresh-franz-go", servers),
    "sarama": lambda _, servers: start_program(str(GO / "build" / "clients"), "fresh-sarama", servers),
    "kafkajs": lambda _, servers: start_program("node", str(JS / "fresh.mjs"), servers),
}

Use = Callable[[str, str, str], "Future[str]"]
"""Lets a new client use a topic, with a user and its password; the result is `ok` or the error."""


class Rounds:
    """Creates topics, users and ACLs through a sidecar, and lets clients use them past it.

    Attributes:
        failures: by client, or what else was wrong; the first of each.
    """

    def __init__(self, sidecar: SidecarProcess, clients: Mapping[str, Use]) -> None:
        self.failures: dict[str, str] = {}
        self._sidecar, self._clients = sidecar, clients
        self._failed = Counter(dict.fromkeys(clients, 0))
        self._done = 0
        self._lock = threading.Lock()

    def run(self, name: str) -> None:
        """Goes through a round with this name."""
        admin = AdminClient({"bootstrap.servers": str(self._sidecar.bootstrap)})
        faults = self._round(admin, name)
        unproven = SidecarAdmin(self._sidecar.admin).metric("tidegate_holds_total", outcome="given_up")
        with self._lock:
            self._done += 1
            self._failed.update(faults.keys())
            self.failures = faults | self.failures
            result = f"{self._done} rounds, {unproven:g} writes unproven, failed: {dict(self._failed)}"
            print(result, self.failures or "", flush=True)  # noqa: T201 -- the result of the nightly run

    def _round(self, admin: AdminClient, name: str) -> dict[str, str]:
        # At the same time: while one is held, the effect of another one would have time to arrive.
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        for held in (
            admin.create_topics([NewTopic(name, PARTITIONS, 1)]),
            admin.alter_user_scram_credentials([UserScramCredentialUpsertion(name, credential, PASSWORD.encode())]),
            admin.create_acls([rule(AclBinding, name, name)]),
        ):
            done(held)
        used = self._use(name)
        done(admin.delete_acls([rule(AclBindingFilter, name, name)]))
        refused = self._use(name)
        faults = {client: result for client, result in used.items() if result != "ok"}
        faults |= {client: f"not refused: {each}" for client, each in refused.items() if "authoriz" not in each.lower()}
        partitions = {TopicPartition(name, number): OffsetSpec.latest() for number in range(PARTITIONS)}
        records = sum(future.result(TIMEOUT_S).offset for future in admin.list_offsets(partitions).values())
        if records != RECORDS * len(used) and not faults:
            faults["records"] = f"{records} instead of {RECORDS * len(used)}"
        return faults

    def _use(self, name: str) -> dict[str, str]:
        results = {client: use(name, name, PASSWORD) for client, use in self._clients.items()}
        return {client: result.result(TIMEOUT_S) for client, result in results.items()}


def done(futures: "dict[Any, Future[Any]]") -> None:
    """Returns once an admin call has succeeded."""
    for future in futures.values():
        future.result(TIMEOUT_S)


def rule(form: Any, topic: str, user: str, pattern: ResourcePatternType = ResourcePatternType.LITERAL) -> Any:
    """Returns an ACL, or the filter for it: the user may do everything with the topic."""
    return form(ResourceType.TOPIC, topic, pattern, f"User:{user}", "*", AclOperation.ALL, AclPermissionType.ALLOW)


@every_kafka_nightly
@pytest.mark.timeout(300 + 20 * ROUNDS)
def test_new_clients_need_no_second_attempt(kafka: KafkaCluster, tmp_path: Path, topic_name: str) -> None:
    if NIGHTLY:
        build_others()
    kafka.lag(LATE_MS)
    late = str(kafka.sasl_brokers[kafka.lagging_broker])
    cluster = {**login_settings(ALICE, tmp_path)["cluster"], "probe": {"timeout_ms": 10_000}}
    settings = {"cluster": cluster, "consistency": {"write_barrier": "effective"}}
    with (
        SidecarProcess(kafka.sasl_bootstrap, settings=settings, listener={"identity": "sidecar"}) as sidecar,
        ExitStack() as stack,
        ThreadPoolExecutor(AT_ONCE) as pool,
    ):
        starts = CLIENTS | (NIGHTLY_CLIENTS if NIGHTLY else {})
        clients = {name: stack.enter_context(line_program(start(kafka, late))) for name, start in starts.items()}
        # Without any ACL, everybody would have access.
        admin = AdminClient({"bootstrap.servers": str(sidecar.bootstrap)})
        done(admin.create_acls([rule(AclBinding, topic_name, "carol", ResourcePatternType.PREFIXED)]))
        rounds = Rounds(sidecar, clients)
        list(pool.map(rounds.run, [f"{topic_name}-{number}" for number in range(ROUNDS)]))
    assert not rounds.failures
