"""The replacement of a factory's sidecar, after the program's surroundings have changed."""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from tests.support.factory_clients import sidecars
from tests.support.factory_options import security
from tests.support.service_cluster import has_guarantee, kill_sidecar, until
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.fixture
def folder(cluster, tmp_path, monkeypatch):
    """The working directory, with `ca.pem`."""
    folder = tmp_path / "release"
    folder.mkdir()
    shutil.copy(cluster.authority.ca_file, folder / "ca.pem")
    monkeypatch.chdir(folder)
    return folder


@pytest.mark.parametrize("source", ["client", "command_config", "probe"])
def test_restart_after_chdir(cluster, folder, monkeypatch, source):
    monkeypatch.setenv("SSL_CERT_FILE", "ca.pem")
    config = cluster.config() | {"ssl.ca.location": "probe" if source == "probe" else "ca.pem"}
    Path("client.properties").write_text("".join(f"{name}={value}\n" for name, value in security("ca.pem").items()))
    arguments = {"command_config": "client.properties"} if source == "command_config" else {}
    direct = AdminClient(cluster.config() | {"ssl.ca.location": "ca.pem"})
    store = ConsistencyContextStore()
    with Factory(store, **arguments) as factory:
        admin = factory.admin(config)
        monkeypatch.chdir("/")
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)
    assert direct.list_topics(timeout=PATIENCE_S).brokers


def test_restart_in_a_renamed_directory(cluster, folder):
    store = ConsistencyContextStore()
    with Factory(store) as factory:
        admin = factory.admin(cluster.config() | {"ssl.ca.location": "ca.pem"})
        folder.rename(folder.with_name("former"))
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)


def test_restart_without_the_directory(cluster, folder, monkeypatch):
    store = ConsistencyContextStore()
    with Factory(store) as factory:
        factory.admin(cluster.config())
        monkeypatch.chdir("/")
        shutil.rmtree(folder)
        kill_sidecar()
        until(lambda: has_guarantee(store))


@pytest.mark.logs("the sidecar cannot be restarted")
def test_missing_file_is_logged_once(cluster, folder, caplog):
    store = ConsistencyContextStore()
    with Factory(store) as factory:
        admin = factory.admin(cluster.config() | {"ssl.ca.location": "ca.pem"})
        (folder / "ca.pem").unlink()
        os.kill(*sidecars(), signal.SIGKILL)
        attempts = set()
        until(lambda: attempts.update(sidecars()) or len(attempts) > 4)
        ended, cause = (each.getMessage() for each in caplog.records if each.name == "tidegate.child_sidecar")
        assert "starting another one" in ended
        assert "ca.pem: cannot be read" in cause
        shutil.copy(cluster.authority.ca_file, folder / "ca.pem")
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)


@pytest.mark.ci
def test_settings_of_the_last_release_are_accepted(cluster):
    """A program that was started before an upgrade starts the new version's process."""
    login = security(cluster.authority.ca_file)
    settings = {
        "parent": os.getpid(),
        "cluster": {"bootstrap": cluster.bootstrap, "security": login, "command_config": None, "address_map": []},
        "sections": {"listeners": [{"identity": "client"}], "consistency": {}},
        "timeout_s": 30.0,
        "first_port": None,
        "checks_head": True,
        "lender": None,
        "pauses_logins": False,
        "secret_channel": None,
        "mailbox": None,
    }
    command = [sys.executable, "-P", "-m", "tidegate.child_sidecar"]
    for _ in ("the first process", "its replacement"):
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as child:
            print(json.dumps(settings), file=child.stdin, flush=True)
            report = json.loads(next(line for line in child.stdout if line.strip()))
            assert report.keys() == {"bootstrap", "admin", "brokers", "fingerprints", "user", "why_no_head"}
            client = login | {"security.protocol": "SASL_PLAINTEXT", "bootstrap.servers": report["bootstrap"]}
            assert cluster.shows_own_topic(AdminClient(client))
            print(file=child.stdin, flush=True)
        assert child.returncode == 0
        settings |= {"first_port": int(report["bootstrap"].rpartition(":")[2]), "timeout_s": None}
