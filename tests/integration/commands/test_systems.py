"""A real client, a sidecar process with default settings and the embedded cluster; also without what macOS lacks."""

import json
import subprocess
import sys

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S
from tidegate.testing.embedded_kafka import EmbeddedKafka

RARE_CALLS = """
import pathlib, select, socket, sys, types
from tidegate.backend.storage.disk import FileDisk
from tidegate.sidecar.net.tcp import has_left

assert not hasattr(select, "POLLRDHUP") and not hasattr(socket, "TCP_KEEPIDLE")
ours, theirs = socket.socketpair()
transport = types.SimpleNamespace(get_extra_info=lambda name: ours)
theirs.send(b"unread")
assert not has_left(transport)
theirs.close()
assert has_left(transport)

disk = FileDisk(pathlib.Path(sys.argv[1]))
disk.open("log", create=True).sync()
disk.sync()
"""


def shows_its_new_topic(bootstrap, name):
    admin = AdminClient({"bootstrap.servers": str(bootstrap)})
    admin.create_topics([NewTopic(name, 1)])[name].result(PATIENCE_S)
    return name in admin.list_topics(timeout=PATIENCE_S).topics


@pytest.mark.parametrize("system", ["native", "as_macos"])
def test_a_client_reads_its_write_only_through_the_sidecar(system, request):
    if system != "native":
        request.getfixturevalue(system)
    with EmbeddedKafka() as cluster, SidecarProcess(cluster.bootstrap) as sidecar:
        cluster.lag(300)
        assert shows_its_new_topic(sidecar.bootstrap, "through")
        # A pause of the machine lets a direct client win the race.
        assert not all(shows_its_new_topic(cluster.bootstrap, f"direct-{attempt}") for attempt in range(20))


def test_peers_that_left_and_syncs_on_macos(as_macos, tmp_path):
    subprocess.run([sys.executable, "-c", RARE_CALLS, tmp_path], timeout=PATIENCE_S, check=True)


@pytest.mark.ci
def test_the_demo_on_macos(as_macos):
    command = [sys.executable, "-m", "tidegate", "demo", "--seconds", "1", "--lag-ms", "0", "--json"]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "Traceback" not in ended.stderr
    assert json.loads(ended.stdout)["sidecar"]["failed"] == 0
