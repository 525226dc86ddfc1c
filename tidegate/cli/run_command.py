"""Implements `tidegate run -- COMMAND`, which runs a sidecar only while the user's command runs. The sidecar and the
command are two child processes of the main process.

The main process first forks the sidecar, and then the command (see `run_signals`). When the command has exited, the
sidecar shuts down gracefully. Only then does the main process exit, with the command's exit code or signal. So the next
step of a script can rely on the command's metadata changes. If it cannot, `UNCONFIRMED` replaces the exit code 0.
"""

import asyncio
import logging
import os
import shutil
import signal
import socket
import sys
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, TypeAlias, final

import click
import uvloop

from tidegate import child_sidecar
from tidegate.child_sidecar.starting import serve_command
from tidegate.cli.exit_codes import (
    COMMAND_NOT_EXECUTABLE,
    COMMAND_NOT_FOUND,
    DONE,
    NO,
    NOT_STARTED,
    UNCONFIRMED,
    UNREACHABLE,
    USAGE,
)
from tidegate.cli.run_signals import exit_like_child, release_input_and_output, run_child
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import SidecarConfig
from tidegate.runtime.required_guarantee import GuaranteeTooLow
from tidegate.runtime.stderr_queue import drain_stderr, queued_stderr
from tidegate.sidecar import descriptors, logs, memory
from tidegate.sidecar.app import App, StartError
from tidegate.sidecar.process import print_line, with_cluster_line
from tidegate.sidecar.survey import NotCaughtUp

log = logging.getLogger("tidegate.run")

PLACEHOLDER: Final = "{bootstrap}"
DRAIN_MS: Final = 2000
"""How long the sidecar keeps serving clients that are still connected after the command has exited."""
_SUCCEEDED: Final = b"+"
_FAILED: Final = b"-"
"""The two bytes that tell the sidecar process how the command has exited.

If the socket closes without one of them, the command could not be started, or the main process was killed.
"""
_BUT: Final = "the command itself has succeeded, but"

Start: TypeAlias = Callable[[], Coroutine[Any, Any, tuple[App, asyncio.Task[None]]]]
"""The function `child_sidecar.starting.start` with all its arguments."""


def run_command(command: Sequence[str], start: Start) -> int:
    """Starts a sidecar, runs the command, stops the sidecar, and returns the command's exit code.

    The function forks, so it also returns in the sidecar's process. There it returns the sidecar's exit code.
    """
    if shutil.which(command[0]) is None and not (os.sep in command[0] and os.path.exists(command[0])):
        click.echo(f"tidegate: {command[0]}: command not found", err=True)
        return COMMAND_NOT_FOUND
    descriptors.occupy_closed_streams()
    ours, theirs = socket.socketpair()
    if (pid := os.fork()) == 0:
        ours.close()
        with theirs:
            return _run_sidecar(start, theirs)
    theirs.close()
    with ours, ours.makefile() as reports:
        bootstrap = reports.readline().strip()
        if not bootstrap:
            code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
            if code in (NO, USAGE):
                return NOT_STARTED
            return code if code > 0 else UNREACHABLE
        sidecar = _SidecarProcess(pid, ours)
        code = run_child(partial(_exec_command, command, bootstrap), sidecar.record_child_exit)
        sidecar.shut_down({DONE: _SUCCEEDED, COMMAND_NOT_EXECUTABLE: b""}.get(code, _FAILED))
    if code == DONE and sidecar.exit_code != DONE:
        if sidecar.exit_code != UNCONFIRMED:
            _print_error(f"{_BUT} the sidecar has died. Run `tidegate wait` before you rely on the command's changes")
        return UNCONFIRMED
    return exit_like_child(code)


