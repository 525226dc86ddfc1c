"""The latency of a request is split into held, upstream, queued and sidecar time, which add up to the total."""

import asyncio
import contextlib
import struct

import pytest

from tests.support.fake_broker import HangUp
from tests.support.simulated_time import at, in_simulated_time, sleep_until
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import CREATE, METADATA, NO_BARRIER, simulated
from tidegate.codec.api_keys import ApiKey

LIST_GROUPS = request(ApiKey.LIST_GROUPS, 3, 7, {}, about="reader")
DESCRIBE_CLUSTER = request(ApiKey.DESCRIBE_CLUSTER, 1, 8, {})
UNKNOWN_OFFER = request(ApiKey.API_VERSIONS, 99, 9, None)
LARGE_BYTES = 1 << 20
PROBES = {"min_interval_ms": 200, "timeout_ms": 60_000}
"""A wait ends less than a second after its cause, and no broker counts as down for a response that takes seconds."""


@contextlib.asynccontextmanager
async def measured(network, *, holds_reads=False, broker_count=1, **consistency):
    """Yields a sidecar with empty histograms, and a client of broker 1."""
    settings = {"consistency": NO_BARRIER | consistency, "cluster": {"probe": PROBES}}
    async with simulated(network, broker_count=broker_count, **settings) as sidecar:
        client = await sidecar.connect()
        if holds_reads:
            await sidecar.hold_reads()
        for name in ("request", "held", "upstream", "sidecar", "forwarded", "head_of_line"):
            getattr(sidecar.counters, f"{name}_seconds").clear()
        client.responses.clear()
        yield sidecar, client


def delay_reader(broker, api_key, delay_s):
    """Makes a broker respond late to the client, but not to the sidecar's own requests."""
    respond = broker.handlers.get(api_key, lambda asked: {})

    async def respond_late(asked):
        await asyncio.sleep(delay_s if asked.client_id == "reader" else 0)
        return respond(asked)

    broker.handlers[api_key] = respond_late


async def exchange(client, *requests):
    """Sends the requests together, and returns once each has its response."""
    await client.send(b"".join(requests))
    while len(client.responses) < len(requests):  # noqa: ASYNC110 - simulated time
        await asyncio.sleep(0.1)


def parts(sidecar):
    """Returns the whole seconds spent in each part, after checking that the parts add up."""
    counters = sidecar.counters

    def total_s(histograms):
        return sum(histogram.total for histogram in histograms.values())

    forwarded_s = total_s(counters.forwarded_seconds)
    parts_s = {
        "held": total_s(counters.held_seconds),
        "upstream": total_s(counters.upstream_seconds) + forwarded_s,
        "in_line": total_s(counters.head_of_line_seconds),
        "sidecar": total_s(counters.sidecar_seconds),
    }
    assert sum(parts_s.values()) == pytest.approx(total_s(counters.request_seconds) + forwarded_s, abs=1e-5)
    assert parts_s["sidecar"] < 0.001
    # The requests are sent some microseconds after the time 0.
    whole_s = {part: int(round(seconds, 3)) for part, seconds in parts_s.items()}
    return {part: seconds for part, seconds in whole_s.items() if seconds}


@in_simulated_time
async def test_a_forwarded_request_is_all_upstream(network):
    async with measured(network) as (sidecar, client):
        delay_reader(sidecar.brokers[1], ApiKey.LIST_GROUPS, 2)
        await exchange(client, LIST_GROUPS)
        assert parts(sidecar) == {"upstream": 2}


