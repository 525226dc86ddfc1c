"""Runs the sidecar in the event loop of the test, so that a test can inspect its core and count its probes.

    async with serving(cluster.bootstrap_servers, consistency={"expose_state": True}) as sidecar:
        client = await StateClient.open(sidecar.nodes[1])

`tests.support.sidecar` runs the command as a process instead.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from typing import Any, Final

from tests.support.address import Address
from tests.support.kafka.ports import free_ports
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.app import App
from tidegate.sidecar.core.cluster.actions import Probe, ProbeHead

NODE_PORTS = 4
START_TIMEOUT_S = 60.0
END_TIMEOUT_S = 60.0
SLOW: Final[Mapping[str, Any]] = {"timeout_ms": 10_000}
"""Timeouts for brokers, which are in the event loop of the test; that may pause."""
FAST: Final[Mapping[str, Any]] = {**SLOW, "idle_interval_ms": 20, "min_interval_ms": 1}
"""The same with many probes, so that the sidecar soon notices what the test changes."""


class ServingSidecar:
    """A running sidecar.

    Attributes:
        app: the application.
        bootstrap, admin: its addresses.
        nodes: the address of each broker for clients.
        probes: position probes sent so far.
        heads: DescribeQuorum requests sent so far.
    """

    def __init__(self, app: App) -> None:
        self.app = app
        self.bootstrap, self.admin = (
            Address(at.host, at.port) for at in (app.config.listeners[0].bind, app.config.admin.bind)
        )
        self.nodes: dict[int, Address] = {}
        self.probes = 0
        self.heads = 0
        execute = app.driver.broker_pool.execute

        def counted(action) -> None:
            self.probes += isinstance(action, Probe)
            self.heads += isinstance(action, ProbeHead)
            execute(action)

        app.driver.broker_pool.execute = counted


@contextlib.asynccontextmanager
async def serving(
    bootstrap: str, *, listener: Mapping[str, Any] | None = None, **sections: Mapping[str, Any]
) -> AsyncIterator[ServingSidecar]:
    """Runs a sidecar for these brokers, with these sections of the configuration; stops it without a drain.

    Args:
        listener: keys of its only listener besides the ports.
    """
    port, admin, *node_ports = free_ports(2 + NODE_PORTS)
    tree: dict[str, Any] = {
        "listeners": [
            {"bind": f"127.0.0.1:{port}", "node_ports": f"{node_ports[0]}-{node_ports[-1]}", **(listener or {})}
        ],
        "admin": {"bind": f"127.0.0.1:{admin}"},
        "limits": {"drain_timeout_ms": 0},
        **sections,
    }
    tree["cluster"] = {"bootstrap_servers": bootstrap.split(","), "probe": SLOW, **sections.get("cluster", {})}
    lines: asyncio.Queue[str] = asyncio.Queue()
    app = App(SidecarConfig.model_validate(tree), lines.put_nowait)
    task = asyncio.create_task(app.run())
    try:
        sidecar = ServingSidecar(app)
        async with asyncio.timeout(START_TIMEOUT_S):
            await lines.get()
        for party in app.driver.listeners:
            for node_id in app.driver.core.cluster.members.addresses:
                at = party.ports.advertised(node_id)
                assert at is not None, "every broker has a port"
                sidecar.nodes[node_id] = Address(*at)
        yield sidecar
    finally:
        app.stop()
        app.stop()
        async with asyncio.timeout(END_TIMEOUT_S):
            await task
