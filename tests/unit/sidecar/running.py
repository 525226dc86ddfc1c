"""Runs a sidecar in the event loop of a test, with a fake cluster."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from typing import Any

import aiohttp
from kio.schema.metadata.v12 import MetadataRequest

from tests.support.address import Address
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import FAST
from tests.support.waiting import PATIENCE_S, until
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.app import App

NODE_PORTS = 4
ALL_TOPICS = MetadataRequest(topics=None, allow_auto_topic_creation=False, include_topic_authorized_operations=False)


def settings(*bootstrap: Address, **sections: Any) -> SidecarConfig:
    """Returns a configuration with free ports for these brokers."""
    port, admin, *node_ports = free_ports(2 + NODE_PORTS)
    tree: dict[str, Any] = {
        "cluster": {"bootstrap_servers": [str(address) for address in bootstrap], "probe": FAST},
        "listeners": [{"bind": f"127.0.0.1:{port}", "node_ports": f"{node_ports[0]}-{node_ports[-1]}"}],
        "admin": {"bind": f"127.0.0.1:{admin}"},
        "limits": {"drain_timeout_ms": 0},
        **sections,
    }
    return SidecarConfig.model_validate(tree)


class Running:
    """A sidecar that runs in the event loop of the test."""

    def __init__(self, config: SidecarConfig) -> None:
        self.config = config
        self.lines: asyncio.Queue[str] = asyncio.Queue()
        self.app = App(config, self.lines.put_nowait)
        self.task = asyncio.create_task(self.app.run())
        self.bootstrap = Address(config.listeners[0].bind.host, config.listeners[0].bind.port)
        self.first_port = config.listeners[0].node_ports.first

    async def ready(self) -> str:
        """Waits for the ready line."""
        line = asyncio.create_task(self.lines.get())
        await asyncio.wait((line, self.task), timeout=PATIENCE_S, return_when=asyncio.FIRST_COMPLETED)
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
        await asyncio.wait_for(self.task, PATIENCE_S)


@contextlib.asynccontextmanager
async def running(config: SidecarConfig) -> AsyncIterator[Running]:
    sidecar = Running(config)
    try:
        yield sidecar
    finally:
        if not sidecar.task.done():
            await sidecar.end()


async def readiness(sidecar: Running, ready: bool) -> dict[str, Any]:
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
