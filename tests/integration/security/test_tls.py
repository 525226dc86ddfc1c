"""TLS and all SASL mechanisms of the sidecar on real Kafka, and three client families over TLS.

The reads are those of the plaintext tests: right after a write through another node, with a lagging broker.
"""

import asyncio
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from confluent_kafka import Consumer
from confluent_kafka.admin import AdminClient, NewTopic

from tests.integration.secured_clients import TIMEOUT_S, issue, round_trip
from tests.support import raw_topics
from tests.support.certificates import Authority, Identity
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin

pytestmark = [pytest.mark.kafka, pytest.mark.row("5.1"), pytest.mark.row("5.4")]

LAG_MS = 500
LIFETIME_S = 10
"""Token lifetime: short, so that the sidecar must re-authenticate during the test."""


@contextmanager
def issued(file: Path) -> Iterator[None]:
    """Keeps an unexpired token in the file while the context is open."""
    over = threading.Event()

    def issue_again() -> None:
        while not over.wait(1):
            issue(file, LIFETIME_S)

    issue(file, LIFETIME_S)
    issuing = threading.Thread(target=issue_again, name="issues tokens")
    issuing.start()
    try:
        yield
    finally:
        over.set()
        issuing.join()


@pytest.fixture
def own(tmp_path: Path) -> Identity:
    """The sidecar's certificate for clients, with its own CA."""
    return Authority(tmp_path).sign("sidecar")


def to_clients(own: Identity, **listener: Any) -> dict[str, Any]:
    files = {"cert_file": str(own.cert_file), "key_file": str(own.key_file)}
    return {"security": {"protocol": "SSL", "ssl": files}, **listener}


@contextmanager
def sidecar(bootstrap: str, security: dict[str, Any], listener: dict[str, Any]) -> Iterator[SidecarProcess]:
    with SidecarProcess(bootstrap, settings={"cluster": {"security": security}}, listener=listener) as process:
        yield process


def trusts(own: Identity, **config: Any) -> dict[str, Any]:
    """Returns the TLS settings of librdkafka."""
    ca_file = str(own.cert_file.parent / "authority.pem")
    return {"security.protocol": "SSL", "ssl.ca.location": ca_file, **config}


@pytest.mark.ci
def test_clients_without_credentials_use_a_cluster_with_mutual_tls(
    kafka: KafkaCluster, own: Identity, topic_name: str
) -> None:
    mine = kafka.authority.sign("tidegate")
    files = {"cert_file": str(mine.cert_file), "key_file": str(mine.key_file)}
    security = {"protocol": "SSL", "ssl": {"ca_file": str(kafka.authority.ca_file), **files}}
    kafka.lag(LAG_MS)
    with sidecar(kafka.tls_bootstrap, security, to_clients(own, identity="sidecar")) as process:
        round_trip(str(process.bootstrap), trusts(own), topic_name)
        admin = SidecarAdmin(process.admin)
        # The barrier has left no broker behind. So that a read is routed, one stays behind what the session reads.
        kafka.pause_feed()
        routed = admin.metric("tidegate_requests_total", decision="route")

        def is_routed() -> bool:
            for node_id in (1, kafka.lagging_broker):
                AdminClient(trusts(own) | {"bootstrap.servers": str(process.nodes[node_id])}).list_topics(
                    timeout=TIMEOUT_S
                )
            return admin.metric("tidegate_requests_total", decision="route") > routed

        admin.wait_until(is_routed, "no read goes to another broker")
        kafka.lag(0)
        # CN=tidegate may describe the quorum.
        admin.wait_until(lambda: admin.get("/readyz")[1]["guarantee"] == "full", "the guarantee is not full")


