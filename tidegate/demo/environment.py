"""Starts the demo's cluster, with a lagging broker, and a sidecar, in this process and on free loopback ports."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, replace
from typing import Any, Final, final

from tidegate.backend.cluster import Backend
from tidegate.backend.cluster import StartError as BackendStartError
from tidegate.backend.cluster_settings import embedded
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate
from tidegate.config.values import HostPort
from tidegate.free_ports import LOOPBACK, free_ports
from tidegate.sidecar import app as sidecar_app

CONTROLLERS: Final = 3
BROKERS: Final = 3
LAGGING: Final = BROKERS
"""The node id of the lagging broker."""
READY_TIMEOUT_S: Final = 15.0
DRAIN_TIMEOUT_MS: Final = 2000
"""Short, because a user's client may still be connected when the demo ends."""

_TRIES: Final = 5
_PORTS: Final = 3 + BROKERS


class StartFailed(Exception):
    """The demo cannot start; the text says why."""


@final
@dataclass(frozen=True, slots=True)
class Environment:
    """A running cluster with a sidecar.

    Attributes:
        bootstrap: the sidecar's `bootstrap.servers`.
        admin: the sidecar's admin address; `backend_admin` is the cluster's.
        brokers: the brokers' addresses, by node id; `nodes` are the sidecar's ports for them.
    """

    backend: Backend
    bootstrap: str
    admin: str
    backend_admin: str
    brokers: tuple[tuple[str, int], ...]
    nodes: tuple[tuple[str, int], ...]

    def lags(self) -> dict[int, int]:
        """Return how many records each broker is behind the head, by node id."""
        head = self.backend.head_offset
        return {node_id: max(0, head - broker.publication.offset) for node_id, broker in self.backend.brokers.items()}


@contextlib.asynccontextmanager
async def start_environment(lag_ms: int, report: Callable[[str], Any]) -> AsyncIterator[Environment]:
    """Start the cluster and the sidecar, and stop them on exit.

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
    bootstrap, admin, backend_admin, *nodes = ports
    cluster = replace(
        embedded(controllers=CONTROLLERS, brokers=BROKERS), admin=(LOOPBACK, backend_admin), refuses_missing_topics=True
    )
    backend = await stack.enter_async_context(Backend(cluster))
    config, faults = validate(
        SidecarConfig,
        {
            "cluster": {"bootstrap_servers": backend.bootstrap_servers},
            "listeners": [{"bind": f"{LOOPBACK}:{bootstrap}", "node_ports": f"{nodes[0]}-{nodes[-1]}"}],
            # The workers write without a pause, so `auto` would take them for a bulk job after ten seconds.
            "consistency": {"write_barrier": "effective"},
            "limits": {"drain_timeout_ms": DRAIN_TIMEOUT_MS},
            "admin": {"bind": f"{LOOPBACK}:{admin}"},
        },
    )
    assert config is not None, faults
    await _start_sidecar(stack, config, report)
    return Environment(
        backend=backend,
        bootstrap=str(HostPort(LOOPBACK, bootstrap)),
        admin=str(HostPort(LOOPBACK, admin)),
        backend_admin=str(HostPort(LOOPBACK, backend_admin)),
        brokers=tuple(broker.address for broker in backend.brokers.values()),
        nodes=tuple((LOOPBACK, port) for port in nodes),
    )


async def _start_sidecar(stack: contextlib.AsyncExitStack, config: SidecarConfig, report: Callable[[str], Any]) -> None:
    ready = asyncio.Event()
    app = sidecar_app.App(
        config, lambda _line: ready.set(), documents={"/demo": lambda: report(str(config.admin.bind))}
    )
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
