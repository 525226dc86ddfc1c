"""The cluster and the sidecar of this simulation, for tests that follow a script instead of a seed. All use SCRAM."""

import asyncio
import contextlib
import functools
import inspect
import logging
import random

from tests.simulation.whole.clients import DIRECT, THROUGH, Client, Register, client_id
from tests.simulation.whole.cluster import BROKERS, Cluster
from tests.simulation.whole.environment import simulated
from tests.simulation.whole.logins import PLAIN, SCRAM, create_scram_user, keys_without_threads, log_in, scram_security
from tests.simulation.whole.network import LateClock, Network
from tests.simulation.whole.run import running_sidecar
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.reloading import SecurityFiles

LATE = 3
READ = Register("topic", "orders").read()
_RUN_S_MAX = 600


class ScriptedCluster(logging.Handler):
    """A test starts the cluster, and then the sidecar.

    Attributes:
        admin: a direct client.
        log: the sidecar's lines.
    """

    def __init__(self):
        super().__init__()
        self.log = []
        self.addresses = {DIRECT: BROKERS}
        self.stack = contextlib.AsyncExitStack()

    def emit(self, record):
        self.log.append(record.getMessage())

    async def start_cluster(self, users=("alice", "bob"), *, is_patched=False, **security):
        self.cluster = Cluster(lambda _text: None, is_patched=is_patched, controllers=1, has_logins=True, **security)
        self.stack.enter_context(self.cluster.like_kafka())
        await self.stack.enter_async_context(self.cluster)
        self.admin = await self.connect("client", route=DIRECT, node_id=1, mechanism=PLAIN)
        await self.admin.ask(*map(create_scram_user, users))

    async def start_sidecar(self, security=None, *, late_s=5, has_reader=True, **consistency):
        """Starts the sidecar, by default as alice, and a client that keeps reading at a prompt broker."""
        await asyncio.sleep(1)
        self.cluster.backend.broker(LATE).replay_delay_ms = round(1000 * late_s)
        config = _config(security or scram_security("alice"), consistency)
        self.app = await self.stack.enter_async_context(running_sidecar(config))
        bind = self.app.config.listeners[0].bind
        with contextlib.closing(Client(self, THROUGH, "bootstrap", None)) as client:
            await client.open((bind.host, bind.port))
            brokers = (await client.ask(READ))["brokers"]
        self.addresses[THROUGH] = {each["node_id"]: (each["host"], each["port"]) for each in brokers}
        if has_reader:
            self.stack.callback(asyncio.create_task(self._keep_reading()).cancel)
        await asyncio.sleep(late_s + 1)

    async def _keep_reading(self):
        with contextlib.closing(Client(self, THROUGH, "application", 1)) as client:
            while True:
                await client.connect()
                # The broker closes the connection when its session expires.
                with contextlib.suppress(EOFError):
                    await client.ask(READ)
                await asyncio.sleep(0.1)

    def reload(self, security):
        config = _config(security, {})
        self.app.reconfigure(config, SecurityFiles(config, self.app.config))

    async def connect(self, name=None, *, route=THROUGH, node_id=LATE, mechanism=SCRAM, **login):
        """Returns a client that has logged in, unless it has no name."""
        client = Client(self, route, "tested", node_id, mechanism=None)
        self.stack.callback(client.close)
        await client.open(self.addresses[route][node_id])
        if name is not None:
            await log_in(client.ask, mechanism, name, **login)
        return client

    async def read(self, client):
        """Returns as whom a prompt broker has handled a client's read; None if the read was not routed."""
        handled = self.cluster.reads[client_id(THROUGH, "tested")]
        handled.clear()
        with contextlib.suppress(OSError, EOFError):
            await client.ask(READ)
        return next((principal for node_id, principal in handled if node_id != LATE), None)


def _config(security, consistency):
    cluster = {"bootstrap_servers": [f"{host}:{port}" for host, port in BROKERS.values()], "security": security}
    return SidecarConfig.model_validate({"cluster": cluster, "consistency": consistency})


def scripted(test):
    """Runs an async test in simulated time, with a `ScriptedCluster` as its first argument."""

    async def play(scene, named):
        async with scene.stack, asyncio.timeout(_RUN_S_MAX):
            await test(scene, **named)

    @functools.wraps(test)
    def run(**named):
        scene = ScriptedCluster()
        loop = Network(LateClock(random.Random(0), 0.0002), 0.0002)
        with simulated(loop, 0, scene), keys_without_threads(), asyncio.Runner(loop_factory=lambda: loop) as runner:
            runner.run(play(scene, named))
        assert not [line for line in scene.log if "unexpected" in line]

    # pytest would take the scene for a fixture.
    run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
    return run
