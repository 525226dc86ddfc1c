"""The library neither depends on a program's clock and random numbers nor changes them; its errors can be pickled."""

import pickle
import random
import subprocess
import sys

import pytest

import tidegate
from tests.support.waiting import PATIENCE_S
from tidegate.config.faults import ConfigError
from tidegate.sidecar.survey import NotCaughtUp
from tidegate.testing.embedded_kafka import EmbeddedKafka

pytestmark = pytest.mark.ci

# In a process of its own: the first import happens under freezegun, and a stopped clock would hang this one.
FROZEN_SUITE = """
import pytest
from confluent_kafka.admin import AdminClient, NewTopic
from freezegun import freeze_time

import tidegate


def create(bootstrap, topic):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(topic, 1)])[topic].result()
    return admin


@pytest.fixture
def frozen():
    with freeze_time("2012-01-14"):
        yield


def test_started_while_frozen(frozen, lagging_kafka, sidecar_for):
    lagging_kafka.lag(100)
    assert "orders" in create(sidecar_for(lagging_kafka.bootstrap), "orders").list_topics().topics
    with pytest.raises(ConnectionError):
        tidegate.wait("127.0.0.1:9", timeout_s=0.2)


def test_frozen_later(lagging_kafka):
    lagging_kafka.lag(100)
    for date in ("2040-01-01", "1970-01-01"):
        with freeze_time(date):
            create(lagging_kafka.bootstrap, date)
            assert tidegate.wait(lagging_kafka.bootstrap, brokers=3, topics=[date], effective=True).waited_ms > 0
"""


def test_wait_and_fixtures_under_freezegun(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_frozen.py").write_text(FROZEN_SUITE)
    command = [sys.executable, "-m", "pytest", "-p", "tidegate.testing"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
    assert "2 passed" in done.stdout, done.stdout + done.stderr


def test_seeded_random_numbers_stay():
    before = random.getstate()
    with EmbeddedKafka() as cluster:
        tidegate.wait(cluster.bootstrap)
    assert random.getstate() == before


def test_errors_reach_a_workers_parent(tmp_path):
    with pytest.raises(ConfigError) as invalid:
        tidegate.wait(command_config=tmp_path / "missing")
    for error in (invalid.value, NotCaughtUp(["broker 2 is late"], 30)):
        copy = pickle.loads(pickle.dumps(error))  # noqa: S301 - our own bytes
        assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))
