"""Runs a sidecar proxy as a child process. The child exits when this process ends, even after a crash.

The child gets its settings through a pipe, so credentials appear neither on the disk nor on the command line.

The keeper thread reads the child's status reports (see `reports`), and restarts the child if it exits. That thread must
import nothing, because a process that is forked during an import inherits the module's lock. In uWSGI's master process,
the keeper thread sleeps until the child exits, and the reports wait in a `mailbox` for the workers.
"""

import json
import logging
import math
import mmap
import os
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

from tidegate.child_sidecar.interpreter import find_python
from tidegate.child_sidecar.mailbox import Mailbox
from tidegate.child_sidecar.reports import Reports
from tidegate.child_sidecar.secret_channel import SecretChannel
from tidegate.runtime.printable import one_line
from tidegate.runtime.unpatched import threads_are_greenlets, time
from tidegate.runtime.uwsgi import is_uwsgi_master

log = logging.getLogger("tidegate.child_sidecar")

START_TIMEOUT_S: Final = 30.0
"""How long the first sidecar process may take to reach the cluster and become ready."""
CLUSTER_START_TIMEOUT_S: Final = 60.0
"""How long `run -- COMMAND` and the fixture `sidecar_for` wait for a starting cluster by default.

Kafka's own tools wait as long.
"""
SHORT_WAIT_S: Final = 3.0
"""The timeout of optional waits, which are for the sidecar to become ready or to check a new secret."""
LOG_INTERVAL_S: Final = 60.0
"""If restarts keep failing for the same reason, that reason is logged at this interval."""
RESTART_INTERVAL_S: Final = 1.0
"""The delay between the exit of a sidecar process and the start of the next process."""
END_TIMEOUT_S: Final = 600.0
"""How long a process may take to shut down before it is killed.

The process has timeouts for its own waits, so this limit matters only if the process hangs.
"""
_FIRST_REPORT_MARGIN_S: Final = 90.0
_READY_INTERVAL_S: Final = 0.01
_MAILBOX_INTERVAL_S: Final = 1.0


class NotReady(ConnectionError):
    """A sidecar has not become ready before the timeout. The message says why."""


