"""confluent-kafka's own way to rotate a password, on the clients of a factory."""

import os
import signal
from unittest import mock

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from tests.support.factory_clients import sidecars
from tests.support.factory_options import security
from tests.support.service_cluster import FOR_EVER_MS, has_guarantee, kill_sidecar, until
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.net.listener import sasl_server
from tidegate.backend.net.listener.login_limits import TooManyFailures

pytestmark = pytest.mark.slow

NEW = "new-secret"
NOT_TAKEN = "the sidecar has not taken a client's new secret"
SEVERAL_REVIEWS_S = 5


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.fixture
def store():
    return ConsistencyContextStore()


@pytest.fixture
def logged(capfd, caplog):
    """Returns what the program and its sidecar have logged so far."""
    pieces = []

    def read():
        pieces.append(capfd.readouterr().err)
        return "".join(pieces) + caplog.text

    return read


@pytest.mark.parametrize(
    ("role", "identity"),
    [
        pytest.param("admin", "client", marks=pytest.mark.ci),
        ("producer", "client"),
        ("consumer", "client"),
        ("admin", "sidecar"),
    ],
)
def test_guarantee_outlives_the_call(cluster, store, role, identity, logged):
    direct = AdminClient(cluster.config())
    with Factory(store, identity=identity) as factory:
        client = getattr(factory, role)(cluster.config() | ({"group.id": "billing"} if role == "consumer" else {}))
        admin = client if role == "admin" else factory.admin(cluster.config("root"))
        cluster.stop_brokers()
        cluster.passwords["alice"] = NEW
        cluster.start_brokers()
        assert client.set_sasl_credentials("alice", password=NEW) is direct.set_sasl_credentials("alice", NEW)
        until(lambda: has_guarantee(store))
        until(lambda: cluster.shows_own_topic(admin))
        assert [cluster.shows_own_topic(admin) for _ in range(4)] == [True] * 4
    assert direct.list_topics(timeout=PATIENCE_S).brokers
    assert not cluster.shows_own_topic(direct, FOR_EVER_MS)
    assert "-secret" not in logged()


def test_call_may_come_before_the_change_in_kafka(cluster, store, logged):
    with Factory(store) as factory:
        admin = factory.admin(cluster.config())
        admin.set_sasl_credentials("alice", NEW)
        until(lambda: NOT_TAKEN in logged())
        cluster.passwords["alice"] = NEW
        kill_sidecar()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(admin)


def test_lent_password_waits_for_the_brokers(cluster, store, logged):
    with Factory(store, identity="sidecar") as factory:
        admin = factory.admin(cluster.config())
        cluster.stop_brokers()
        cluster.passwords["alice"] = NEW
        admin.set_sasl_credentials("alice", NEW)
        until(lambda: NOT_TAKEN in logged())
        cluster.start_brokers()
        until(lambda: cluster.shows_own_topic(admin))


def test_lent_password_outlasts_a_limit_on_logins(cluster, store, logged):
    with Factory(store, identity="sidecar") as factory:
        admin = factory.admin(cluster.config())
        cluster.passwords["alice"] = NEW
        with mock.patch.object(cluster.passwords, "get", side_effect=TooManyFailures("the broker checks no password")):
            cluster.restart_brokers()
            admin.set_sasl_credentials("alice", NEW)
            until(lambda: NOT_TAKEN in logged())
        until(lambda: cluster.shows_own_topic(admin))


def test_closed_logins_do_not_replace_a_lent_password(cluster, store, logged, monkeypatch):
    """The former password may be valid, and the new one may stand for another principal."""
    tried = []
    evaluate = sasl_server._PlainSaslServer.evaluate

    def close_former(server, token):
        tried.append(token.decode().rpartition("\0")[2])
        if tried[-1] != NEW:
            raise TooManyFailures("too many failed logins")
        return evaluate(server, token)

    with Factory(store, identity="sidecar") as factory:
        admin = factory.admin(cluster.config())
        cluster.stop_brokers()
        admin.set_sasl_credentials("alice", NEW)
        until(lambda: NOT_TAKEN in logged())
        with monkeypatch.context() as patch:
            patch.setattr(sasl_server._PlainSaslServer, "evaluate", close_former)
            cluster.start_brokers()
            with pytest.raises(KafkaException):
                admin.list_topics(timeout=SEVERAL_REVIEWS_S)
        assert set(tried) == {"alice-secret"}
        until(lambda: cluster.shows_own_topic(admin))
        # The factory's exit needs the sidecar's own logins, which may still be backing off.
        until(lambda: has_guarantee(store))


