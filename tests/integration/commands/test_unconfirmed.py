"""`run -- COMMAND` exits with 0 only if the next step can rely on the command's changes, and otherwise with 4."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack, contextmanager

import psutil
import pytest

from tests.support import raw_topics
from tests.support.backend import BackendThread
from tests.support.gateway import Gateway
from tests.support.waiting import PATIENCE_S
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.listener.security import Security
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

pytestmark = pytest.mark.slow

LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "a", "sasl.password": "b"}
CLIENT = """
import os, sys, time
from confluent_kafka.admin import AdminClient, NewTopic
admin = AdminClient({{"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"], **{login}}})
admin.list_topics(timeout=60)
print("connected", flush=True)
code = int(input())
if {writes}:
    created = admin.create_topics([NewTopic("orders", 1)])["orders"]
    created.result() if {waits} else time.sleep(1)
sys.exit(code)
"""
TESTS_PORT = """
import os, socket
socket.create_connection(os.environ["KAFKA_BOOTSTRAP_SERVERS"].split(":")).close()
"""
STUCK_MS = 600_000
SUCCEEDED = "tidegate: the command itself has succeeded, but "


@pytest.fixture
def cluster():
    with BackendThread(embedded(controllers=1, brokers=2)) as running:
        yield running


@contextmanager
def connected(bootstrap, *options, writes=True, waits=True, login=None, before=""):
    """Runs a client that has connected, and waits for `ends`."""
    client = before + CLIENT.format(login=login or {}, writes=writes, waits=waits)
    run = [sys.executable, "-m", "tidegate", "run", "--bootstrap", bootstrap, *options]
    command = [*run, "--", sys.executable, "-c", client]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, text=True, **pipes) as process:
        try:
            assert process.stdout.readline() == "connected\n"
            yield process
        finally:
            process.kill()


def ends(process, code=0):
    """Lets the client write, and exit with `code`. Returns the exit code of `run`, and its standard error."""
    _, errors = process.communicate(f"{code}\n", PATIENCE_S + 30)
    return process.returncode, errors


def has_topic(cluster, node_id):
    return raw_topics.partition(cluster.nodes[node_id], "orders") is not None


@contextmanager
def hiding(cluster, hidden):
    """Returns the bootstrap servers of a gateway that hides the log head, the brokers' offsets, or nothing."""
    with Gateway({node_id: cluster.nodes[node_id] for node_id in (1, 2)}, strips_state=True) as gateway:
        if hidden == "head":
            gateway.quorum_fault = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        if hidden == "offsets":
            gateway.versions[ApiKey.DESCRIBE_QUORUM] = None
        yield gateway.bootstrap


@pytest.mark.parametrize("hidden", ["nothing", "head", "offsets"])
def test_it_waits_for_a_broker_that_is_fifteen_seconds_late(cluster, hidden):
    with hiding(cluster, hidden) as bootstrap, connected(bootstrap) as process:
        cluster.lag(15_000, broker=2)
        code, errors = ends(process)
    assert (code, has_topic(cluster, 2)) == (0, True), errors
    assert "waiting up to 30 s" in errors


def test_it_exits_with_4_if_a_broker_is_stuck(cluster):
    with connected(cluster.bootstrap) as writer, connected(cluster.bootstrap, writes=False) as reader:
        cluster.lag(STUCK_MS, broker=2)
        code, errors = ends(writer)
        assert (code, has_topic(cluster, 2)) == (4, False)
        assert f"{SUCCEEDED}after 30 s its metadata changes are not known to be applied on broker 2." in errors
        assert "has died" not in errors
        code, errors = ends(reader)
        assert (code, "waiting" in errors) == (0, False)


@pytest.mark.parametrize("hidden", ["nothing", "head", "offsets"])
def test_an_advised_command_fails_while_no_broker_has_the_change(cluster, hidden):
    with hiding(cluster, hidden) as bootstrap, connected(bootstrap, "--brokers", "2") as process:
        for node_id in (1, 2):
            cluster.lag(STUCK_MS, broker=node_id)
        code, errors = ends(process)
        assert code == 4, errors
        (message,) = re.findall(f"{SUCCEEDED}.*", errors)
        advised = re.findall("`(tidegate .*?)`", message)
        assert (advised, "No command can confirm" in message) == (
            (["tidegate wait"], False) if hidden == "nothing" else ([], True)
        )
        for advice in advised:
            command = [sys.executable, "-m", *advice.split(), "--bootstrap", bootstrap]
            assert subprocess.run([*command, "--timeout", "5s"], capture_output=True, check=False).returncode == 1
            for node_id in (1, 2):
                cluster.lag(0, broker=node_id)
            assert subprocess.run(command, capture_output=True, check=False).returncode == 0


