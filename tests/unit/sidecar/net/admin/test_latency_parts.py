"""The latency of a request is split into held, upstream, queued and sidecar time, which add up to the total.

The test advances the sidecar's clock by whole steps, so that each part is known exactly, however long the test takes.
"""

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import pytest

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawConnection
from tests.support.sidecar import NO_BARRIER
from tests.support.sidecar_app import ServingSidecar, serving
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Probe
from tidegate.sidecar.core.cluster.ids import OWN, NodeId
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.net.admin.counters import Histogram

METADATA: Final = request(ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})
LIST_GROUPS: Final = request(ApiKey.LIST_GROUPS, 3, {})
DESCRIBE_CLUSTER: Final = request(ApiKey.DESCRIBE_CLUSTER, 1, {})
CREATE_TOPICS: Final = request(ApiKey.CREATE_TOPICS, 7, {"topics": []})
UNKNOWN_OFFER: Final = request(ApiKey.API_VERSIONS, 99)
LARGE_BYTES: Final = 1 << 20
STEP_S: Final = 5.0
"""How far the clock is advanced in each step of a test."""
REST_STEPS: Final = 0.9
"""The maximum time of all turns of the event loop in a test: less than one step."""


class Scene:
    """A client of a sidecar whose clock the test advances."""

    def __init__(self, cluster: FakeCluster, sidecar: ServingSidecar, client: RawConnection) -> None:
        self.cluster, self.sidecar, self.client = cluster, sidecar, client
        self.counters = sidecar.app.driver.counters
        self.core = sidecar.app.driver.core
        driver = sidecar.app.driver
        self._now_ms = driver.now_ms()
        driver.clock_s = lambda: self._now_ms / 1000
        for each in driver.clients:
            each.relay.clock_s = driver.clock_s
        driver._set_timer = lambda: None  # type: ignore[method-assign]  # `tick` takes its place

    def pass_by(self, steps: float) -> None:
        self._now_ms += steps * STEP_S * 1000

    async def tick(self) -> None:
        """Lets a millisecond pass in each turn of the event loop, so that there are probes."""
        while True:
            self._now_ms += 1
            self.sidecar.app.driver.handle(Tick())
            await asyncio.sleep(0.001)

    def time_out(self, steps: float) -> None:
        """Makes the sidecar notice at once that time has passed."""
        self.pass_by(steps)
        self.sidecar.app.driver.handle(Tick())

    def slow(self, key: ApiKey, steps: float, response: Callable[[FakeRequest], Any], node_id: int = 1) -> None:
        """Makes a broker delay its responses to the client."""

        async def later(request: FakeRequest) -> Any:
            if request.client_id == "raw-client":
                self.pass_by(steps)
            return response(request)

        self.cluster.brokers[node_id].handlers[key] = later

    async def hold(self) -> int:
        """Makes the next gated read wait for the returned offset."""
        await self.client.send_bytes(METADATA)
        await self.client.receive_frame()
        (session,) = self.core.sessions
        offset = self.cluster.commit(seen_by=())
        await until(lambda: not session.bound.brokers)
        session.bound.visible = offset
        self.forget()
        return offset

    async def held(self, count: int = 1) -> None:
        await until(lambda: len(self.core.gate.held) == count)

    async def responses(self, count: int) -> None:
        for _ in range(count):
            await self.client.receive_frame()

    def forget(self) -> None:
        """Resets the histograms."""
        for name in ("request", "held", "upstream", "sidecar", "forwarded", "head_of_line"):
            getattr(self.counters, f"{name}_seconds").clear()

    def parts(self) -> dict[str, int]:
        """Returns the steps spent in each part, after checking that the parts add up."""
        counters = self.counters

        def total(histograms: dict[int, Histogram]) -> float:
            return sum(histogram.total for histogram in histograms.values()) / STEP_S

        passed = total(counters.forwarded_seconds)
        parts = {
            "held": total(counters.held_seconds),
            "upstream": total(counters.upstream_seconds) + passed,
            "in_line": total(counters.head_of_line_seconds),
            "sidecar": total(counters.sidecar_seconds),
        }
        assert sum(parts.values()) == pytest.approx(total(counters.request_seconds) + passed, abs=1e-5)
        assert parts["sidecar"] < REST_STEPS
        # The difference of two clock readings may be a rounding error short of a whole step.
        whole_steps = {part: int(round(steps, 6)) for part, steps in parts.items()}
        return {part: steps for part, steps in whole_steps.items() if steps >= 1}


@contextlib.asynccontextmanager
async def scene(brokers: int = 1, **consistency: Any) -> AsyncIterator[Scene]:
    patient = Probe(idle_interval_ms=20, min_interval_ms=1, timeout_ms=60_000).model_dump()
    settings = {**NO_BARRIER, "wait_timeout_ms": 300_000, **consistency}
    async with FakeCluster(brokers) as cluster:
        bootstrap = str(cluster.brokers[1].address)
        async with (
            serving(bootstrap, cluster={"probe": patient}, consistency=settings) as sidecar,
            await RawConnection.open(sidecar.nodes[1]) as client,
        ):
            found = Scene(cluster, sidecar, client)
            ticking = asyncio.create_task(found.tick())
            yield found
            ticking.cancel()


async def test_a_forwarded_request_is_all_upstream() -> None:
    async with scene() as at:
        at.slow(ApiKey.LIST_GROUPS, 2, lambda request: {})
        await at.client.send_bytes(LIST_GROUPS)
        await at.responses(1)
        assert at.parts() == {"upstream": 2}


