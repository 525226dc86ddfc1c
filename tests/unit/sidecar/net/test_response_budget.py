"""Large responses to gated reads share a budget; they wait for it with their brokers, and nothing else does."""

import asyncio
import contextlib
import socket

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import FAST, serving
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.messages import request
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import peek_correlation_id, response_body_offset
from tidegate.sidecar.core.routing.reads.channels import Channels
from tidegate.sidecar.net import response_budget
from tidegate.sidecar.net.response_budget import BYTES_MAX, OVERDUE_S, Claim, ResponseBudget

NAME = "n" * 30_000
TOPICS = 300
"""Nine megabytes: more than the kernel buffers for a client that does not read."""
ALL_TOPICS = request(ApiKey.METADATA, 12, 1, {"topics": None, "allow_auto_topic_creation": False})
NO_TOPICS = request(ApiKey.METADATA, 12, 3, {"topics": []})
PRODUCE = request(ApiKey.PRODUCE, 9, 2, {"acks": 1})


@pytest.fixture(autouse=True)
def never_overdue(monkeypatch):
    monkeypatch.setattr(response_budget, "OVERDUE_S", 10 * PATIENCE_S)


@pytest.fixture
def one_channel(monkeypatch):
    """Makes a second read queue behind the first, however soon a further channel could be opened."""
    monkeypatch.setattr("tidegate.sidecar.core.routing.reads.channels.CHANNELS_MAX", 1)


class Response:
    def __init__(self, budget, size):
        self.is_over, self.may_wait = False, True
        self.is_read = budget.admits(self, Claim(size, lambda: self.is_over, lambda: self.may_wait, self._read_on))

    def _read_on(self):
        self.is_read = True


async def test_responses_are_read_in_their_order_as_room_becomes_free():
    budget = ResponseBudget()
    responses = first, second, large, small = [Response(budget, BYTES_MAX // part) for part in (2, 3, 2, 100)]
    assert [each.is_read for each in responses] == [True, True, False, False]
    second.is_over = True
    await until(lambda: large.is_read)
    assert not small.is_read
    first.is_over = True
    await until(lambda: small.is_read)


async def test_a_response_above_the_budget_is_read_alone():
    budget = ResponseBudget()
    first, second = Response(budget, 2 * BYTES_MAX), Response(budget, 2 * BYTES_MAX)
    assert (first.is_read, second.is_read) == (True, False)
    first.is_over = True
    await until(lambda: second.is_read)


async def test_a_response_that_may_wait_no_longer_overtakes():
    budget = ResponseBudget()
    _, patient, urgent = [Response(budget, BYTES_MAX) for _ in range(3)]
    urgent.may_wait = False
    await until(lambda: urgent.is_read)
    assert not patient.is_read


async def test_a_read_that_is_sent_again_does_not_wait_for_its_own_dropped_response():
    budget = ResponseBudget()
    assert all(budget.admits("read", Claim(BYTES_MAX, lambda: False, lambda: True)) for _ in range(2))


async def test_the_budget_keeps_nothing_and_has_no_timer_once_all_is_over(monkeypatch):
    monkeypatch.setattr(response_budget, "_IDLE_CHECK_S", 0.001)
    budget = ResponseBudget()
    Response(budget, 1).is_over = True
    await until(lambda: budget._timer is None)
    assert (budget._bytes, budget._counted) == (0, {})


class Scene:
    """A client that reads nothing has taken the whole budget."""

    def __init__(self, cluster, sidecar):
        self.cluster, self.sidecar, self.writers = cluster, sidecar, []
        self.budget = sidecar.app.driver.responses.budget

    async def asks(self, node_id=1, read=ALL_TOPICS):
        raw = socket.socket()
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65_536)
        raw.connect(self.sidecar.nodes[node_id])
        reader, writer = await asyncio.open_connection(sock=raw)
        self.writers.append(writer)
        # Until its upstream connection is open, a read would go to another broker.
        writer.write(request(ApiKey.API_VERSIONS, 0, 0, {}))
        await response_of(reader)
        writer.write(read)
        return reader, writer

    async def waits(self, *, is_routed):
        """Returns a client whose response is left with its own broker, or with another one."""
        if is_routed:
            self.cluster.commit(seen_by=(1,))
            view = self.sidecar.app.driver.core.cluster
            await until(lambda: view.view.brokers[1].visible == self.cluster.offset)
            await self.sidecar.app.driver.request_token("service", self.cluster.offset)
        client = await self.asks(2)
        await until(lambda: self.budget._waiting)
        (key,) = self.budget._waiting
        paused = key if is_routed else self.sidecar.app.driver.client_of(key.connection).upstream
        assert not paused._transport.is_reading()
        return client


@contextlib.asynccontextmanager
async def scene(monkeypatch, *, is_routed):
    monkeypatch.setattr(response_budget, "BYTES_MAX", 1)
    async with FakeCluster(2) as cluster:
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.PRODUCE] = lambda asked: {}
            broker.handlers[ApiKey.METADATA] = lambda asked: (
                cluster.metadata() | {"topics": [{"name": NAME}] * TOPICS * (asked.body["topics"] is None)}
            )
        if not is_routed:
            monkeypatch.setattr(Channels, "open", lambda *_: None)
        consistency = {"wait_timeout_ms": 300_000}
        async with serving(
            str(cluster.brokers[1].address), consistency=consistency, cluster={"probe": FAST}
        ) as sidecar:
            found = Scene(cluster, sidecar)
            found.slow = await found.asks()
            await until(lambda: any(client.is_slow for client in sidecar.app.driver.clients))
            try:
                yield found
            finally:
                for writer in found.writers:
                    writer.transport.abort()


