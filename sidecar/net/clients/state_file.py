"""Reads and writes the state file. The file stores the sidecar's port for each broker on each listener, so that the
ports stay the same after a restart.

    {"version": 1, "listeners": {"default": {"1": 19101, "2": 19102}}}

The file is replaced atomically, so a crash leaves either the old file or the new file. An unreadable file is renamed,
never overwritten. Errors are logged, and the sidecar keeps running. A failed write is repeated every `RETRY_S`, and at
the shutdown.
"""

import asyncio
import json
import logging
import os
from collections.abc import Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from tidegate.config.values import PORT_MAX
from tidegate.runtime.daemon_thread import run_in_daemon_thread
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.messages.addresses import NodePorts

log = logging.getLogger("tidegate.app")

STATE_BYTES_MAX: Final = 1 << 20
FLUSH_TIMEOUT_S: Final = 2.0
RETRY_S: Final = 5.0
_VERSION: Final = 1
_NODE_ID_MAX: Final = 2**31 - 1
BACKUP_SUFFIX: Final = ".unreadable"
"""The suffix that is added to the name of an unreadable file."""

Assignments = Mapping[str, Mapping[NodeId, int]]


class StateUnreadable(Exception):
    """The state file exists but cannot be read. The message gives the reason."""


class StateFile:
    """Reads the state file at startup, and rewrites it in a background thread whenever a broker gets a port.

    Attributes:
        remembered: the brokers' ports in the previous run, by listener name.
        ports: the brokers' current ports, by listener name.
    """

    def __init__(self, path: Path | None) -> None:
        self.remembered: Assignments = {}
        self.ports: dict[str, NodePorts] = {}
        self._path = path
        self._keep_backup = False
        self._writing: asyncio.Task[None] | None = None
        self._is_changed = False
        self._fault = ""
        self._retry: asyncio.TimerHandle | None = None
        if path is None:
            return
        if os.path.exists(path) and not os.path.isfile(path):
            # A folder or a device must be neither renamed nor replaced.
            self._path = None
            log.warning("state_file %s cannot be used: it is not a regular file; brokers may get new ports", path)
            return
        try:
            self.remembered = read(path)
        except StateUnreadable as error:
            self._keep_backup = True
            log.warning(
                "state_file %s cannot be used: %s; brokers may get new ports, and the file is kept as %s%s",
                path,
                error,
                path.name,
                BACKUP_SUFFIX,
            )

    def changed(self) -> None:
        """Schedules a write of the file. Several calls in one iteration of the event loop cause only one write."""
        self._is_changed = True
        if self._path is not None and (self._writing is None or self._writing.done()):
            self._writing = asyncio.get_running_loop().create_task(self._write_changes(self._path))

    async def flush(self, timeout_s: float = FLUSH_TIMEOUT_S) -> None:
        """Waits until all changes are written to the file, but at most for ``timeout_s``. If the last write has failed,
        this makes one last attempt.
        """
        if self._fault:
            self.changed()
        if self._writing is not None:
            await asyncio.wait([self._writing], timeout=timeout_s)
        self._cancel_retry()

    def _cancel_retry(self) -> None:
        if self._retry is not None:
            self._retry.cancel()

    async def _write_changes(self, path: Path) -> None:
        self._cancel_retry()
        while self._is_changed:
            self._is_changed = False
            await self._write(path)
        if self._fault:
            self._retry = asyncio.get_running_loop().call_later(RETRY_S, self.changed)

    async def _write(self, path: Path) -> None:
        # The ports of listeners that are no longer configured are kept, in case these listeners are configured again.
        assigned = {name: dict(ports.assigned) for name, ports in self.ports.items()}
        work = partial(write, path, {**self.remembered, **assigned}, keep_backup=self._keep_backup)
        try:
            await asyncio.wrap_future(run_in_daemon_thread("tidegate state", work))
        except OSError as error:
            fault = error.strerror or type(error).__name__
            if fault != self._fault:
                log.warning(
                    "state_file %s cannot be written: %s; brokers may get other ports after a restart", path, fault
                )
            self._fault = fault
        else:
            if self._fault:
                log.info("state_file %s has been written", path)
            self._fault = ""
            self._keep_backup = False


def read(path: Path) -> Assignments:
    """Returns the brokers' ports for each listener from the state file. The result is empty if the file does not exist.

    Raises:
        StateUnreadable: the file cannot be read, or is not a valid state file.
    """
    try:
        with path.open("rb") as file:
            content = file.read(STATE_BYTES_MAX + 1)
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise StateUnreadable(error.strerror or type(error).__name__) from error
    if len(content) > STATE_BYTES_MAX:
        raise StateUnreadable(f"it is larger than {STATE_BYTES_MAX} bytes")
    try:
        tree = json.loads(content)
    except (ValueError, RecursionError) as error:
        raise StateUnreadable("it is not JSON") from error
    if not isinstance(tree, dict) or tree.get("version") != _VERSION or not isinstance(tree.get("listeners"), dict):
        raise StateUnreadable("it is not a state file of this version of Tidegate")
    return {name: _ports(name, ports) for name, ports in tree["listeners"].items()}


def write(path: Path, assignments: Assignments, *, keep_backup: bool) -> None:
    """Replaces the state file atomically.

    Args:
        keep_backup: rename the existing file, which could not be read, to `NAME.unreadable`.

    Raises:
        OSError: the file was not replaced.
    """
    listeners = {name: {str(node): port for node, port in sorted(ports.items())} for name, ports in assignments.items()}
    text = json.dumps({"version": _VERSION, "listeners": listeners}, indent=1) + "\n"
    temporary = path.with_name(f"{path.name}.{os.getpid()}.tmp")
    try:
        with temporary.open("w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        if keep_backup and path.exists():
            path.replace(path.with_name(path.name + BACKUP_SUFFIX))
        temporary.replace(path)
    finally:
        temporary.unlink(missing_ok=True)


def _ports(name: str, ports: Any) -> dict[NodeId, int]:
    if not isinstance(ports, dict):
        raise StateUnreadable(f"listener {name!r} has no table of ports")
    found: dict[NodeId, int] = {}
    for node, port in ports.items():
        if not (node.isascii() and node.isdecimal() and len(node) <= 10 and int(node) <= _NODE_ID_MAX):
            raise StateUnreadable(f"listener {name!r} has an invalid node id")
        if type(port) is not int or not 1 <= port <= PORT_MAX:
            raise StateUnreadable(f"listener {name!r} has an invalid port")
        found[NodeId(int(node))] = port
    if len(set(found.values())) < len(found):
        raise StateUnreadable(f"listener {name!r} has the same port for two brokers")
    return found
