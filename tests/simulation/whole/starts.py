"""Producers that start at a bootstrap server, through the sidecar and directly. They record, and judge nothing."""

import asyncio
import itertools
import math
import random
from dataclasses import dataclass, field

from tests.simulation.whole.clients import DIRECT, THROUGH, Client, Register
from tests.simulation.whole.cluster import OLD_TOPICS
from tests.simulation.whole.logins import PLAIN, SCRAM, LoginFailed
from tests.support.simulated_time import elapsed_s
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

GIVE_UP_S = 60
"""Java's `max.block.ms`."""
CONNECT_TIMEOUTS_S = (10, 1)
"""Java's `socket.connection.setup.timeout.ms`, and kafkajs's `connectionTimeout`."""
REQUEST_TIMEOUT_S = 30
BACKOFF_S = 0.05
BACKOFF_S_MAX = 1
BACKOFF_JITTER = (0.8, 1.2)
PIPELINED = 8


@dataclass
class Start:
    """A producer's way from its start to its first acknowledged record.

    Attributes:
        leader_id: the only replica of its topic.
        mechanism: of its login; None if the cluster has no logins.
        moves_to: the broker for which it leaves the bootstrap server, as librdkafka does; None if it stays, like Java.
        must_move: set for a direct twin once the sidecar's producer has moved. The broker may be fenced between the
            two producers' Metadata responses, and only the faster producer would then meet that broker.
        arrived_s: when the record was acknowledged; infinite if the producer has given up.
        round_trips: how many connects and responses the producer has awaited one after the other.
        setbacks: the time and the description of each failed attempt.
        twin: the same producer without the sidecar, started at the same time.
    """

    route: str
    name: str
    leader_id: int
    mechanism: str | None
    connect_timeout_s: float
    moves_to: int | None = None
    must_move: bool = False
    started_s: float = field(default_factory=elapsed_s)
    arrived_s: float = math.inf
    round_trips: int = 0
    setbacks: list = field(default_factory=list)
    twin: "Start | None" = None

    @property
    def gives_up_s(self):
        return self.started_s + GIVE_UP_S

    def __str__(self):
        outcome = "gave up" if self.arrived_s == math.inf else f"took {self.arrived_s - self.started_s:.3f} s"
        setbacks = "".join(f", {text} at {time_s:.3f}" for time_s, text in self.setbacks[:3])
        more = f", and {len(self.setbacks) - 3} more setbacks" if self.setbacks[3:] else ""
        who = f"{self.route} start at {self.started_s:.3f} with login {self.mechanism} for broker {self.leader_id}"
        via = "" if self.moves_to is None else f" via broker {self.moves_to}"
        return f"{who}{via} {outcome}{setbacks}{more}"


class Setback(Exception):
    """An attempt has failed; the text says where and how."""


