"""A factory's sidecar after the password of its login has changed."""

import os
import subprocess
import sys
import threading

import psutil
import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import (
    AdminClient,
    ConfigResource,
    NewTopic,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

from tests.support.factory_clients import sidecars, topics
from tests.support.factory_options import copy_of, security
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.recipes import ROOT, blocks
from tests.support.service_cluster import has_guarantee, kill_sidecar, until
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.net.listener import sasl_server
from tidegate.child_sidecar import ChildSidecar

pytestmark = [pytest.mark.slow, *KAFKA_PYTHON]

NEW = "new-secret"
MASTER = """
import os, sys, tidegate
config = eval(sys.argv[1])
store = tidegate.ConsistencyContextStore()
factory = tidegate.Factory(store)
factory.admin(config)
print(flush=True)
password = input()
if (worker := os.fork()) == 0:
    factory.admin(config | {"sasl.password": password})
    os._exit(0)
os.waitpid(worker, 0)
for _ in iter(lambda: print(flush=True) or sys.stdin.readline(), ""):
    try:
        print(store.read() is not None, end="")
    except (ConnectionError, TimeoutError):
        print(False, end="")
"""


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.fixture
def store():
    return ConsistencyContextStore()


@pytest.fixture
def also_valid(cluster, monkeypatch):
    """Further passwords that the brokers accept under any name, each with the user whom it stands for."""
    users = {}
    evaluate = sasl_server._PlainSaslServer.evaluate

    def evaluate_as_user(server, token):
        if user := users.get(token.rpartition(b"\0")[2].decode()):
            token = f"\0{user}\0{cluster.passwords[user]}".encode()
        return evaluate(server, token)

    monkeypatch.setattr(sasl_server._PlainSaslServer, "evaluate", evaluate_as_user)
    return users


def client_connections(factory):
    """Returns this process's connections to the sidecar's ports for brokers."""
    first = int(factory.bootstrap.rpartition(":")[2]) + 2
    found = psutil.Process().net_connections()
    return {each.laddr for each in found if each.raddr and first <= each.raddr.port < first + 3}


@pytest.mark.parametrize("sessions_end", [pytest.param("before", marks=pytest.mark.ci), "after"])
def test_guarantee_outlives_a_rotation(cluster, store, sessions_end, capfd, caplog):
    with Factory(store) as factory:
        copy_of(factory, cluster.config())
        started = sidecars()
        cluster.passwords["alice"] = NEW
        if sessions_end == "before":
            logins = cluster.passwords.logins["alice"]
            cluster.restart_brokers()
            # After the second rejection, the sidecar has paused its logins at all brokers.
            until(lambda: cluster.passwords.logins["alice"] >= logins + 2)
        admin = factory.admin(cluster.config(password=NEW))
        if sessions_end == "after":
            cluster.restart_brokers()
        assert cluster.shows_own_topic(admin)
        assert sidecars() == started
        child = psutil.Process(*started)
        assert NEW not in f"{child.cmdline()} {child.environ()}"
        assert [each for each in child.net_connections("unix") if each.laddr] == []
    assert cluster.is_stale_directly(cluster.config(password=NEW))
    assert "-secret" not in caplog.text + capfd.readouterr().err


def test_running_clients_keep_their_connections(cluster, store):
    with Factory(store) as factory:
        running = factory.admin(cluster.config())
        # With its former password, the client can open no further connection, and any broker may be named controller.
        for node_id in running.list_topics(timeout=PATIENCE_S).brokers:
            broker = ConfigResource("broker", str(node_id))
            running.describe_configs([broker])[broker].result(PATIENCE_S)
        assert cluster.shows_own_topic(running)
        before = client_connections(factory)
        cluster.passwords["alice"] = NEW
        copy_of(factory, cluster.config(password=NEW))
        assert cluster.shows_own_topic(running)
        assert before
        assert before <= client_connections(factory)


def test_scram_password_from_another_library(cluster, store):
    root = AdminClient(cluster.config("root"))

    def set_password(password):
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        change = UserScramCredentialUpsertion("alice", info, password.encode())
        root.alter_user_scram_credentials([change])["alice"].result(PATIENCE_S)
        cluster.settle()

    scram = {"sasl.mechanism": "SCRAM-SHA-256"}
    set_password("alice-secret")
    with Factory(store) as factory:
        copy_of(factory, cluster.config() | scram)
        set_password(NEW)
        topics(
            factory, "kafka-python", cluster.config("alice", NEW, "kafka-python") | {"sasl_mechanism": "SCRAM-SHA-256"}
        )
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(factory.admin(cluster.config(password=NEW) | scram))


def test_wrong_password_harms_nothing(cluster, store):
    with Factory(store) as factory:
        admin = factory.admin(cluster.config())
        assert cluster.shows_own_topic(admin)
        for options in (cluster.config(password="wrong-secret"), cluster.config("bob")):
            for _ in range(3):
                copy_of(factory, options)
        assert cluster.passwords.logins["bob"] == 0
        cluster.restart_brokers()
        assert cluster.shows_own_topic(admin)
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)


