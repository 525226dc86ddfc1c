"""A backend cluster with one process and one data directory per node, whose nodes can be killed and restarted.

Knows the command, its configuration file and its ready line, not the implementation. Methods do not wait unless
documented.
"""

import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Self

import yaml

from tests.support.address import Address
from tests.support.kafka.java import end_group
from tests.support.kafka.ports import HOST, free_ports

CLUSTER_ID: Final = "killed-cluster"
READY: Final = "tidegate backend ready: "
START_TIMEOUT_S: Final = 60.0
END_TIMEOUT_S: Final = 60.0
LOG_BYTES: Final = 4000


class NodeFailed(Exception):
    """A node failed to start; the message contains the end of its log."""


class BackendProcesses:
    """The nodes, initially stopped.

    Attributes:
        brokers: The address of each broker's listener, by node id.
        controllers: The address of each controller's listener, by node id.
        folder: Contains the nodes' logs, and their directories in `data`.
    """

    def __init__(
        self, folder: Path, *, controllers: int = 3, brokers: int = 2, settings: Mapping[str, Any] | None = None
    ) -> None:
        self.folder = folder
        ports = iter(free_ports(controllers + brokers))
        self.controllers = {3001 + n: Address(HOST, next(ports)) for n in range(controllers)}
        self.brokers = {1 + n: Address(HOST, next(ports)) for n in range(brokers)}
        nodes: list[dict[str, Any]] = [
            {"id": node_id, "roles": ["controller"], "controller_listen": str(at)}
            for node_id, at in self.controllers.items()
        ]
        nodes += [{"id": node_id, "roles": ["broker"], "listen": str(at)} for node_id, at in self.brokers.items()]
        config = {
            "cluster_id": CLUSTER_ID,
            "data_dir": str(folder / "data"),
            "local": "${NODE}",
            "nodes": nodes,
            **(settings or {}),
        }
        (folder / "backend.yaml").write_text(yaml.safe_dump(config))
        self._running: dict[int, subprocess.Popen[str]] = {}
        self._log_start: dict[int, int] = {}

    @property
    def bootstrap(self) -> str:
        """The `bootstrap.servers` of clients."""
        return ",".join(map(str, self.brokers.values()))

    @property
    def bootstrap_controllers(self) -> str:
        """The `bootstrap.controllers` of clients."""
        return ",".join(map(str, self.controllers.values()))

    def directory(self, node_id: int) -> Path:
        """The directory of a node's metadata log."""
        return self.folder / "data" / f"node-{node_id}" / "__cluster_metadata-0"

    def is_running(self, node_id: int) -> bool:
        """Whether the process of a node is running."""
        process = self._running.get(node_id)
        return process is not None and process.poll() is None

    def pid(self, node_id: int) -> int:
        """The process id of a running node."""
        return self._running[node_id].pid

    def start(self, *node_ids: int) -> None:
        """Start nodes."""
        for node_id in node_ids:
            with (self.folder / f"{node_id}.log").open("ab") as log:
                self._running[node_id] = subprocess.Popen(
                    [sys.executable, "-P", "-m", "tidegate", "backend", "--config", str(self.folder / "backend.yaml")],
                    env={**os.environ, "NODE": str(node_id)},
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    start_new_session=True,
                    text=True,
                )
                self._log_start[node_id] = log.tell()

    def kill(self, node_id: int) -> None:
        """Send SIGKILL, and wait for the process."""
        process = self._running.pop(node_id)
        process.kill()
        process.wait()

    def stop(self, node_id: int) -> int:
        """Send SIGTERM, and wait for the process; returns its exit code."""
        process = self._running.pop(node_id)
        process.send_signal(signal.SIGTERM)
        return process.wait(END_TIMEOUT_S)

    def wait_ready(self, *node_ids: int, timeout_s: float = START_TIMEOUT_S) -> None:
        """Wait for the ready line of these nodes since their last start.

        Raises:
            NodeFailed: A node has exited, or is not ready in time.
        """
        deadline = time.monotonic() + timeout_s
        for node_id in node_ids:
            while READY not in self.log(node_id)[self._log_start[node_id] :]:
                if not self.is_running(node_id) or time.monotonic() > deadline:
                    raise NodeFailed(f"node {node_id} is not ready:\n{self.log(node_id)[-LOG_BYTES:]}")
                time.sleep(0.02)

    def log(self, node_id: int) -> str:
        """The output of a node."""
        return (self.folder / f"{node_id}.log").read_text()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for process in self._running.values():
            end_group(process)
            process.wait()
