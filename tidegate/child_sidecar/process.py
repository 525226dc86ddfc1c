"""The code that runs in a sidecar's child process. It reads settings from standard input, and writes status reports to
standard output.

The sidecar shuts down gracefully when more input follows the settings, or when its parent has exited. Each report is
one line of JSON, which is identified by one of these fields:

    error            Says why the sidecar has not started. It is the first and only report.
    bootstrap        Has the sidecar's addresses. It is the first report after a successful start. With the setting
                     `timeout_s`, the sidecar is now ready. Without that setting, the sidecar only listens so far.
    rejected_login   Only without `timeout_s`. Says why the brokers reject the login of a sidecar that is not ready yet.
    is_ready         Only without `timeout_s`. Says that the sidecar is ready, and has logged in.
    why_no_head      Only after `is_ready`, and with `checks_head`. Says why the brokers reject DescribeQuorum.
    secrets          Only with `secret_channel`. Has the client's secret that the sidecar uses, and the spare secrets.
                     The parent passes them to the next process after a restart.
    why_no_login     Only with `checks_login`, and only as the last report. Says that clients have used the sidecar, and
                     why it has never logged in to the brokers.

With the setting `mailbox`, all reports after the first go to the mailbox instead of standard output.
"""

import asyncio
import json
import os
import signal
import socket
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final

import uvloop

from tidegate.child_sidecar import NotReady
from tidegate.child_sidecar.mailbox import MailboxWriter
from tidegate.child_sidecar.secret_channel import receive_offer
from tidegate.child_sidecar.starting import (
    Addresses,
    has_logged_in,
    has_served,
    serve_until,
    start,
    until_logged_in,
    why_no_head,
    why_no_login,
)
from tidegate.client_libraries.client_options.fingerprints import fingerprints_of
from tidegate.config.cluster_arguments import load_cluster, of_first_client
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.sidecar import Cluster, SidecarConfig
from tidegate.config.validation import validate
from tidegate.runtime.stderr_queue import queued_stderr
from tidegate.sidecar import logs
from tidegate.sidecar.app import App, StartError
from tidegate.sidecar.net.credentials.access import with_secret
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.survey import NotCaughtUp

CHECK_INTERVAL_S: Final = 0.25
"""How often the sidecar checks whether its parent process has exited."""
DRAIN_MS: Final = 100
"""How long the sidecar still serves clients at shutdown.

The time is short, because a factory has already closed its own clients, and does not wait for other clients.
"""


@queued_stderr()
def main() -> None:
    """Runs the sidecar until the parent process tells it to stop, or until the parent process exits."""
    # A buffered read could also consume the next line, which tells the sidecar to stop.
    with open(0, "rb", buffering=0, closefd=False) as unbuffered:
        settings = json.loads(unbuffered.readline())
    for signum in (signal.SIGTERM, signal.SIGINT, signal.SIGUSR2):
        # A service manager may signal all processes of a service. The program's producers then still need the sidecar
        # to flush their records, so the sidecar ignores the signal and ends after the program.
        signal.signal(signum, signal.SIG_IGN)
    logs.configure("warning", "text", sys.stderr)
    try:
        sections = {**settings["sections"], "cluster": _cluster(settings)}
    except (ConfigError, TypeError, ValueError) as error:
        _report(error=str(error), is_invalid=True)
        return
    try:
        uvloop.run(_run(sections, settings))
    except ConfigError as error:
        _report(error=str(error), is_invalid=True)


def _cluster(settings: dict[str, Any]) -> Cluster:
    cluster = load_cluster(**settings["cluster"])
    if lender := settings.get("lender"):
        cluster = of_first_client(cluster, lender["option_names"])
    if secrets := settings.get("secrets"):
        return cluster.model_copy(update={"security": with_secret(cluster.security, secrets["in_use"])})
    return cluster


