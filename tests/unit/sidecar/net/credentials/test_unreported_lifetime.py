"""A client with SaslAuthenticate v0 is not told when its SASL session ends. Its reads are routed only until then."""

import contextlib

import pytest

from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, NO_BARRIER, simulated, with_logins
from tidegate.codec.api_keys import ApiKey

MESSAGES = {"PLAIN": b"\0bob\0secret", "OAUTHBEARER": b"n,,\x01auth=Bearer t\x01\x01"}


@contextlib.asynccontextmanager
async def with_lifetime(network, lifetime_ms):
    sasl = FakeSasl({"alice": "secret", "bob": "secret"}, {"t": "bob"}, lifetime_ms=lifetime_ms)
    arguments = with_logins() | {"sasl": sasl}
    async with simulated(
        network, broker_count=3, consistency=NO_BARRIER | {"level": "linearizable"}, **arguments
    ) as sidecar:
        sidecar.catch_up()
        yield sidecar


async def old_client(sidecar, mechanism="PLAIN"):
    client = await sidecar.connect(1)
    await client.ask(request(ApiKey.SASL_HANDSHAKE, 1, 8, {"mechanism": mechanism}))
    await client.ask(request(ApiKey.SASL_AUTHENTICATE, 0, 9, {"auth_bytes": MESSAGES[mechanism]}))
    return client


async def is_routed(sidecar, client, to=2):
    """Returns whether a read goes to the only broker that has the newest record, instead of the client's broker."""
    before, expired = len(sidecar.reads(to)), len(sidecar.brokers[1].expired)
    sidecar.cluster.commit(seen_by=(to,))
    is_closed = await client.ask(METADATA) is None
    assert len(sidecar.brokers[1].expired) - expired == is_closed, "only the client's broker ends the session"
    return len(sidecar.reads(to)) > before


@pytest.mark.parametrize("mechanism", MESSAGES)
@in_simulated_time
async def test_lifetime_counts_from_each_clients_login(network, mechanism):
    async with with_lifetime(network, 10_000) as sidecar:
        first = await old_client(sidecar, mechanism)
        await wait(6.1)
        assert await is_routed(sidecar, first)
        second = await old_client(sidecar, mechanism)
        await wait(5)
        assert [await is_routed(sidecar, client) for client in (second, first)] == [True, False]
        await wait(5)
        assert not await is_routed(sidecar, second)


@pytest.mark.parametrize("has_company", [False, True])
@in_simulated_time
async def test_first_read_after_the_expiry_is_not_routed(network, has_company):
    async with with_lifetime(network, 10_000) as sidecar:
        client = await old_client(sidecar)
        await wait(11.1)
        if has_company:
            await old_client(sidecar)
        assert not await is_routed(sidecar, client)
        assert len(sidecar.reads(1)) == 1


@in_simulated_time
async def test_routing_goes_on_without_a_lifetime(network):
    async with with_lifetime(network, 0) as sidecar:
        client = await old_client(sidecar)
        for _ in range(2):
            await wait(20.1)
            assert await is_routed(sidecar, client)


@pytest.mark.parametrize(("mechanism", "goes_on"), [("PLAIN", False), ("OAUTHBEARER", True)])
@in_simulated_time
async def test_shorter_lifetime_applies_unless_a_tokens_expiry_explains_it(network, mechanism, goes_on):
    async with with_lifetime(network, 10_000) as sidecar:
        client = await old_client(sidecar, mechanism)
        await wait(0.1)
        assert await is_routed(sidecar, client)
        await wait(6)
        sidecar.cluster.sasl.lifetime_ms = 4000
        assert await is_routed(sidecar, client, to=3) is goes_on