@pytest.mark.ci
def test_sasl_over_tls_on_both_sides(kafka: KafkaCluster, own: Identity, tmp_path: Path, topic_name: str) -> None:
    """The sidecar uses tokens that expire, clients passwords that it repeats at other brokers."""
    file = tmp_path / "token"
    security = {
        "protocol": "SASL_SSL",
        "ssl": {"ca_file": str(kafka.authority.ca_file)},
        "sasl": {"mechanism": "OAUTHBEARER", "token_file": str(file)},
    }
    as_alice = {"sasl.mechanism": "PLAIN", "sasl.username": "alice", "sasl.password": "alice-secret"}
    with ExitStack() as stack:
        with issued(file):
            process = stack.enter_context(sidecar(kafka.sasl_tls_bootstrap, security, to_clients(own)))
        ready_s = time.monotonic()
        issue(file, 3600)
        round_trip(str(process.bootstrap), trusts(own, **as_alice, **{"security.protocol": "SASL_SSL"}), topic_name)
        admin = SidecarAdmin(process.admin)
        time.sleep(max(0.0, ready_s + LIFETIME_S + 1 - time.monotonic()))
        ended = {
            cause: admin.metric("tidegate_connections_closed_total", side="broker", cause=cause)
            for cause in ("closed", "login")
        }
        assert ended == {"closed": 0, "login": 0}, "the probes re-authenticated in time"
        admin.wait_until(lambda: {row["state"] for row in admin.rows("/brokers")} == {"up"}, "a broker is down")


@pytest.mark.nightly
def test_an_idle_consumer_outlives_the_tokens_of_the_sidecar(kafka: KafkaCluster, tmp_path: Path, topic_name: str):
    """It always has a fetch in flight. Kafka closes a connection at the first request after its token has expired."""
    file = tmp_path / "token"
    security = {
        "protocol": "SASL_SSL",
        "ssl": {"ca_file": str(kafka.authority.ca_file)},
        "sasl": {"mechanism": "OAUTHBEARER", "token_file": str(file)},
    }
    raw_topics.create(kafka.brokers[1], topic_name, [1, 2, 3])
    with issued(file), sidecar(kafka.sasl_tls_bootstrap, security, {"identity": "sidecar"}) as process:
        admin = SidecarAdmin(process.admin)
        consumer = Consumer({"bootstrap.servers": str(process.bootstrap), "group.id": topic_name})
        consumer.subscribe([topic_name])
        end_s = time.monotonic() + 2.5 * LIFETIME_S
        while time.monotonic() < end_s:
            assert consumer.poll(1) is None
        closed = admin.metric("tidegate_connections_closed_total", side="client", cause="broker_closed")
        fetches = admin.metric("tidegate_requests_total", api="Fetch")
        consumer.close()
    assert (closed, fetches > 0) == (0, True)


async def test_aiokafka_over_tls(kafka: KafkaCluster, own: Identity, topic_name: str) -> None:
    from tidegate.config.sidecar import Ssl
    from tidegate.config.tls import client_context

    context = client_context(Ssl(ca_file=own.cert_file.parent / "authority.pem"))
    with SidecarProcess(kafka.bootstrap, listener=to_clients(own)) as process:
        common: dict[str, Any] = {
            "bootstrap_servers": str(process.bootstrap),
            "security_protocol": "SSL",
            "ssl_context": context,
        }
        created = AdminClient({"bootstrap.servers": kafka.bootstrap})
        created.create_topics([NewTopic(topic_name, num_partitions=1, replication_factor=3)])[topic_name].result()
        async with AIOKafkaProducer(**common, acks="all") as producer:
            await asyncio.gather(*[producer.send_and_wait(topic_name, b"%d" % number) for number in range(10)])
        async with AIOKafkaConsumer(topic_name, **common, auto_offset_reset="earliest") as consumer:
            async with asyncio.timeout(TIMEOUT_S):
                assert sorted([(await consumer.getone()).value for _ in range(10)]) == [b"%d" % n for n in range(10)]


def test_java_console_tools_over_tls(kafka: KafkaCluster, own: Identity, tmp_path: Path, topic_name: str) -> None:
    settings = tmp_path / "client.properties"
    authority = own.cert_file.parent / "authority.pem"
    settings.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={authority}\n")
    with SidecarProcess(kafka.bootstrap, listener=to_clients(own)) as process:
        made = kafka.tool(
            "org.apache.kafka.tools.TopicCommand",
            *("--bootstrap-server", str(process.bootstrap), "--command-config", str(settings)),
            *("--create", "--topic", topic_name),
        )
        assert made.stdout.strip() == f"Created topic {topic_name}.", made.stderr
