"""The process of a child sidecar: takes its settings from standard input, and reports one line on standard output.

It shuts down in order when anything follows on standard input, or its parent has ended.
"""

import asyncio
import json
import os
import signal
import sys
from contextlib import suppress
from functools import partial
from typing import Any, Final

import uvloop

from tidegate.child_sidecar.starting import Addresses, serve_until, start, why_no_head
from tidegate.client_options.fingerprints import fingerprints_of
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate
from tidegate.sidecar import logs
from tidegate.sidecar.app import StartError
from tidegate.stderr_queue import queued_stderr

CHECK_INTERVAL_S: Final = 0.25
"""How often it checks whether the parent has ended."""
DRAIN_MS: Final = 100
"""A factory has closed its own clients before, and does not wait for others."""


@queued_stderr()
def main() -> None:
    """Runs the sidecar until the parent ends it, or has ended."""
    # A buffer would swallow what follows the line.
    with open(0, "rb", buffering=0, closefd=False) as unbuffered:
        settings = json.loads(unbuffered.readline())
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGUSR2):
        # Who stops a whole service leaves its producers time to flush: this process ends after them.
        signal.signal(signum, signal.SIG_IGN)
    logs.configure("warning", "text", sys.stderr)
    try:
        sections = {**settings["sections"], "cluster": load_cluster(**settings["cluster"])}
    except (ConfigError, TypeError, ValueError) as error:
        _report(error=str(error), is_invalid=True)
        return
    try:
        uvloop.run(_run(sections, settings))
    except ConfigError as error:
        _report(error=str(error), is_invalid=True)


async def _until_ended(parent: int) -> None:
    loop, is_told = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(0, is_told.set)
    try:
        # The pipe may outlast the parent: others may have inherited its other end.
        while not is_told.is_set() and os.getppid() == parent:
            with suppress(TimeoutError):
                await asyncio.wait_for(is_told.wait(), CHECK_INTERVAL_S)
    finally:
        loop.remove_reader(0)


async def _run(sections: dict[str, Any], settings: dict[str, Any]) -> None:
    # This reads files, so it comes before the event loop has clients.
    fingerprints = fingerprints_of(sections["cluster"].security)
    ended = asyncio.create_task(_until_ended(settings["parent"]))
    configure = partial(_config, sections)
    starting = asyncio.create_task(start(configure, settings["timeout_s"], settings["first_port"]))
    await asyncio.wait((starting, ended), return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        return
    try:
        app, running = starting.result()
    except (StartError, ConnectionError) as error:
        _report(error=str(error), is_invalid=False)
        return
    _report(
        bootstrap=str(app.config.listeners[0].bind),
        admin=str(app.config.admin.bind),
        brokers=[str(server) for server in app.config.cluster.bootstrap_servers],
        fingerprints=fingerprints,
        why_no_head=await why_no_head(app, running) if settings["checks_head"] else None,
    )
    await serve_until(ended, app, running, DRAIN_MS)


def _config(sections: dict[str, Any], free: Addresses) -> SidecarConfig:
    listener = {"bind": str(free.bind), "node_ports": str(free.node_ports)}
    tree: dict[str, Any] = {
        **sections,
        "listeners": [sections["listeners"][0] | listener],
        "admin": {"bind": str(free.admin)},
    }
    config, violations = validate(SidecarConfig, tree)
    if config is None:
        raise ConfigError([Fault(name=dotted(at), reason=reason) for at, reason in violations])
    return config


def _report(**fields: Any) -> None:
    sys.stdout.write(json.dumps(fields) + "\n")
    sys.stdout.flush()