@in_simulated_time
async def test_a_streamed_response_is_all_upstream(network):
    async def respond_in_two_parts(asked):
        await asked.send(struct.pack(">ii", LARGE_BYTES, 7) + bytes(LARGE_BYTES // 2))
        await asyncio.sleep(0.1)
        await asked.send(bytes(LARGE_BYTES // 2 - 4))

    async with measured(network) as (sidecar, client):
        sidecar.brokers[1].handlers[ApiKey.LIST_GROUPS] = respond_in_two_parts
        await exchange(client, LIST_GROUPS)
        assert parts(sidecar) == {}
        assert sum(sidecar.counters.forwarded_seconds[ApiKey.LIST_GROUPS].counts) == 1


@in_simulated_time
async def test_a_gated_read_that_need_not_wait_is_upstream(network):
    async with measured(network) as (sidecar, client):
        delay_reader(sidecar.brokers[1], ApiKey.METADATA, 2)
        await exchange(client, METADATA)
        assert parts(sidecar) == {"upstream": 2}


@in_simulated_time
async def test_a_held_read_is_held_and_then_upstream(network):
    async with measured(network, holds_reads=True) as (sidecar, client):
        delay_reader(sidecar.brokers[1], ApiKey.METADATA, 2)
        at(3, sidecar.catch_up)
        await exchange(client, METADATA)
        assert parts(sidecar) == {"held": 3, "upstream": 2}


@in_simulated_time
async def test_a_response_behind_a_held_read_waits_in_line(network):
    async with measured(network, holds_reads=True) as (sidecar, client):
        sidecar.brokers[1].handlers[ApiKey.LIST_GROUPS] = lambda asked: {}
        at(3, sidecar.catch_up)
        await exchange(client, METADATA, LIST_GROUPS, CREATE)
        assert parts(sidecar) == {"held": 3, "in_line": 6}


@in_simulated_time
async def test_a_read_behind_a_held_read_waits_in_line(network):
    async with measured(network, holds_reads=True) as (sidecar, client):
        at(3, sidecar.catch_up)
        await exchange(client, METADATA, METADATA)
        assert parts(sidecar) == {"held": 3, "in_line": 3}


@in_simulated_time
async def test_responses_to_writes_are_held_by_the_barrier(network):
    def create(asked):
        sidecar.cluster.commit(seen_by=())
        return {"topics": []}

    async with measured(network, write_barrier="visible") as (sidecar, client):
        sidecar.brokers[1].handlers[ApiKey.CREATE_TOPICS] = create
        at(3, sidecar.catch_up)
        await exchange(client, CREATE, CREATE)
        assert parts(sidecar) == {"held": 6}, "the second waited for the brokers, not for the first"


@in_simulated_time
async def test_a_local_response_waits_in_line(network):
    async with measured(network) as (sidecar, client):
        delay_reader(sidecar.brokers[1], ApiKey.LIST_GROUPS, 2)
        await exchange(client, LIST_GROUPS, UNKNOWN_OFFER)
        assert parts(sidecar) == {"upstream": 2, "in_line": 2}


@in_simulated_time
async def test_a_read_that_is_refused_was_held(network):
    async with measured(network, holds_reads=True, wait_timeout_ms=2000) as (sidecar, client):
        await exchange(client, DESCRIBE_CLUSTER)
        assert parts(sidecar) == {"held": 2}


@in_simulated_time
async def test_a_refused_read_waits_in_line_behind_earlier_responses(network):
    async with measured(network, holds_reads=True, wait_timeout_ms=2000) as (sidecar, client):
        delay_reader(sidecar.brokers[1], ApiKey.LIST_GROUPS, 5)
        await client.send(LIST_GROUPS + DESCRIBE_CLUSTER)
        await sleep_until(2.1)
        assert not sidecar.app.driver.core.gate.held
        await sleep_until(5.1)
        assert len(client.responses) == 2
        assert parts(sidecar) == {"held": 2, "upstream": 5, "in_line": 3}


@in_simulated_time
async def test_a_read_on_a_broken_channel_adds_up_times(network):
    def fall_behind_and_hang_up(asked):
        if asked.client_id != "reader":
            return sidecar.cluster.metadata()
        other.position -= 1
        raise HangUp

    async with measured(network, holds_reads=True, broker_count=2) as (sidecar, client):
        other = sidecar.brokers[2]
        other.position = sidecar.cluster.offset
        other.handlers[ApiKey.METADATA] = fall_behind_and_hang_up
        delay_reader(other, ApiKey.METADATA, 2)
        await client.send(METADATA)
        await sleep_until(6)
        assert (len(sidecar.reads(2)), len(sidecar.app.driver.core.gate.held)) == (1, 1)
        sidecar.cluster.commit(seen_by=(1,))
        await sleep_until(7)
        assert len(client.responses) == 1
        assert parts(sidecar) == {"held": 4, "upstream": 2}
