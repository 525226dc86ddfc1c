"""Whole requests and responses that take the fast path are handled exactly like those that do not.

The same random events happen to two harnesses. One receives all data at once, and uses the fast path wherever possible;
the other receives it byte by byte, and never does. After every event both must have sent the same bytes, and must
have the same core state, counters and paused sockets. Finally the responses are checked against the requests.
"""

import os
from functools import partial
from random import Random
from typing import Final
from unittest.mock import patch

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.fakes import Harness
from tests.unit.sidecar.net.messages import (
    FAULTS,
    FRAME_BYTES_MAX,
    TOKENS,
    expected_responses,
    payloads_of,
    raw_login,
    request,
)
from tests.unit.sidecar.net.scripts import INVALID_RESPONSES, Script, apply, check_results, finish, harness_for, strings
from tests.unit.sidecar.net.string_socket import Feed, bytewise, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.exchanges.lifecycle import State

SEEDS: Final = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60


async def run_both(seed: int) -> bool:
    """Runs one script on both harnesses; returns whether it was run to its end."""
    script = Script(seed)
    with strings():
        one, other = harness_for(script, whole), harness_for(script, bytewise)
        for number, step in enumerate(script.steps):
            shown, expected = await apply(one, step), await apply(other, step)
            if one.has_unread_response or other.has_unread_response:
                # It matters how much of it has come: if all of it has, it is kept.
                return False
            if other.has_request_behind_drain and not one.has_request_behind_drain:
                # A drain reads the rest of a request, and forwards what comes in the same read.
                return False
            for name in expected:
                assert shown[name] == expected[name], f"{name}, seed {seed}, step {number}: {step}"
        if script.peaceful:
            await finish(one)
            check_results(script, one)
        one.leaves()
        other.leaves()
        return True


@pytest.mark.parametrize("name", FAULTS)
async def test_requests_ahead_of_a_malformed_one_are_forwarded(name: str) -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with strings():
        harness = Harness(
            feed=whole, limits=Limits(frame_bytes=FRAME_BYTES_MAX), carries_state=False, expose_state=False
        )
        harness.opens()
        assert (await apply(harness, ("client_sends", first + FAULTS[name](Random(0), 77))))["ends"]
        assert harness.requests == payloads_of(first)
        harness.leaves()


async def test_writing_to_a_closing_connection_raises_nothing() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        await apply(harness, ("client_sends", first))
        harness._socket.gone = harness._upstreams[-1][1].gone = True
        for happens in (partial(harness.broker_responds, 1), partial(harness.client_sends, first)):
            happens()
            await harness.settle()
        assert not harness.responses
        harness.leaves()


async def test_a_token_that_comes_alone_is_no_request() -> None:
    heartbeat = request(ApiKey.HEARTBEAT, 4, 2, None)
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        for said in (heartbeat, raw_login(1), *map(frame, TOKENS), heartbeat, heartbeat):
            await apply(harness, ("client_sends", said))
            await apply(harness, ("broker_responds", 1))
            assert harness.client.connection.in_flight == 0
        assert harness.responses == expected_responses(harness.requests)
        assert len(harness.requests) == 4 + len(TOKENS)
        harness.leaves()


async def test_a_whole_frame_above_the_limit_is_refused() -> None:
    first, large = request(ApiKey.HEARTBEAT, 4, 1, None), request(ApiKey.HEARTBEAT, 4, 1, None, pad=200)
    # Far below what a configuration may say, so that a frame above it still comes at once.
    limits = Limits.model_construct(frame_bytes=200)
    with strings():
        for steps in (
            [("client_sends", large)],
            [("client_sends", request(ApiKey.HEARTBEAT, 4, 1, None, about="200")), ("broker_responds", 1)],
        ):
            harness = Harness(feed=whole, limits=limits, carries_state=False, expose_state=False)
            harness.opens()
            for usual in (("client_sends", first), ("broker_responds", 1)):
                await apply(harness, usual)
            shown = [await apply(harness, step) for step in steps]
            assert shown[-1]["ends"]
            assert (len(harness.requests), len(harness.responses)) == (len(steps), 1)
            harness.leaves()


async def test_little_is_read_before_the_upstream_connection_opens() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with strings(), patch("tidegate.sidecar.net.clients.connection._UNSENT_BYTES_MAX", 2 * len(first)):
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        for _ in range(9):
            await apply(harness, ("client_sends", first))
        assert harness.client.connection.in_flight == 3
        harness.opens()
        await harness.settle()
        assert harness.client.connection.in_flight == 9
        harness.leaves()


async def test_a_slow_client_is_not_read() -> None:
    read = request(ApiKey.METADATA, 12, 1, {})
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        await apply(harness, ("client_slow", True))
        for _ in range(9):
            await apply(harness, ("client_sends", read))
        assert harness.client.connection.in_flight == 0, "any broker could answer these, and no broker is slowed down"
        await apply(harness, ("client_slow", False))
        assert harness.client.connection.in_flight == 9
        harness.leaves()


@pytest.mark.slow
@in_simulated_time
async def test_whole_frames_and_single_bytes_give_the_same_result() -> None:
    """In real time, a pause of the machine could end the timer of a close between the steps of the two harnesses."""
    assert sum([await run_both(seed) for seed in range(SEEDS)]) > SEEDS // 2, "most scripts are played to their end"


@pytest.mark.parametrize("feed", [whole, bytewise])
@in_simulated_time
async def test_responses_that_are_discarded_after_a_half_close_are_no_traffic(feed: Feed) -> None:
    silent = request(ApiKey.PRODUCE, 9, 1, {"acks": 0, "topic_data": []})
    with strings():
        harness = Harness(feed=feed, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        await apply(harness, ("client_sends", silent + request(ApiKey.HEARTBEAT, 4, 2, None)))
        harness.client.close("shutdown")
        assert harness.client.ending.state is State.HALF_CLOSED
        await apply(harness, ("broker_responds", 1))
        counters = harness.driver.counters
        assert counters.broker_bytes_in > 0
        assert (harness.responses, counters.client_bytes_out) == ([], 0)
        harness.leaves()


async def test_a_response_with_another_correlation_id_is_refused() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        for step in (("client_sends", first), ("broker_responds", 1), ("client_sends", first)):
            await apply(harness, step)
        assert (await apply(harness, ("broker_sends", INVALID_RESPONSES[1])))["ends"]
        assert harness.responses == expected_responses(payloads_of(first))
        harness.leaves()
