"""TLS between clients, sidecar and brokers: who is accepted, who is trusted, and which errors are explained."""

import asyncio
import contextlib
import logging
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from tests.support.address import Address
from tests.support.certificates import Authority, Identity
from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import ServingSidecar, serving
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.security.secured import secured, to_cluster, trusting
from tidegate.codec.api_keys import ApiKey
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import ClusterSecurity, Ssl
from tidegate.config.tls import client_context, server_context
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.broker_connection import connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.clients import acceptor
from tidegate.sidecar.net.credentials.access import ClientTls
from tidegate.sidecar.survey import surveying

METADATA = (ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})
TIMEOUT_MS = 10_000

pytestmark = [pytest.mark.ci, pytest.mark.row("5.1")]


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


@pytest.fixture
def own(authority: Authority) -> Identity:
    """The certificate of the sidecar."""
    return authority.sign("sidecar")


@contextlib.asynccontextmanager
async def brokers(context: ssl.SSLContext | None = None) -> AsyncIterator[tuple[FakeCluster, str]]:
    async with FakeCluster(2, tls=context) as cluster:
        yield cluster, ",".join(str(broker.address) for broker in cluster.brokers.values())


async def ask(sidecar: ServingSidecar, context: ssl.SSLContext | None, node_id: int = 1) -> dict[str, Any]:
    async with await StateClient.open(sidecar.nodes[node_id], context) as client:
        return (await client.ask(*METADATA)).body


async def test_clients_use_tls_on_a_tls_listener(authority: Authority, own: Identity) -> None:
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own)) as sidecar:
        response = await ask(sidecar, trusting(authority))
        assert {broker["port"] for broker in response["brokers"]} == {
            address.port for address in sidecar.nodes.values()
        }
        counters = sidecar.app.driver.counters
        await until(lambda: not counters.client_connections)
        assert dict(counters.closed)["client", "client_closed"] == 1


async def test_many_requests_and_large_ones_pass_over_tls(authority: Authority, own: Identity) -> None:
    body = {"topics": [{"name": "t" * 200} for _ in range(500)], "allow_auto_topic_creation": False}
    async with brokers(server_context(_files(own), "none")) as (cluster, bootstrap):
        plain = {"level": "eventual"}
        sidecar_at = serving(bootstrap, listener=secured(own), cluster=to_cluster(authority), consistency=plain)
        async with sidecar_at as sidecar, await StateClient.open(sidecar.nodes[1], trusting(authority)) as client:
            for _ in range(20):
                await client.send(ApiKey.METADATA, 12, body)
            for _ in range(20):
                assert (await client.receive()).body["cluster_id"] == "fake"
        sent = [request.body for broker in cluster.brokers.values() for request in broker.asked_for(ApiKey.METADATA)]
        assert sum(found is not None and len(found["topics"]) == 500 for found in sent) == 20


def _files(identity: Identity) -> Ssl:
    return Ssl(cert_file=identity.cert_file, key_file=identity.key_file)


async def test_a_client_without_a_required_certificate_is_explained(
    authority: Authority, own: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    listener = secured(own, client_auth="required", ca_file=authority.ca_file)
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=listener) as sidecar:
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await ask(sidecar, trusting(authority))
        stranger = Authority(own.cert_file.parent, "stranger")
        with pytest.raises((OSError, asyncio.IncompleteReadError)):
            await ask(sidecar, trusting(authority, stranger.sign("mallory")))
        assert (await ask(sidecar, trusting(authority, authority.sign("app"))))["cluster_id"] == "fake"
        assert sidecar.app.driver.counters.closed["client", "tls"] == 2
    assert "the client sent no certificate, which client_auth requires: configure one" in caplog.text
    assert "the client's certificate is not trusted: " in caplog.text


