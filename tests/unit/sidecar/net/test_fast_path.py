"""Whole requests and responses that take the fast path are handled exactly like those that do not.

The same random events happen to two harnesses. One receives all data at once, and uses the fast path wherever possible;
the other receives it byte by byte, and never does. After every event both must have sent the same bytes, and must
have the same core state, counters and paused sockets. Finally the responses are checked against the requests.
"""

import os
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from random import Random
from typing import Any, Final
from unittest.mock import patch

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.fakes import STARTS_MS, Harness
from tests.unit.sidecar.net.messages import (
    DECOY,
    FAULTS,
    FRAME_BYTES_MAX,
    PEEKED_BYTES,
    REQUESTS,
    STREAM_BYTES_MIN,
    TOKENS,
    expected_responses,
    payloads_of,
    raw_login,
    request,
)
from tests.unit.sidecar.net.string_socket import Feed, bytewise, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import peek_request
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.exchanges.lifecycle import State
from tidegate.sidecar.core.sessions.apis import PLAIN, TRAITS, Kind
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.net.brokers.upstream import Upstream

SEEDS: Final = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60
STEPS: Final = 40
FINISHING_ROUNDS_MAX: Final = 200
ROUNDING_S: Final = 1e-6
INVALID_RESPONSES: Final = (b"\xff" * 9, frame(b"\x7f" * 9))
"""An invalid size, and a response to no request."""

Step = tuple[Any, ...]


class Script:
    """Random events.

    Attributes:
        sent: all valid requests that the client sends.
        peaceful: neither side closes the connection before all responses are sent.
    """

    def __init__(self, seed: int) -> None:
        random = self._random = Random(seed)
        self.limits = Limits(
            in_flight_per_connection=random.choice((1, 2, 3, 8, 1000)),
            waiting_response_bytes=random.choice((0, 100, 1000, 1_048_576)),
            frame_bytes=FRAME_BYTES_MAX,
        )
        self.carries_state = random.random() < 0.2
        self.expose_state = random.random() < 0.2
        self.peaceful = random.random() < 0.6
        self.scope = tuple(Scope)[seed % len(Scope)]
        self.sent = b""
        self._cut = b""
        self._sent_count = 0
        only = ("unread",) if random.random() < 0.15 else tuple(REQUESTS)
        self._requests = {name: REQUESTS[name] for name in only}
        self.steps: list[Step] = [("opens",)] if random.random() < 0.7 else []
        self.steps += [step for _ in range(STEPS) for step in self._step()]
        self.steps.append(("client_sends", self._cut))
        self._cut = b""
        if not self.peaceful:
            fault = random.choice(list(FAULTS.values()))(random, 77)
            ahead = self._last_request() if random.random() < 0.5 else b""
            self.steps += [("broker_responds", 99), ("client_sends_invalid", ahead + fault), ("broker_responds", 9)]

    def _step(self) -> Iterator[Step]:
        random = self._random
        match random.choices(
            ("say", "answer", "pace", "cluster", "wait", "end"), (20, 24, 3, 12, 4, 0 if self.peaceful else 1)
        )[0]:
            case "say":
                if random.random() < 0.3:
                    # Alone, so that what comes looks like a request of its own where a decoy was cut off.
                    yield "client_sends", self._cut
                    self._cut = b""
                yield "client_sends", self._next_requests(random.choice((1, 1, 1, 1, 2, 5)))
            case "answer":
                yield (
                    "broker_responds",
                    random.choice((1, 1, 1, 2, 9)),
                    random.choice((0, 0, len(DECOY), random.randrange(90))),
                )
            case "pace":
                yield from (
                    (random.choice(("client_slow", "broker_slow")), True),
                    ("broker_responds", 1),
                    ("client_sends", self._next_requests(1)),
                    ("client_slow", False),
                    ("broker_slow", False),
                )
            case "cluster":
                yield random.choice(
                    (
                        ("opens",),
                        ("probed", 1),
                        ("probed", 2),
                        ("headed",),
                        ("headed",),
                        ("channel",),
                        ("relayed",),
                        ("commits", 1, 2),
                        ("commits", 2),
                    )
                )
            case "wait":
                yield "waits", random.choice((0.51, 5.1, 301))
            case "end":
                yield random.choice(
                    (
                        ("broker_ends",),
                        ("client_ends",),
                        ("drains",),
                        ("broker_sends_invalid", random.choice(INVALID_RESPONSES)),
                    )
                )

    def _last_request(self) -> bytes:
        """Returns one complete request."""
        return self._next_requests(1) + self._cut

    def _next_requests(self, count: int) -> bytes:
        """Returns some requests; the end of the last one may be missing, and follows next time."""
        random = self._random
        weights = [weight for weight, _ in self._requests.values()]
        fresh = last = b""
        for _, say in random.choices(list(self._requests.values()), weights, k=count):
            self._sent_count += 1
            last = say(random, self._sent_count if random.random() < 0.9 else -1)
            fresh += last
        self.sent += fresh
        data = self._cut + fresh
        kept = 0
        if random.random() < 0.3:
            kept = random.choice((min(len(DECOY), len(last) - 1), random.randrange(len(last))))
            if int.from_bytes(last[:4]) >= STREAM_BYTES_MIN:
                # A part of it may go on: but which, depends on how much it takes to look into it.
                kept = min(kept, len(last) - PEEKED_BYTES)
        data, self._cut = data[: len(data) - kept], data[len(data) - kept :]
        return data


