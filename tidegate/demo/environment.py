"""Starts the demo's cluster and two sidecars, in this process and on free loopback ports. One broker lags on purpose.

The main sidecar holds the response to every write until all brokers have applied the write. It also serves the status
page. The second sidecar has no write barrier, so it shows the effect of routing alone.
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
"""How long a sidecar waits for its clients at shutdown. It is short, because a user's client may still be connected."""

_TRIES: Final = 5
_SIDECAR_PORTS: Final = 2 + BROKERS
"""Each sidecar needs a bootstrap port, an admin port, and a port for each broker."""
_PORTS: Final = 2 * _SIDECAR_PORTS + 1
"""The ports of both sidecars, followed by the backend's admin port."""


class StartFailed(Exception):
    """The demo's cluster or one of its sidecars cannot start. The message says why."""


@final
@dataclass(frozen=True, slots=True)
class Environment:
    """The demo's running cluster, and the addresses of its brokers and of both sidecars.

    Attributes:
        bootstrap: the main sidecar's `bootstrap.servers`.
        admin: the main sidecar's admin address.
        backend_admin: the cluster's admin address.
        brokers: the brokers' addresses, in the order of their node ids.
        nodes: the main sidecar's address for each broker.
        routing_nodes: the address for each broker at the sidecar that has no write barrier.
    """

    backend: Backend
    bootstrap: str
    admin: str
    backend_admin: str
    brokers: tuple[tuple[str, int], ...]
    nodes: tuple[tuple[str, int], ...]
    routing_nodes: tuple[tuple[str, int], ...]

    def lags(self) -> dict[int, int]:
        """Returns the lag of each broker, by node id. The lag is the number of committed records of the metadata log
        that are not yet visible at the broker.
        """
        head = self.backend.head_offset
        return {node_id: max(0, head - broker.publication.offset) for node_id, broker in self.backend.brokers.items()}


@contextlib.asynccontextmanager
async def start_environment(lag_ms: int, report: Callable[[str], Any]) -> AsyncIterator[Environment]:
    """Starts the cluster and the sidecars, and stops them at the end of the `async with` block.

    Args:
        lag_ms: the delay with which the lagging broker applies committed records.
        report: takes the main sidecar's admin address, and returns the results so far. That sidecar serves them at
            the HTTP path `/demo`.

    Raises:
        StartFailed: the cluster or a sidecar cannot be started.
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
    main = _sidecar_config(backend, main_ports, write_barrier="auto")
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
