"""The channels for routed reads to one broker: when they open, close and pause."""

import asyncio
import logging
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import Owner, failure, logged, wait
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.events import ChannelCongested
from tidegate.sidecar.core.sessions.apis import Kind
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.channels import Channels
from tidegate.sidecar.net.brokers.connector import Priority
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN

BOB = 7


class Connection:
    position, resolved_address = 100, "10.0.0.1:9092"
    is_open, is_paused, has_calls, in_flight, responses = True, False, False, 0, 0

    def __init__(self, on_lost):
        self.on_lost, self.sent = on_lost, []

    def close(self, cause="ours"):
        self.is_open, self.closed_s = False, elapsed_s()
        asyncio.get_running_loop().call_soon(self.on_lost, cause)

    def check_if_idle(self, timeout_ms):
        self.sent.append(f"a check within {timeout_ms} ms")

    def relay(self, payload, on_response):
        self.sent.append(payload)

    def pause_reading(self):
        self.is_paused = True

    def resume_reading(self):
        self.is_paused = False


class Scene(Owner):
    """The channels to broker 1; stands in for the driver, and for the probe that opens connections."""

    node_id, login, timeout_ms, is_closed, fault, has_room = 1, "own", 1000, False, None, False

    def __init__(self):
        super().__init__()
        self.logins, self.refusals, self.attempts, self.opened, self.claims = {BOB: "bob"}, [], [], [], []
        self.identities = SimpleNamespace(login=self.logins.get, login_refused=lambda *each: self.refusals.append(each))
        budget = SimpleNamespace(admits=lambda key, claim: self.claims.append(claim) or self.has_room)
        self.responses = SimpleNamespace(budget=budget)
        self.established, self.reads, self.silent_since_ms = {(1, OWN): "known"}, [], 10_000
        known = SimpleNamespace(
            established=self.established,
            reads_on=lambda channel: self.reads,
            silent_for=lambda timeout_ms, now_ms: ["known"] * (self.silent_since_ms + timeout_ms <= now_ms),
        )
        settings = SimpleNamespace(wait_timeout_ms=4000)
        self.core = SimpleNamespace(gate=SimpleNamespace(channels=known, settings=settings))
        self.channels = Channels(self, self)

    def now_ms(self):
        return 10_000

    def next_channel_id(self):
        return len(self.attempts) + 1

    async def connect(self, login, on_lost, priority):
        self.attempts.append((login, priority))
        await asyncio.sleep(0)
        if self.fault:
            raise BrokerUnavailable(self.fault, "no")
        self.opened.append(Connection(on_lost))
        return self.opened[-1]

    async def open(self, identity=OWN):
        await self.channels.open_channel(identity)
        assert self.taken() == [ChannelOpened(1, len(self.attempts), 100, identity, "10.0.0.1:9092")]
        return self.opened[-1]


def read(api_key=ApiKey.METADATA, *, all_topics=True, beside=Kind.READ):
    connection = SimpleNamespace(relayed=SimpleNamespace(count=0), exchanges=[SimpleNamespace(kind=beside)])
    return SimpleNamespace(request=SimpleNamespace(api_key=api_key, lists_all_topics=all_topics), connection=connection)


@in_simulated_time
async def test_only_the_first_channel_after_a_clients_login_is_exempt_from_the_limit():
    it = Scene()
    for identity in (OWN, BOB, BOB):
        await it.open(identity)
        it.channels.close_channel(identity)
    it.channels.forget(BOB)
    channel = await it.open(BOB)
    it.channels.forget(BOB)
    await wait(1000)
    normal, exempt = ("bob", Priority.NORMAL), ("bob", Priority.CLIENT)
    assert (it.attempts, it.events, channel.closed_s) == ([("own", Priority.NORMAL), exempt, normal, exempt], [], 0)


@in_simulated_time
async def test_a_read_is_sent_behind_a_check_and_only_on_an_open_channel():
    async def channel_of(identity):
        return it.channels.channel(identity)

    it = Scene()
    channel = await it.open()
    for identity in (OWN, BOB):
        it.channels.relay(identity, b"read", None)
    assert channel.sent == ["a check within 1000 ms", b"read"]
    assert await failure(channel_of(BOB)) == ("closed", "it is not connected")


