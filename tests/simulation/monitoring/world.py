"""Runs one incident, and scrapes the sidecar as Prometheus does. Never requests `/brokers`, which wakes the probes."""

import asyncio
import contextlib
import itertools
import logging
import random
from bisect import bisect_right
from collections import Counter
from dataclasses import dataclass
from operator import itemgetter
from typing import NamedTuple
from unittest.mock import patch

from tests.simulation.monitoring.shared_log import SharedLog
from tests.simulation.whole.clients import DIRECT, THROUGH, Client, Register
from tests.simulation.whole.cluster import Cluster
from tests.simulation.whole.environment import simulated
from tests.simulation.whole.network import LateClock, Network
from tests.simulation.whole.run import running_sidecar
from tests.support.monitoring import STARTED
from tests.support.simulated_time import STARTS_S, elapsed_s, sleep_until
from tidegate.backend.net.broker.replay import ReplayQueue
from tidegate.backend.net.listener.supported_apis import SUPPORTED_APIS, SupportedApi
from tidegate.backend.storage import segments
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import SidecarConfig

SCRAPE_S = 30
FIRST_SCRAPE_S = 15
"""Halfway between two evaluations: Prometheus 2 and 3 disagree about a sample at the very start of a range."""
LATENCY_S = 0.0005
KAFKA_3_DELAY_MS = 480
"""Brokers of Kafka 3.9 learn that a record is committed only with their next fetch."""
RECORDS = Register("topic", "records")


class Lag(NamedTuple):
    """The committed records that a broker lacks, and the age of the oldest."""

    records: int
    seconds: float


@dataclass(frozen=True)
class Scrape:
    """The reports and the truth at one moment.

    Attributes:
        sidecar, backend: the value of each series, by its text in `/metrics`. A `SharedLog` is not scraped.
        rows: the rows of `/brokers` by node id, made without the probes that a request would cause.
        lags: the true lag of each running broker.
    """

    minute: float
    sidecar: dict
    backend: dict
    rows: dict
    lags: dict

    def gauge(self, name, node_id):
        return self.sidecar.get(f'tidegate_broker_{name}{{node_id="{node_id}"}}')