class Producer:
    """Behaves as Java's producer does.

    It tries the servers in turn with a growing backoff, and looks a name up for each new connection. After a Metadata
    response it tries the listed brokers before the bootstrap servers. An error in a response closes no connection.

    With `Start.moves_to`, it leaves the first server that responds for that broker, and pipelines its Metadata requests
    from then on. librdkafka chooses that broker at random; here both twins take the same, so that neither is luckier.
    """

    def __init__(self, world, start, dice):
        self._world = world
        self._start = start
        self._dice = dice
        self._topic = OLD_TOPICS[start.leader_id]
        self._bootstrap = self._shuffled(world.bootstrap_servers[start.route])
        self._servers = itertools.cycle(self._bootstrap)
        self._server = next(self._servers)
        self._connections = {}
        self._has_moved = False
        self._fenced_at_start = world.cluster.fenced_anywhere()

    async def run(self):
        try:
            async with asyncio.timeout(GIVE_UP_S):
                await self._retry()
            self._start.arrived_s = elapsed_s()
        except TimeoutError:
            self._start.setbacks.append((elapsed_s(), "no time left"))
        finally:
            for connection in self._connections.values():
                connection.close()

    async def _retry(self):
        backoff_s = BACKOFF_S
        while True:
            try:
                return await self._produce(await self._find_leader())
            except Setback as setback:
                self._start.setbacks.append((elapsed_s(), str(setback)))
            await asyncio.sleep(backoff_s * self._dice.uniform(*BACKOFF_JITTER))
            backoff_s = min(2 * backoff_s, BACKOFF_S_MAX)

    async def _find_leader(self):
        reads = [Register("topic", self._topic).read()] * (PIPELINED if self._has_moved else 1)
        try:
            response = await self._ask(self._server, *reads)
        except Setback:
            self._server = next(self._servers)
            raise
        brokers = {each["node_id"]: (each["host"], each["port"]) for each in response["brokers"]}
        self._servers = itertools.cycle([*self._shuffled(brokers.values()), *self._bootstrap])
        moves_to = self._start.moves_to
        if not self._has_moved and self._start.must_move:
            brokers.setdefault(moves_to, self._world.addresses[DIRECT][moves_to])
        if not self._has_moved and moves_to in brokers:
            self._move(brokers)
            return await self._find_leader()
        leaders = [partition["leader_id"] for partition in response["topics"][0]["partitions"]]
        if not leaders or leaders[0] not in brokers:
            raise Setback("no leader")
        return brokers[leaders[0]]

    def _move(self, brokers):
        self._connections.pop(self._server).close()
        self._has_moved = True
        # The twin does not follow a list that was already stale at the start, because that would hide a harm.
        if self._start.twin is not None and self._start.moves_to not in self._fenced_at_start:
            self._start.twin.must_move = True
        in_turn = sorted(brokers, key=lambda node_id: (node_id < self._start.moves_to, node_id))
        self._servers = itertools.cycle([*(brokers[node_id] for node_id in in_turn), *self._bootstrap])
        self._server = next(self._servers)

    async def _produce(self, leader):
        records = {"name": self._topic, "partition_data": [{"index": 0, "records": b"record"}]}
        response = await self._ask(leader, (ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [records]}))
        if code := response["responses"][0]["partition_responses"][0]["error_code"]:
            raise Setback(ErrorCode(code).name)

    async def _ask(self, address, *requests):
        start = self._start
        is_new = address not in self._connections
        if is_new:
            self._connections[address] = Client(self._world, start.route, start.name, None, start.mechanism)
        connection = self._connections[address]
        round_trips_before = connection.round_trips
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                if is_new:
                    await connection.open(address, start.connect_timeout_s)
                return await connection.ask(*requests)
        except (OSError, EOFError, LoginFailed) as error:
            self._connections.pop(address).close()
            raise Setback(f"{type(error).__name__} from {address[0]}:{address[1]}") from error
        finally:
            start.round_trips += connection.round_trips - round_trips_before

    def _shuffled(self, servers):
        return self._dice.sample(list(servers), len(servers))


async def in_pairs(world, dice, name):
    """Starts a producer and its direct twin, for an old topic whose leader is healthy now."""
    leaders = [node_id for node_id in OLD_TOPICS if world.cluster.is_healthy(node_id, elapsed_s(), elapsed_s())]
    if not leaders:
        return
    mechanism = dice.choice((PLAIN, SCRAM, SCRAM)) if world.cluster.has_logins else None
    moves_to = dice.choice((None, None, *OLD_TOPICS)) if world.has_librdkafka else None
    settings = name, dice.choice(leaders), mechanism, dice.choice(CONNECT_TIMEOUTS_S), moves_to
    start = Start(THROUGH, *settings, twin=Start(DIRECT, *settings))
    producers = [Producer(world, each, random.Random(dice.random())) for each in (start, start.twin)]
    await asyncio.gather(*(producer.run() for producer in producers))
    world.starts.append(start)
    world.note(f"{start}; {start.twin}")