def _exec_command(command: Sequence[str], bootstrap: str) -> int:
    # Python ignores these signals, and the command would inherit that setting.
    for signum in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(signum, signal.SIG_DFL)
    arguments = [argument.replace(PLACEHOLDER, bootstrap) for argument in command]
    try:
        os.execvpe(command[0], arguments, {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": bootstrap})  # noqa: S606 - its job
    except OSError as error:
        hint = "" if isinstance(error, PermissionError) else "; check its #! line, and its line ends"
        _print_error(f"cannot run {command[0]}: {error.strerror}{hint}")
        return COMMAND_NOT_EXECUTABLE


def _print_error(text: str) -> None:
    with suppress(OSError):
        click.echo(f"tidegate: {text}", err=True)


@final
class _SidecarProcess:
    """The main process's handle for the child process that runs the sidecar.

    Attributes:
        exit_code: None while the process runs, and -N if signal N has killed it.
    """

    def __init__(self, pid: int, connection: socket.socket) -> None:
        self._pid = pid
        self._connection = connection
        self.exit_code: int | None = None

    def record_child_exit(self, pid: int, code: int) -> None:
        """Records that the sidecar process has exited, and prints an error if it has died. Does nothing if `pid` is not
        the process id of the sidecar.
        """
        if pid == self._pid and self.exit_code is None:
            self.exit_code = code
            if code not in (DONE, UNCONFIRMED):
                how = f"exit code {code}" if code > 0 else f"signal {-code}"
                _print_error(
                    f"the sidecar has died ({how}): the command's clients cannot reach Kafka, "
                    "and some brokers may not have applied its changes yet"
                )

    def shut_down(self, result: bytes) -> None:
        """Tells the sidecar to stop, and waits until the sidecar process has exited. If the sidecar does not stop in
        time, its process is killed. `result` says how the command has exited.
        """
        if self.exit_code is not None:
            return
        self._connection.settimeout(child_sidecar.END_TIMEOUT_S)
        try:
            self._connection.sendall(result)
            self._connection.shutdown(socket.SHUT_WR)
            self._connection.recv(1)
        except TimeoutError:
            os.kill(self._pid, signal.SIGKILL)
        except OSError:
            pass  # The sidecar has just died.
        self.record_child_exit(self._pid, os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1]))


def _run_sidecar(start: Start, parent: socket.socket) -> int:
    # A command that is stopping can still need Kafka, so the sidecar must not react to the command's signals.
    os.setsid()
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR2):
        signal.signal(signum, signal.SIG_IGN)
    memory.retain_freed_memory()
    descriptors.raise_limit()
    try:
        with queued_stderr():
            logs.configure("warning", "text", sys.stderr)
            doubt = uvloop.run(_serve(start, parent))
    except (StartError, GuaranteeTooLow, NotCaughtUp, ConnectionError) as error:
        _print_error(f"the command was not started: {error}")
        if isinstance(error, GuaranteeTooLow | NotCaughtUp):
            return NO
        return USAGE if isinstance(error, StartError) else UNREACHABLE
    if doubt is not None:
        _print_error(f"{_BUT} {doubt}")
        return UNCONFIRMED
    return DONE


async def _serve(start: Start, parent: socket.socket) -> str | None:
    """Runs the sidecar until the command has exited. If the command has succeeded, but the next step cannot rely on its
    changes, returns the reason and the remedy.
    """
    parent.setblocking(False)
    ended = asyncio.create_task(_wait_for_command(parent))
    starting = asyncio.create_task(start())
    await asyncio.wait((starting, ended), return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        return None
    app, running = starting.result()
    config = app.config
    if "logging" in config.model_fields_set:
        logs.configure(config.logging.level, config.logging.format, sys.stderr)
    release_input_and_output()
    bootstrap = config.listeners[0].advertised
    line = f"tidegate ready: bootstrap {bootstrap}, security.protocol={_protocol(config)}, admin {config.admin.bind}"
    print_line(with_cluster_line(app, line), logging.INFO, config)
    # The ready line comes before the output of the command, which has not started yet.
    drain_stderr()
    with suppress(BrokenPipeError):
        parent.send(f"{bootstrap}\n".encode())
    outcome = await serve_command(ended, app, running, DRAIN_MS, is_strict=lambda result: result == _SUCCEEDED)
    result = ended.result() if ended.done() else b""
    if result and outcome.unused:
        log.warning("%s", outcome.unused)
    return outcome.unconfirmed if result == _SUCCEEDED else None


async def _wait_for_command(parent: socket.socket) -> bytes:
    """Waits in the sidecar process until the main process asks the sidecar to stop, or exits. Returns the byte that
    says how the user's command has exited, or no byte if that is unknown.
    """
    try:
        return await asyncio.get_running_loop().sock_recv(parent, 1)
    except ConnectionResetError:
        return b""


def _protocol(config: SidecarConfig) -> str:
    """Returns the `security.protocol` with which the command's Kafka clients must connect to the sidecar."""
    listener = config.listeners[0]
    logs_in = listener.identity == "client" and config.cluster.security.protocol.startswith("SASL_")
    return ("SASL_" if logs_in else "") + ("SSL" if is_tls(listener.security.protocol) else "PLAINTEXT")
