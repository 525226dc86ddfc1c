"""The named incidents. Each is a few scripts that run side by side; all times are minutes since the sidecar's start."""

import asyncio
import functools
import random
from dataclasses import dataclass, field
from unittest.mock import patch

from tests.simulation.monitoring.world import RECORDS, World
from tests.simulation.whole.clients import DIRECT, THROUGH
from tests.simulation.whole.cluster import CONTROLLERS
from tests.support.simulated_time import sleep_until
from tidegate.backend.net.controller.peers import Network
from tidegate.codec.api_keys import ApiKey

BEGIN = 2
"""The minute at which faults begin."""
VICTIM = 3
LATE_UNTIL = BEGIN + 16
"""The end of a steady lateness."""


@dataclass(frozen=True)
class Incident:
    """What happens, and on which cluster.

    Attributes:
        scripts: coroutine functions that take the `World`.
        kafka: `4`; `3.9`, which lists no fenced brokers and trails the head; or `patched` with KIP-1243.
        controllers: their number, if faults concern them; None for the cheaper `SharedLog`.
    """

    minutes: int
    scripts: list
    kafka: str = "4"
    brokers: int = 3
    controllers: int | None = None
    consistency: dict = field(default_factory=dict)


async def _until(minute):
    await sleep_until(60 * minute)


# Faults


def late(delay_s, until, node_ids=(VICTIM,), since=BEGIN):
    async def script(world):
        for minute, delay_ms in ((since, round(1000 * delay_s)), (until, 0)):
            await _until(minute)
            for node_id in node_ids:
                world.set_delay(node_id, delay_ms)

    return script


def stuck(until, since=BEGIN):
    """The broker replays nothing, but responds and sends heartbeats."""

    async def script(world):
        for minute, is_paused in ((since, True), (until, False)):
            await _until(minute)
            world.cluster.backend.broker(VICTIM).paused = is_paused

    return script


def paused(duration_s, *minutes):
    async def script(world):
        for minute in minutes:
            await _until(minute)
            await world.cluster.pause_broker(VICTIM, duration_s)

    return script


def cut_off(until):
    """The broker loses the controllers, is fenced, and still responds."""

    async def script(world):
        backend = world.cluster.backend
        await _until(BEGIN)
        with patch.object(backend._hosts[VICTIM].peers, "_network", Network(backend.settings.cluster_id, {})):
            await _until(until)

    return script


def refusing(until):
    """The broker refuses new connections, and serves the open connections."""

    async def script(world):
        await _until(BEGIN)
        with patch.object(world.port(VICTIM), "is_blocked", True):
            await _until(until)

    return script


def away(duration, *minutes, node_id=VICTIM):
    async def script(world):
        backend = world.cluster.backend
        for minute in minutes:
            await _until(minute)
            await backend.broker(node_id).stop()
            await _until(minute + duration)
            await backend.start_broker(node_id)

    return script


def rolling_restart(duration, since=BEGIN):
    """Each broker is away together with a controller, and the next pair follows half a minute later."""

    async def script(world):
        for turn, controller_id in enumerate(CONTROLLERS):
            minute = since + turn * (duration + 0.5)
            restarting = asyncio.create_task(away(duration, minute, node_id=turn + 1)(world))
            await _until(minute + 0.05)
            await world.cluster.restart_controllers([controller_id], 60 * (duration - 0.1), resign=True)
            await restarting

    return script


def unregistered(minute):
    async def script(world):
        await _until(BEGIN)
        await world.cluster.backend.broker(VICTIM).stop()
        await _until(minute)
        with world.client("operator", route=DIRECT) as client:
            call = await client.call("write", None, (ApiKey.UNREGISTER_BROKER, 0, {"broker_id": VICTIM}))
        assert not call.failure

    return script


def no_controller(until):
    async def script(world):
        await _until(BEGIN)
        await world.cluster.restart_controllers(list(world.cluster.backend.controllers), 60 * (until - BEGIN))

    return script


# Clients


def writes(count, minute):
    async def script(world):
        await _until(minute)
        for _ in range(count):
            await world.create_topic()

    return script


def old_and_new_client(route):
    """Only the client that connected before the fault reaches the broker. Both leave long before the recovery."""

    async def script(world):
        with world.client("old", VICTIM, route) as old, world.client("new", VICTIM, route) as new:
            await _until(BEGIN - 1)
            await old.connect()
            await _until(BEGIN + 0.1)
            for client in (new, old):
                call = await client.call("read", RECORDS, RECORDS.read())
                assert not call.failure
            assert old.node_id == VICTIM
            assert new.node_id != VICTIM

    return script


