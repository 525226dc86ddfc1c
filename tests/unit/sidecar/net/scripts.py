"""Random scripts of one client and its brokers, and the checks of their results."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any, Final

from tests.unit.sidecar.net.clients.scene import STARTS_MS, OneConnection, connected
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
)
from tests.unit.sidecar.net.snapshots import snapshot
from tests.unit.sidecar.net.string_socket import Feed
from tidegate.codec.frames import frame
from tidegate.codec.headers import peek_request
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.sessions.apis import PLAIN, TRAITS, Kind
from tidegate.sidecar.core.sessions.session import Scope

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
def connected_for(script: Script, feed: Feed) -> Iterator[OneConnection]:
    """Yields a connection with the settings of a script, which opens the upstream connection itself."""
    with connected(
        opens=False,
        carries_state=script.carries_state,
        expose_state=script.expose_state,
        scope=script.scope,
        limits=script.limits,
        checks_bytes=True,
        feed=feed,
    ) as scene:
        # Whether a close is delayed depends on the feed: a single byte of an invalid response counts as a response.
        scene.transport.reports_end = False
        yield scene


async def apply(scene: OneConnection, step: Step) -> dict[str, object]:
    getattr(scene, step[0])(*step[1:])
    await scene.settle()
    return snapshot(scene)


async def finish(scene: OneConnection) -> None:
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
            getattr(scene, step[0])(*step[1:])
            await scene.settle()
        if scene.is_idle:
            return
    raise AssertionError("some request is never answered")


def is_plain(api_key: int) -> bool:
    """Whether requests of this API are plain."""
    return TRAITS.get(api_key, PLAIN).kind is Kind.PLAIN


def check_results(script: Script, scene: OneConnection) -> None:
    """Checks responses, requests and metrics, independently of the path that the requests took."""
    said = payloads_of(script.sent)
    assert scene.responses == expected_responses(said)
    tokens = [each for each in said if each in TOKENS]
    said = [each for each in said if each not in TOKENS]
    assert {load.in_flight for load in scene.driver.core.cluster.loads.values()} == {0}
    shown = scene.driver.counters
    # A read that was held is counted again when it goes.
    asked = Counter(key for key in (peek_request(each)[0] for each in said) if is_plain(key))
    decided = Counter()
    for (api_key, _), count in shown.relayed_requests.items():
        decided[api_key] += count.value
    for (api_key, _), number in shown.requests.items():
        decided[api_key] += number if is_plain(api_key) else 0
    assert +decided == asked
    times = [*shown.forwarded_seconds.values(), *shown.request_seconds.values()]
    assert sum(sum(each.counts) for each in times) == len(scene.responses) - len(expected_responses(tokens))
    lasted_s = (scene.driver.now_ms() - STARTS_MS) / 1000
    assert sum(each.total for each in times) <= len(said) * lasted_s + ROUNDING_S
