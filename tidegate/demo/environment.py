"""Starts the demo's cluster, with a lagging broker, and two sidecars, in this process and on free loopback ports.

The main sidecar holds every write, and serves the status page. The other has no write barrier, to show routing alone.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any, Final, final

from tidegate.backend.cluster import Backend
from tidegate.backend.cluster import StartError as BackendStartError
from tidegate.backend.cluster_settings import embedded
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate
from tidegate.config.values import HostPort
from tidegate.runtime.free_ports import LOOPBACK, free_ports
from tidegate.sidecar import app as sidecar_app

CONTROLLERS: Final = 3
BROKERS: Final = 3
LAGGING: Final = BROKERS
"""The node id of the lagging broker."""
READY_TIMEOUT_S: Final = 15.0
DRAIN_TIMEOUT_MS: Final = 2000
"""Short, because a user's client may still be connected when the demo ends."""

_TRIES: Final = 5
_SIDECAR_PORTS: Final = 2 + BROKERS
"""Bootstrap, admin, and a port for each broker."""
_PORTS: Final = 2 * _SIDECAR_PORTS + 1
"""The last port is the backend's admin port."""


class StartFailed(Exception):
    """The demo cannot start; the text says why."""


@final
@dataclass(frozen=True, slots=True)
class Environment:
    """A running cluster with its sidecars.

    Attributes:
        bootstrap: the main sidecar's `bootstrap.servers`.
        admin: the main sidecar's admin address; `backend_admin` is the cluster's.
        brokers: the brokers' addresses, by node id; `nodes` are the main sidecar's ports for them.
        routing_nodes: the ports of the sidecar without a write barrier.
    """

    backend: Backend
    bootstrap: str
    admin: str
    backend_admin: str
    brokers: tuple[tuple[str, int], ...]
    nodes: tuple[tuple[str, int], ...]
    routing_nodes: tuple[tuple[str, int], ...]

    def lags(self) -> dict[int, int]:
        """Return how many records each broker is behind the head, by node id."""
        head = self.backend.head_offset
        return {node_id: max(0, head - broker.publication.offset) for node_id, broker in self.backend.brokers.items()}


@contextlib.asynccontextmanager
async def start_environment(lag_ms: int, report: Callable[[str], Any]) -> AsyncIterator[Environment]:
    """Start the cluster and the sidecars, and stop them on exit.

    Args:
        lag_ms: The delay with which the lagging broker applies committed records.
        report: Returns the results so far, given the admin address, where the sidecar serves them at `/demo`.

    Raises:
        StartFailed: They cannot be started.
    """
    async with contextlib.AsyncExitStack() as stack:
        for tries_left in reversed(range(_TRIES)):
            try:
                yielded = await _start(stack, free_ports(_PORTS), report)
                break
            except (BackendStartError, sidecar_app.StartError, OSError) as error:
                # Another process took a port between the check and its use.
                await stack.aclose()
                if not tries_left:
                    raise StartFailed(str(error)) from error
        yielded.backend.broker(LAGGING).replay_delay_ms = lag_ms
        yield yielded


async def _start(stack: contextlib.AsyncExitStack, ports: range, report: Callable[[str], Any]) -> Environment:
    main_ports = ports[:_SIDECAR_PORTS]
    routing_ports = ports[_SIDECAR_PORTS:-1]
    backend_admin = ports[-1]
    cluster = replace(
        embedded(controllers=CONTROLLERS, brokers=BROKERS), admin=(LOOPBACK, backend_admin), refuses_missing_topics=True
    )
    backend = await stack.enter_async_context(Backend(cluster))
    # The workers write without a pause, so `auto` would take them for a bulk job after ten seconds.
    main = _sidecar_config(backend, main_ports, write_barrier="effective")
    admin = str(main.admin.bind)
    await _start_sidecar(stack, main, {"/demo": lambda: report(admin)})
    await _start_sidecar(stack, _sidecar_config(backend, routing_ports, write_barrier="none"), {})
    return Environment(
        backend=backend,
        bootstrap=str(main.listeners[0].bind),
        admin=admin,
        backend_admin=str(HostPort(LOOPBACK, backend_admin)),
        brokers=tuple(broker.address for broker in backend.brokers.values()),
        nodes=tuple((LOOPBACK, port) for port in main_ports[-BROKERS:]),
        routing_nodes=tuple((LOOPBACK, port) for port in routing_ports[-BROKERS:]),
    )


def _sidecar_config(backend: Backend, ports: range, *, write_barrier: str) -> SidecarConfig:
    bootstrap, admin, *nodes = ports
    config, faults = validate(
        SidecarConfig,
        {
            "cluster": {"bootstrap_servers": backend.bootstrap_servers},
            "listeners": [{"bind": f"{LOOPBACK}:{bootstrap}", "node_ports": f"{nodes[0]}-{nodes[-1]}"}],
            "consistency": {"write_barrier": write_barrier},
            "limits": {"drain_timeout_ms": DRAIN_TIMEOUT_MS},
            "admin": {"bind": f"{LOOPBACK}:{admin}"},
        },
    )
    assert config is not None, faults
    return config


async def _start_sidecar(
    stack: contextlib.AsyncExitStack, config: SidecarConfig, documents: Mapping[str, Callable[[], Any]]
) -> None:
    ready = asyncio.Event()
    app = sidecar_app.App(config, lambda _line: ready.set(), documents=documents)
    running = asyncio.create_task(app.run())

    async def end() -> None:
        app.stop()
        with contextlib.suppress(sidecar_app.StartError):
            await running

    stack.push_async_callback(end)
    waiting = asyncio.create_task(ready.wait())
    await asyncio.wait((running, waiting), timeout=READY_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
    waiting.cancel()
    if running.done():
        running.result()
    if not ready.is_set():
        raise StartFailed(
            f"the sidecar is not ready after {READY_TIMEOUT_S:.0f} s: {'; '.join(app.readiness().reasons)}"
        )