@contextmanager
def strings() -> Iterator[None]:
    """Lets the test open upstream connections, and lowers the streaming limits."""
    with (
        patch.object(Upstream, "open", lambda upstream, node_id: setattr(upstream, "node_id", node_id)),
        patch("tidegate.sidecar.net.clients.dispatcher.STREAM_BYTES_MIN", STREAM_BYTES_MIN),
        patch("tidegate.sidecar.net.relay.STREAM_BYTES_MIN", STREAM_BYTES_MIN),
    ):
        yield


def harness_for(script: Script, feed: Feed) -> Harness:
    return Harness(
        feed=feed,
        limits=script.limits,
        carries_state=script.carries_state,
        expose_state=script.expose_state,
        scope=script.scope,
    )


async def apply(harness: Harness, step: Step) -> dict[str, object]:
    getattr(harness, step[0])(*step[1:])
    await harness.settle()
    return harness.snapshot()


async def finish(harness: Harness) -> None:
    """Sends all outstanding responses, and lets the brokers catch up."""
    for _ in range(FINISHING_ROUNDS_MAX):
        for step in (
            ("opens",),
            ("commits", 1, 2),
            ("waits", 30),
            ("probed", 1),
            ("probed", 2),
            ("headed",),
            ("channel",),
            ("relayed",),
            ("broker_responds", 99),
        ):
            getattr(harness, step[0])(*step[1:])
            await harness.settle()
        if harness.is_idle:
            return
    raise AssertionError("some request is never answered")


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


def is_plain(api_key: int) -> bool:
    """Whether requests of this API are plain."""
    return TRAITS.get(api_key, PLAIN).kind is Kind.PLAIN


def check_results(script: Script, harness: Harness) -> None:
    """Checks responses, requests and metrics, independently of the path that the requests took."""
    said = payloads_of(script.sent)
    assert harness.responses == expected_responses(said)
    tokens = [each for each in said if each in TOKENS]
    said = [each for each in said if each not in TOKENS]
    assert {load.in_flight for load in harness.driver.core.cluster.loads.values()} == {0}
    shown = harness.driver.counters
    # A read that was held is counted again when it goes.
    asked = Counter(key for key in (peek_request(each)[0] for each in said) if is_plain(key))
    decided = Counter()
    for (api_key, _), count in shown.relayed_requests.items():
        decided[api_key] += count.value
    for (api_key, _), number in shown.requests.items():
        decided[api_key] += number if is_plain(api_key) else 0
    assert +decided == asked
    times = [*shown.forwarded_seconds.values(), *shown.request_seconds.values()]
    assert sum(sum(each.counts) for each in times) == len(harness.responses) - len(expected_responses(tokens))
    lasted_s = (harness.driver.now_ms() - STARTS_MS) / 1000
    assert sum(each.total for each in times) <= len(said) * lasted_s + ROUNDING_S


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
