"""The process of a child sidecar: takes its settings from standard input, and reports one line on standard output."""

import json
import os
import signal
import sys
import threading
import time
from typing import Any, Final

import uvloop

from tidegate.child_sidecar.starting import Addresses, start
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate
from tidegate.sidecar import logs
from tidegate.sidecar.app import StartError

CHECK_INTERVAL_S: Final = 0.25
"""How often it checks whether the parent has ended."""


def main() -> None:
    """Runs the sidecar until the parent ends it, or has ended."""
    settings = json.loads(sys.stdin.buffer.readline())
    for signum in (signal.SIGTERM, signal.SIGINT):
        # Who stops a whole service leaves its producers time to flush: this process ends after them.
        signal.signal(signum, signal.SIG_IGN)
    threading.Thread(target=_end_with, args=(settings["parent"],), daemon=True).start()
    logs.configure("warning", "text", sys.stderr)
    try:
        sections = {**settings["sections"], "cluster": load_cluster(**settings["cluster"])}
    except (ConfigError, TypeError, ValueError) as error:
        _report(error=str(error), is_invalid=True)
        return
    try:
        uvloop.run(_run(sections, settings["timeout_s"], settings["first_port"]))
    except ConfigError as error:
        _report(error=str(error), is_invalid=True)


def _end_with(parent: int) -> None:
    """Ends this process once the parent has ended. A pipe would not tell: others may have inherited its other end."""
    while os.getppid() == parent:
        time.sleep(CHECK_INTERVAL_S)
    os._exit(0)


async def _run(sections: dict[str, Any], timeout_s: float, first_port: int | None) -> None:
    try:
        app, running = await start(lambda free: _config(sections, free), timeout_s, first_port)
    except (StartError, ConnectionError) as error:
        _report(error=str(error), is_invalid=False)
        return
    _report(bootstrap=str(app.config.listeners[0].bind), admin=str(app.config.admin.bind))
    await running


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
