"""`run -- COMMAND` and the fixture `sidecar_for` wait for a cluster that is still starting."""

# ruff: noqa: F811 - the fixture `sidecar_for` is imported

import subprocess
import sys
import threading
from contextlib import contextmanager
from functools import partial

import pytest
from click.testing import CliRunner
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.backend import BackendThread
from tests.support.waiting import PATIENCE_S
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.listener.security import Security
from tidegate.cli.group import tidegate
from tidegate.testing import sidecar_for  # noqa: F401 - a fixture

LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "a", "sasl.password": "b"}
COUNTS_BROKERS = """
import sys
from confluent_kafka.admin import AdminClient
assert len(AdminClient({"bootstrap.servers": sys.argv[1]}).list_topics(timeout=60).brokers) == 2
"""


def run(*arguments):
    command = [sys.executable, "-m", "tidegate", "run", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)


def create(bootstrap, login=None):
    admin = AdminClient({"bootstrap.servers": bootstrap, **(login or {})})
    admin.create_topics([NewTopic("orders", 1)])["orders"].result(PATIENCE_S)
    return admin.list_topics(timeout=PATIENCE_S)


@pytest.fixture
def half_started():
    """A cluster of two brokers, of which the second is not running."""
    with BackendThread(embedded(controllers=1, brokers=2)) as cluster:
        cluster.wait(cluster.run(lambda backend: backend.broker(2).stop))
        yield cluster


@pytest.fixture
def secured():
    security = Security(protocol="SASL_PLAINTEXT", passwords={"a": "b"})
    with BackendThread(embedded(controllers=1, security=security)) as cluster:
        yield cluster


@contextmanager
def broker_starts(cluster, node_id, *, after_s):
    timer = threading.Timer(
        after_s, cluster.wait, [cluster.run(lambda backend: partial(backend.start_broker, node_id))]
    )
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()


@pytest.mark.slow
def test_run_waits_for_the_second_broker(half_started):
    assert len(create(half_started.bootstrap).brokers) == 1
    command = (sys.executable, "-c", COUNTS_BROKERS, "{bootstrap}")
    with broker_starts(half_started, 2, after_s=4):
        done = run("--bootstrap", half_started.bootstrap, "--brokers", "2", "--", *command)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_run_waits_longer_than_thirty_seconds_by_default(half_started):
    with broker_starts(half_started, 2, after_s=38):
        done = run("--bootstrap", half_started.bootstrap.split(",")[1], "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (0, "ran\n"), done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "options", "code", "text"),
    [(0, ["--brokers", "2"], 125, "only 1 of 2 brokers"), (1, ["--brokers", "2"], 3, "refused"), (1, [], 3, "refused")],
)
def test_run_does_not_start_the_command_after_its_timeout(half_started, server, options, code, text):
    done = run("--bootstrap", half_started.bootstrap.split(",")[server], *options, "--timeout", "2s", "--", "echo")
    assert (done.returncode, done.stdout) == (code, "")
    assert text in done.stderr.partition("the command was not started")[2]


@pytest.mark.slow
def test_the_timeout_does_not_limit_the_command(half_started):
    done = run("--bootstrap", half_started.bootstrap, "--brokers", "1", "--timeout", "4s", "--", "sleep", "5")
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("option", ["--brokers", "--timeout"])
def test_the_options_need_a_command(option):
    result = CliRunner().invoke(tidegate, ["run", "--bootstrap", "127.0.0.1:9", option, "2"])
    assert (result.exit_code, "need a COMMAND" in result.output) == (2, True)


@pytest.mark.slow
def test_fixture_waits_for_the_second_broker(half_started, sidecar_for):
    with pytest.raises(TimeoutError, match="only 1 of 2 brokers"):
        sidecar_for(half_started.bootstrap, brokers=2, timeout_s=1)
    with broker_starts(half_started, 2, after_s=4):
        assert len(create(sidecar_for(half_started.bootstrap, brokers=2)).brokers) == 2


@pytest.mark.parametrize(
    ("arguments", "error"),
    [
        ({"brokers": 0}, ValueError),
        ({"brokers": "kafka:9092"}, TypeError),
        ({"timeout_s": 0}, ValueError),
        ({"timeout_s": float("nan")}, ValueError),
        ({"security": "client.properties"}, TypeError),
    ],
    ids=str,
)
def test_fixture_refuses_bad_arguments(sidecar_for, arguments, error):
    with pytest.raises(error, match=f"{next(iter(arguments))} must"):
        sidecar_for("127.0.0.1:9", **arguments)


@pytest.mark.ci
def test_fixture_logs_in(secured, sidecar_for):
    secured.lag(500)
    assert "orders" in create(sidecar_for(secured.bootstrap, security=LOGIN), LOGIN).topics


SUITE = f"""
import os
from confluent_kafka.admin import AdminClient
pytest_plugins = ["tidegate.testing"]

def test_unused(sidecar_for):
    sidecar_for(os.environ["BROKERS"])

def test_used(sidecar_for):
    AdminClient({{"bootstrap.servers": sidecar_for(os.environ["BROKERS"]), **{LOGIN}}}).list_topics(timeout=60)
"""


@pytest.mark.slow
def test_fixture_raises_at_teardown_if_clients_used_a_sidecar_without_a_login(secured, tmp_path, monkeypatch):
    (tmp_path / "test_suite.py").write_text(SUITE)
    monkeypatch.setenv("BROKERS", secured.bootstrap)
    command = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
    assert "2 passed, 1 error" in done.stdout
    assert "ERROR at teardown of test_used" in done.stdout
    assert "Pass a login as sidecar_for(..., security={...})" in done.stdout
