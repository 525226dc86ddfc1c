"""The recipe of docs/deploy.md in which only the admin client uses the sidecar."""

import shlex
from dataclasses import dataclass
from functools import partial

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient

from tests.support import change_then_use as cases
from tests.support.recipes import ROOT, commands
from tests.support.sidecar import PATIENT, SidecarProcess
from tests.support.write_series import LAG_MS

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

ROUNDS = 3
DIRECT_ROUNDS_MAX = 8


@dataclass(frozen=True)
class AdminThroughSidecar(cases.Access):
    sidecar: str = ""

    def admin(self):
        return AdminClient({"bootstrap.servers": self.sidecar, "log_level": 0})


@pytest.fixture
def sidecar(kafka):
    (line,) = commands(ROOT / "docs/deploy.md", "Only for the admin client")
    assert shlex.split(line) == ["tidegate", "run", "--bootstrap", "kafka-1:9092"]
    with SidecarProcess(kafka.bootstrap, settings={"consistency": PATIENT}) as process:
        yield process


@pytest.mark.parametrize(
    "case",
    [
        cases.grant_then_produce_and_consume,
        cases.recreate_under_running_producer,
        cases.add_user_then_log_in,
        cases.raise_limit_then_produce,
    ],
)
def test_direct_clients_can_use_a_change_at_once(kafka, sidecar, case, topic_name):
    direct = cases.Access(kafka.sasl_brokers, kafka.lagging_broker)
    recipe = AdminThroughSidecar(kafka.sasl_brokers, kafka.lagging_broker, sidecar=str(sidecar.bootstrap))
    names = [f"{topic_name}-{number}" for number in range(ROUNDS + DIRECT_ROUNDS_MAX)]
    cases.prepare(direct, case, names, partial(kafka.wait_caught_up, effective=True))
    kafka.lag(LAG_MS)
    # A slow machine may give the broker time to catch up: so until a round fails.
    assert any(cases.failures(direct, case, [name]) for name in names[ROUNDS:])
    assert cases.failures(recipe, case, names[:ROUNDS]) == [], sidecar.log_tail()


def test_records_need_no_sidecar(kafka, sidecar, topic_name):
    recipe = AdminThroughSidecar(kafka.sasl_brokers, kafka.lagging_broker, sidecar=str(sidecar.bootstrap))
    admin = recipe.admin()
    cases.results(admin.create_topics([recipe.topic(topic_name)]))
    with Producer(recipe.client()) as producer:
        assert cases.send_record(producer, topic_name, b"before") == 0
        sidecar.kill()
        assert cases.send_record(producer, topic_name, b"after") == 1