async def test_a_streamed_response_is_all_upstream() -> None:
    async def large(request: FakeRequest) -> None:
        await request.send(struct.pack(">ii", LARGE_BYTES, 7) + bytes(LARGE_BYTES - 4))

    async with scene() as at:
        at.cluster.brokers[1].handlers[ApiKey.LIST_GROUPS] = large
        await at.client.send_bytes(LIST_GROUPS)
        await at.responses(1)
        assert at.parts() == {}
        assert sum(at.counters.forwarded_seconds[ApiKey.LIST_GROUPS].counts) == 1


async def test_a_gated_read_that_need_not_wait_is_upstream() -> None:
    async with scene() as at:
        at.slow(ApiKey.METADATA, 2, lambda request: at.cluster.metadata())
        await at.client.send_bytes(METADATA)
        await at.responses(1)
        assert at.parts() == {"upstream": 2}


async def test_a_held_read_is_held_and_then_upstream() -> None:
    async with scene() as at:
        offset = await at.hold()
        at.slow(ApiKey.METADATA, 2, lambda request: at.cluster.metadata())
        await at.client.send_bytes(METADATA)
        await at.held()
        at.pass_by(3)
        at.cluster.brokers[1].position = offset
        await at.responses(1)
        assert at.parts() == {"held": 3, "upstream": 2}


async def test_a_response_behind_a_held_read_waits_in_line() -> None:
    async with scene() as at:
        offset = await at.hold()
        at.cluster.brokers[1].handlers[ApiKey.LIST_GROUPS] = lambda request: {}
        at.cluster.brokers[1].handlers[ApiKey.CREATE_TOPICS] = lambda request: {"topics": []}
        await at.client.send_bytes(METADATA + LIST_GROUPS + CREATE_TOPICS)
        await at.held()
        (connection,) = at.core.connections.values()
        await until(lambda: connection.waiting_bytes > 0)
        at.pass_by(3)
        at.cluster.brokers[1].position = offset
        await at.responses(3)
        assert at.parts() == {"held": 3, "in_line": 6}


async def test_a_read_behind_a_held_read_waits_in_line() -> None:
    async with scene() as at:
        offset = await at.hold()
        await at.client.send_bytes(METADATA * 2)
        await at.held()
        at.pass_by(3)
        at.cluster.brokers[1].position = offset
        await at.responses(2)
        assert at.parts() == {"held": 3, "in_line": 3}


async def test_responses_to_writes_are_held_by_the_barrier() -> None:
    def create(request: FakeRequest) -> dict[str, Any]:
        at.cluster.commit(seen_by=())
        return {"topics": []}

    async with scene(write_barrier="visible") as at:
        broker, writes = at.cluster.brokers[1], at.core.gate.barrier.writes
        broker.handlers[ApiKey.CREATE_TOPICS] = create
        await at.client.send_bytes(CREATE_TOPICS * 2)
        await until(lambda: len(writes) == 2)
        at.pass_by(3)
        broker.position = at.cluster.offset
        await at.responses(2)
        assert at.parts() == {"held": 6}, "the second waited for the brokers, not for the first"


async def test_a_local_response_waits_in_line() -> None:
    async with scene() as at:
        at.slow(ApiKey.LIST_GROUPS, 2, lambda request: {})
        await at.client.send_bytes(LIST_GROUPS + UNKNOWN_OFFER)
        await at.responses(2)
        assert at.parts() == {"upstream": 2, "in_line": 2}


async def test_a_read_that_is_refused_was_held() -> None:
    async with scene(wait_timeout_ms=25_000) as at:
        await at.hold()
        await at.client.send_bytes(DESCRIBE_CLUSTER)
        await at.held()
        at.time_out(6)
        await at.responses(1)
        assert at.parts() == {"held": 6}


async def test_a_refused_read_waits_in_line_behind_earlier_responses() -> None:
    async with scene(wait_timeout_ms=25_000) as at:
        await at.hold()
        at.slow(ApiKey.LIST_GROUPS, 2, lambda request: None)
        await at.client.send_bytes(LIST_GROUPS + DESCRIBE_CLUSTER)
        await at.held()
        at.time_out(6)
        assert not at.core.gate.held
        at.pass_by(3)
        (request,) = at.cluster.brokers[1].asked_for(ApiKey.LIST_GROUPS)
        await request.send(struct.pack(">ii", 4, 7))
        await at.responses(2)
        assert at.parts()["in_line"] == 3


async def test_a_read_on_a_broken_channel_adds_up_times() -> None:
    async with scene(brokers=2) as at:
        offset = await at.hold()
        other = at.cluster.brokers[2]

        def hang_up(request: FakeRequest) -> None:
            other.position = offset - 1
            other.hang_up(request.connection)

        at.slow(
            ApiKey.METADATA,
            2,
            lambda request: hang_up(request) if request.client_id == "raw-client" else at.cluster.metadata(),
            2,
        )
        other.position = offset
        await at.client.send_bytes(METADATA)
        await until(lambda: any(request.client_id == "raw-client" for request in other.asked_for(ApiKey.METADATA)))
        await until(lambda: (NodeId(2), OWN) not in at.core.gate.channels.established and bool(at.core.gate.held))
        at.pass_by(4)
        at.cluster.brokers[1].position = offset
        await at.responses(1)
        assert at.parts() == {"held": 4, "upstream": 2}
