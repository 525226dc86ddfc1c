"""The channels for routed reads: when they open, close and pause."""

import asyncio
import contextlib
import errno
import logging
from collections.abc import Sized

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import ignore, logged
from tests.unit.sidecar.net.brokers.routed_reads import idle_until, routing
from tests.unit.sidecar.net.simulated_sidecar import FETCH, METADATA, about, instant
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.sidecar.net import response_budget
from tidegate.sidecar.net.response_budget import BYTES_MAX, LARGE_BYTES_MIN, Claim


def channels(network):
    """Returns the connections that have carried a client's read."""
    return [wire for wire in network.wires if b"reader" in wire.written]


@in_simulated_time
async def test_channel_ends_with_its_identity(network):
    async with routing(network, "bob") as (sidecar, client):
        for _ in range(2):
            await client.ask(METADATA)
        (channel,) = channels(network)
        assert [read.principal for read in sidecar.reads(1)] == ["bob", "bob"]
        assert not channel.ended
        client.close()
        await instant()
        assert channel.ended
        await idle_until(301)


@in_simulated_time
async def test_ended_identity_leaks_nothing(network):
    """Identities are never reused, so a leftover entry would show only as memory that grows with each login."""
    async with routing(network, "bob") as (sidecar, client):
        attributes = vars(sidecar.app.driver.broker_pool._channels[1])

        def entry_count():
            return sum(len(value) for value in attributes.values() if isinstance(value, Sized))

        before = entry_count()
        await client.ask(METADATA)
        assert entry_count() > before
        client.close()
        await instant()
        assert entry_count() == before


@in_simulated_time
async def test_first_channels_skip_the_limit(network):
    async with routing(network, "bob") as (sidecar, _):
        for user in "cdefgh":
            sidecar.cluster.sasl.passwords[user] = "secret"
            client = await sidecar.connect(2)
            await client.log_in(user)
            await client.ask(METADATA)
        assert len(channels(network)) == 6
        assert elapsed_s() < 0.5


@pytest.mark.parametrize("user", [None, "bob"])
@in_simulated_time
async def test_lost_channel_reopens_slowly(network, user):
    async with routing(network, user) as (_, client):
        for _ in range(6):
            assert await client.ask(METADATA)
            channels(network)[-1].peer.close()
            await instant()
        assert len(channels(network)) == 6
        assert elapsed_s() > 1


@pytest.mark.parametrize("user", [None, "bob"])
@in_simulated_time
async def test_failed_connect_is_retried(network, caplog, user):
    caplog.set_level(logging.DEBUG, "tidegate.links")
    async with routing(network, user) as (sidecar, client):
        await sleep_until(2)
        network.faults[tuple(sidecar.brokers[1].address)] = OSError(errno.ECONNREFUSED, "Connection refused")
        await client.send(METADATA)
        await sleep_until(2.1)
        assert any(level == "DEBUG" and text.startswith("broker 1: ") for level, text in logged(caplog))
        network.faults.clear()
        await sleep_until(5)
        assert len(sidecar.reads(1)) == 1


@in_simulated_time
async def test_refused_login_is_not_repeated(network):
    async with routing(network, "bob") as (sidecar, client):
        del sidecar.cluster.sasl.passwords["bob"]
        await client.ask(METADATA)
        logins = sidecar.brokers[1].asked_for(ApiKey.SASL_AUTHENTICATE)
        assert sum(b"bob" in login.payload for login in logins) == 1
        assert not channels(network)


@in_simulated_time
async def test_expired_login_is_not_repeated(network):
    async with routing(network, "bob", lifetime_ms=10_000) as (sidecar, client):
        await client.ask(METADATA)
        del sidecar.cluster.sasl.passwords["bob"]
        await sleep_until(9.5)
        await client.ask(METADATA)
        logins = sidecar.brokers[1].asked_for(ApiKey.SASL_AUTHENTICATE)
        assert sum(b"bob" in login.payload for login in logins) == 2


