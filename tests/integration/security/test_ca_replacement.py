"""The guide's configuration for Strimzi serves clients through each step of a replacement of the cluster CA's key.

The steps are those of Strimzi's `InternalCa` and `CaReconciler`. Direct clients trust both CAs from the start.
"""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
import yaml
from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.support.certificates import Authority
from tests.support.change_then_use import TIMEOUT_S, results, send_record
from tests.support.kafka import KafkaCluster
from tests.support.mounted_secret import mount
from tests.support.recipes import ROOT, blocks
from tests.support.sidecar import SidecarProcess

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

FORMER_CA = "ca-2027-01-31T08-00-00Z.crt"
RECORD_INTERVAL_S = 0.05


@contextmanager
def running_producer(settings, topic):
    """Produces until the block ends; the topic must then have each record once, and in order."""
    ended = threading.Event()
    sent = []

    def produce(producer):
        while not ended.wait(RECORD_INTERVAL_S):
            sent.append(str(len(sent)).encode())
            send_record(producer, topic, sent[-1])

    producer = Producer({**settings, "enable.idempotence": True})
    sent.append(b"first")
    send_record(producer, topic, sent[0])
    with ThreadPoolExecutor() as pool:
        producing = pool.submit(produce, producer)
        try:
            yield
        finally:
            ended.set()
        producing.result()
    assert send_record(producer, topic, b"last") == len(sent)
    with closing(Consumer({**settings, "group.id": topic, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        assert [record.value() for record in consumer.consume(len(sent), TIMEOUT_S)] == sent


def sidecar_of_the_guide(kafka, folder):
    (example,) = blocks("yaml", ROOT / "docs/security.md", "Strimzi")
    written = yaml.safe_load(example.replace("/etc/tidegate", str(folder)))
    settings = {"cluster": {"security": written["cluster"]["security"]}}
    return SidecarProcess(kafka.tls_bootstrap, settings=settings, listener=written["listeners"][0])


def test_clients_outlive_the_replacement(tmp_path):
    former, new, clients = (Authority(tmp_path, name) for name in ("former", "new", "clients"))
    user = clients.sign("tidegate")
    of_user = {"user.crt": user.cert_file, "user.key": user.key_file}
    folder = tmp_path / "mounted"
    mount(folder, {"ca.crt": former.ca_file, **of_user})
    key_store = shutil.copy(former.sign("former-broker").both_file, tmp_path / "key-store.pem")
    overrides = {
        "ssl.keystore.location": str(key_store),
        "ssl.truststore.location": str(clients.ca_file),
        "listener.name.tls.ssl.client.auth": "required",
        "min.insync.replicas": 1,
    }
    with (
        KafkaCluster(controllers=1, brokers=2, overrides=overrides) as kafka,
        sidecar_of_the_guide(kafka, folder) as sidecar,
    ):
        through = {"bootstrap.servers": str(sidecar.bootstrap), "log_level": 0}
        direct = through | {
            "bootstrap.servers": kafka.tls_bootstrap,
            "security.protocol": "SSL",
            "ssl.ca.pem": former.ca_file.read_text() + new.ca_file.read_text(),
            "ssl.certificate.location": str(user.cert_file),
            "ssl.key.location": str(user.key_file),
        }
        admin = AdminClient(through)
        topics = [NewTopic(name, 1, 2) for name in ("direct", "through")]
        results(admin.create_topics([*topics, NewTopic("each-broker", 2, replica_assignment=[[1], [2]])]))

        def start_new_clients():
            for settings in (direct, through):
                producer = Producer(settings)
                for partition in range(2):
                    send_record(producer, "each-broker", b"new", partition)

        def update_secret(authorities):
            start = len(sidecar.log)
            mount(folder, authorities | of_user)
            sidecar.wait_for_line("reloaded", start=start)
            start_new_clients()

        def restart_brokers():
            for node_id in kafka.brokers:
                kafka.shut_down(node_id)
                kafka.heal()
                start_new_clients()

        with running_producer(direct, "direct"), running_producer(through, "through"):
            update_secret({"ca.crt": new.ca_file, FORMER_CA: former.ca_file})
            # Strimzi's first rolling restart only makes the brokers trust each other's future certificates.
            restart_brokers()
            shutil.copy(new.sign("new-broker").both_file, key_store)
            restart_brokers()
            update_secret({"ca.crt": new.ca_file})
        assert [line for line in sidecar.log if "ERROR" in line] == []
