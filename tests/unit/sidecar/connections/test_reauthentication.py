"""With `identity: sidecar`, a client does not notice that the session of its upstream connection expires."""

import asyncio
import struct
from types import SimpleNamespace

import pytest

from tests.support.fake_broker import FakeCluster, HangUp
from tests.support.fake_login import FakeSasl
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.brokers import sasl_session


@pytest.fixture
async def at(tmp_path, monkeypatch):
    """A client whose session lasts 20 ms."""
    monkeypatch.setattr(sasl_session, "_RENEW_AFTER_S_MIN", 0.0)
    (tmp_path / "password").write_text("secret")
    login = {"mechanism": "PLAIN", "username": "tidegate", "password_file": str(tmp_path / "password")}
    section = {"security": {"protocol": "SASL_PLAINTEXT", "sasl": login}}
    async with (
        FakeCluster(1, sasl=FakeSasl(passwords={"tidegate": "secret"}, enforces_lifetime=False)) as cluster,
        serving(
            str(cluster.brokers[1].address), consistency=PATIENT, listener={"identity": "sidecar"}, cluster=section
        ) as sidecar,
    ):
        broker = cluster.brokers[1]
        broker.handlers[ApiKey.FETCH] = lambda ask: {}
        broker.handlers[ApiKey.PRODUCE] = lambda ask: None
        cluster.sasl.lifetime_ms = 20
        async with await RawConnection.open(sidecar.nodes[1]) as client:
            await client.send_bytes(fetch(0))
            await client.receive_frame()
            (inside,) = sidecar.app.driver.clients
            number = broker.asked_for(ApiKey.FETCH)[0].connection

            def asked(api_key):
                return [ask for ask in broker.asked_for(api_key) if ask.connection == number]

            yield SimpleNamespace(sasl=cluster.sasl, broker=broker, client=client, inside=inside, asked=asked)


def fetch(correlation_id):
    return request(ApiKey.FETCH, 12, {}, correlation_id=correlation_id)


async def test_a_consumer_that_always_has_a_fetch_in_flight_is_never_closed(at):
    async def long_poll(ask):
        await asyncio.sleep(0.01)
        return {}

    at.broker.handlers[ApiKey.FETCH] = long_poll
    await at.client.send_bytes(fetch(1))
    for number in range(1, 20):
        await at.client.send_bytes(fetch(number + 1))
        assert struct.unpack_from(">i", await at.client.receive_frame())[0] == number
    assert len(at.asked(ApiKey.SASL_AUTHENTICATE)) >= 3
    assert len(at.asked(ApiKey.FETCH)) >= 20


async def test_a_producer_without_acknowledgements_loses_nothing(at):
    sent = []
    while len(at.asked(ApiKey.SASL_AUTHENTICATE)) < 5:
        sent.append(bytes([len(sent) % 256]) * (100, 300_000)[len(sent) % 2])
        body = {"acks": 0, "topic_data": [{"partition_data": [{"records": sent[-1]}]}]}
        await at.client.send_bytes(request(ApiKey.PRODUCE, 9, body))
        await asyncio.sleep(0)
    await at.client.close()
    await until(lambda: len(at.asked(ApiKey.PRODUCE)) == len(sent))
    assert [ask.body["topic_data"][0]["partition_data"][0]["records"] for ask in at.asked(ApiKey.PRODUCE)] == sent


async def test_an_idle_connection_stays_idle_until_the_next_request(at):
    await until(lambda: at.inside.relay.held)
    logins = len(at.asked(ApiKey.SASL_HANDSHAKE))
    await asyncio.sleep(0.1)
    assert len(at.asked(ApiKey.SASL_HANDSHAKE)) == logins
    await at.client.send_bytes(request(ApiKey.METADATA, 12, {"topics": []}))
    assert await at.client.receive_frame()
    assert len(at.asked(ApiKey.SASL_HANDSHAKE)) > logins


@pytest.mark.parametrize("fault", ["rejected", "closed"])
@pytest.mark.logs("cannot authenticate again")
async def test_a_failed_login_closes_the_client(at, fault, caplog):
    def hang_up(ask):
        raise HangUp

    await until(lambda: at.inside.relay.held)
    if fault == "rejected":
        at.sasl.passwords.clear()
    else:
        at.broker.handlers[ApiKey.SASL_HANDSHAKE] = hang_up
    await at.client.send_bytes(fetch(1))
    with pytest.raises(RawClientError, match="closed"):
        await at.client.receive_frame()
    assert "cannot authenticate again at broker 1" in caplog.text
