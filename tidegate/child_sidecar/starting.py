"""Starts a sidecar on free loopback ports for a single program, and shuts the sidecar down when that program ends."""

import asyncio
import logging
import time
from collections.abc import Callable, Container
from typing import Final, NamedTuple, TypeAlias, TypeVar

from tidegate.child_sidecar import SHORT_WAIT_S, NotReady
from tidegate.config.sidecar import Section, SidecarConfig
from tidegate.config.values import HostPort, PortRange
from tidegate.runtime.free_ports import LOOPBACK, free_ports
from tidegate.runtime.required_guarantee import GuaranteeTooLow, shortfall
from tidegate.sidecar.app import App, StartError
from tidegate.sidecar.core.cluster.guarantee import no_head
from tidegate.sidecar.core.cluster.ids import broker_names
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.exchanges.events import ProgramEnded
from tidegate.sidecar.core.routing.writes.doubts import Doubt, hides_offsets
from tidegate.sidecar.core.routing.writes.final_wait import WAIT_MS_MAX
from tidegate.sidecar.net.clients.drain import until
from tidegate.sidecar.net.clients.sockets import Sockets
from tidegate.sidecar.net.closing import unread_bytes
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.survey import surveying_cluster, wait_caught_up

log = logging.getLogger("tidegate.run")

T = TypeVar("T")

NODE_PORTS: Final = 99
"""The minimum number of ports that are reserved for brokers. It equals the default of a listener."""
READY_INTERVAL_S: Final = 0.01
READY_INTERVAL_S_MAX: Final = 0.1
"""The longest polling interval in a wait that has no timeout, and so may last as long as an outage."""
TRIES: Final = 5
HEAD_TIMEOUT_S: Final = 10.0
"""How long `why_no_head` waits for the first DescribeQuorum response. A later refusal is only in the sidecar's log."""
_NO_COMMAND: Final = "No command can confirm them, because the brokers report no metadata offsets"
_UNUSED: Final = (
    "no client sent a request to the sidecar, so the command either did not need Kafka or connected directly to the "
    "brokers. A command uses the sidecar through the address in KAFKA_BOOTSTRAP_SERVERS, or through {bootstrap} in its "
    "arguments"
)


class Addresses(NamedTuple):
    """The free loopback addresses for a new sidecar: one bootstrap address, one address for its admin HTTP server, and
    a port range with one port for each broker.
    """

    bind: HostPort
    admin: HostPort
    node_ports: PortRange


class Outcome(NamedTuple):
    """What `run -- COMMAND` has to report when its sidecar has stopped.

    Attributes:
        unconfirmed: why the next step of a script cannot rely on the command's writes, and the remedy; None if it can.
        unused: the warning that no client has sent a request to the sidecar; None if a client has sent one.
    """

    unconfirmed: str | None
    unused: str | None


Configure: TypeAlias = Callable[[Addresses], SidecarConfig]


