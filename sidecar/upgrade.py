"""Upgrades the running sidecar to the installed version with exec, keeping its process id and its listening ports.
Before that, a child process (the trial process) checks that the installed version works with the configuration.

    SIGUSR2 -> the trial process runs the same command line, loads the configuration and its files, and connects
                 └ if the trial fails, the reason is logged and nothing changes
            -> `App.hand_over` closes the client connections, while new connections queue at the ports
                 └ if a broker is slow to accept records, this step is postponed, and the trial is repeated
            -> exec, with signals blocked, and with the listening sockets passed as systemd passes them

Different versions communicate through the environment variables, the output line of the trial process, and the names of
the sockets. Each release must understand what the release before it sends.
"""

import asyncio
import logging
import os
import signal
import socket
import sys
from collections.abc import Iterable
from contextlib import suppress
from importlib.metadata import version
from ipaddress import ip_address
from itertools import islice
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote

from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort
from tidegate.runtime.daemon_thread import run_in_daemon_thread
from tidegate.runtime.http_server import ANY_IPV4, has_ipv6, is_any_ipv6
from tidegate.runtime.stderr_queue import drain_stderr
from tidegate.sidecar import systemd, trial_connection
from tidegate.sidecar.app import App, StartError
from tidegate.sidecar.net.brokers.addresses.resolver import is_name
from tidegate.sidecar.net.clients.hand_over import UpgradeRefused
from tidegate.sidecar.reloading import SecurityFiles, configured_files

log = logging.getLogger("tidegate.upgrade")

TRIAL_TIMEOUT_S: Final = 60.0
_TRIAL: Final = "TIDEGATE_UPGRADE_TRIAL"
"""The environment variable that makes `tidegate run` act as the trial process.

Its value lists the addresses of the running sidecar, in the form `HOST:PORT,...`.
"""
_BROKERS: Final = "TIDEGATE_UPGRADE_BROKERS"
"""The environment variable that passes the known brokers to the trial process and to the new version.

Its value has two lists, in the form `HOST:PORT,... HOST:PORT,...`. The first list has the bootstrap servers, and the
second list has the brokers that were found through them.
"""
_CLUSTER_ID: Final = "TIDEGATE_UPGRADE_CLUSTER_ID"
"""The environment variable that passes the cluster id, percent-encoded, to the trial process and the new version."""
_REACH: Final = "TIDEGATE_UPGRADE_REACH"
"""The environment variable that passes the running sidecar's `trial_connection.Reach` to the trial process."""
_BROKERS_MAX: Final = 32
_ACCEPTED: Final = "accepted by tidegate "
_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR2)
_OUTPUT_BYTES_MAX: Final = 16_384
_REASON_LINES_MAX: Final = 20
_DESCRIPTORS: Final = ("/dev/stdin", "/dev/fd/", "/proc/self/fd/")
_LOG_DRAIN_S: Final = 0.25
"""How long the upgrade waits for the last log lines to be written. New clients wait at the ports meanwhile."""
_EXEC_FAILED: Final = 1
"""The exit code after a failed exec.

It differs from the exit code for a wrong configuration, after which systemd would not restart the sidecar.
"""


