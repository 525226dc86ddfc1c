"""A cluster with SASL_SSL as a long-running service meets it: with outages, rotations, and a count of logins."""

import os
import signal
import ssl
import time
import uuid
from collections import Counter

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.backend import BackendThread
from tests.support.certificates import Authority
from tests.support.factory_clients import sidecars
from tests.support.factory_options import sasl_ssl
from tests.support.waiting import PATIENCE_S
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.net.listener.security import Security

LAG_MS = 300
FOR_EVER_MS = 3_600_000


class Passwords(dict):
    """Counts the logins with PLAIN, by user."""

    def __init__(self, **passwords):
        super().__init__(passwords)
        self.logins = Counter()

    def get(self, user):
        self.logins[user] += 1
        return super().get(user)


class ServiceCluster(BackendThread):
    """alice and root may do everything, and bob nothing."""

    def __init__(self, folder):
        self.authority = Authority(folder)
        self.passwords = Passwords(alice="alice-secret", bob="bob-secret", root="root-secret")
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(self.authority.sign("broker").both_file)
        authorizer = AuthorizerSettings(super_users=frozenset({"User:alice", "User:root"}))
        security = Security(protocol="SASL_SSL", tls=tls, passwords=self.passwords, authorizer=authorizer)
        super().__init__(embedded(controllers=1, security=security))

    def config(self, user="alice", password=None, library="confluent-kafka"):
        return sasl_ssl(library, self.bootstrap, self.authority.ca_file, user, password)

    def stop_brokers(self):
        self.lag(0)
        for broker in self._backend.brokers.values():
            self.wait(broker.stop)

    def start_brokers(self):
        for node_id in self._backend.brokers:
            self.wait(lambda node_id=node_id: self._backend.start_broker(node_id))

    def restart_brokers(self):
        """Ends all sessions, so that everybody has to log in again."""
        self.stop_brokers()
        self.start_brokers()

    def shows_own_topic(self, admin, lag_ms=LAG_MS):
        """Returns whether a client sees the topic that it has just created, although all brokers are late."""
        name = uuid.uuid4().hex
        admin.list_topics(timeout=PATIENCE_S)
        self.lag(lag_ms)
        try:
            admin.create_topics([NewTopic(name, 1)])[name].result(PATIENCE_S)
            return name in admin.list_topics(timeout=PATIENCE_S).topics
        except KafkaException:
            return False
        finally:
            self.lag(0)

    def is_stale_directly(self, config):
        return not self.shows_own_topic(AdminClient(config), FOR_EVER_MS)


def until(holds):
    """Waits until the condition is true."""
    deadline_s = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline_s
        time.sleep(0.05)


def has_guarantee(store):
    """Returns whether the store's sidecar has logged in, and has a confirmed head."""
    try:
        return store.read() is not None
    except (ConnectionError, TimeoutError):
        return False


def kill_sidecar(parent=None):
    """Kills the only sidecar of a process; returns when its replacement has been started."""
    (killed,) = sidecars(parent)
    os.kill(killed, signal.SIGKILL)
    until(lambda: sidecars(parent) not in ([], [killed]))