async def start(
    configure: Configure,
    timeout_s: float | None,
    first_port: int | None = None,
    attempts: LoginAttempts | None = None,
    *,
    require_guarantee: str | None = None,
    brokers: int = 0,
    awaited_brokers: int | None = None,
) -> tuple[App, asyncio.Task[None]]:
    """Starts a sidecar, and waits until it is ready. Returns the sidecar and the task that runs it.

    Args:
        timeout_s: how long to wait. If it is None, the sidecar is returned as soon as it listens, ready or not.
        attempts: records all logins, including those of the wait for `awaited_brokers`. See `App`.
        first_port: the first port of the sidecar that the new sidecar replaces. If it is given, the new sidecar serves
            the existing clients even if the brokers reject its login.
        require_guarantee: the sidecar must also reach this guarantee within `timeout_s`, unless that is None.
        brokers: the number of brokers in the cluster, if it is known. The sidecar gets ports for twice as many brokers,
            in case more brokers join.
        awaited_brokers: first wait until this many brokers are live and know of each other, as `tidegate wait` does.
            This wait counts toward `timeout_s`, and is left out if that is None.

    Raises:
        ConfigError: the configuration or one of its files is invalid.
        StartError: a port cannot be bound.
        ConnectionError: the brokers reject the sidecar's login. After a timeout, the error is a `NotReady`.
        NotCaughtUp: at the timeout, fewer than `awaited_brokers` are live, or one of them has not caught up.
        GuaranteeTooLow: at the timeout, the sidecar is ready, but offers less than the required guarantee.
    """
    brokers = max(brokers, awaited_brokers or 0)
    free = _addresses(first_port, brokers)
    config = configure(free)  # Call this only once, because the configuration file may be a pipe.
    extra_s = config.cluster.security.sasl.extra_token_wait_s
    if awaited_brokers is not None and timeout_s is not None:
        async with surveying_cluster(config.cluster, attempts) as client:
            caught_up = await wait_caught_up(
                client, brokers=awaited_brokers, topics=(), effective=False, timeout_s=timeout_s + extra_s
            )
        # The brokers may have arrived at the last moment, and the sidecar still needs time to connect.
        timeout_s = max(timeout_s - caught_up.waited_ms / 1000, SHORT_WAIT_S)
    for _ in range(TRIES):
        sockets = Sockets()
        # Without a timeout, clients already have the sidecar's address when it learns of the brokers. If a broker's
        # port is taken then, the broker must get another port, as it does after an upgrade.
        sockets.had_predecessor = timeout_s is None
        app = App(config, lambda _line: None, sockets=sockets, attempts=attempts)
        running = asyncio.create_task(app.run())
        try:
            if timeout_s is None:
                await _until_listening(app, running)
            else:
                await _until_ready(app, running, timeout_s + extra_s, require_guarantee, needs_login=first_port is None)
        except StartError as error:
            # Another process took a port between the check and its use.
            fault, taken, free = error, free, _addresses(first_port, brokers)
            config = with_addresses(config, free, taken)
        else:
            return app, running
    raise fault


async def until_logged_in(app: App, on_rejected: Callable[[str], None]) -> None:
    """Waits without a timeout until the sidecar is ready and has logged in to the brokers.

    The first time that the brokers reject the login, `on_rejected` is called with the reason.
    """
    interval_s = READY_INTERVAL_S
    has_reported = False
    while (rejected := app.rejected_login()) or not app.readiness().ready:
        if rejected and not has_reported:
            has_reported = True
            on_rejected(rejected)
        await asyncio.sleep(interval_s)
        interval_s = min(interval_s + READY_INTERVAL_S, READY_INTERVAL_S_MAX)


async def why_no_head(app: App, running: asyncio.Task[None]) -> str | None:
    """Checks whether the brokers reject the DescribeQuorum requests that a newly started sidecar sends. Returns a text
    with the reason for the rejection, or None if no rejection is known.

    The sidecar needs DescribeQuorum to learn the head of the metadata log. This function waits at most `HEAD_TIMEOUT_S`
    for the first response.
    """
    cluster = app.driver.core.cluster
    deadline_s = time.monotonic() + HEAD_TIMEOUT_S
    while cluster.support is ClusterSupport.UNKNOWN and cluster.view.head is None:
        if running.done() or time.monotonic() > deadline_s:
            break
        await asyncio.wait((running,), timeout=READY_INTERVAL_S)
    refusals = cluster.head_tracker.refusals
    # `lacks_head` requires that all brokers have been asked. The sidecar may not yet have asked the brokers to which it
    # has logged in since the first refusal.
    was_refused = cluster.support is ClusterSupport.POSITIONS and bool(refusals)
    return no_head(refusals.values()) if was_refused or cluster.lacks_head else None


def has_logged_in(app: App) -> bool:
    """Returns whether a broker has ever accepted the sidecar's login, or has served the sidecar without a login."""
    # Brokers describe their cluster only after the login, and this attribute is None until they have done so.
    return app.driver.core.cluster.members.lists_fenced is not None


def has_served(app: App) -> bool:
    """Returns whether any client has sent a request. A connection without a request may be a mere test of the port."""
    counters = app.driver.counters
    return any(counters.requests.values()) or any(count.value for count in counters.relayed_requests.values())