class World(logging.Handler):
    """An incident, and after `run` its `scrapes`, the clients' `calls`, and the `story` of faults and log lines."""

    def __init__(self, incident, seed=0):
        super().__init__()
        self.incident = incident
        self.seed = seed
        self.scrapes = []
        self.calls = []
        self.story = []
        node_ids = range(1, incident.brokers + 1)
        self.addresses = {DIRECT: {node_id: ("127.0.0.1", 29090 + node_id) for node_id in node_ids}}
        self._commits = []
        self._topic_numbers = itertools.count()
        self._loop = Network(LateClock(random.Random(seed), LATENCY_S), LATENCY_S)

    def run(self):
        with simulated(self._loop, self.seed, self), asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(asyncio.wait_for(self._run(), 60 * (self.incident.minutes + 5)))
        return self

    # For the cluster, the log and the clients

    def note(self, text):
        self.story.append(((self._loop.time() - STARTS_S) / 60, text))

    def emit(self, record):
        self.note(f"{record.levelname} {record.name}: {record.getMessage()}")

    def record(self, call):
        self.calls.append(call)

    def given_up(self):
        """Only the scrapes say which brokers were given up."""
        return Counter()

    # For incidents

    def set_delay(self, node_id, delay_ms):
        """Makes a broker so much later than a healthy broker."""
        usual_ms = KAFKA_3_DELAY_MS if self.incident.kafka == "3.9" else 0
        self.cluster.backend.broker(node_id).replay_delay_ms = usual_ms + delay_ms

    def port(self, node_id):
        """Returns the `Port` at which a broker listens."""
        return self._loop.ports[self.addresses[DIRECT][node_id]]

    def client(self, name, node_id=1, route=THROUGH):
        return contextlib.closing(Client(self, route, name, node_id))

    async def create_topic(self, route=THROUGH):
        """Each topic has its own client id, so that the writes never become a bulk job."""
        topic = Register("topic", f"topic-{next(self._topic_numbers)}")
        with self.client(topic.topic, route=route) as client:
            await client.call("write", topic, topic.write(1, 25_000), value=1)
        return topic

    # The run

    async def _run(self):
        incident = self.incident
        self.cluster = Cluster(
            self.note,
            is_patched=incident.kafka == "patched",
            addresses=self.addresses[DIRECT],
            controllers=incident.controllers or 1,
        )
        if incident.controllers is None:
            SharedLog(self.cluster.backend)
        versions = {}
        if incident.kafka == "3.9":
            versions[ApiKey.DESCRIBE_CLUSTER] = SupportedApi(0, 1, SUPPORTED_APIS[ApiKey.DESCRIBE_CLUSTER].handled_by)
            versions[ApiKey.FETCH] = SupportedApi(4, 17, SUPPORTED_APIS[ApiKey.FETCH].handled_by)
        # With every batch in the index, reading the log is cheaper.
        dense_index = patch.object(segments, "INDEX_INTERVAL_BYTES", 1)
        with self.cluster.like_kafka(), patch.dict(SUPPORTED_APIS, versions), dense_index, self._noting_commits():
            async with self.cluster.backend as backend:
                with self.client("setup", route=DIRECT) as client:
                    await client.call("write", RECORDS, RECORDS.write(1, 5000))
                for node_id in backend.brokers:
                    self.set_delay(node_id, 0)
                async with self._sidecar(), asyncio.TaskGroup() as group:
                    tasks = [group.create_task(script(self)) for script in incident.scripts]
                    for time_s in range(FIRST_SCRAPE_S, 60 * incident.minutes, SCRAPE_S):
                        await sleep_until(time_s)
                        self.scrapes.append(self._scrape(time_s / 60))
                    for task in tasks:
                        task.cancel()

    @contextlib.asynccontextmanager
    async def _sidecar(self):
        brokers = self.addresses[DIRECT]
        servers = [f"{host}:{port}" for host, port in brokers.values()]
        sections = {"cluster": {"bootstrap_servers": servers[:3]}, "consistency": self.incident.consistency}
        config = SidecarConfig.model_validate(sections)
        listener = config.listeners[0]
        first_port = listener.node_ports.first
        self.addresses[THROUGH] = {node_id: (listener.bind.host, first_port + node_id - 1) for node_id in brokers}
        self._started_s = elapsed_s()
        async with running_sidecar(config) as self.app:
            yield

    def _noting_commits(self):
        """Returns a patch that notes the head whenever a broker has fetched records, before any delay."""
        add = ReplayQueue.add

        def note_and_add(*arguments):
            self._note_head()
            add(*arguments)

        return patch.object(ReplayQueue, "add", note_and_add)

    def _note_head(self):
        head = self.cluster.backend.head_offset
        if not self._commits or head > self._commits[-1][0]:
            self._commits.append((head, elapsed_s()))

    def _lag(self, offset):
        lacked = self._commits[bisect_right(self._commits, offset, key=itemgetter(0)) :]
        return Lag(lacked[-1][0] - offset, elapsed_s() - lacked[0][1]) if lacked else Lag(0, 0.0)

    def _scrape(self, minute):
        self._note_head()
        backend = self.cluster.backend
        sources = self.app._admin._sources
        serving = (broker for broker in backend.brokers.values() if broker.is_serving)
        return Scrape(
            minute,
            sidecar=_samples(sources.metrics()) | {STARTED: self._started_s},
            backend=_samples(backend._metrics.text()) if self.incident.controllers else {},
            rows={row["node_id"]: row for row in sources.documents["/brokers"]()},
            lags={broker.node_id: self._lag(broker.publication.offset) for broker in serving},
        )


def _samples(text):
    samples = (line.rsplit(" ", 1) for line in text.decode().splitlines() if line.startswith("tidegate_"))
    return {name: float(value) for name, value in samples} | {"up": 1.0}
