"""Brokers refuse a re-authentication as another principal, so the sidecar's connections move to a new socket."""

import asyncio
import json
import time
from concurrent.futures import Future
from dataclasses import replace

import pytest

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.issuer import encoded
from tests.support.simulated_time import in_simulated_time
from tests.support.waiting import until
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.simulated_sidecar import FETCH, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity, Ssl
from tidegate.config.tls import server_context
from tidegate.sidecar.net.brokers import sasl_session
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS, connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.credentials import secret_file
from tidegate.sidecar.net.credentials.access import Access


def jwt(**claims):
    return f"a.{encoded(json.dumps(claims).encode())}.c"


FIRST, RENEWED, OTHER = jwt(sub="a", exp=1, jti="x"), jwt(sub="a", exp=2, jti="y"), jwt(sub="b", exp=2)
TOKENS = {FIRST: "a", RENEWED: "a", OTHER: "b", "opaque": "c"}


class Session:
    def __init__(self, broker, connection, file):
        self.broker, self.connection, self.file, self.lost = broker, connection, file, []
        connection.on_lost = self.lost.append

    def renew(self, token):
        """Does what the timer would do."""
        self.file.write_text(token)
        self.connection._cancel_reauthentication()
        return asyncio.create_task(self.connection._reauthenticate())


@pytest.fixture(params=["SASL_PLAINTEXT", "SASL_SSL"])
async def session(request, tmp_path):
    (file := tmp_path / "token").write_text(FIRST)
    tls, trust = None, {}
    if request.param == "SASL_SSL":
        authority = Authority(tmp_path)
        tls, trust = (
            server_context(Ssl(cert_file=authority.sign("b").both_file), "none"),
            {"ca_file": authority.ca_file},
        )
    sasl = {"mechanism": "OAUTHBEARER", "token_file": file}
    access = Access(ClusterSecurity(protocol=request.param, ssl=trust, sasl=sasl))
    async with FakeCluster(1, tls=tls, sasl=FakeSasl(tokens=TOKENS, lifetime_ms=3_600_000)) as cluster:
        host, port = cluster.brokers[1].address
        connection = await connect(
            host, port, credentials=access, timeout_ms=60_000, frame_bytes_max=99_999, tls=access.tls(host)
        )
        yield Session(cluster.brokers[1], connection, file)
        connection.close()


async def test_only_another_principal_replaces_the_socket(session):
    """Each renewal opens one more socket, so the numbers say which renewal has opened the socket in use."""
    for token, socket in ((FIRST, 1), (RENEWED, 1), (OTHER, 4), (OTHER, 4), ("opaque", 6)):
        await session.renew(token)
        assert (await session.connection.call(ApiKey.METADATA, 12, NO_TOPICS))["brokers"]
        assert (session.broker.asked[-1].connection, session.lost) == (socket, [])
        assert not session.connection._reauthentication_timer.cancelled()


async def test_the_old_socket_sends_only_what_an_expired_session_may(session):
    """Kafka closes it at any other request, and the session of an idle client has often expired."""
    asked = session.broker.asked
    old, before = asked[0].connection, len(asked)
    await session.renew(OTHER)
    assert [each.api_key for each in asked[before:] if each.connection == old] == [ApiKey.SASL_HANDSHAKE]


async def test_requests_keep_their_order_across_the_move(session):
    connection, responses, release = session.connection, [], asyncio.Event()

    async def late(asked):
        await release.wait()
        return metadata(asked)

    metadata, session.broker.handlers[ApiKey.METADATA] = session.broker.handlers[ApiKey.METADATA], late
    connection.send(ApiKey.METADATA, 12, NO_TOPICS, lambda _: responses.append("before"))
    moving = session.renew(OTHER)
    await until(lambda: connection._queued_requests is not None)
    connection.send(ApiKey.METADATA, 12, NO_TOPICS, lambda _: responses.append("during"))
    release.set()
    await moving
    await until(lambda: len(responses) == 2)
    assert (responses, session.lost) == (["before", "during"], [])


async def test_the_loss_of_the_old_socket_is_not_hidden(session):
    """The broker may have restarted, and then the owner must discard its position."""
    connection, open_another = session.connection, session.connection.open_another

    async def with_a_restart(*arguments):
        found = await open_another(*arguments)
        connection._transport.write(b"\0\0\0\1?")  # The broker closes a connection that sends this.
        return found

    connection.open_another = with_a_restart
    await session.renew(OTHER)
    await until(lambda: session.lost)
    assert session.lost == ["closed"]


async def test_a_refused_token_ends_the_connection_only_at_the_end_of_its_session(session):
    await session.renew("wrong")
    assert (await session.connection.call(ApiKey.METADATA, 12, NO_TOPICS))["brokers"]
    session.connection.session = replace(session.connection.session, ends_s=time.monotonic())
    await session.renew("wrong")
    await until(lambda: session.lost)
    assert session.lost == ["login"]
    with pytest.raises(BrokerUnavailable, match="login failed"):
        session.connection.ensure_open()


def run_at_once(name, work):
    """Replaces a thread, for which simulated time would not wait."""
    done = Future()
    done.set_result(work())
    return done


@in_simulated_time
async def test_neither_readiness_nor_a_client_notices(network, tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(secret_file, "run_in_daemon_thread", run_at_once)
    (file := tmp_path / "token").write_text(FIRST)
    security = {"protocol": "SASL_PLAINTEXT", "sasl": {"mechanism": "OAUTHBEARER", "token_file": str(file)}}
    settings = {"listener": {"identity": "sidecar"}, "cluster": {"security": security}}
    sasl = FakeSasl(tokens=TOKENS, lifetime_ms=2000)
    async with simulated(network, broker_count=1, sasl=sasl, **settings) as sidecar:
        client = await sidecar.connect()
        probed = sidecar.app.driver.broker_pool.broker(1).probe_connection
        for token in (FIRST, OTHER, "opaque"):
            file.write_text(token)
            # Every session is renewed within its lifetime.
            for _ in range(10):
                await wait(0.2)
                assert await client.ask(FETCH) is not None
                assert probed.is_open
                assert sidecar.app.readiness().ready
            assert sidecar.brokers[1].asked_for(ApiKey.FETCH)[-1].principal == TOKENS[token]
            assert probed.session.credentials.token == token
        assert [record.message for record in caplog.records if record.levelname == "WARNING"] == []


async def test_an_old_socket_that_does_not_respond_ends_the_connection(session, monkeypatch):
    connection = session.connection
    session.broker.handlers[ApiKey.METADATA] = lambda _: asyncio.Event().wait()
    connection.send(ApiKey.METADATA, 12, NO_TOPICS, lambda _: None)
    move = sasl_session._move
    monkeypatch.setattr(sasl_session, "_move", lambda own, old, *new: move(own, replace(old, timeout_ms=1), *new))
    await session.renew(OTHER)
    await until(lambda: session.lost)
    assert session.lost == ["timeout"]
