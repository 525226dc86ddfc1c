"""Runs the sidecar in the event loop of the test, so that a test can inspect its core and count its probes.

    async with serving(cluster.bootstrap_servers, consistency={"expose_state": True}) as sidecar:
        client = await StateClient.open(sidecar.nodes[1])

`tests.support.sidecar` runs the command as a process instead.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

import aiohttp
from kio.schema.metadata.v12 import MetadataRequest

from tests.support.address import Address
from tests.support.kafka.ports import free_ports
from tests.support.waiting import until
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.app import App
from tidegate.sidecar.core.cluster.actions import Probe, ProbeHead

NODE_PORTS = 4
ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)
START_TIMEOUT_S = 60.0
END_TIMEOUT_S = 60.0
SLOW: Final[Mapping[str, Any]] = {"timeout_ms": 20_000}
"""Timeouts for brokers, which are in the event loop of the test; that may pause."""
FAST: Final[Mapping[str, Any]] = {**SLOW, "idle_interval_ms": 20, "min_interval_ms": 1}
"""The same with many probes, so that the sidecar soon notices what the test changes."""


def settings(*bootstrap: Address | str, listener: Mapping[str, Any] | None = None, **sections: Any) -> SidecarConfig:
    """Returns a configuration for these brokers, with free ports, `FAST` probes and no drain.

    Args:
        listener: keys of the only listener besides the ports.
        sections: each replaces the whole section.
    """
    port, admin, *node_ports = free_ports(2 + NODE_PORTS)
    tree: dict[str, Any] = {
        "cluster": {"bootstrap_servers": [str(address) for address in bootstrap], "probe": FAST},
        "listeners": [
            {"bind": f"127.0.0.1:{port}", "node_ports": f"{node_ports[0]}-{node_ports[-1]}", **(listener or {})}
        ],
        "admin": {"bind": f"127.0.0.1:{admin}"},
        "limits": {"drain_timeout_ms": 0},
        **sections,
    }
    return SidecarConfig.model_validate(tree)


class ServingSidecar:
    """A sidecar that has been started.

    Attributes:
        app, task, lines: the application, the task that runs it, and what it has printed.
        bootstrap, admin: its addresses.
        nodes: the address of each broker for clients; filled by `serving`.
        probes: position probes sent so far.
        heads: DescribeQuorum requests sent so far.
    """

    def __init__(self, config: SidecarConfig, **arguments: Any) -> None:
        self.config = config
        self.lines: asyncio.Queue[str] = asyncio.Queue()
        self.app = App(config, self.lines.put_nowait, **arguments)
        self.task = asyncio.create_task(self.app.run())
        self.bootstrap = Address(config.listeners[0].bind.host, config.listeners[0].bind.port)
        self.admin = Address(config.admin.bind.host, config.admin.bind.port)
        self.first_port = config.listeners[0].node_ports.first
        self.nodes: dict[int, Address] = {}
        self.probes = 0
        self.heads = 0
        execute = self.app.driver.broker_pool.execute

        def counted(action) -> None:
            self.probes += isinstance(action, Probe)
            self.heads += isinstance(action, ProbeHead)
            execute(action)

        self.app.driver.broker_pool.execute = counted

    async def ready(self) -> str:
        """Waits for the ready line."""
        line = asyncio.create_task(self.lines.get())
        await asyncio.wait((line, self.task), timeout=START_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
        if self.task.done():
            self.task.result()
        assert line.done(), "it is not ready yet"
        return line.result()

    async def get(self, path: str, method: str = "GET") -> tuple[int, Any]:
        """Requests an admin path; returns the status and the JSON value."""
        url = f"http://{self.config.admin.bind}{path}"
        async with aiohttp.ClientSession() as session, session.request(method, url) as response:
            return response.status, await response.json()

    async def end(self) -> None:
        """Stops the sidecar at once."""
        self.app.stop()
        self.app.stop()
        await asyncio.wait_for(self.task, END_TIMEOUT_S)


@contextlib.asynccontextmanager
async def running(config: SidecarConfig, **arguments: Any) -> AsyncIterator[ServingSidecar]:
    """Starts a sidecar without waiting for it, for tests of its start and its end; `App` gets the ``arguments``."""
    sidecar = ServingSidecar(config, **arguments)
    try:
        yield sidecar
    finally:
        if not sidecar.task.done():
            await sidecar.end()


@contextlib.asynccontextmanager
async def serving(bootstrap: str, **sections: Any) -> AsyncIterator[ServingSidecar]:
    """Yields a `running` sidecar once it is ready. It has these `settings`, but the default intervals of probes."""
    sections["cluster"] = {"bootstrap_servers": bootstrap.split(","), "probe": SLOW, **sections.get("cluster", {})}
    async with running(settings(**sections)) as sidecar:
        await sidecar.ready()
        for listener in sidecar.app.driver.listeners:
            for node_id in sidecar.app.driver.core.cluster.members.addresses:
                at = listener.ports.advertised(node_id)
                assert at is not None, "every broker has a port"
                sidecar.nodes[node_id] = Address(*at)
        yield sidecar
        # Raises the exception of a sidecar that has ended by itself.
        await sidecar.end()


async def readiness(sidecar: ServingSidecar, ready: bool) -> dict[str, Any]:
    """Waits until the sidecar is ready, or is not, and knows its guarantee; returns the report at `/readyz`."""

    def is_settled() -> bool:
        found = sidecar.app.readiness()
        return found.ready is ready and not any(reason.endswith(" yet") for reason in found.reasons)

    await until(is_settled)
    status, found = await sidecar.get("/readyz")
    assert status == (200 if ready else 503)
    assert isinstance(found, dict)
    return found


def occupied(port: int) -> socket.socket:
    return socket.create_server(("127.0.0.1", port))