def test_rejected_offer_is_logged_once(cluster, store, capfd):
    with Factory(store) as factory:
        copy_of(factory, cluster.config())
        cluster.passwords["alice"] = NEW
        for _ in range(3):
            copy_of(factory, cluster.config(password="wrong-secret"))
        assert cluster.shows_own_topic(factory.admin(cluster.config(password=NEW)))
    log = capfd.readouterr().err
    assert log.count("the sidecar keeps its current secret") == 1
    assert "-secret" not in log


@pytest.mark.parametrize("revoked", ["first", "later"])
def test_two_valid_passwords(cluster, store, also_valid, revoked):
    also_valid.update(first="alice", later="alice")
    with Factory(store) as factory:
        for password in ("first", "later"):
            copy_of(factory, cluster.config(password=password))
        del also_valid[revoked]
        cluster.restart_brokers()
        admin = factory.admin(cluster.config("root"))
        until(lambda: cluster.shows_own_topic(admin))
        assert has_guarantee(store)


def test_password_from_an_outage_survives_a_restart(cluster, store):
    with Factory(store) as factory:
        copy_of(factory, cluster.config())
        cluster.stop_brokers()
        cluster.passwords["alice"] = NEW
        admin = factory.admin(cluster.config(password=NEW))
        kill_sidecar()
        cluster.start_brokers()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)


def test_rotation_is_rolled_back(cluster, store):
    with Factory(store) as factory:
        copy_of(factory, cluster.config())
        for password in (NEW, "alice-secret"):
            cluster.passwords["alice"] = password
            admin = factory.admin(cluster.config(password=password))
        cluster.restart_brokers()
        until(lambda: cluster.shows_own_topic(admin))


def test_rollback_needs_no_new_client(cluster, store):
    with Factory(store) as factory:
        running = factory.admin(cluster.config())
        assert cluster.shows_own_topic(running)
        cluster.passwords["alice"] = NEW
        copy_of(factory, cluster.config(password=NEW))
        cluster.passwords["alice"] = "alice-secret"
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(running)


def test_unread_reports_do_not_stop_the_sidecar(cluster):
    """Under gevent, nothing reads the reports while a program makes only blocking calls."""
    released = threading.Event()
    child = ChildSidecar(
        cluster.bootstrap,
        security(cluster.authority.ca_file, "alice"),
        takes_secrets=True,
        on_report=lambda *_: released.wait(),
    )
    try:
        assert [child.offer("x" * 10_000, waits=True) for _ in range(20)] == [False] * 20
    finally:
        released.set()
        child.close()