async def test_only_allowed_certificates_are_accepted(
    authority: Authority, own: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    spiffe = "spiffe://acme/billing"
    listener = secured(own, client_auth="required", ca_file=authority.ca_file, allowed_clients=["app", spiffe])
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=listener) as sidecar:
        for allowed in (authority.sign("app"), authority.sign("x", uris=[spiffe])):
            assert (await ask(sidecar, trusting(authority, allowed)))["cluster_id"] == "fake"
        for other in (authority.sign("mallory", uris=["spiffe://acme/mallory"]), authority.sign(spiffe)):
            with pytest.raises((OSError, asyncio.IncompleteReadError)):
                await ask(sidecar, trusting(authority, other))
        await until(lambda: sidecar.app.driver.counters.closed["client", "tls"] == 2)
    assert "its certificate (mallory, spiffe://acme/mallory) is not in allowed_clients" in caplog.text


@pytest.mark.logs("the client does not trust the listener's certificate")
async def test_a_client_that_distrusts_the_certificate_is_explained(
    authority: Authority, own: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    stranger = Authority(own.cert_file.parent, "stranger")
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own)) as sidecar:
        with pytest.raises(ssl.SSLCertVerificationError):
            await asyncio.to_thread(_shake_hands, sidecar.nodes[1], trusting(stranger))
        await until(lambda: sidecar.app.driver.counters.closed["client", "tls"] == 1)
    assert "the client does not trust the listener's certificate (TLSV1_ALERT_UNKNOWN_CA)" in caplog.text


def _shake_hands(address: Address, context: ssl.SSLContext) -> None:
    """Uses a blocking client, which reports why it disconnects."""
    with socket.create_connection(address) as plain, context.wrap_socket(plain, server_hostname=address.host):
        pass


@pytest.mark.row("5.6")
@pytest.mark.parametrize(
    ("first_bytes", "cause", "words"),
    [
        pytest.param(
            b"\0\0\0\x0c\0\x12\0\x03\0\0\0\1\xff\xff\0\0",
            "plain",
            "the client does not use TLS: set its security.protocol",
            marks=pytest.mark.logs("the client does not use TLS"),
        ),
        (b"GET / HTTP/1.1\r\n\r\n", "http", "HTTP request on a Kafka port"),
    ],
)
async def test_plain_bytes_on_a_tls_listener_are_recognised(
    own: Identity, caplog: pytest.LogCaptureFixture, first_bytes: bytes, cause: str, words: str
) -> None:
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own)) as sidecar:
        for _ in range(3):
            reader, writer = await asyncio.open_connection(*sidecar.nodes[1])
            writer.write(first_bytes)
            with contextlib.suppress(ConnectionError):
                async with asyncio.timeout(PATIENCE_S):
                    await reader.read()
            writer.close()
        counters = sidecar.app.driver.counters
        await until(lambda: counters.closed["client", cause] == 3)
        assert counters.opened["client"] == 3
    line, number = (record.message for record in caplog.records if "connection from" in record.message)
    assert number.endswith("(2 more in the last minute)")
    assert words in line, "the same of the same host within a minute is only counted"


@pytest.mark.row("6.5")
async def test_a_handshake_that_does_not_end_is_ended(
    own: Identity, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acceptor, "HANDSHAKE_TIMEOUT_S", 0.2)
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own)) as sidecar:
        reader, writer = await asyncio.open_connection(*sidecar.nodes[1])
        with contextlib.suppress(ConnectionError):
            async with asyncio.timeout(PATIENCE_S):
                assert await reader.read() == b""
        writer.close()
        await until(lambda: sidecar.app.driver.counters.closed["client", "tls"] == 1)
    assert "the TLS handshake took longer than 0.2 s" in caplog.text


async def test_handshakes_under_way_count_as_connections(own: Identity) -> None:
    limits = {"connections": 2, "drain_timeout_ms": 0}
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own), limits=limits) as sidecar:
        halves = [await asyncio.open_connection(*sidecar.nodes[1]) for _ in range(3)]
        await until(lambda: sidecar.app.driver.counters.closed["client", "too_many_connections"] == 1)
        for _, writer in halves:
            writer.close()