async def _administer(world):
    while True:
        topic = await world.create_topic()
        with world.client("reader", VICTIM) as client:
            await client.call("read", topic, topic.read())
        await asyncio.sleep(random.uniform(2, 8))


async def _produce(world):
    records = {"name": RECORDS.topic, "partition_data": [{"index": 0, "records": b"record"}]}
    produce = ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [records]}
    with world.client("producer", VICTIM) as client:
        while True:
            await client.call("produce", RECORDS, RECORDS.read(), produce)
            await asyncio.sleep(random.uniform(1, 3))


BUSY = [_administer, _produce]
"""A write and its read every five seconds, and a producer that refreshes its metadata every two."""


def steadily_late(delay_s, *scripts, **cluster):
    return Incident(LATE_UNTIL + 11, [late(delay_s, LATE_UNTIL), *scripts], **cluster)


INCIDENTS = {
    "healthy-3.9": Incident(20, [], kafka="3.9"),
    "healthy-3.9-busy": Incident(15, BUSY, kafka="3.9"),
    "briefly-late": Incident(7, [late(2, 7, since=0)]),
    **{f"late-{delay_s}s": steadily_late(delay_s) for delay_s in (0.7, 2, 8, 30, 120)},
    **{f"late-{delay_s}s-busy": steadily_late(delay_s, *BUSY) for delay_s in (0.7, 2, 8, 120)},
    "less-late-busy": Incident(6, [late(4, 4, since=0), late(0.5, 7, since=4.001), *BUSY]),
    "late-2s-3.9": steadily_late(2, kafka="3.9"),
    "late-2s-linearizable": steadily_late(2, consistency={"level": "linearizable"}),
    **{f"long-late-{delay_s}s": Incident(51, [late(delay_s, 40)]) for delay_s in (0.3, 0.6, 1, 5)},
    "long-late-0.3s-30-brokers": Incident(30, [late(0.3, 40)], brokers=30),
    "late-with-one-write": Incident(26, [late(5, 10), writes(1, 4)]),
    "late-with-many-writes": Incident(20, [late(0.5, 3), writes(50, 2.1)]),
    "all-late": Incident(29, [late(15, LATE_UNTIL, node_ids=(1, 2, 3))]),
    "all-late-2s": Incident(22, [late(2, LATE_UNTIL, node_ids=(1, 2, 3))]),
    "given-up": Incident(20, [stuck(12), writes(4, 3)]),
    "fenced": Incident(20, [cut_off(12)], controllers=1),
    "fenced-3.9": Incident(20, [cut_off(12)], controllers=1, kafka="3.9"),
    "down": Incident(18, [away(10, BEGIN)]),
    "down-3.9": Incident(18, [away(10, BEGIN)], kafka="3.9"),
    "refusing": Incident(16, [refusing(12), old_and_new_client(THROUGH), old_and_new_client(DIRECT)]),
    "refusing-busy": Incident(16, [refusing(12), *BUSY]),
    "briefly-refusing": Incident(10, [refusing(BEGIN + 4), old_and_new_client(THROUGH)]),
    "often-away": Incident(50, [away(3, 2, 10, 18, 26, 34)]),
    "unregistered": Incident(12, [unregistered(3)]),
    "unregistered-later": Incident(18, [unregistered(12)]),
    "unregistered-3.9": Incident(68, [unregistered(3)], kafka="3.9"),
    "all-down": Incident(18, [away(10, BEGIN, node_id=node_id) for node_id in (1, 2, 3)]),
    "no-controller": Incident(18, [no_controller(12)], controllers=1),
    "no-controller-busy": Incident(22, [no_controller(12), *BUSY], controllers=1),
    "writes-at-start": Incident(7, [late(0.5, 1, since=0), writes(5, 0.02)]),
    "patched-busy": Incident(3, BUSY, kafka="patched"),
    "rolling-restart": Incident(22, [rolling_restart(3.9)], controllers=3),
    "rolling-restart-3.9": Incident(22, [rolling_restart(3.9)], controllers=3, kafka="3.9"),
    "rolling-restart-busy": Incident(18, [rolling_restart(1), *BUSY], controllers=3),
    "two-rolling-restarts": Incident(22, [rolling_restart(1), rolling_restart(1, since=9)], controllers=3),
    "pauses": Incident(18, [paused(2, 2, 5.1, 8.2), stuck(12, since=11)]),
    "pauses-busy": Incident(14, [paused(0.3, 2, 5.1), paused(2, 8.22), *BUSY]),
}


@functools.cache
def scrapes_of(name):
    return World(INCIDENTS[name]).run().scrapes


def metrics_of(name):
    """Returns the sidecar's part of the scrapes."""
    return [scrape.sidecar for scrape in scrapes_of(name)]
