"""One seed with busy producers: draws weather and plans, and runs cluster, sidecar, twins and their neighbours."""

import asyncio
import contextlib
import itertools
import math
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

from tests.simulation.whole.clients import DIRECT, THROUGH, Client
from tests.simulation.whole.cluster import BROKERS
from tests.simulation.whole.logins import SCRAM, create_scram_user, keys_without_threads
from tests.simulation.whole.network import LateClock
from tests.simulation.whole.oracles import no_internal_error
from tests.simulation.whole.producers.brokers import LISTING_BYTES, RecordingCluster
from tests.simulation.whole.producers.oracle import like_its_twins
from tests.simulation.whole.producers.plans import OLD_TOPICS, TOPIC, Refresh, draw_plan
from tests.simulation.whole.producers.producer import Producer, message_of, partitions_in
from tests.simulation.whole.producers.relay import relaying
from tests.simulation.whole.run import Run, running_sidecar
from tests.simulation.whole.tcp import TcpNetwork
from tests.support.simulated_time import elapsed_s, sleep_until
from tests.unit.sidecar.net.brokers.network import plain_login
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.net import response_budget

PRODUCERS_FROM = 3_000_000_000
LATE = 3
PROMPT = 1
PLANS = 4
RELAYED = "relayed"
BUDGET_BYTES = 2 * LISTING_BYTES + 65_536
"""The response budget has room for two listings."""
CHANGE_PAUSE_S = 0.5
READ_PAUSE_S = 0.25
QUIET_S = 1.0
"""A seed ends once no broker has appended a record for so long."""


class Twins(NamedTuple):
    """The producers that follow one plan: through the sidecar, directly, and through a plain relay."""

    through: Producer
    direct: Producer
    relayed: Producer


def draw_weather(dice, plans):
    """Returns what all producers of a seed meet. Times count from the moment at which all of them are running."""
    stop_s = dice.choice((0, 0, 0, 0.3, 1, 2.5, 2.5))
    return SimpleNamespace(
        is_patched=dice.random() < 0.25,
        has_logins=dice.random() < 0.5,
        latency_s=dice.choice((0.0002, 0.0002, 0.002, 0.025, 0.05)),
        lateness_s=dice.choice((0.0002, 0.0005)),
        buffer_bytes=dice.choice((131_072, 2_500_000)),
        late_s=dice.choice((0, 0.5, 2, 2)),
        others_read_s=dice.choice((0, 0, 0.03, 0.4)),
        stops=[(_draw_stop_time_s(dice, plans), stop_s)] if stop_s else [],
        stuck_listers=dice.choice((0, 0, 0, 6)),
    )


def _draw_stop_time_s(dice, plans):
    """A stop matters most just before a producer's last burst and exit, which chance alone would seldom hit."""
    at_s = dice.uniform(0.5, 3)
    last_bursts = [plan.bursts[1] for plan in plans if len(plan.bursts) > 1 and plan.exits_s < math.inf]
    return dice.choice(last_bursts).at_s - 0.05 if last_bursts and dice.random() < 0.75 else at_s