async def test_a_single_host_cannot_take_all_handshakes(own: Identity) -> None:
    limits = {"connections": 10, "drain_timeout_ms": 0}
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own), limits=limits) as sidecar:
        halves = [await asyncio.open_connection(*sidecar.nodes[1]) for _ in range(10)]
        await until(lambda: sidecar.app.driver.counters.closed["client", "too_many_connections"] == 1)
        for _, writer in halves:
            writer.close()


async def test_all_broker_connections_use_tls(authority: Authority, own: Identity) -> None:
    context = server_context(_files(own), "none")
    async with brokers(context) as (_, bootstrap), serving(bootstrap, cluster=to_cluster(authority)) as sidecar:
        assert (await ask(sidecar, None))["cluster_id"] == "fake"
        await until(lambda: sidecar.app.readiness().guarantee == "full")


@pytest.mark.row("5.4")
async def test_brokers_get_the_sidecars_client_certificate(authority: Authority, own: Identity) -> None:
    files = Ssl(ca_file=authority.ca_file, cert_file=own.cert_file, key_file=own.key_file)
    mutual = {"listener": {"identity": "sidecar"}, "cluster": to_cluster(authority, own)}
    async with brokers(server_context(files, "required")) as (_, bootstrap), serving(bootstrap, **mutual) as sidecar:
        assert (await ask(sidecar, None))["cluster_id"] == "fake"


async def test_tidegate_lag_uses_tls_too(authority: Authority, own: Identity) -> None:
    security = ClusterSecurity.model_validate(to_cluster(authority)["security"])
    async with brokers(server_context(_files(own), "none")) as (cluster, _):
        servers = [HostPort(*broker.address) for broker in cluster.brokers.values()]
        async with surveying(servers, security) as surveyor:
            survey = await surveyor.survey()
    assert survey.answered
    assert [route.offset for route in survey.brokers] == [100, 100]


async def test_the_dialled_name_is_sent_and_verified(authority: Authority, tmp_path: Path) -> None:
    named = authority.sign("broker", ips=(), names=["localhost"])
    context, names = server_context(_files(named), "none"), []

    def note(_: ssl.SSLObject, name: str | None, __: ssl.SSLContext) -> None:
        names.append(name)

    context.sni_callback = note
    async with FakeCluster(1, tls=context) as cluster:
        cluster.host = "localhost"
        port = cluster.brokers[1].address.port
        async with serving(f"localhost:{port}", cluster=to_cluster(authority)) as sidecar:
            assert (await ask(sidecar, None))["cluster_id"] == "fake"
        assert set(names) == {"localhost"}
        tls = ClientTls(context=client_context(Ssl(ca_file=authority.ca_file)), server_hostname="127.0.0.1")
        assert "the certificate is not for 127.0.0.1" in await refusal(port, tls)
        lax = client_context(Ssl(ca_file=authority.ca_file, verify_hostname=False))
        connection = await connect(
            "127.0.0.1",
            port,
            tls=ClientTls(context=lax, server_hostname="127.0.0.1"),
            credentials=None,
            timeout_ms=TIMEOUT_MS,
            frame_bytes_max=1 << 20,
        )
        connection.close()


async def refusal(port: int, tls: ClientTls | None) -> str:
    with pytest.raises(BrokerUnavailable) as caught:
        await connect("127.0.0.1", port, tls=tls, credentials=None, timeout_ms=TIMEOUT_MS, frame_bytes_max=1 << 20)
    assert caught.value.cause in ("tls", "closed")
    return str(caught.value)


