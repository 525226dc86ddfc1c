"""Runs the backend, which is a small Kafka-compatible cluster. The configuration says which nodes (brokers and
controllers) run in this process.

The nodes run until a signal arrives or a node fails.
"""

import asyncio
import contextlib
import logging
import signal
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final

import uvloop

from tidegate.backend.cluster import Backend, FailedWhileStarting, StartError
from tidegate.backend.failures import is_disk_fault
from tidegate.backend.net.address_text import address_text
from tidegate.backend.settings_from_config import node_tls_of, settings_of, tls_of
from tidegate.backend.storage.errors import StorageError
from tidegate.backend.storage.restore import restore
from tidegate.config.backend import BackendConfig
from tidegate.config.faults import ConfigError
from tidegate.runtime.daemon_thread import run_in_daemon_thread

log = logging.getLogger("tidegate.app")

DONE: Final = 0
FAILED: Final = 1
"""Exit code after a fatal failure of a node, such as a disk error."""
UNUSABLE: Final = 2
"""Exit code for a configuration whose ports, files or directories cannot be used."""


async def serve(config: BackendConfig, on_ready: Callable[[str], None]) -> int:
    """Run the nodes of this process until SIGTERM, SIGINT or the failure of a node. SIGHUP reloads the certificates.

    Args:
        config: The configuration.
        on_ready: Called with the line to print once all brokers are serving.

    Returns:
        The exit code: `DONE` or `FAILED`.

    Raises:
        StartError: A port or a directory of the configuration cannot be used.
        ConfigError: A file that the configuration names cannot be used.
    """
    loop = asyncio.get_running_loop()
    stopping = asyncio.Event()
    loop.set_exception_handler(_unexpected)
    backend = Backend(settings_of(config))
    reloading = asyncio.Event()
    loop.add_signal_handler(signal.SIGHUP, reloading.set)
    for signum in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signum, stopping.set)

    async def run_nodes() -> None:
        await backend.start()
        on_ready(ready_line(backend))
        await backend.failed.wait()

    async def reload_on_signal() -> None:
        while await reloading.wait():
            reloading.clear()
            await renew_tls(backend, config)

    try:
        await _first_of(run_nodes(), reload_on_signal(), stopping.wait())
        return FAILED if backend.failed.is_set() else DONE
    finally:
        await backend.stop()
        for signum in (signal.SIGHUP, signal.SIGTERM, signal.SIGINT):
            loop.remove_signal_handler(signum)


async def renew_tls(backend: Backend, config: BackendConfig) -> None:
    """Reload the certificate files and log the result. If a file cannot be used, the old certificates stay in use."""
    # A file on a hung mount must not stop the nodes.
    reading = run_in_daemon_thread("certificates", lambda: (tls_of(config.security), node_tls_of(config.quorum)))
    try:
        listeners, nodes = await asyncio.wrap_future(reading)
    except ConfigError as error:
        for fault in error.faults:
            log.error("reload failed, the previous configuration stays in use: %s", fault)
        return
    if listeners is None and nodes is None:
        log.info("reloaded (SIGHUP): no certificates are configured")
        return
    backend.renew_tls(listeners, nodes)
    log.info("reloaded (SIGHUP): new connections use the new certificates")


def ready_line(backend: Backend) -> str:
    """Return the line of text that announces that the backend is ready. The line lists the addresses of the brokers and
    controllers.

    `serve` reports this line once all brokers are serving.
    """
    brokers = {node_id: broker.address for node_id, broker in backend.brokers.items()}
    controllers = {node_id: backend.settings.controllers[node_id] for node_id in backend.controllers}
    parts = [f"bootstrap {backend.bootstrap_servers}"]
    parts += [
        f"{role} {' '.join(f'{node_id}={address_text(*address)}' for node_id, address in addresses.items())}"
        for role, addresses in (("brokers", brokers), ("controllers", controllers))
        if addresses
    ]
    if backend.settings.admin is not None:
        parts.append(f"admin {address_text(*backend.settings.admin)}")
    return f"tidegate backend ready: {', '.join(parts)}"


def run(config: BackendConfig) -> int:
    """Run the nodes of this process until SIGTERM, SIGINT or the failure of a node.

    Returns:
        The exit code: `DONE`, `FAILED` or `UNUSABLE`.
    """
    try:
        return uvloop.run(serve(config, _print))
    except (StartError, ConfigError) as error:
        _print(f"tidegate: {error}")
        return FAILED if isinstance(error, FailedWhileStarting) else UNUSABLE


def restore_from(source: Path, config: BackendConfig) -> int:
    """Restore the data directories of the nodes that run in this process, and return the exit code. The data is copied
    from `source`, which is a backup or the data directory of other controllers.

    Returns:
        The exit code: `DONE`, `FAILED` or `UNUSABLE`.
    """
    if config.data_dir is None:
        _print("tidegate: --restore needs a data_dir in the configuration")
        return UNUSABLE
    try:
        settings = settings_of(config)
        used, offset = restore(
            source,
            Path(config.data_dir),
            cluster_id=settings.cluster_id,
            voters=settings.controllers,
            local=settings.local_ids,
        )
    except (StorageError, ConfigError) as error:
        _print(f"tidegate: {error}")
        return FAILED if is_disk_fault(error) else UNUSABLE
    _print(f"tidegate backend restored the nodes {settings.local_ids} from {used}, up to offset {offset}")
    return DONE


async def _first_of(*steps: Awaitable[object]) -> None:
    """Run the given awaitables concurrently. As soon as one of them returns or raises, cancel the others."""
    tasks = [asyncio.ensure_future(step) for step in steps]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()


def _unexpected(loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
    log.error("unexpected, please report: %s", context.get("message"), exc_info=context.get("exception"))


def _print(line: str) -> None:
    with contextlib.suppress(OSError):
        sys.stderr.write(line + "\n")
        sys.stderr.flush()