class Upgrader:
    """Performs the upgrade of this process to the installed version."""

    def __init__(self, app: App) -> None:
        self._app = app
        self._trial: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Starts an upgrade, unless an upgrade is already in progress or the sidecar is shutting down."""
        if not self._app.draining and self._trial is None:
            self._trial = asyncio.get_running_loop().create_task(self._run_upgrade())

    async def complete(self) -> None:
        """Does the last step of an upgrade: replaces this process with the installed version, by calling exec. It does
        nothing unless `App.run` has ended because of an upgrade.
        """
        app = self._app
        if app.for_successor is None:
            return
        drain_stderr(_LOG_DRAIN_S)
        signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)
        # Let the event loop handle any signal that arrived just before the signals were blocked.
        await asyncio.sleep(0.002)
        if app.draining:
            for each in app.for_successor:
                each.socket.close()
            return
        command = _command()
        environment = {**os.environ, **_known_cluster(app)}
        try:
            os.execve(command[0], command, environment | systemd.pass_on(app.for_successor))  # noqa: S606 - its job
        except OSError as error:
            log.error("upgrade failed, and the sidecar ends: cannot run %s: %s", command[0], error.strerror)
            drain_stderr()
            # `pass_on` has overwritten the event loop's descriptors, so an orderly exit is impossible.
            os._exit(_EXEC_FAILED)

    async def close(self) -> None:
        """Cancels an upgrade that is in progress, and waits until it has ended."""
        if self._trial is not None:
            self._trial.cancel()
            await asyncio.wait([self._trial])

    async def _run_upgrade(self) -> None:
        try:
            log.info("upgrading to tidegate %s; the ports stay open", await _run_trial_process(self._app))
            await self._app.hand_over(lambda: _run_trial_process(self._app))
        except UpgradeRefused as error:
            for line in str(error).splitlines()[-_REASON_LINES_MAX:]:
                log.error("upgrade failed, the running version keeps serving: %s", line)
            self._trial = None


def inherited_brokers(config: SidecarConfig) -> list[HostPort]:
    """Returns the broker addresses that the previous version passed to this process during an upgrade.

    The list is empty if the configured bootstrap servers have changed, because they may now belong to another cluster.
    """
    bootstrap, _, brokers = os.environ.pop(_BROKERS, "").partition(" ")
    if bootstrap != _comma_separated(config.cluster.bootstrap_servers):
        return []
    found = []
    for entry in brokers.split(","):
        # The list may be empty, and a broker may advertise an invalid address.
        with suppress(ValueError):
            found.append(HostPort.parse(entry))
    return found


def inherited_cluster_id() -> str | None:
    """Returns the cluster id that the previous version passed to this process during an upgrade, or None."""
    return unquote(os.environ.pop(_CLUSTER_ID, "")) or None


def _known_cluster(app: App) -> dict[str, str]:
    return {_BROKERS: _known_brokers(app), _CLUSTER_ID: quote(app.driver.core.cluster.members.cluster_id or "")}


def _known_brokers(app: App) -> str:
    cluster = app.driver.core.cluster
    live_first = sorted(cluster.members.addresses.values(), key=lambda at: not cluster.view.brokers[at.node_id].up)
    brokers = [HostPort(at.host, at.port) for at in live_first[:_BROKERS_MAX]]
    return f"{_comma_separated(app.config.cluster.bootstrap_servers)} {_comma_separated(brokers)}"


def _comma_separated(servers: Iterable[HostPort]) -> str:
    return ",".join(map(str, servers))


def _command() -> list[str]:
    """Returns the command line that starts this process again.

    If the process was started as an executable script, the command runs that script directly. Its first line may refer
    to another Python interpreter by now.
    """
    if sys.orig_argv[1:] == sys.argv and os.access(sys.argv[0], os.X_OK):
        return [os.path.abspath(sys.argv[0]), *sys.argv[1:]]
    return [sys.executable, *sys.orig_argv[1:]]


async def _run_trial_process(app: App) -> str:
    """Runs the trial process, and returns the version number that it reports.

    Raises:
        UpgradeRefused: the installed version does not accept the configuration, or cannot be run.
    """
    checking = run_in_daemon_thread("tidegate upgrade", lambda: _reread_fault(app.config, app.source))
    if why := await asyncio.wrap_future(checking):
        raise UpgradeRefused(why)
    command, output = _command(), b""
    environment = {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}
    environment[_TRIAL] = _comma_separated(app.addresses())
    environment[_REACH] = trial_connection.reach_of(app.driver.core.cluster)
    environment |= _known_cluster(app)
    pipes = asyncio.subprocess
    try:
        # The trial process inherits our standard input, as the new version will. The configuration may use standard
        # input as one of its files.
        trial = await asyncio.create_subprocess_exec(*command, stdout=pipes.PIPE, stderr=pipes.STDOUT, env=environment)
    except OSError as error:
        raise UpgradeRefused(f"cannot run {command[0]}: {error.strerror}") from error
    assert trial.stdout is not None, "it is a pipe"
    timeout_s = TRIAL_TIMEOUT_S + app.config.cluster.security.sasl.extra_token_wait_s
    try:
        async with asyncio.timeout(timeout_s):
            while more := await trial.stdout.read(_OUTPUT_BYTES_MAX):
                output = (output + more)[-_OUTPUT_BYTES_MAX:]
            code = await trial.wait()
    except TimeoutError as error:
        raise UpgradeRefused(f"the installed version did not check the configuration in {timeout_s:g} s") from error
    finally:
        if trial.returncode is None:
            with suppress(ProcessLookupError):
                trial.kill()
            await trial.wait()
    text = output.decode(errors="replace").strip()
    accepted = [line.removeprefix(_ACCEPTED) for line in text.splitlines() if line.startswith(_ACCEPTED)]
    if code or not accepted:
        raise UpgradeRefused(text or f"the installed version ended with exit code {code}, and printed no message")
    return accepted[-1]


def _reread_fault(config: SidecarConfig, source: Path | None = None) -> str:
    """Checks that the new version will be able to read every configured file again, which is impossible for a pipe.
    Returns an error message, or an empty string if all is well.
    """
    for file in configured_files(config, source):
        # For a path such as /dev/stdin, Linux opens the file again from its start, whereas other systems share the
        # descriptor's file position. Descriptors 3 and above are replaced by the listening sockets.
        is_kept = sys.platform == "linux" and file.name in ("stdin", "0") and os.path.isfile(file)
        is_used_up = str(file).startswith(_DESCRIPTORS) and not is_kept
        with suppress(OSError):
            is_used_up |= file.is_fifo()
        if is_used_up:
            return f"{file} cannot be read a second time; restart the sidecar instead, with a regular file"
    return ""


def is_trial() -> bool:
    """Returns whether this process is the trial process of an upgrade, and must not serve clients."""
    return _TRIAL in os.environ


def run_trial(config: SidecarConfig) -> None:
    """Does the checks of the trial process. It loads the configured files, checks that the ports can be bound, and
    connects to Kafka.

    If all checks pass, it prints the line that tells the running sidecar to go on with the upgrade.

    Raises:
        StartError: a port cannot be bound, a file is a pipe, the variables from the running sidecar are invalid, or
            only the running sidecar can connect.
        config.faults.ConfigError: a configured file cannot be used.
    """
    try:
        needed, running = os.environ[_REACH], _RunningSidecar(os.environ[_TRIAL])
    except (KeyError, ValueError) as error:
        raise StartError("the installed version does not understand the running sidecar; restart it instead") from error
    if why := _reread_fault(config):
        raise StartError(why)
    without_audit = config.model_copy(update={"logging": config.logging.model_copy(update={"audit_file": None})})
    SecurityFiles(config, former=without_audit)
    binds = {f"listeners[{index}].bind": listener.bind for index, listener in enumerate(config.listeners)}
    admin = config.admin.bind
    if is_any_ipv6(admin.host) and not has_ipv6():
        admin = HostPort(ANY_IPV4, admin.port)
    for key, bind in {**binds, "admin.bind": admin}.items():
        if why := running.obstacle(bind):
            raise StartError(f"cannot listen on {bind}: {why}; change {key}")
    inherited = inherited_brokers(config)
    brokers = max(1, len(inherited))
    for index, listener in enumerate(config.listeners):
        ports = range(listener.node_ports.first, listener.node_ports.last + 1)
        free = (port for port in ports if not running.obstacle(HostPort(listener.bind.host, port)))
        if (count := len(list(islice(free, brokers)))) < brokers:
            why = (
                f"cannot listen on a port from {ports[0]} to {ports[-1]} for each broker: {count} of {brokers} are free"
            )
            raise StartError(f"{why}; change listeners[{index}].node_ports")
    own = {(at.host, at.port) for at in running.addresses if not is_name(at.host)}
    if why := asyncio.run(trial_connection.connection_fault(config, needed, inherited, inherited_cluster_id(), own)):
        raise StartError(f"the running sidecar is connected, but the installed version cannot connect: {why}")
    os.write(1, f"{_ACCEPTED}{version('tidegate')}\n".encode())


class _RunningSidecar:
    """Tells the trial process which addresses are free, or will be free once the running sidecar has ended.

    Attributes:
        addresses: the addresses on which the running sidecar listens, from the environment variable `_TRIAL`.
    """

    def __init__(self, listed: str) -> None:
        self.addresses = [HostPort.parse(entry) for entry in listed.split(",")]

    def obstacle(self, address: HostPort) -> str:
        """Tries to bind ``address``. Returns the error message, or an empty string if the new version could listen
        there.

        If the running sidecar occupies the port, only the host is tested, with any free port.
        """
        try:
            with socket.socket(socket.AF_INET6 if ":" in address.host else socket.AF_INET) as trial:
                trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                trial.bind((address.host, 0 if self._occupies(address) else address.port))
        except OSError as error:
            return error.strerror or str(error)
        return ""

    def _occupies(self, address: HostPort) -> bool:
        return any(at.port == address.port and _may_overlap(at.host, address.host) for at in self.addresses)


def _may_overlap(host: str, other: str) -> bool:
    try:
        ours, theirs = ip_address(host), ip_address(other)
    except ValueError:
        return True
    return ours == theirs or ours.is_unspecified or theirs.is_unspecified