@final
class ChildSidecar:
    """Starts a sidecar process on free loopback ports, and restarts the process if it exits.

    Without `on_report`, the sidecar is ready when the constructor returns.

    A restarted process listens on the same ports. Clients reconnect, and read no older metadata than before, because a
    new session waits for everything that was committed before the session began.

    Args:
        bootstrap, security, command_config, address_map: are passed to `config.cluster_arguments.load_cluster`.
        identity: the `identity` of the sidecar's listener.
        consistency: the section `consistency` of the sidecar's configuration.
        checks_head: the sidecar also finds out whether the brokers allow it to send DescribeQuorum, which returns the
            head of the metadata log. Without `on_report`, the constructor waits for the result.
        checks_login: the sidecar finds `why_no_login`.
        brokers: wait until this many brokers are live, as `tidegate.wait` does. It has no effect with `on_report`.
        timeout_s: how long the constructor waits for the brokers. None means `START_TIMEOUT_S`.
        takes_secrets: allows `offer` to replace the secret in `security`.
        lender: is given if `security` comes from a client's options. Advice in messages then uses the client's names
            for the options, which are in the entry `option_names`.
        on_report: gets the sidecar's later status reports, usually in another thread. The module `process` lists the
            reports. The function must import nothing. If it is given, the constructor waits at most `SHORT_WAIT_S` for
            the brokers, and the sidecar retries a rejected login less often.

    Attributes:
        bootstrap: the address to which clients connect.
        admin: the address of the sidecar's admin listener.
        brokers: the sidecar's bootstrap servers.
        fingerprints: the fingerprints of the sidecar's TLS and login settings (see `client_options.fingerprints`).
        user: the user name with which the sidecar logs in, or None if its login has no user name.
        why_no_head: why the brokers reject the sidecar's DescribeQuorum requests. It is None if they do not, and also
            without `checks_head` or with `on_report`.
        why_no_login: why the sidecar has never logged in to brokers that require a login. It is set by `close`, and
            only if clients have used the sidecar.

    Raises:
        ValueError: an argument is invalid. The message says which.
        ConnectionError: no broker responds correctly. After a timeout, the error is a `NotReady`.
        TimeoutError: fewer than `brokers` are live at the timeout, or one of them has not caught up.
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
        checks_login: bool = False,
        brokers: int | None = None,
        timeout_s: float | None = None,
        takes_secrets: bool = False,
        lender: Mapping[str, Any] | None = None,
        on_report: "Callable[[ChildSidecar, Mapping[str, Any]], None] | None" = None,
    ) -> None:
        began_s = time.monotonic()
        # A client's options may have callbacks and a logger, which cannot go through a pipe.
        login = {key: value for key, value in (security or {}).items() if not callable(value) and key != "logger"}
        file = None if command_config is None else os.path.abspath(command_config)
        cluster = {"bootstrap": bootstrap, "security": login, "command_config": file, "address_map": address_map}
        sections = {"listeners": [{"identity": identity}], "consistency": dict(consistency or {})}
        self._directory = _working_directory()
        self._directory_id = _working_directory_id()
        # The child must find the same packages as this process, wherever they are. The standard library comes first,
        # because a module of the program, such as its own numbers.py, could shadow it.
        self._python_path = os.pathsep.join(map(os.path.abspath, [os.path.dirname(os.__file__), *sys.path]))
        self._channel = SecretChannel() if takes_secrets else None
        self._mailbox = Mailbox() if is_uwsgi_master() else None
        self._timeout_s = timeout_s or START_TIMEOUT_S
        self._settings: dict[str, Any] = {
            "parent": os.getpid(),
            "cluster": cluster,
            "lender": lender,
            "sections": sections,
            "timeout_s": self._timeout_s if on_report is None else None,
            "brokers": brokers,
            "first_port": None,
            "checks_head": checks_head,
            "checks_login": checks_login,
            "pauses_logins": on_report is not None,
            "secret_channel": None if self._channel is None else self._channel.childs_end,
            "mailbox": None if self._mailbox is None else self._mailbox.ends,
        }
        self._is_ready = False
        self._mailbox_reader_pid: int | None = None
        self._on_report = on_report
        # This memory is shared with forked processes, which have no thread that reads the reports.
        self._has_been_ready = mmap.mmap(-1, 1)
        self._readiness_handled = threading.Event()
        self._closed = threading.Event()
        self._process_lock = threading.Lock()
        self._logged_cause = ""
        self._logged_s = -math.inf
        try:
            report = self._start_first()
        except BaseException:
            self._close_sockets()
            raise
        self.bootstrap: str = report["bootstrap"]
        self.admin: str = report["admin"]
        self.brokers: list[str] = report["brokers"]
        self.fingerprints: dict[str, list[str]] = report["fingerprints"]
        self.user: str | None = report.get("user")
        self.why_no_head: str | None = report["why_no_head"]
        self.why_no_login: str | None = None
        # A restarted process gets the same ports and no timeout. Clients are waiting for it, so it must serve them as
        # well as it can, even if it does not become ready.
        self._settings |= {"first_port": int(self.bootstrap.rpartition(":")[2]), "timeout_s": None}
        self._keeper = self._start_keeper()
        if on_report is not None:
            try:
                self._wait_for_readiness(began_s + SHORT_WAIT_S)
            except BaseException:
                self.close(SHORT_WAIT_S)
                raise

    @property
    def has_been_ready(self) -> bool:
        """Whether the current sidecar process, or any earlier one, has reported that it is ready.

        This is meaningful only with `on_report`. It also works in a process that the program has forked.
        """
        # The keeper thread sets the shared byte before it empties the mailbox, so read the byte last.
        return self.is_ready or bool(self._has_been_ready[0])

    @property
    def is_ready(self) -> bool:
        """Whether the current sidecar process has reported that it is ready.

        This is meaningful only with `on_report`.
        """
        return self._is_ready if self._mailbox is None else "is_ready" in self._mailbox.peek()

    def read_mailbox(self) -> None:
        """Starts a thread that reads the sidecar's status reports, and passes them to the callback `on_report` that the
        constructor got. This is needed only in the worker processes of the web server uWSGI.

        The keeper thread cannot pass the reports on, because it sleeps in uWSGI's master process. Outside uWSGI, and
        after the first call in a process, this method does nothing.
        """
        is_in_master = os.getpid() == self._settings["parent"] and is_uwsgi_master()
        if self._mailbox is None or self._on_report is None or is_in_master or self._mailbox_reader_pid == os.getpid():
            return
        self._mailbox_reader_pid = os.getpid()
        with suppress(RuntimeError):
            threading.Thread(
                target=self._follow_mailbox, args=[self._mailbox], name="tidegate reports", daemon=True
            ).start()

    def offer(self, secret: str, *, waits: bool) -> bool | None:
        """Sends a new secret (a password or an OAuth client secret) to the sidecar. The sidecar can switch to the new
        secret if the brokers reject the old one. Returns whether the sidecar now uses `secret`, or None if that is
        unknown.

        With `waits`, the call waits at most `SHORT_WAIT_S` for the answer. Forked processes can call this method too.
        """
        return None if self._channel is None else self._channel.offer(secret, SHORT_WAIT_S if waits else 0.0)

    def send(self, secret: str) -> bool:
        """Sends a password or OAuth client secret to the sidecar without waiting. Returns whether it could be sent."""
        return self._channel is not None and self._channel.send(secret)

    def close(self, patience_s: float | None = None) -> None:
        """Shuts the sidecar down gracefully, and waits until its process has exited.

        The sidecar first forwards the requests that it has already received, and waits until the brokers have applied
        the writes that it has acknowledged. Clients that still use the sidecar get errors.

        Args:
            patience_s: how long to wait at most. After this time, or after Ctrl-C, the process is left to finish its
                shutdown alone. If this is None, the process is killed after `END_TIMEOUT_S`.
        """
        self._closed.set()
        with self._process_lock:
            if self._process.poll() is None:
                # The child might not notice if we only closed the pipe, because a forked process may keep it open.
                self._write(b"\n")
            self._close_sockets()
        self._keeper.join(END_TIMEOUT_S if patience_s is None else patience_s)
        if patience_s is None and self._keeper.is_alive():
            self._process.kill()
            self._keeper.join()

    def _close_sockets(self) -> None:
        if self._channel is not None:
            self._channel.close()
        if self._mailbox is not None:
            self._mailbox.close()

    def _start_keeper(self) -> threading.Thread:
        """Starts a background thread, and returns it. The thread reads the sidecar's status reports, and restarts the
        sidecar process whenever that process exits.

        In uWSGI's master process, this method waits until the thread is blocked in a read, because uWSGI may fork
        immediately afterwards.
        """
        must_sleep = self._mailbox is not None and not threads_are_greenlets()
        awake = threading.Lock()
        awake.acquire()

        def keep() -> None:
            if must_sleep and not self._reports.sleep_until_input(awake.release):
                return
            self._keep_running()

        keeper = threading.Thread(target=keep, name="tidegate sidecar", daemon=True)
        keeper.start()
        if must_sleep:
            awake.acquire()
        return keeper

    def _wait_for_readiness(self, deadline_s: float) -> None:
        if self._mailbox is None:
            self._readiness_handled.wait(max(0.0, deadline_s - time.monotonic()))
            return
        while not self.is_ready and time.monotonic() < deadline_s:
            # Leave the report `is_ready` to a uWSGI worker, because handling it may last beyond the deadline.
            for report in self._mailbox.claim(["rejected_login"]):
                self._call_on_report(report)
            self._closed.wait(_READY_INTERVAL_S)

    def _start_first(self) -> dict[str, Any]:
        self._spawn()
        try:
            report = self._first_report()
            if "lacks_brokers" in report:
                raise TimeoutError(report["error"])
            if "error" in report:
                kind = NotReady if report.get("has_timed_out") else ConnectionError
                raise (ValueError if report["is_invalid"] else kind)(report["error"])
        except BaseException:
            self._process.kill()
            self._wait_for_end()
            raise
        return report

    def _wait_for_end(self) -> int:
        code = self._process.wait()
        self._reports.close()
        assert self._process.stdin is not None
        with self._process_lock, suppress(BrokenPipeError):
            self._process.stdin.close()
        return code

    def _write(self, line: bytes) -> None:
        stdin = self._process.stdin
        assert stdin is not None
        with suppress(BrokenPipeError):
            stdin.write(line)
            stdin.flush()

    def _keep_running(self) -> None:
        """Starts a new sidecar process whenever the previous process has exited, until `close` is called."""
        cause: str | None = None
        while True:
            if cause is None:
                self._follow_reports()
            code = self._wait_for_end()
            if self._closed.wait(RESTART_INTERVAL_S):
                if code and cause is None:
                    log.warning(
                        "the sidecar has died (exit code %d): the brokers may not have applied the last metadata "
                        "changes yet",
                        code,
                    )
                return
            if cause is None:
                log.warning("the process of a sidecar has ended (exit code %d): starting another one", code)
            cause = self._restart()
            if not self._closed.is_set():
                self._log_restart(cause)

    def _restart(self) -> str | None:
        """Starts a new sidecar process. Returns None on success, and otherwise the reason for the failure."""
        with self._process_lock:
            if self._closed.is_set():
                return "it is closed"
            try:
                self._spawn()
            except OSError as error:
                # The cause is often the same lack of memory that killed the previous process.
                return str(error)
        cause: str | None = self._first_report().get("error")
        if cause is not None:
            self._process.kill()
        return cause

    def _log_restart(self, cause: str | None) -> None:
        now_s = time.monotonic()
        if cause is None:
            if self._logged_cause:
                log.warning("the sidecar has been restarted after all")
            self._logged_cause = ""
        elif cause != self._logged_cause or now_s >= self._logged_s + LOG_INTERVAL_S:
            log.warning(
                "the sidecar cannot be restarted, and another attempt follows every few seconds: %s", one_line(cause)
            )
            self._logged_cause = cause
            self._logged_s = now_s

    def _follow_reports(self) -> None:
        """Reads and handles the status reports of the sidecar process, until that process exits."""
        while (report := self._reports.next()) is not None:
            self._record_report(report)
            if "secrets" not in report:
                self._call_on_report(report)
            if self._is_ready:
                self._readiness_handled.set()
        if self._mailbox is not None:
            for content in self._mailbox.drain():
                self._record_report(content)
        self._is_ready = False

    def _follow_mailbox(self, mailbox: Mailbox) -> None:
        while not self._closed.is_set():
            for report in mailbox.claim():
                self._call_on_report(report)
            self._closed.wait(_MAILBOX_INTERVAL_S)

    def _record_report(self, report: Mapping[str, Any]) -> None:
        if "secrets" in report:
            self._settings["secrets"] = report["secrets"]
        if "why_no_login" in report:
            self.why_no_login = report["why_no_login"]
        if "is_ready" in report:
            self._is_ready = True
            self._has_been_ready[0] = 1

    def _call_on_report(self, report: Mapping[str, Any]) -> None:
        if self._on_report is not None:
            self._on_report(self, report)

    def _spawn(self) -> None:
        """Starts a sidecar process, and writes the sidecar's configuration as JSON to the standard input of the new
        process.
        """
        # Convert only paths and bytes to text. Calling `str` on another object could produce a wrong secret.
        settings = json.dumps(self._settings, default=os.fsdecode)
        environment = {
            **os.environ,
            "PYTHONPATH": self._python_path,
            # Searching for the program's pydantic plugins would slow down the start.
            "PYDANTIC_DISABLE_PLUGINS": "__all__",
        }
        descriptors = [] if self._channel is None else [self._channel.childs_end]
        if self._mailbox is not None:
            descriptors += self._mailbox.ends
        self._process = subprocess.Popen(  # noqa: S603 - the command is ours
            [find_python(), "-P", "-m", __name__],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            cwd=self._directory_for_process(),
            env=environment,
            pass_fds=descriptors,
            # Ctrl-C in a terminal must not reach the sidecar, because the program may still need its clients.
            start_new_session=True,
        )
        assert self._process.stdout is not None
        self._reports = Reports(self._process.stdout)
        self._write(f"{settings}\n".encode())

    def _directory_for_process(self) -> str | None:
        """Returns the working directory in which to start a new sidecar process. Returns None if the new process should
        inherit this process's working directory.

        Every sidecar process runs in the same directory as the first, so that relative paths keep their meaning after
        the program calls `chdir`. That includes the paths within `command_config`, and a `token_command`. We cannot
        make the paths absolute here, because only the sidecar process knows which values are paths. For example,
        `ssl.ca.location=probe` is not a path.
        """
        if self._directory_id == _working_directory_id():
            # The directory may have been renamed, or the program may have no permission to enter it by name.
            return None
        # If the directory is gone, use the root. Absolute paths still work there, and a relative path must not resolve
        # to a different file in the program's new directory.
        return self._directory if self._directory and os.access(self._directory, os.X_OK) else os.sep

    def _first_report(self) -> dict[str, Any]:
        """Waits for the first status report that a new sidecar process writes, and returns that report.

        The message has either the addresses of the sidecar, or the reason why the sidecar has not started.
        """
        # The process has its own timeout for the start. This timeout matters only if the process hangs.
        while (report := self._reports.next(self._timeout_s + _FIRST_REPORT_MARGIN_S)) is not None:
            # A library in the sidecar process may print JSON too.
            if report.keys() >= {"bootstrap", "fingerprints"} or report.keys() >= {"error", "is_invalid"}:
                return report
        return {"error": "the sidecar did not start: see standard error", "is_invalid": False}


def _working_directory() -> str | None:
    """Returns the path of the current working directory, or None if the directory has been deleted."""
    try:
        return os.getcwd()
    except OSError:
        return None


def _working_directory_id() -> tuple[int, int] | None:
    """Returns the device and inode of the current working directory, or None if `os.stat` fails on the directory."""
    try:
        status = os.stat(os.curdir)
    except OSError:
        return None
    return status.st_dev, status.st_ino
