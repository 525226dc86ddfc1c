"""Starts a sidecar on free loopback ports, for a program that waits until it is ready."""

import asyncio
import time
from collections.abc import Callable
from typing import Final, NamedTuple, TypeAlias

from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort, PortRange
from tidegate.free_ports import LOOPBACK, free_ports
from tidegate.sidecar.app import App, StartError

PORTS: Final = 101
"""For clients, for the admin listener, and for as many brokers as by default."""
READY_INTERVAL_S: Final = 0.01
TRIES: Final = 5


class Addresses(NamedTuple):
    """Where a sidecar can listen."""

    bind: HostPort
    admin: HostPort
    node_ports: PortRange


Configure: TypeAlias = Callable[[Addresses], SidecarConfig]


async def start(
    configure: Configure, timeout_s: float, first_port: int | None = None
) -> tuple[App, asyncio.Task[None]]:
    """Returns a sidecar that is ready, and the task that runs it.

    Args:
        first_port: that of a sidecar which this one replaces. Its clients are served even if the login is rejected.

    Raises:
        ConfigError: the configuration or one of its files is invalid.
        StartError: a port cannot be bound.
        ConnectionError: it is not ready in time, or the brokers reject its login.
    """
    for _ in range(TRIES):
        first = first_port or free_ports(PORTS)[0]
        nodes = PortRange(first + 2, first + PORTS - 1)
        config = configure(Addresses(HostPort(LOOPBACK, first), HostPort(LOOPBACK, first + 1), nodes))
        app = App(config, lambda _line: None)
        running = asyncio.create_task(app.run())
        try:
            await _until_ready(app, running, timeout_s, needs_login=first_port is None)
        except StartError as error:
            # Another process took a port between the check and its use.
            fault = error
        else:
            return app, running
    raise fault


async def _until_ready(app: App, running: asyncio.Task[None], timeout_s: float, *, needs_login: bool) -> None:
    deadline_s = time.monotonic() + timeout_s
    while True:
        await asyncio.sleep(READY_INTERVAL_S)
        if running.done():
            running.result()
        if needs_login and (rejected := app.rejected_login()):
            raise ConnectionError(rejected)
        found = app.readiness()
        if found.ready:
            return
        if time.monotonic() > deadline_s:
            raise ConnectionError("; ".join(found.reasons))


def with_addresses(config: SidecarConfig, free: Addresses) -> SidecarConfig:
    """Returns the configuration with free addresses where it leaves those of admin and first listener to defaults."""
    first, *others = config.listeners
    unset = {key: getattr(free, key) for key in ("bind", "node_ports") if key not in first.model_fields_set}
    admin = config.admin.model_copy(update={} if "bind" in config.admin.model_fields_set else {"bind": free.admin})
    return config.model_copy(update={"listeners": (first.model_copy(update=unset), *others), "admin": admin})
