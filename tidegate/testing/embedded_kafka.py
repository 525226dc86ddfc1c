"""A Kafka cluster for metadata in this process, for clients that block: its event loop has a thread of its own."""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from dataclasses import replace
from functools import partial
from types import TracebackType
from typing import Any, Final, Self, TypeVar

from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import ClusterSettings, embedded

TIMEOUT_S: Final = 60.0
STEADY_MS: Final = 30_000
"""The timeouts of the quorum: so long that a pause of the process causes no election."""

T = TypeVar("T")


class EmbeddedKafka:
    """A cluster that serves when the constructor returns: topics, configs and ACLs, but no records.

    Args:
        settings: None for three brokers.

    Attributes:
        bootstrap: the `bootstrap.servers` of clients.
    """

    def __init__(self, settings: ClusterSettings | None = None) -> None:
        settings = settings or embedded(controllers=1)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="embedded Kafka", daemon=True)
        self._thread.start()
        self._backend = self.wait(partial(_started, settings))
        self.bootstrap = self._backend.bootstrap_servers

    def lag(self, delay_ms: int, *, broker: int | None = None) -> None:
        """Make a broker show each change this much later; None: all brokers.

        Raises:
            ValueError: there is no such broker.
        """
        if broker is not None and broker not in self._backend.brokers:
            raise ValueError(f"there is no broker {broker!r}, only {', '.join(map(str, self._backend.brokers))}")

        async def delay() -> None:
            for node_id, each in self._backend.brokers.items():
                if broker in (None, node_id):
                    each.replay_delay_ms = delay_ms

        self.wait(delay)

    def wait(self, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Call a coroutine function on the cluster's event loop; returns its result."""
        return asyncio.run_coroutine_threadsafe(work(), self._loop).result(TIMEOUT_S)

    def close(self) -> None:
        """Stop the cluster and its thread."""
        self.wait(self._stop)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(TIMEOUT_S)
        self._loop.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    async def _stop(self) -> None:
        """Stop the cluster, and all remaining tasks, which would log errors when the loop is closed."""
        await self._backend.stop()
        remaining = asyncio.all_tasks() - {asyncio.current_task()}
        for task in remaining:
            task.cancel()
        await asyncio.gather(*remaining, return_exceptions=True)


async def _started(settings: ClusterSettings) -> Backend:
    backend = Backend(replace(settings, election_timeout_ms=STEADY_MS, fetch_timeout_ms=STEADY_MS))
    await backend.start()
    return backend