async def response_of(reader):
    async with asyncio.timeout(PATIENCE_S):
        return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


async def expect_all_topics(reader):
    payload = await response_of(reader)
    body = decode_response(ApiKey.METADATA, 12, payload, response_body_offset(payload, ApiKey.METADATA, 12))
    assert (peek_correlation_id(payload), len(body["topics"])) == (1, TOPICS)


@pytest.mark.parametrize("is_routed", [False, True])
@pytest.mark.parametrize("event", ["the first reads", "the first leaves", "the first is overdue"])
async def test_a_response_is_left_with_its_broker_until(monkeypatch, event, is_routed):
    async with scene(monkeypatch, is_routed=is_routed) as at:
        reader, _ = await at.waits(is_routed=is_routed)
        (claim,) = at.budget._waiting.values()
        assert not claim.is_over()
        if event == "the first reads":
            await expect_all_topics(at.slow[0])
        elif event == "the first leaves":
            at.slow[1].transport.abort()
        else:
            monkeypatch.setattr(response_budget, "OVERDUE_S", 0)
        await expect_all_topics(reader)
        assert claim.is_over(), "it would keep its part of the budget"


@pytest.mark.parametrize("is_routed", [False, True])
async def test_a_produce_behind_it_does_not_wait_for_the_budget(monkeypatch, is_routed):
    async with scene(monkeypatch, is_routed=is_routed) as at:
        reader, writer = await at.waits(is_routed=is_routed)
        writer.write(PRODUCE)
        await expect_all_topics(reader)
        assert peek_correlation_id(await response_of(reader)) == 2


async def test_a_produce_without_acks_behind_it_does_not_wait_either(monkeypatch):
    async with scene(monkeypatch, is_routed=False) as at:
        at.cluster.brokers[2].handlers[ApiKey.PRODUCE] = lambda asked: None
        reader, writer = await at.waits(is_routed=False)
        writer.write(request(ApiKey.PRODUCE, 9, 2, {"acks": 0}))
        await expect_all_topics(reader)


@pytest.mark.usefixtures("one_channel")
async def test_a_short_read_behind_it_on_a_channel_does_not_wait_for_the_budget(monkeypatch):
    async with scene(monkeypatch, is_routed=True) as at:
        await at.waits(is_routed=True)
        reader, _ = await at.asks(2, NO_TOPICS)
        assert peek_correlation_id(await response_of(reader)) == 3