class ProducerWorld(Run):
    """A seed, and after `run` what has happened in it. A test may give the plans, and parts of the weather.

    Attributes:
        twins: the `Twins` of each plan.
        seen: when clients of the sidecar were shown how many partitions.
        stops: from when to when the sidecar and the relay have stood still.
    """

    def __init__(self, seed, plans=None, **weather):
        super().__init__(seed, (like_its_twins, no_internal_error))
        names = [f"producer-{number}" for number in range(PLANS)]
        self.plans = plans or [draw_plan(self._dice(name), name, (LATE, LATE, LATE, PROMPT)) for name in names]
        self.weather = draw_weather(self._dice("weather"), self.plans)
        vars(self.weather).update(weather)
        self.addresses = {DIRECT: BROKERS}
        self.twins = []
        self.seen = []
        self.stops = []
        clock = LateClock(self._dice("clock"), self.weather.lateness_s)
        self._loop = TcpNetwork(clock, self.weather.latency_s, self.weather.buffer_bytes)

    def counts(self):
        """Returns how much the seed has tried, for the summary of many seeds."""
        producers = [each.through for each in self.twins]
        return {
            "requests": sum(len(each.attempts) for each in producers),
            "timeouts": sum(len(each.disconnects_s) for each in producers),
            "unflushed exits": sum(each.plan.exits_s < math.inf for each in producers),
            "stops": len(self.stops),
        }

    def is_routable(self, plan):
        """Returns whether the sidecar can send this producer's reads to any broker."""
        return not (self.weather.has_logins and plan.mechanism == SCRAM)

    def has_seen(self, route, partitions):
        if route == THROUGH and partitions is not None:
            self.seen.append((elapsed_s(), partitions))

    async def _run(self):
        weather = self.weather
        self.cluster = RecordingCluster(self.note, is_patched=weather.is_patched, has_logins=weather.has_logins)
        with (
            self.cluster.like_kafka(),
            keys_without_threads(),
            self._loop.answering_system_calls(),
            patch.object(response_budget, "BYTES_MAX", BUDGET_BYTES),
        ):
            async with (
                self.cluster,
                relaying(self._loop, BROKERS) as self.addresses[RELAYED],
                self._sidecar(),
                contextlib.AsyncExitStack() as self._neighbours,
            ):
                routes = THROUGH, DIRECT, RELAYED
                self.twins = [Twins(*(Producer(self, route, plan) for route in routes)) for plan in self.plans]
                await asyncio.gather(*(twin.start() for twins in self.twins for twin in twins))
                await self._begin_weather()
                await self._follow_plans()

    @contextlib.asynccontextmanager
    async def _sidecar(self):
        topics = [{"name": name, "num_partitions": 1, "replication_factor": 3} for name in (TOPIC, *OLD_TOPICS)]
        async with self._client(DIRECT, "operator", PROMPT) as operator:
            await operator.ask(create_scram_user(), (ApiKey.CREATE_TOPICS, 7, {"topics": topics, "timeout_ms": 5000}))
        cluster = {"bootstrap_servers": [f"{host}:{port}" for host, port in BROKERS.values()]}
        if self.weather.has_logins:
            cluster["security"] = plain_login("sidecar")
        config = SidecarConfig.model_validate({"cluster": cluster})
        async with running_sidecar(config, self._loop.sidecar_context):
            with contextlib.closing(Client(self, THROUGH, "bootstrap", None)) as client:
                await client.open((config.listeners[0].bind.host, config.listeners[0].bind.port))
                brokers = (await client.ask(message_of(Refresh())))["brokers"]
            self.addresses[THROUGH] = {each["node_id"]: (each["host"], each["port"]) for each in brokers}
            yield

    @contextlib.asynccontextmanager
    async def _client(self, route, name, node_id):
        with contextlib.closing(Client(self, route, name, node_id)) as client:
            await client.open(self.addresses[route][node_id])
            yield client

    def _beside(self, work):
        """Runs a neighbour until the seed ends."""
        task = asyncio.create_task(work)
        self._neighbours.push_async_callback(_cancel, task)

    async def _begin_weather(self):
        self.cluster.backend.broker(LATE).replay_delay_ms = round(1000 * self.weather.late_s)
        self.cluster.read_s = {node_id: self.weather.others_read_s for node_id in BROKERS if node_id != LATE}
        self._beside(self._add_partitions())
        self._beside(self._keep_reading())
        await asyncio.sleep(2 * CHANGE_PAUSE_S)

    async def _follow_plans(self):
        began_s = elapsed_s()
        for plan in self.plans:
            self.note(plan)
        dice = self._dice("listers")
        for number in range(self.weather.stuck_listers):
            self._beside(
                self._list_and_stop_reading(f"lister-{number}", dice.choice(list(BROKERS)), dice.uniform(0, 3))
            )
        producing = (twin.follow_plan(began_s) for twins in self.twins for twin in twins)
        await asyncio.gather(self._stop_sidecar(began_s), *producing)
        while (quiet_from_s := max(log[-1][0] for log in self.cluster.logs.values()) + QUIET_S) > elapsed_s():
            await sleep_until(quiet_from_s + QUIET_S)

    async def _stop_sidecar(self, began_s):
        for at_s, duration_s in self.weather.stops:
            await sleep_until(began_s + at_s)
            since_s = elapsed_s()
            self.note(f"the sidecar and the relay are stopped for {duration_s} s")
            await self._loop.stop_sidecar(duration_s)
            self.stops.append((since_s, elapsed_s()))

    async def _add_partitions(self):
        async with self._client(DIRECT, "stranger", PROMPT) as stranger:
            for count in itertools.count(2):
                topic = {"name": TOPIC, "count": count, "assignments": [{"broker_ids": [PROMPT, 2, LATE]}]}
                await stranger.ask((ApiKey.CREATE_PARTITIONS, 2, {"topics": [topic], "timeout_ms": 5000}))
                await asyncio.sleep(CHANGE_PAUSE_S)

    async def _keep_reading(self):
        """Shows the session what a prompt broker has, so that the late broker stays behind the session."""
        async with self._client(THROUGH, "reader", PROMPT) as reader:
            while True:
                self.has_seen(THROUGH, partitions_in(await reader.ask(message_of(Refresh()))))
                await asyncio.sleep(READ_PAUSE_S)

    async def _list_and_stop_reading(self, name, node_id, after_s):
        await asyncio.sleep(after_s)
        async with self._client(THROUGH, name, node_id) as lister:
            lister.stop_reading()
            lister.send(message_of(Refresh(None)))
            await asyncio.Event().wait()


async def _cancel(task):
    """Raises the task's exception, if it has failed before."""
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
