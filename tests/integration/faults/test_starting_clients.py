"""Producers start beside a running application while a broker of real Kafka is sick, but responds.

They log in with SCRAM over TLS as another user than the sidecar's. So the sidecar cannot route their reads, and only
its choice of their broker helps.
"""

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.support import raw_topics
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.kafka

TOPICS = {"led-by-1": [1, 2], "led-by-2": [2, 1]}
STARTS = 7
DELIVERY_MS = 20_000
"""A start at the stuck broker takes a wait of 3 s and a retry; this leaves time for several."""


@pytest.fixture(scope="module")
def cluster():
    SLOT.close()
    scram = {
        "listener.name.sasltls.sasl.enabled.mechanisms": "SCRAM-SHA-512",
        "listener.name.sasltls.scram-sha-512.sasl.jaas.config": (
            "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        ),
    }
    with KafkaCluster(controllers=1, node_overrides=dict.fromkeys((1, 2, 3), scram)) as kafka:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        for name in ("alice", "bob"):
            user = UserScramCredentialUpsertion(name, info, f"{name}-secret".encode())
            admin.alter_user_scram_credentials([user])[name].result(PATIENCE_S)
        del admin
        for topic, replicas in TOPICS.items():
            raw_topics.create(kafka.brokers[1], topic, replicas)
        kafka.wait_caught_up(effective=True)
        yield kafka


def delivers(producer):
    errors = []
    for topic in TOPICS:
        producer.produce(topic, b"record", on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors == [None] * len(TOPICS)


@pytest.mark.parametrize("fault", ["stuck", "fenced"])
def test_new_clients_get_through(cluster, tmp_path, fault):
    ca_file = str(cluster.authority.ca_file)
    (password := tmp_path / "password").write_text("alice-secret")
    sasl = {"mechanism": "SCRAM-SHA-512", "username": "alice", "password_file": str(password)}
    settings = {"cluster": {"security": {"protocol": "SASL_SSL", "sasl": sasl, "ssl": {"ca_file": ca_file}}}}
    login = {
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": "bob",
        "sasl.password": "bob-secret",
        "message.timeout.ms": DELIVERY_MS,
        "log_level": 0,
    }
    with SidecarProcess(cluster.sasl_tls_bootstrap, settings=settings) as sidecar:
        tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": ca_file}
        direct = login | tls | {"bootstrap.servers": cluster.sasl_tls_bootstrap}
        through = login | {"security.protocol": "SASL_PLAINTEXT", "bootstrap.servers": str(sidecar.bootstrap)}
        application = Producer(through)
        assert delivers(application)
        admin = SidecarAdmin(sidecar.admin)
        try:
            if fault == "fenced":
                cluster.cut((3, controller_id) for controller_id in cluster.controllers)
                admin.wait_until(lambda: admin.broker(3)["state"] == "fenced", "broker 3 is not fenced")
            else:
                cluster.pause_feed()
                stuck_at = cluster.image_offset(3)
                cluster.wait_until(lambda: cluster.image_offset(1) > stuck_at + 3, "the log does not grow")
            # The application sees newer metadata than the sick broker has, so its session requires that metadata.
            application.list_topics(timeout=PATIENCE_S)
            for start in range(STARTS):
                assert delivers(Producer(direct)), start
                assert delivers(Producer(through)), (start, sidecar.log_tail())
        finally:
            cluster.heal()
