"""New clients of librdkafka log in with SCRAM while one broker of real Kafka is steadily late, and nobody writes.

librdkafka leaves its bootstrap server for any listed broker, so about a third of the clients read at the late broker.
"""

import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.sidecar import SidecarProcess
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.kafka

CLIENTS = 24
MECHANISM = "SCRAM-SHA-512"
OWN_USER = "app=1,eu"
"""Both sides have to escape this name."""
OTHER_USER = "bob"


@pytest.fixture(scope="module")
def cluster():
    SLOT.close()
    patient = {"controller.quorum.fetch.timeout.ms": 20_000, "controller.quorum.request.timeout.ms": 20_000}
    with KafkaCluster(controllers=1, node_overrides={3: patient}) as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        for user in (OWN_USER, OTHER_USER):
            upsertion = UserScramCredentialUpsertion(user, info, b"secret")
            admin.alter_user_scram_credentials([upsertion])[user].result(PATIENCE_S)
        del admin
        kafka.wait_caught_up(effective=True)
        yield kafka


def client_of(bootstrap, user):
    login = {"sasl.mechanism": MECHANISM, "sasl.username": user, "sasl.password": "secret"}
    return AdminClient({"bootstrap.servers": bootstrap, "security.protocol": "SASL_PLAINTEXT", "log_level": 0} | login)


def lists_topics(client):
    try:
        return bool(client.list_topics(timeout=10).brokers)
    except KafkaException:
        return False


def failed_clients(bootstrap, user, calls):
    """Returns how many new clients fail to list the topics, first once and then with so many calls at a time."""

    def fails(_number):
        client = client_of(bootstrap, user)
        with ThreadPoolExecutor(calls) as threads:
            return not (lists_topics(client) and all(threads.map(lists_topics, [client] * calls)))

    with ThreadPoolExecutor(8) as threads:
        return sum(threads.map(fails, range(CLIENTS)))


@contextlib.contextmanager
def application(bootstrap):
    """Keeps the session moving. Each read has a new client, so that most reads are at prompt brokers."""
    is_over = threading.Event()

    def read():
        while not is_over.wait(0.2):
            lists_topics(client_of(bootstrap, OWN_USER))

    with ThreadPoolExecutor() as threads:
        for _ in range(3):
            threads.submit(read)
        try:
            yield
        finally:
            is_over.set()


@pytest.mark.parametrize(("user", "lag_ms", "calls"), [(OWN_USER, 5000, 1), (OTHER_USER, 700, 8)])
def test_new_clients_list_topics(cluster, tmp_path, user, lag_ms, calls):
    (password := tmp_path / "password").write_text("secret")
    sasl = {"mechanism": MECHANISM, "username": OWN_USER, "password_file": str(password)}
    settings = {"cluster": {"security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}}}
    cluster.lag(0)
    cluster.wait_caught_up()
    with SidecarProcess(cluster.sasl_bootstrap, settings=settings) as sidecar, application(str(sidecar.bootstrap)):
        cluster.lag(lag_ms)
        cluster.wait_until(lambda: cluster.image_offset(1) > cluster.image_offset(3), "broker 3 is not late")
        assert failed_clients(cluster.sasl_bootstrap, user, calls) == 0
        assert failed_clients(str(sidecar.bootstrap), user, calls) == 0
        assert "request failed" not in sidecar.log_tail()