async def test_advice_for_a_certificate_with_the_subject_of_its_ca_works(authority: Authority) -> None:
    namesake = authority.sign_namesake()
    async with brokers(server_context(_files(namesake), "none")) as (cluster, _):
        port = cluster.brokers[1].address.port
        message = await refusal(port, ClientTls(context=trusting(authority), server_hostname="127.0.0.1"))
        assert "add this certificate itself" in message
        assert message.endswith("to cluster.security.ssl.ca_file")
        both = namesake.cert_file.with_name("trusted.pem")
        both.write_text(authority.ca_file.read_text() + namesake.cert_file.read_text())
        tls = ClientTls(context=client_context(Ssl(ca_file=both)), server_hostname="127.0.0.1")
        connection = await connect(
            "127.0.0.1", port, tls=tls, credentials=None, timeout_ms=TIMEOUT_MS, frame_bytes_max=1 << 20
        )
        connection.close()


@pytest.mark.row("5.6")
async def test_tls_errors_of_a_broker_are_explained(authority: Authority, own: Identity) -> None:
    tls = ClientTls(context=trusting(authority), server_hostname="127.0.0.1")
    async with brokers() as (cluster, _):
        assert "set cluster.security.protocol to PLAINTEXT" in await refusal(cluster.brokers[1].address.port, tls)
    stranger = Authority(own.cert_file.parent, "stranger")
    async with brokers(server_context(_files(stranger.sign("broker")), "none")) as (cluster, _):
        message = await refusal(cluster.brokers[1].address.port, tls)
        assert message.startswith("the certificate is not trusted: ")
        assert message.endswith("add the certificate of its CA to cluster.security.ssl.ca_file")
    files = Ssl(ca_file=authority.ca_file, cert_file=own.cert_file, key_file=own.key_file)
    with demanding(server_context(files, "required")) as port:
        assert await refusal(port, tls) == (
            "the broker rejected the client certificate (TLSV13_ALERT_CERTIFICATE_REQUIRED); "
            "check cluster.security.ssl.cert_file"
        )
    async with brokers(server_context(files, "required")) as (cluster, _):
        assert (await refusal(cluster.brokers[1].address.port, tls)).endswith("check cluster.security.ssl.cert_file")


@contextlib.contextmanager
def demanding(context: ssl.SSLContext) -> Iterator[int]:
    """Runs a blocking server for one connection; its TLS alert reports the reason, as Kafka's does."""
    with socket.create_server(("127.0.0.1", 0)) as server:

        def serve() -> None:
            connection, _ = server.accept()
            with connection, contextlib.suppress(OSError):
                context.wrap_socket(connection, server_side=True).recv(1)

        thread = threading.Thread(target=serve)
        thread.start()
        yield int(server.getsockname()[1])
        thread.join()


async def test_a_start_with_a_bad_file_is_refused(own: Identity) -> None:
    own.key_file.write_text("no key")
    listener: Mapping[str, Any] = secured(own)
    with pytest.raises(ConfigError) as caught:
        async with serving("127.0.0.1:9", listener=listener):
            pass
    assert (
        str(caught.value)
        == f"{own.key_file}: holds no private key in PEM (a block with PRIVATE KEY), DER, PKCS12 or JKS"
    )


async def test_nothing_unexpected_is_logged(
    authority: Authority, own: Identity, caplog: pytest.LogCaptureFixture
) -> None:
    """Neither a client that disconnects during the handshake nor a shutdown is an internal error."""
    async with brokers() as (_, bootstrap), serving(bootstrap, listener=secured(own)) as sidecar:
        counters = sidecar.app.driver.counters
        _, gone = await asyncio.open_connection(*sidecar.nodes[1])
        gone.close()
        _, half = await asyncio.open_connection(*sidecar.nodes[1])
        client = await StateClient.open(sidecar.nodes[1], trusting(authority))
        await until(lambda: counters.client_connections == 1 and counters.closed["client", "client_reset"] == 1)
    half.close()
    await client.close()
    assert [record for record in caplog.records if record.levelno >= logging.ERROR] == []
    assert counters.client_connections == 0
    assert counters.internal_errors == 0