def assert_needs_another_call(cluster, admin):
    """The client has no Kafka until it passes the new password again."""
    with pytest.raises(KafkaException):
        admin.list_topics(timeout=SEVERAL_REVIEWS_S)
    admin.set_sasl_credentials("alice", NEW)
    until(lambda: cluster.shows_own_topic(admin))


def test_withdrawn_lent_password_is_not_tried(cluster, store, logged):
    with Factory(store, identity="sidecar") as factory:
        admin = factory.admin(cluster.config())
        cluster.stop_brokers()
        admin.set_sasl_credentials("alice", NEW)
        until(lambda: NOT_TAKEN in logged())
        admin.set_sasl_credentials("alice", "alice-secret")
        cluster.passwords["alice"] = NEW
        cluster.start_brokers()
        assert_needs_another_call(cluster, admin)


def test_lent_password_is_dropped_while_the_former_works(cluster, store, logged):
    """A password may stand for another principal, so the sidecar must not change to it at some later time."""
    with Factory(store, identity="sidecar") as factory:
        admin = factory.admin(cluster.config())
        admin.set_sasl_credentials("alice", NEW)
        until(lambda: NOT_TAKEN in logged())
        cluster.passwords["alice"] = NEW
        cluster.restart_brokers()
        assert_needs_another_call(cluster, admin)


def test_call_does_not_wait_for_the_sidecar(cluster, store, monkeypatch):
    monkeypatch.setattr("tidegate.child_sidecar.SHORT_WAIT_S", FOR_EVER_MS / 1000)
    with Factory(store) as factory:
        admin = factory.admin(cluster.config())
        (sidecar,) = sidecars()
        cluster.stop_brokers()
        cluster.passwords["alice"] = NEW
        os.kill(sidecar, signal.SIGSTOP)
        try:
            admin.set_sasl_credentials("alice", NEW)
        finally:
            os.kill(sidecar, signal.SIGCONT)
        cluster.start_brokers()
        until(lambda: cluster.shows_own_topic(admin))


@pytest.mark.parametrize("identity", ["client", "sidecar"])
def test_wrong_password_is_logged_once(cluster, store, identity, logged):
    with Factory(store, identity=identity) as factory:
        admin = factory.admin(cluster.config())
        producer = factory.producer(cluster.config())
        for _ in range(3):
            producer.set_sasl_credentials("alice", "wrong-secret")
            until(lambda: NOT_TAKEN in logged())
        cluster.restart_brokers()
        until(lambda: cluster.shows_own_topic(admin))
    assert logged().count(NOT_TAKEN) == 1
    assert "-secret" not in logged()


@pytest.mark.parametrize(
    ("has_own_login", "user", "password", "reason"),
    [
        (False, "root", "root-secret", "another user"),
        (False, "alice", "x" * 100_000, "cannot be sent"),
        (True, "alice", NEW, "security or command_config"),
    ],
    ids=["other user", "too long", "own login"],
)
def test_secret_that_is_not_offered_is_logged(cluster, store, logged, has_own_login, user, password, reason):
    login = security(cluster.authority.ca_file, "alice") if has_own_login else None
    with Factory(store, security=login) as factory:
        admin = factory.admin(cluster.config())
        admin.set_sasl_credentials("alice", "alice-secret")
        assert NOT_TAKEN not in logged()
        for _ in range(3):
            admin.set_sasl_credentials(user, password)
        assert logged().count(NOT_TAKEN) == 1
        assert reason in logged()
    assert password not in logged()


def test_rotation_of_another_user_does_not_concern_the_sidecar(cluster, store, logged):
    with Factory(store) as factory:
        factory.admin(cluster.config())
        factory.admin(cluster.config("bob")).set_sasl_credentials("bob", NEW)
        # This client waits until the sidecar has reviewed all offers.
        factory.admin(cluster.config(password="wrong-secret"))
    assert NOT_TAKEN not in logged()


def test_errors_and_patches_are_the_librarys(cluster, store):
    with Factory(store) as factory:
        producer = factory.producer(cluster.config())
        for arguments in [("alice",), ("alice", None), ("alice", b"bytes"), ("alice", "a\0b")]:
            with pytest.raises((TypeError, ValueError)) as direct:
                Producer({}).set_sasl_credentials(*arguments)
            with pytest.raises(direct.type) as raised:
                producer.set_sasl_credentials(*arguments)
            assert str(raised.value) == str(direct.value)
        admin = factory.admin(cluster.config())
        with mock.patch.object(AdminClient, "set_sasl_credentials") as patched:
            assert admin.set_sasl_credentials("alice", 5) is patched.return_value
        patched.assert_called_once_with("alice", 5)