def test_reload_keeps_the_new_password(cluster, store):
    with Factory(store) as factory:
        copy_of(factory, cluster.config())
        cluster.passwords["alice"] = NEW
        copy_of(factory, cluster.config(password=NEW))
        logins = cluster.passwords.logins["alice"]
        os.utime(cluster.authority.ca_file)
        until(lambda: cluster.passwords.logins["alice"] > logins)
        cluster.restart_brokers()
        assert cluster.shows_own_topic(factory.admin(cluster.config("root")))


def test_forked_worker_rotates_for_a_restart(cluster):
    command = [sys.executable, "-c", MASTER, repr(cluster.config(password="alice-secret"))]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as master:

        def ask(line=""):
            print(line, file=master.stdin, flush=True)
            return master.stdout.readline().strip()

        master.stdout.readline()
        cluster.passwords["alice"] = NEW
        ask(NEW)
        kill_sidecar(master.pid)
        until(lambda: ask() == "True")


def test_lent_login_is_rotated(cluster, store):
    with Factory(store, identity="sidecar") as factory:
        running = factory.admin(cluster.config())
        with pytest.raises(ValueError, match=r"sasl\.password differs from the sidecar's login"):
            factory.admin(cluster.config(password="wrong-secret"))
        cluster.passwords["alice"] = NEW
        kill_sidecar()
        with pytest.raises(KafkaException):
            running.list_topics(timeout=2)
        until(lambda: psutil.Process(*sidecars()).net_connections())
        assert cluster.shows_own_topic(factory.admin(cluster.config(password=NEW)))
        assert cluster.shows_own_topic(running)


def test_lent_login_keeps_its_principal(cluster, store, also_valid):
    """At some services all clients have one user name, and the password selects the principal."""
    also_valid.update(weak="bob", strong="root")
    strong = AdminClient(cluster.config("token", "strong"))
    strong.create_topics([NewTopic("payroll", 1)])["payroll"].result(PATIENCE_S)
    with Factory(store, identity="sidecar") as factory:
        running = factory.admin(cluster.config("token", "weak"))
        with pytest.raises(ValueError, match="differs from the sidecar's login"):
            factory.admin(cluster.config("token", "strong"))
        assert not factory.admin(cluster.config("token", "weak")).list_topics(timeout=PATIENCE_S).topics
        del also_valid["weak"]
        cluster.restart_brokers()
        with pytest.raises(KafkaException):
            running.list_topics(timeout=3)
        also_valid["renewed"] = "bob"
        assert not factory.admin(cluster.config("token", "renewed")).list_topics(timeout=PATIENCE_S).topics
        with pytest.raises(ValueError, match="differs from the sidecar's login"):
            factory.admin(cluster.config("token", "weak"))
    assert "payroll" in strong.list_topics(timeout=PATIENCE_S).topics


@pytest.mark.parametrize("argument", ["security", "command_config"])
def test_own_login_is_rotated_as_the_manual_says(cluster, store, tmp_path, monkeypatch, argument):
    monkeypatch.chdir(tmp_path)
    (example,) = blocks("python", ROOT / "docs/reference/python.md", "Rotating a password")
    example = example.replace("ca.pem", str(cluster.authority.ca_file)).replace('"tidegate"', '"root"')
    variables = {"command_config": "client.properties"}
    exec(example, variables)  # noqa: S102 - the page is ours

    def write(password):
        cluster.passwords["root"] = password
        properties = security(cluster.authority.ca_file, "root", password)
        (tmp_path / "client.properties").write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
        (tmp_path / "tidegate-password.txt").write_text(f"{password}\n")

    write("root-secret")
    with Factory(store, cluster.bootstrap, **{argument: variables[argument]}) as factory:
        write(NEW)
        cluster.restart_brokers()
        admin = factory.admin(cluster.config())
        # A client may see its topic by chance, before the sidecar has logged in with the new password.
        until(lambda: has_guarantee(store))
        until(lambda: cluster.shows_own_topic(admin))