async def _until_ended(parent: int) -> None:
    loop, is_told = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(0, is_told.set)
    try:
        # The pipe may stay open after the parent has exited, because other processes may have inherited its other end.
        while not is_told.is_set() and os.getppid() == parent:
            with suppress(TimeoutError):
                await asyncio.wait_for(is_told.wait(), CHECK_INTERVAL_S)
    finally:
        loop.remove_reader(0)


async def _run(sections: dict[str, Any], settings: dict[str, Any]) -> None:
    # This call reads files and may block, so it runs before the event loop serves any client.
    fingerprints = fingerprints_of(sections["cluster"].security)
    ended = asyncio.create_task(_until_ended(settings["parent"]))
    configure = partial(_config, sections)
    attempts = LoginAttempts(pauses_all=bool(settings.get("pauses_logins")))
    starting = asyncio.create_task(
        start(
            configure, settings["timeout_s"], settings["first_port"], attempts, awaited_brokers=settings.get("brokers")
        )
    )
    await asyncio.wait((starting, ended), return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        return
    try:
        app, running = starting.result()
    except (StartError, ConnectionError) as error:
        _report(error=str(error), is_invalid=False, has_timed_out=isinstance(error, NotReady))
        return
    except NotCaughtUp as error:
        _report(error=str(error), is_invalid=False, lacks_brokers=True)
        return
    is_ready = settings["timeout_s"] is not None
    # The reason is taken now, because the cluster may have stopped by the end.
    no_login = why_no_login(app) if settings.get("checks_login") else None
    _report(
        bootstrap=str(app.config.listeners[0].bind),
        admin=str(app.config.admin.bind),
        brokers=[str(server) for server in app.config.cluster.bootstrap_servers],
        fingerprints=fingerprints,
        user=app.config.cluster.security.sasl.username,
        why_no_head=await why_no_head(app, running) if is_ready and settings["checks_head"] else None,
    )
    mailbox = MailboxWriter(settings["mailbox"]) if settings.get("mailbox") else None
    report = _report if mailbox is None else mailbox.post
    async with asyncio.TaskGroup() as group:
        tasks = []
        if not is_ready:
            readiness = _report_readiness(app, running, report, checks_head=settings["checks_head"])
            tasks.append(group.create_task(readiness))
        if settings.get("secret_channel") is not None:
            tasks.append(group.create_task(_follow_secrets(app, settings, report)))
        await serve_until(ended, app, running, DRAIN_MS)
        for task in tasks:
            task.cancel()
    if no_login and not has_logged_in(app) and has_served(app):
        report(why_no_login=no_login)
    if mailbox is not None:
        mailbox.close()


async def _report_readiness(
    app: App, running: asyncio.Task[None], report: Callable[..., None], *, checks_head: bool
) -> None:
    await until_logged_in(app, lambda why: report(rejected_login=why))
    report(is_ready=True)
    if checks_head and (why := await why_no_head(app, running)):
        report(why_no_head=why)


async def _follow_secrets(app: App, settings: dict[str, Any], report: Callable[..., None]) -> None:
    def report_secrets(in_use: str, spares: Sequence[str]) -> None:
        report(secrets={"in_use": in_use, "spares": spares})

    offered = app.offered_secrets(report_secrets, settings.get("secrets", {}).get("spares", ()))
    loop = asyncio.get_running_loop()
    with socket.socket(fileno=settings["secret_channel"]) as channel:
        channel.setblocking(False)
        loop.add_reader(channel.fileno(), receive_offer, channel, offered.offer)
        try:
            await offered.run()
        finally:
            loop.remove_reader(channel.fileno())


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
    # A library in this process may have printed half a line.
    unwritten = f"\n{json.dumps(fields)}\n".encode()
    # The parent may have exited. The sidecar must still shut down gracefully, to deliver the parent's records.
    with suppress(BrokenPipeError):
        while unwritten:
            unwritten = unwritten[os.write(1, unwritten) :]