def test_it_waits_for_a_write_whose_response_the_command_has_not_awaited(cluster):
    with connected(cluster.bootstrap, waits=False) as process:
        cluster.lag(10_000, broker=2)
        code, errors = ends(process)
    assert (code, has_topic(cluster, 2)) == (0, True), errors


def test_it_waits_for_a_broker_that_has_been_silent_since_the_start(cluster):
    with Gateway({node_id: cluster.nodes[node_id] for node_id in (1, 2)}, strips_state=True) as gateway:
        gateway.delay(2, STUCK_MS)
        with connected(gateway.bootstrap.split(",")[0]) as process:
            cluster.lag(STUCK_MS, broker=2)
            code, errors = ends(process)
    assert (code, "not known to be applied on broker 2." in errors) == (4, True), errors


@pytest.mark.parametrize("before", ["", TESTS_PORT], ids=["without a connection", "after a test of the port"])
def test_it_waits_for_a_command_that_bypasses_the_sidecar(cluster, before):
    with connected(cluster.bootstrap, login={"bootstrap.servers": cluster.bootstrap}, before=before) as process:
        cluster.lag(4000, broker=2)
        code, errors = ends(process)
    assert (code, has_topic(cluster, 2)) == (0, True), errors
    assert "no client sent a request to the sidecar, so the command either did not need Kafka or" in errors
    assert "has not waited" not in errors


@pytest.mark.parametrize(
    ("hidden", "is_awaited", "warning"),
    [("head", True, "waits only until every broker shows"), ("offsets", False, "has not waited for those changes")],
)
def test_it_waits_for_direct_writes_unless_the_brokers_hide_their_offsets(cluster, hidden, is_awaited, warning):
    direct = {"bootstrap.servers": cluster.bootstrap}
    with hiding(cluster, hidden) as bootstrap, connected(bootstrap, login=direct) as process:
        cluster.lag(8000, broker=2)
        code, errors = ends(process)
    assert (code, has_topic(cluster, 2), warning in errors) == (0, is_awaited, True), errors


def test_a_command_may_stop_its_cluster():
    with ExitStack() as stopping:
        cluster = stopping.enter_context(BackendThread(embedded(controllers=1, brokers=2)))
        with connected(cluster.bootstrap, login={"bootstrap.servers": cluster.bootstrap}, writes=False) as process:
            stopping.close()
            code, errors = ends(process)
    assert (code, "because every broker refuses connections" in errors) == (0, True), errors


def test_another_exit_code_stays(cluster):
    with connected(cluster.bootstrap) as process:
        cluster.lag(STUCK_MS, broker=2)
        code, errors = ends(process, 7)
    assert (code, SUCCEEDED in errors, "ending although" in errors) == (7, False, True)


@pytest.mark.ci
def test_it_exits_with_4_if_the_sidecar_has_died(cluster):
    with connected(cluster.bootstrap, writes=False) as process:
        children = psutil.Process(process.pid).children()
        (sidecar,) = (child for child in children if os.getsid(child.pid) == child.pid)
        sidecar.kill()
        code, errors = ends(process)
    assert (code, f"{SUCCEEDED}the sidecar has died" in errors) == (4, True)


@pytest.mark.parametrize(("writes", "expected"), [(True, 4), (False, 0)])
def test_writes_through_a_sidecar_without_a_login_exit_with_4(writes, expected):
    security = Security(protocol="SASL_PLAINTEXT", passwords={"a": "b"})
    with (
        BackendThread(embedded(controllers=1, security=security)) as cluster,
        connected(cluster.bootstrap, writes=writes, login=LOGIN) as process,
    ):
        code, errors = ends(process)
    assert (code, "Pass a login with --command-config" in errors) == (expected, writes), errors
