"""Runs a case on a running cluster: the same clients directly and through a new sidecar, at the same time."""

import tempfile
from contextlib import ExitStack
from pathlib import Path
from secrets import token_hex
from typing import Final

from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.comparison.cases import CALL_S_MAX, SCRAM, Case, RunningCase
from tests.comparison.client import Client
from tests.comparison.figures import Figures
from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.workload.spread import login_settings
from tests.support.written import committed_values

DIRECT: Final = "direct"
SIDECAR: Final = "sidecar"
HALF_S: Final = 10.0


def compare(kafka: KafkaCluster, case: Case, *, half_s: float = HALF_S) -> dict[str, Figures]:
    """Returns the figures of both routes; does not undo the faults of the case, see `KafkaCluster.heal`.

    Args:
        kafka: with no fault yet.
        case: what happens.
        half_s: half of the measured time.
    """
    with ExitStack() as stack:
        settings = {}
        if case.mechanism is not None:
            folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            settings = login_settings(PlainLogin.of("alice"), folder)
        if case.mechanism == SCRAM:
            _let_alice_use_scram(kafka)
        brokers = kafka.bootstrap if case.mechanism is None else kafka.sasl_bootstrap
        sidecar = stack.enter_context(SidecarProcess(brokers, settings=settings))
        bootstraps = {DIRECT: brokers, SIDECAR: str(sidecar.bootstrap)}
        topics = {route: f"{route}-{token_hex(4)}" for route in bootstraps}
        replicas = sorted(kafka.brokers, reverse=True)[: case.replicas]
        for topic in topics.values():
            raw_topics.create(kafka.brokers[kafka.lagging_broker], topic, replicas)
        kafka.wait_caught_up()
        # The cases break connections on purpose; librdkafka need not log that.
        common = {"log_level": 0, **case.login}
        clients = {
            route: stack.enter_context(Client({"bootstrap.servers": bootstrap, **common}, topics[route]))
            for route, bootstrap in bootstraps.items()
        }
        for client in clients.values():
            client.wait_working()
        scene = RunningCase(
            kafka=kafka,
            clients=list(clients.values()),
            bootstraps=list(bootstraps.values()),
            admin=AdminClient({"bootstrap.servers": bootstraps[SIDECAR], **common}),
            half_s=half_s,
        )
        for client in clients.values():
            client.measure()
        case.story(scene)
        for client in clients.values():
            client.stop()
        observed = {route: client.finish() for route, client in clients.items()}
    logs = {route: list(map(int, committed_values(kafka.bootstrap, topic))) for route, topic in topics.items()}
    return {route: Figures.of(observed[route], logs[route]) for route in bootstraps}


def _let_alice_use_scram(kafka: KafkaCluster) -> None:
    admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
    info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    credential = UserScramCredentialUpsertion("alice", info, b"alice-secret")
    admin.alter_user_scram_credentials([credential])["alice"].result(CALL_S_MAX)
    kafka.wait_caught_up(effective=True)
