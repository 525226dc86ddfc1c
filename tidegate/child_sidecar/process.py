"""The process of a child sidecar: takes its settings from standard input, and reports on standard output.

It shuts down in order when anything follows on standard input, or its parent has ended. Each report is one line:

    error                the first and last report: why it has not started
    bootstrap            otherwise the first: its addresses. With `timeout_s` it is ready, and without it only listens
    rejected_login       without `timeout_s`: why the brokers reject its login, before it has been ready
    is_ready             without `timeout_s`: it is ready, and has logged in
    why_no_head          after that, with `checks_head`: why the brokers refuse the head
    secrets              with `secret_channel`: the borrowed secret in use and the spare ones, for a replacement

With `mailbox`, all reports after the first go there instead.

A program of 0.10.0 may start this version, if the installation was upgraded while it ran. Such a program passes only
`parent`, `cluster`, `sections`, `timeout_s`, `first_port` and `checks_head`, and closes the pipe after one report.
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
from tidegate.child_sidecar.starting import Addresses, serve_until, start, until_logged_in, why_no_head
from tidegate.client_libraries.client_options.fingerprints import fingerprints_of
from tidegate.config.cluster_arguments import load_cluster, of_first_client
from tidegate.config.faults import ConfigError, Fault, dotted
from tidegate.config.sidecar import Cluster, SidecarConfig
from tidegate.config.validation import validate
from tidegate.runtime.stderr_queue import queued_stderr
from tidegate.sidecar import logs
from tidegate.sidecar.app import App, StartError
from tidegate.sidecar.net.credentials.access import with_secret
from tidegate.sidecar.net.credentials.login_attempts import PAUSE_S, LoginAttempts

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
    attempts = LoginAttempts(PAUSE_S if settings.get("pauses_logins") else 0.0)
    starting = asyncio.create_task(start(configure, settings["timeout_s"], settings["first_port"], attempts))
    await asyncio.wait((starting, ended), return_when=asyncio.FIRST_COMPLETED)
    if not starting.done():
        return
    try:
        app, running = starting.result()
    except (StartError, ConnectionError) as error:
        _report(error=str(error), is_invalid=False, has_timed_out=isinstance(error, NotReady))
        return
    is_ready = settings["timeout_s"] is not None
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
    unwritten = f"{json.dumps(fields)}\n".encode()
    # The parent may have ended, and the shutdown still has to deliver its records.
    with suppress(BrokenPipeError):
        while unwritten:
            unwritten = unwritten[os.write(1, unwritten) :]