@in_simulated_time
async def test_client_leaves_during_login(network):
    async with routing(network, "bob") as (sidecar, client):
        sidecar.brokers[1].handlers[ApiKey.SASL_AUTHENTICATE] = lambda request: asyncio.sleep(0.5, {})
        await client.send(METADATA)
        await sleep_until(0.2)
        client.close()
        await sleep_until(1)
        assert [bool(wire.ended) for wire in network.wires if b"bob" in wire.written] == [True, True]


@pytest.mark.parametrize(("used_s", "closed_s"), [(0, 301), (100, 400)])
@in_simulated_time
async def test_idle_channel_closes(network, used_s, closed_s):
    """The first check comes five minutes after the opening, and the next at least a second later."""
    async with routing(network) as (_, client):
        await client.ask(METADATA)
        (channel,) = channels(network)
        if used_s:
            await idle_until(used_s)
            await client.ask(METADATA)
        await idle_until(used_s + 298)
        await sleep_until(used_s + 302)
        assert channel.ended[1] == about(closed_s)
        assert await client.ask(METADATA)
        assert elapsed_s() == about(used_s + 302)


@in_simulated_time
async def test_idle_channel_is_checked_at_use(network):
    async with routing(network) as (sidecar, client):
        await client.ask(METADATA)
        await idle_until(200)
        await client.ask(METADATA)
        asked = [each.api_key for each in sidecar.brokers[1].asked if each.connection == sidecar.reads(1)[0].connection]
        assert asked[-3:] == [ApiKey.METADATA, ApiKey.API_VERSIONS, ApiKey.METADATA]


@contextlib.asynccontextmanager
async def without_room(network, monkeypatch, size=LARGE_BYTES_MIN):
    """Yields a channel with two clients' reads, whose first response has begun while the budget is used up."""
    monkeypatch.setattr(response_budget, "OVERDUE_S", 99)
    async with routing(network) as (sidecar, client):
        sidecar.app.driver.responses.budget.admits("another response", Claim(BYTES_MAX, lambda: False))
        ignore(sidecar.brokers[1], ApiKey.METADATA)
        ignore(sidecar.brokers[2], ApiKey.FETCH)
        await client.send(METADATA)
        await sleep_until(0.01)
        # The second read shares the channel only if the broker accepts no other.
        network.faults[tuple(sidecar.brokers[1].address)] = OSError(errno.ECONNREFUSED, "Connection refused")
        await (await sidecar.connect(2)).send(METADATA)
        await sleep_until(0.3)
        first, _ = sidecar.reads(1)
        await first.send(frame(first.payload[4:8].ljust(size, b"\0"))[:100])
        await instant()
        (channel,) = channels(network)
        yield sidecar, client, channel


@pytest.mark.parametrize("size", [LARGE_BYTES_MIN - 1, LARGE_BYTES_MIN])
@in_simulated_time
async def test_only_large_response_pauses(network, monkeypatch, size):
    async with without_room(network, monkeypatch, size) as (_, _, channel):
        assert channel.is_paused == (size == LARGE_BYTES_MIN)


@in_simulated_time
async def test_pause_outlasts_timeout(network, monkeypatch):
    async with without_room(network, monkeypatch) as (sidecar, _, channel):
        await sleep_until(4)
        assert channel.is_paused
        assert not channel.ended
        assert (len(sidecar.reads(1)), len(sidecar.reads(2))) == (2, 0)


@in_simulated_time
async def test_fetch_ends_the_pause(network, monkeypatch):
    async with without_room(network, monkeypatch) as (_, client, channel):
        await client.send(FETCH)
        await sleep_until(0.31)
        assert not channel.is_paused


@in_simulated_time
async def test_own_check_ends_the_pause(network, monkeypatch):
    async with without_room(network, monkeypatch) as (sidecar, _, channel):
        ignore(sidecar.brokers[1], ApiKey.DESCRIBE_CLUSTER)
        check = asyncio.create_task(channel.protocol.call_newest(ApiKey.DESCRIBE_CLUSTER, {}, 1000))
        await sleep_until(0.31)
        assert not channel.is_paused
        check.cancel()
