"""Whole requests and responses that take the fast path are handled exactly like those that do not.

The same random events happen to two connections. One receives all data at once, and uses the fast path wherever
possible; the other receives it byte by byte, and never does. After every event both must have sent the same bytes, and
must have the same core state, counters and paused sockets. Finally the responses are checked against the requests.
"""

import os
from functools import partial
from random import Random
from typing import Final
from unittest.mock import patch

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.clients.scene import HEARTBEAT, connected
from tests.unit.sidecar.net.messages import (
    FAULTS,
    FRAME_BYTES_MAX,
    TOKENS,
    expected_responses,
    payloads_of,
    raw_login,
    request,
)
from tests.unit.sidecar.net.scripts import INVALID_RESPONSES, Script, apply, check_results, connected_for, finish
from tests.unit.sidecar.net.string_socket import Feed, bytewise, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.exchanges.lifecycle import State

SEEDS: Final = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60


async def run_both(seed: int) -> bool:
    """Runs one script on both connections; returns whether it was run to its end."""
    script = Script(seed)
    with connected_for(script, whole) as one, connected_for(script, bytewise) as other:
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
    with connected(limits=Limits(frame_bytes=FRAME_BYTES_MAX), checks_bytes=True) as scene:
        await scene.sends(first + FAULTS[name](Random(0), 77))
        assert scene.client.closing()
        assert scene.requests == payloads_of(first)


async def test_writing_to_a_closing_connection_raises_nothing() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with connected(checks_bytes=True) as scene:
        await scene.sends(first)
        scene.checks_bytes = False
        scene.transport.gone = scene.broker_transport.gone = True
        for happens in (partial(scene.broker_responds, 1), partial(scene.client_sends, first)):
            happens()
            await scene.settle()
        assert not scene.responses


async def test_a_token_that_comes_alone_is_no_request() -> None:
    heartbeat = request(ApiKey.HEARTBEAT, 4, 2, None)
    with connected(checks_bytes=True) as scene:
        for said in (heartbeat, raw_login(1), *map(frame, TOKENS), heartbeat, heartbeat):
            await scene.asks(said)
            assert scene.client.connection.in_flight == 0
        assert scene.responses == expected_responses(scene.requests)
        assert len(scene.requests) == 4 + len(TOKENS)


@pytest.mark.parametrize(
    ("sent", "is_forwarded"),
    [
        (request(ApiKey.HEARTBEAT, 4, 2, None, pad=200), False),
        (request(ApiKey.HEARTBEAT, 4, 2, None, about="200"), True),
    ],
    ids=["request", "response"],
)
async def test_a_whole_frame_above_the_limit_is_refused(sent: bytes, is_forwarded: bool) -> None:
    # Far below what a configuration may say, so that a frame above it still comes at once.
    limits = Limits.model_construct(frame_bytes=200)
    with connected(limits=limits, checks_bytes=True) as scene:
        await scene.asks(HEARTBEAT)
        await (scene.asks if is_forwarded else scene.sends)(sent)
        assert scene.client.closing()
        assert (len(scene.requests), len(scene.responses)) == (1 + is_forwarded, 1)


async def test_little_is_read_before_the_upstream_connection_opens() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with (
        patch("tidegate.sidecar.net.clients.connection._UNSENT_BYTES_MAX", 2 * len(first)),
        connected(opens=False, checks_bytes=True) as scene,
    ):
        for _ in range(9):
            await scene.sends(first)
        assert scene.client.connection.in_flight == 3
        scene.opens()
        await scene.settle()
        assert scene.client.connection.in_flight == 9


async def test_a_slow_client_is_not_read() -> None:
    read = request(ApiKey.METADATA, 12, 1, {})
    with connected(checks_bytes=True) as scene:
        scene.client_slow(True)
        await scene.settle()
        for _ in range(9):
            await scene.sends(read)
        assert scene.client.connection.in_flight == 0, "any broker could answer these, and no broker is slowed down"
        scene.client_slow(False)
        await scene.settle()
        assert scene.client.connection.in_flight == 9


@pytest.mark.slow
@in_simulated_time
async def test_whole_frames_and_single_bytes_give_the_same_result() -> None:
    """In real time, a pause of the machine could end the timer of a close between the steps of the two connections."""
    assert sum([await run_both(seed) for seed in range(SEEDS)]) > SEEDS // 2, "most scripts are played to their end"


@pytest.mark.parametrize("feed", [whole, bytewise])
@in_simulated_time
async def test_responses_that_are_discarded_after_a_half_close_are_no_traffic(feed: Feed) -> None:
    silent = request(ApiKey.PRODUCE, 9, 1, {"acks": 0, "topic_data": []})
    with connected(feed=feed, checks_bytes=True) as scene:
        await scene.sends(silent + request(ApiKey.HEARTBEAT, 4, 2, None))
        scene.client.close("shutdown")
        assert scene.client.ending.state is State.HALF_CLOSED
        await scene.responds()
        counters = scene.driver.counters
        assert counters.broker_bytes_in > 0
        assert (scene.responses, counters.client_bytes_out) == ([], 0)


async def test_a_response_with_another_correlation_id_is_refused() -> None:
    first = request(ApiKey.HEARTBEAT, 4, 1, None)
    with connected(checks_bytes=True) as scene:
        await scene.asks(first)
        await scene.sends(first)
        scene.broker_sends(INVALID_RESPONSES[1])
        await scene.settle()
        assert scene.client.closing()
        assert scene.responses == expected_responses(payloads_of(first))
