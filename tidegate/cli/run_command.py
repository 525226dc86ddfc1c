"""`tidegate run -- COMMAND`: a sidecar that lives as long as one command.

This process forks the sidecar, and then becomes the command. So terminal, signals and exit code are the command's own.
A parent that forwarded signals would deliver Ctrl-C twice, at which Terraform stops without saving its state.
"""

import asyncio
import logging
import os
import shutil
import signal
import sys
from collections.abc import Sequence
from typing import Final

import click
import uvloop

from tidegate import child_sidecar
from tidegate.child_sidecar.starting import Configure, start
from tidegate.cli.exit_codes import COMMAND_NOT_EXECUTABLE, COMMAND_NOT_FOUND, DONE, UNREACHABLE, USAGE
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar import descriptors, logs, memory
from tidegate.sidecar.app import StartError
from tidegate.sidecar.process import print_line

PLACEHOLDER: Final = "{bootstrap}"
CHECK_INTERVAL_S: Final = 0.05
"""How often the sidecar checks whether the command has ended."""
DRAIN_S: Final = 2.0
"""How long the command's last requests may take afterwards, such as records with `acks=0`."""


def run_command(command: Sequence[str], configure: Configure) -> int:
    """Returns an exit code: in the sidecar's process when it ends, in this one only if the command cannot start."""
    if shutil.which(command[0]) is None and not (os.sep in command[0] and os.path.exists(command[0])):
        click.echo(f"tidegate: {command[0]}: command not found", err=True)
        return COMMAND_NOT_FOUND
    parent, (reading, writing) = os.getpid(), os.pipe()
    if (sidecar := os.fork()) == 0:
        os.close(reading)
        return _run_sidecar(configure, parent, writing)
    os.close(writing)
    with open(reading) as pipe:
        bootstrap = pipe.readline().strip()
    if not bootstrap:
        code = os.waitstatus_to_exitcode(os.waitpid(sidecar, 0)[1])
        return code if code > 0 else UNREACHABLE
    # Python ignores these, and the command would inherit that.
    for signum in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(signum, signal.SIG_DFL)
    arguments = [argument.replace(PLACEHOLDER, bootstrap) for argument in command]
    try:
        os.execvpe(command[0], arguments, {**os.environ, "KAFKA_BOOTSTRAP_SERVERS": bootstrap})  # noqa: S606 - its job
    except OSError as error:
        hint = "" if isinstance(error, PermissionError) else "; check its #! line, and its line ends"
        click.echo(f"tidegate: cannot run {command[0]}: {error.strerror}{hint}", err=True)
        return COMMAND_NOT_EXECUTABLE


def _run_sidecar(configure: Configure, parent: int, report: int) -> int:
    # A command that is told to stop may still need Kafka, so the sidecar takes none of its signals.
    os.setsid()
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signum, signal.SIG_IGN)
    logs.configure("warning", "text", sys.stderr)
    memory.retain_freed_memory()
    descriptors.raise_limit()
    try:
        uvloop.run(_serve(configure, parent, report))
    except (StartError, ConnectionError) as error:
        click.echo(f"tidegate: the command was not started: {error}", err=True)
        return USAGE if isinstance(error, StartError) else UNREACHABLE
    return DONE


async def _serve(configure: Configure, parent: int, report: int) -> None:
    ended = asyncio.create_task(_until_ended(parent))
    starting = asyncio.create_task(start(configure, child_sidecar.START_TIMEOUT_S))
    await asyncio.wait((starting, ended), return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        return
    app, running = starting.result()
    config = app.config
    if "logging" in config.model_fields_set:
        logs.configure(config.logging.level, config.logging.format, sys.stderr)
    # A pipeline must notice when the command closes its input or output.
    with open(os.devnull, "r+b") as nothing:  # noqa: ASYNC230 - it cannot block
        for descriptor in (0, 1):
            os.dup2(nothing.fileno(), descriptor)
    bootstrap = config.listeners[0].advertised
    line = f"tidegate ready: bootstrap {bootstrap}, security.protocol={_protocol(config)}, admin {config.admin.bind}"
    print_line(line, logging.INFO, config)
    os.write(report, f"{bootstrap}\n".encode())
    await ended
    app.stop()
    asyncio.get_running_loop().call_later(DRAIN_S, app.stop)
    await running


async def _until_ended(parent: int) -> None:
    while os.getppid() == parent:  # noqa: ASYNC110 - a pipe would not tell: the command may close it, or pass it on
        await asyncio.sleep(CHECK_INTERVAL_S)


def _protocol(config: SidecarConfig) -> str:
    """Returns the `security.protocol` that the command's clients need."""
    listener = config.listeners[0]
    logs_in = listener.identity == "client" and config.cluster.security.protocol.startswith("SASL_")
    return ("SASL_" if logs_in else "") + ("SSL" if is_tls(listener.security.protocol) else "PLAINTEXT")