def why_no_login(app: App) -> str | None:
    """Returns why a sidecar that has just become ready cannot log in, and the remedy. Returns None if it can."""
    return None if has_logged_in(app) else next(iter(app.driver.core.cluster.obstacles.refused_logins.values()), None)


async def serve_command(
    ended: asyncio.Future[T], app: App, running: asyncio.Task[None], drain_ms: int, is_strict: Callable[[T], bool]
) -> Outcome:
    """Runs `serve_until` for the command of `run -- COMMAND`, and returns what the final wait has found."""
    app.driver.core.gate.barrier.bulk_jobs.wraps_command = True
    # The reason is taken now, because the cluster may have stopped by the end.
    no_login = why_no_login(app)
    await serve_until(ended, app, running, drain_ms, is_strict)
    return Outcome(_why_unconfirmed(app, no_login), None if has_served(app) else _unused_warning(app))


def _unused_warning(app: App) -> str:
    verdict = app.driver.core.gate.final_wait.verdict
    if not verdict.covers_whole_log:
        return f"{_UNUSED}. If the command has changed metadata directly, the sidecar has not waited for those changes"
    if verdict.whole_log_without_head is None:
        return _UNUSED
    return (
        f"{_UNUSED}. Without the head of the metadata log, the sidecar waits only until every broker shows the changes "
        "of the most advanced broker. To read the log head, the login needs Describe on the cluster"
    )


def _why_unconfirmed(app: App, no_login: str | None) -> str | None:
    gate, cluster = app.driver.core.gate, app.driver.core.cluster
    if not has_logged_in(app) and gate.barrier.has_seen_write:
        cause = f". The cause: {no_login}" if no_login else ""
        return (
            "its metadata changes are not confirmed, because the sidecar has never logged in to the brokers. "
            f"Pass a login with --command-config FILE{cause}"
        )
    if not (failures := gate.final_wait.failures):
        return None
    worst = max(failures.values())
    whose = "its" if has_served(app) else "the cluster's latest"
    unknown = f"{whose} metadata changes are not known to be applied on {broker_names(list(failures))}"
    if worst is Doubt.LATE:
        unknown = f"after {WAIT_MS_MAX // 1000} s {unknown}"
    refused_logins = cluster.obstacles.refused_logins
    if refusing := [node_id for node_id in failures if node_id in refused_logins]:
        unknown += f". The sidecar cannot log in at {broker_names(refusing)}: {refused_logins[refusing[0]]}"
    return f"{unknown}. {_remedy(app, worst)}"


def _remedy(app: App, doubt: Doubt) -> str:
    """Returns what the user can do about unconfirmed writes.

    Without the log head, `tidegate wait` may succeed while a change is still missing. So that form of `wait` is advised
    only if the final wait itself would have confirmed no more.
    """
    gate, cluster = app.driver.core.gate, app.driver.core.cluster
    if gate.final_wait.verdict.whole_log_without_head is not None:
        return "Run `tidegate wait --require-guarantee degraded` before you rely on them"
    unfound = gate.barrier.lifecycle.unfound
    permissions = " and ".join(unfound.denied)
    if cluster.lacks_head or (cluster.head_is_refused and cluster.validator.stands_still):
        cause = no_head(cluster.head_tracker.refusals.values())
        otherwise = [f"grant {permissions}"] if permissions and permissions not in cause else []
        otherwise += ["send fewer changes in one request"] if unfound.has_unreadable else []
        return f"No command can confirm them with this login, because {cause}" + (
            f". Otherwise {' and '.join(otherwise)}" if otherwise else ""
        )
    if doubt is Doubt.DENIED:
        return f"The sidecar's principal lacks {permissions}; grant that for the next run. {_NO_COMMAND}"
    if doubt is Doubt.UNCHECKED:
        return f"They are too large to check; send fewer changes at a time. {_NO_COMMAND}"
    return _NO_COMMAND if hides_offsets(cluster) else "Run `tidegate wait` before you rely on them"