@pytest.mark.parametrize(
    ("identity", "fault", "refusals"),
    [(BOB, "login", [(BOB, "broker 1: no")]), (BOB, "connect", []), (OWN, "login", [])],
)
@pytest.mark.parametrize("is_closed", [False, True])
@in_simulated_time
async def test_a_channel_that_cannot_be_opened_is_reported_while_its_broker_is_watched(
    caplog, identity, fault, refusals, is_closed
):
    caplog.set_level(logging.DEBUG)
    it = Scene()
    it.fault, it.is_closed = fault, is_closed
    await it.channels.open_channel(identity)
    assert (it.events, it.refusals) == ([ChannelClosed(1, None, identity)] * (not is_closed), refusals)
    assert logged(caplog) == [("DEBUG", "broker 1: no")]


@in_simulated_time
async def test_an_identity_that_is_gone_gets_no_channel():
    it = Scene()
    asyncio.get_running_loop().call_soon(it.logins.clear)
    await it.channels.open_channel(BOB)
    assert (it.events, it.opened[0].is_open) == ([], False)
    await it.channels.open_channel(BOB)
    assert (it.events, len(it.attempts), it.refusals) == ([ChannelClosed(1, None, BOB)], 1, [])


@pytest.mark.parametrize(("cause", "refusals"), [("closed", []), ("login", [(BOB, "the credentials have expired")])])
@in_simulated_time
async def test_a_lost_channel_is_reported_once(cause, refusals):
    it = Scene()
    channel = await it.open(BOB)
    channel.close(cause)
    await wait(1000)
    it.channels.relay(BOB, b"read", None)
    assert (it.events, it.refusals, channel.sent) == ([ChannelClosed(1, 1, BOB)], refusals, [])


@pytest.mark.parametrize(
    ("used_s", "responds_s", "closed_s"), [(None, 0, 300), (100, 0, 400), (0.5, 0, 301), (None, 302.5, 303)]
)
@in_simulated_time
async def test_a_channel_is_closed_after_five_minutes_without_use_once_nothing_is_in_flight(
    used_s, responds_s, closed_s
):
    it = Scene()
    channel = await it.open()
    channel.in_flight = 1
    at(responds_s, setattr, channel, "in_flight", 0)
    if used_s:
        at(used_s, it.channels.channel, OWN)
    await wait(1000)
    assert (channel.closed_s, it.events) == (closed_s, [ChannelClosed(1, 1, OWN)])


@pytest.mark.parametrize("has_room", [True, False])
@in_simulated_time
async def test_a_large_response_congests_its_channel_and_is_read_once_there_is_room(has_room):
    it = Scene()
    channel, it.has_room = await it.open(), has_room
    channel.on_response_begun(LARGE_BYTES_MIN - 1)
    assert (it.claims, it.events) == ([], [])
    channel.on_response_begun(LARGE_BYTES_MIN)
    (claim,) = it.claims
    assert (claim.size, it.events, channel.is_paused) == (LARGE_BYTES_MIN, [ChannelCongested("known")], not has_room)
    claim.read_on()
    assert not channel.is_paused
    it.channels.close_channel(OWN)
    channel.on_response_begun(LARGE_BYTES_MIN)
    assert it.claims == [claim]


@pytest.mark.parametrize(
    ("scene", "connection", "may_wait", "is_over"),
    [
        ({}, {}, True, False),
        ({}, {"responses": 1}, False, True),
        ({}, {"is_open": False}, False, True),
        ({}, {"has_calls": True}, False, False),
        ({"silent_since_ms": 9001}, {}, True, False),
        ({"silent_since_ms": 9000}, {}, False, False),
        ({"silent_since_ms": 9000}, {"in_flight": 1}, True, False),
        ({"reads": [read(), read(ApiKey.DESCRIBE_ACLS)]}, {}, False, False),
        ({"reads": [read(), read(all_topics=False)]}, {}, False, False),
        ({"reads": [read(), read(beside=Kind.PLAIN)]}, {}, False, False),
        (None, {}, False, False),
    ],
    ids=[
        "like reads",
        "complete",
        "closed",
        "a check behind it",
        "silent briefly",
        "silent for a quarter of the timeout",
        "an earlier response is on its way",
        "another API",
        "a short read",
        "a plain request",
        "unknown to the core",
    ],
)
@in_simulated_time
async def test_a_large_response_may_wait_only_while_that_delays_nothing_else(scene, connection, may_wait, is_over):
    it = Scene()
    channel = await it.open()
    it.reads, channel.in_flight = [read(), read()], 2
    channel.on_response_begun(LARGE_BYTES_MIN)
    vars(channel).update(connection)
    vars(it).update(scene or {})
    if scene is None:
        it.established.clear()
    assert (it.claims[0].may_wait(), it.claims[0].is_over()) == (may_wait, is_over)
