"""A sidecar as a child process, which ends with this one, however that ends.

Its settings, credentials among them, go through a pipe: neither the disk nor the command line shows them.
"""

import json
import logging
import os
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

from tidegate.child_sidecar.interpreter import find_python

log = logging.getLogger("tidegate.child_sidecar")

START_TIMEOUT_S: Final = 30.0
"""How long the cluster may take to respond."""
RESTART_INTERVAL_S: Final = 1.0
"""How long after its end a process is replaced."""
END_TIMEOUT_S: Final = 600.0
"""When a process that was told to shut down is killed. It bounds its own waits: this is for one that hangs."""
_HANGS_S: Final = 120.0


@final
class ChildSidecar:
    """A sidecar on free loopback ports; it is ready when the constructor returns.

    If its process ends, another one takes its ports. Clients connect again, and read nothing older than before: a new
    session waits for all that was committed before it began.

    Args:
        bootstrap, security, command_config, address_map: as `config.cluster_arguments` takes them.
        identity: that of its listener.
        consistency: the section `consistency` of its configuration.
        checks_head: the constructor also waits until it is known whether the login may ask for the head.

    Attributes:
        bootstrap: the address for clients.
        admin: the address of its admin listener.
        brokers: its bootstrap servers.
        fingerprints: of its TLS and login, as `client_options.fingerprints` has them.
        why_no_head: with `checks_head`, why the brokers refuse the head to its login; otherwise None.

    Raises:
        ValueError: an argument is invalid; the message says which.
        ConnectionError: no broker responds, or none as it should.
    """

    def __init__(
        self,
        bootstrap: str | None,
        security: Mapping[str, Any] | None = None,
        consistency: Mapping[str, Any] | None = None,
        *,
        command_config: str | os.PathLike[str] | None = None,
        identity: str = "client",
        address_map: Sequence[str] = (),
        checks_head: bool = False,
    ) -> None:
        # A client's options may have callbacks and a logger, which cannot go through a pipe.
        login = {key: value for key, value in (security or {}).items() if not callable(value) and key != "logger"}
        file = None if command_config is None else os.path.abspath(command_config)
        cluster = {"bootstrap": bootstrap, "security": login, "command_config": file, "address_map": address_map}
        sections = {"listeners": [{"identity": identity}], "consistency": dict(consistency or {})}
        self._settings = {
            "parent": os.getpid(),
            "cluster": cluster,
            "sections": sections,
            "timeout_s": START_TIMEOUT_S,
            "first_port": None,
            "checks_head": checks_head,
        }
        self._closed = threading.Event()
        self._changing = threading.Lock()
        self._spawn()
        try:
            report = self._wait_until_ready()
        except BaseException:
            self._kill()
            raise
        if "error" in report:
            self._kill()
            raise (ValueError if report["is_invalid"] else ConnectionError)(report["error"])
        self.bootstrap: str = report["bootstrap"]
        self.admin: str = report["admin"]
        self.brokers: list[str] = report["brokers"]
        self.fingerprints: dict[str, list[str]] = report["fingerprints"]
        self.why_no_head: str | None = report["why_no_head"]
        self._settings["first_port"] = int(self.bootstrap.rpartition(":")[2])
        self._keeper = threading.Thread(target=self._keep_running, name="tidegate sidecar", daemon=True)
        self._keeper.start()

    def close(self, patience_s: float | None = None) -> None:
        """Returns when it has shut down in order. Clients that still use it get errors.

        It delivers what clients have handed over, and waits until the writes that it acknowledged are in effect.

        Args:
            patience_s: after this time it is left to finish by itself, as it is after Ctrl-C.
        """
        self._closed.set()
        with self._changing:
            if self._process.poll() is None:
                # A close would not tell it: a forked process may have the pipe, too.
                self._write(b"\n")
        self._keeper.join(END_TIMEOUT_S if patience_s is None else patience_s)
        if patience_s is None and self._keeper.is_alive():
            self._process.kill()
            self._keeper.join()

    def _kill(self) -> None:
        self._process.kill()
        self._wait_for_end()

    def _wait_for_end(self) -> int:
        code = self._process.wait()
        assert self._process.stdin is not None
        with self._changing, suppress(BrokenPipeError):
            self._process.stdin.close()
        return code

    def _write(self, line: bytes) -> None:
        stdin = self._process.stdin
        assert stdin is not None
        with suppress(BrokenPipeError):
            stdin.write(line)
            stdin.flush()

    def _keep_running(self) -> None:
        """Starts another process whenever the last one has ended, until this sidecar is closed."""
        while True:
            code = self._wait_for_end()
            if self._closed.wait(RESTART_INTERVAL_S):
                if code:
                    log.warning("the sidecar has died (exit code %d): changes may not be in effect yet", code)
                return
            log.warning("the process of a sidecar has ended (exit code %d): starting another one", code)
            with self._changing:
                if self._closed.is_set():
                    return
                try:
                    self._spawn()
                except OSError as error:
                    # Often the same lack of memory that has ended the last one.
                    log.warning("it could not be started: %s", error)
                    continue
            self._wait_until_ready()

    def _spawn(self) -> None:
        """Starts a process, and hands it the settings."""
        # Paths and bytes become text; other objects would become a wrong secret.
        settings = json.dumps(self._settings, default=os.fsdecode)
        # The child finds the packages that this process has found, wherever they are; but the standard library first,
        # which a module of the program may hide, such as its own numbers.py.
        path = [os.path.dirname(os.__file__), *sys.path]
        environment = {
            **os.environ,
            "PYTHONPATH": os.pathsep.join(map(os.path.abspath, path)),
            # Those of the program, which take time to find.
            "PYDANTIC_DISABLE_PLUGINS": "__all__",
        }
        self._process = subprocess.Popen(  # noqa: S603 - the command is ours
            [find_python(), "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment,
            # Ctrl-C in a terminal is for this process, which may still need its clients.
            start_new_session=True,
        )
        self._write(f"{settings}\n".encode())

    def _wait_until_ready(self) -> dict[str, Any]:
        """Returns what the process reports: its addresses, or why it is not ready."""
        stdout = self._process.stdout
        assert stdout is not None
        # It reports by itself in time; this is for one that hangs.
        last_resort = threading.Timer(_HANGS_S, self._process.kill)
        last_resort.start()
        with stdout:
            try:
                report = json.loads(stdout.readline() or "null")
            finally:
                last_resort.cancel()
                # A server may fork next, and its workers hang if a thread was waiting for the GIL.
                last_resort.join()
        return report or {"error": "the sidecar did not start: see standard error", "is_invalid": False}