async def serve_until(
    ended: asyncio.Future[T],
    app: App,
    running: asyncio.Task[None],
    drain_ms: int,
    is_strict: Callable[[T], bool] = lambda _: False,
) -> None:
    """Waits for the future `ended`, and then shuts the sidecar down gracefully. `ended` is done when the program that
    uses the sidecar has ended.

    Args:
        drain_ms: how long the sidecar still serves clients that are connected after the program has ended.
        is_strict: takes the result of `ended`, and returns whether the `FinalWait` is strict. If no client has sent a
            request, a strict wait covers the whole metadata log, because the program may have bypassed the sidecar.
    """
    final_wait = app.driver.core.gate.final_wait
    await asyncio.wait((ended, running), return_when=asyncio.FIRST_COMPLETED)
    if not running.done():
        # Without a login, the sidecar can confirm nothing, so a strict wait would last its whole time in vain.
        is_awaited = is_strict(ended.result()) and has_logged_in(app)
        if is_awaited:
            await _until_requests_are_read(app)
            if not has_served(app):
                final_wait.verdict.include_whole_log()
        app.driver.handle(ProgramEnded(is_awaited))
    # The sidecar's core has a timeout for this wait.
    while final_wait.is_waiting and not running.done():
        await asyncio.wait((running,), timeout=READY_INTERVAL_S)
    app.stop(timeout_ms=drain_ms)
    await running
    for text in final_wait.warnings_after_shutdown():
        log.warning("%s", text)


async def _until_requests_are_read(app: App) -> None:
    """Waits until the core has got the requests that clients have sent so far. A write may still be in the socket, or
    wait behind a held read. Producers and consumers are not awaited, because their input may never pause.
    """
    unread = [client for client in app.driver.clients if not client.connection.is_running]

    def are_read() -> bool:
        unread[:] = (
            client
            for client in unread
            if not client.closing() and (client.half_read or client.relay.suspended or unread_bytes(client.transport))
        )
        return not unread

    await until(are_read, min(2 * app.config.consistency.wait_timeout_ms, WAIT_MS_MAX) / 1000)


def _addresses(first_port: int | None, brokers: int) -> Addresses:
    count = 2 + max(NODE_PORTS, 2 * brokers)
    first = first_port or free_ports(count)[0]
    return Addresses(HostPort(LOOPBACK, first), HostPort(LOOPBACK, first + 1), PortRange(first + 2, first + count - 1))


async def _until_listening(app: App, running: asyncio.Task[None]) -> None:
    listening = asyncio.create_task(app.listening.wait())
    try:
        await asyncio.wait((listening, running), return_when=asyncio.FIRST_COMPLETED)
    finally:
        listening.cancel()
    if running.done():
        running.result()


async def _until_ready(
    app: App, running: asyncio.Task[None], timeout_s: float, required: str | None, *, needs_login: bool
) -> None:
    deadline_s = time.monotonic() + timeout_s
    while True:
        await asyncio.sleep(READY_INTERVAL_S)
        if running.done():
            running.result()
        if needs_login and (rejected := app.rejected_login()):
            raise ConnectionError(rejected)
        found = app.readiness()
        judged = found if required is None else found.requiring(required)
        if judged.ready:
            return
        if time.monotonic() > deadline_s:
            if found.ready and required is not None:
                raise GuaranteeTooLow(shortfall(found.guarantee, required, judged.reasons))
            raise NotReady("; ".join(found.reasons))
        if required is not None and found.doubt is not None:
            # Without clients, the sidecar would take up to half a minute to notice that a metadata offset has moved.
            await app.driver.refresh_cluster_state()


def with_addresses(config: SidecarConfig, free: Addresses, taken: Container[object] = ()) -> SidecarConfig:
    """Returns a copy of `config` in which the admin HTTP server and the first Kafka listener use the addresses from
    `free`.

    An address that `config` sets explicitly is kept, unless it is in `taken`.
    """

    def moved(section: Section, **addresses: object) -> Section:
        kept = {key for key in section.model_fields_set if getattr(section, key) not in taken}
        return section.model_copy(update={key: addresses[key] for key in addresses.keys() - kept})

    first, *others = config.listeners
    listeners = (moved(first, bind=free.bind, node_ports=free.node_ports), *others)
    return config.model_copy(update={"listeners": listeners, "admin": moved(config.admin, bind=free.admin)})