async def test_a_short_read_that_can_go_elsewhere_leaves_the_channel_paused(monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.core.routing.reads.busy_channels.WAIT_MS_MAX", 1000 * PATIENCE_S)
    async with scene(monkeypatch, is_routed=True) as at:
        await at.waits(is_routed=True)
        driver = at.sidecar.app.driver
        at.cluster.brokers[2].position = at.cluster.offset
        await until(lambda: driver.core.cluster.view.brokers[2].visible == at.cluster.offset)
        reader, writer = await asyncio.open_connection(*at.sidecar.nodes[2])
        at.writers.append(writer)
        writer.write(NO_TOPICS)
        assert peek_correlation_id(await response_of(reader)) == 3
        (channel,) = at.budget._waiting
        assert channel.in_flight == 1


class Timed:
    """A budget, with the times at which it looks at its responses and has them read."""

    def __init__(self):
        self.budget, self.over, self.looks_s, self.read_s = ResponseBudget(), set(), [], {}

    def arrives(self, name, size):
        def is_over():
            self.looks_s.append(round(elapsed_s(), 6))
            return name in self.over

        def read_on():
            assert name not in self.read_s
            self.read_s[name] = round(elapsed_s(), 6)

        if self.budget.admits(name, Claim(size, is_over, lambda: True, read_on)):
            read_on()


@in_simulated_time
async def test_responses_share_32_mib_and_one_that_is_over_leaves_its_room_at_once():
    timed = Timed()
    timed.arrives("first", 20 << 20)
    timed.arrives("second", 12 << 20)
    timed.over.add("first")
    timed.arrives("third", 20 << 20)
    timed.arrives("too much", 1)
    assert list(timed.read_s) == ["first", "second", "third"]


@in_simulated_time
async def test_free_room_is_noticed_within_2_ms_however_many_responses_arrive_meanwhile():
    timed = Timed()
    timed.arrives("first", BYTES_MAX)
    timed.arrives("second", 1)
    timed.over.add("first")
    at(0.001, timed.arrives, "third", 1)
    await sleep_until(0.01)
    assert timed.read_s == {"first": 0, "second": 0.002, "third": 0.002}


@in_simulated_time
async def test_one_more_response_is_read_each_half_second_while_none_ends(monkeypatch):
    monkeypatch.setattr(response_budget, "OVERDUE_S", OVERDUE_S)
    timed = Timed()
    for name in "abc":
        timed.arrives(name, BYTES_MAX)
    await sleep_until(2)
    assert timed.read_s == pytest.approx({"a": 0, "b": 0.5, "c": 1}, abs=0.005)


@in_simulated_time
async def test_a_response_that_is_replaced_while_it_waits_is_not_read():
    timed = Timed()
    timed.arrives("first", BYTES_MAX - 1)
    timed.arrives("second", 2)
    timed.arrives("second", 1)
    assert timed.read_s == {"first": 0, "second": 0}
    timed.over.add("first")
    await sleep_until(1)


@in_simulated_time
async def test_while_none_waits_the_budget_looks_four_times_a_second_until_all_is_over():
    timed = Timed()
    timed.arrives("first", BYTES_MAX)
    timed.arrives("second", 1)
    timed.over.add("first")
    at(0.6, timed.over.add, "second")
    await sleep_until(2)
    assert timed.looks_s == [0, 0.002, 0.252, 0.502, 0.752]
    timed.arrives("third", 1)
    await sleep_until(2.3)
    assert timed.looks_s[5:] == [2.25]


@in_simulated_time
async def test_the_more_responses_wait_the_less_often_the_budget_looks():
    timed = Timed()
    timed.arrives("first", BYTES_MAX)
    for name in range(999):
        timed.arrives(name, 1)
    await sleep_until(0.025)
    assert timed.looks_s == [0, 0.002, 0.012, 0.022]
