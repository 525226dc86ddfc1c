"""Runs an event on a running cluster: all cells side by side, directly and through new sidecars with their defaults."""

import ssl
import time
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Final, final

from tests.comparison.records.cells import NO_TLS, TLS_LISTENER, TLS_TO_BROKERS, Cell
from tests.comparison.records.counts import Counts, excesses
from tests.comparison.records.events import RECORD_BYTES, Event, RunningEvent
from tests.comparison.records.libraries import DrivenClient, Library
from tests.comparison.records.topics import read_logs, topics_for
from tests.support.gateway import Gateway
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess

START_S_MAX: Final = 120.0
STARTING_MAX: Final = 30
"""Clients that start at the same time. The TLS handshakes of all would stall a broker for seconds."""
SETTLE_S_MAX: Final = 30.0
"""A record that is not acknowledged so long after the event has failed."""
CATCH_UP_S_MAX: Final = 60.0
"""Longer than the session timeout of a group, which a member may have to wait for when it has lost its id."""
COPIES: Final = 5
"""Of each suspect cell on each route, in the repetition. Chance puts all of one route last once in 252 times."""
SUSPECTS_MAX: Final = 20
"""So many are repeated at a time: more clients would overload two processors."""


class StartError(Exception):
    """A client does not work, although nothing has happened yet."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """One run of an event.

    Attributes:
        counts: of each copy of each cell, and of its baselines.
        failures: what went wrong besides.
    """

    counts: Mapping[Cell, Sequence[Counts]]
    failures: Sequence[str]

    def excesses(self, event: Event) -> dict[Cell, dict[str, str]]:
        """Returns the cells that are worse than all their baselines, each with the figures of its harms."""
        found = {}
        for cell, copies in self.counts.items():
            if cell.direct:
                continue
            first, *others = (excesses(self.counts[each], copies, by_chance=event.by_chance) for each in cell.baselines)
            harms = {harm: figures for harm, figures in first.items() if all(harm in other for other in others)}
            joins_max = 1 + max(each.memberships_lost for each in self.counts[cell.baselines[0]])
            if cell.library in event.rejoin and all(each.memberships_lost <= joins_max for each in copies):
                harms.pop("memberships_lost", None)
            if (pause_s := max(each.pause_s for each in copies)) >= event.pause_s_max:
                harms["pause"] = f"acknowledgements paused for {pause_s:.1f} s"
            if harms:
                found[cell] = harms
        return found


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of an event.

    Attributes:
        first: the run of all cells.
        suspects: the cells that were worse than direct in it.
        worse: those that were so again in the same way, with the figures of the repetition.
        failures: of both runs.
    """

    first: Run
    suspects: Mapping[Cell, Mapping[str, str]]
    worse: Mapping[Cell, Mapping[str, str]]
    failures: Sequence[str]


def small_cluster() -> KafkaCluster:
    """Starts the smallest cluster in which one broker can take over from another."""
    return KafkaCluster(controllers=1, brokers=2)


def judge(kafka: KafkaCluster, event: Event, cells: Sequence[Cell]) -> Verdict:
    """Runs the event. Among hundreds of counts some are high by chance, so it is repeated for the suspect cells."""
    first = run(kafka, event, cells)
    suspects = first.excesses(event)
    if first.failures:
        return Verdict(first=first, suspects=suspects, worse=suspects, failures=first.failures)
    worse, failures = {}, []
    for start in range(0, len(suspects), SUSPECTS_MAX):
        again = run(kafka, event, list(suspects)[start : start + SUSPECTS_MAX], copies=COPIES)
        failures += again.failures
        for cell, harms in again.excesses(event).items():
            if same := {harm: figures for harm, figures in harms.items() if harm in suspects[cell]}:
                worse[cell] = same
    return Verdict(first=first, suspects=suspects, worse=worse, failures=failures)


def run(kafka: KafkaCluster, event: Event, cells: Sequence[Cell], *, copies: int = 1) -> Run:
    """Runs the event once, with so many clients for each cell and for each baseline.

    Raises:
        StartError: if a client does not work before the event.
        LibraryError: if the process of a library ends.
    """
    every = sorted({*cells, *(each for cell in cells for each in cell.baselines)}) * copies
    with topics_for(kafka, every) as names, ExitStack() as stack:
        gateways = _gateways(kafka, stack) if event.stalls else {}
        brokers = {NO_TLS: kafka.bootstrap, TLS_LISTENER: kafka.bootstrap, TLS_TO_BROKERS: kafka.tls_bootstrap}
        brokers |= {tls: gateway.bootstrap for tls, gateway in gateways.items()}
        together = {cell.library for cell in cells}.difference(event.alone)
        shared = {name: stack.enter_context(Library(kafka, name)) for name in together}
        libraries = [shared.get(cell.library) or stack.enter_context(Library(kafka, cell.library)) for cell in every]
        sidecars = {
            tls: stack.enter_context(_sidecar(kafka, brokers[tls], tls)) for tls in sorted({cell.tls for cell in cells})
        }
        for sidecar in sidecars.values():
            sidecar.wait_ready()
        clients = [
            library.open(cell, name, *_route(kafka, brokers[cell.tls], sidecars, cell))
            for library, cell, name in zip(libraries, every, names, strict=True)
        ]
        if not event.cold:
            _start(clients)
        before = {client: (client.sent, client.joins) for client in clients}
        scene = RunningEvent(
            kafka=kafka,
            sidecars=sidecars.values(),
            clients=clients,
            gateways={client: gateways[client.cell.tls] for client in clients if event.stalls},
        )
        event.story(scene)
        logs = _finish(kafka, clients, quiet_s=5 if "lost" in event.by_chance else 15)
    counts = defaultdict(list)
    for client, (sent, joins) in before.items():
        counts[client.cell].append(
            Counts.of(
                sent=range(sent, client.sent),
                waited_s=client.waited_s,
                log=logs[client.name],
                consumed=client.consumed if client.cell.consumes else None,
                # A client that starts during the event joins once without having lost anything.
                joins=max(0, client.joins - max(1, joins)),
                transactions=client.transactions,
                aborted=client.aborted,
                error=next((error for number, error in client.errors.items() if number >= sent), ""),
            )
        )
    errors = [line for sidecar in sidecars.values() for line in sidecar.log if "Traceback" in line]
    return Run(counts=dict(counts), failures=[*scene.failures, *errors])


def _gateways(kafka: KafkaCluster, stack: ExitStack) -> dict[str, Gateway]:
    """Returns a gateway for each of `TLS`. TLS to the brokers ends at the gateway, which has to read the requests."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(kafka.authority.sign("gateway").both_file)
    plain = stack.enter_context(Gateway(kafka.brokers))
    secured = stack.enter_context(Gateway(kafka.brokers, context))
    return {NO_TLS: plain, TLS_LISTENER: plain, TLS_TO_BROKERS: secured}


def _sidecar(kafka: KafkaCluster, brokers: str, tls: str) -> SidecarProcess:
    settings = {}
    listener = {}
    if tls == TLS_TO_BROKERS:
        settings = {"cluster": {"security": {"protocol": "SSL", "ssl": {"ca_file": str(kafka.authority.ca_file)}}}}
    if tls == TLS_LISTENER:
        listener = {"security": {"protocol": "SSL", "ssl": {"cert_file": str(kafka.authority.sign("own").both_file)}}}
    return SidecarProcess(brokers, settings=settings, listener=listener, wait=False)


def _route(
    kafka: KafkaCluster, brokers: str, sidecars: Mapping[str, SidecarProcess], cell: Cell
) -> tuple[str, str | None]:
    """Returns the bootstrap servers of a client, and its CA file if it uses TLS."""
    ca_file = str(kafka.authority.ca_file)
    if cell.direct:
        return brokers, None if cell.tls == NO_TLS else ca_file
    return str(sidecars[cell.tls].bootstrap), ca_file if cell.tls == TLS_LISTENER else None


def _start(clients: Sequence[DrivenClient]) -> None:
    """Returns when each client has had a record acknowledged, and its group has got one."""
    starting: set[DrivenClient] = set()

    def works(client: DrivenClient) -> bool:
        may_start = client in starting or len(starting) < STARTING_MAX
        if may_start and client.settled and not client.waited_s:
            starting.add(client)
            client.send(1, RECORD_BYTES)
        if client.waited_s and (client.consumed or not client.cell.consumes):
            starting.discard(client)
            return True
        return False

    for client in _wait(clients, works, START_S_MAX):
        state = f"{len(client.waited_s)} acknowledged, {client.joins} joins, errors {client.errors}"
        raise StartError(f"{client.cell!r} does not start: {state}\n{client.library.log_tail()}")


def _finish(kafka: KafkaCluster, clients: Sequence[DrivenClient], *, quiet_s: float) -> dict[str, list[int]]:
    """Closes the producers and lets the groups catch up; returns the log of each client."""
    for client in clients:
        client.close()
    _wait(clients, lambda client: client.settled, SETTLE_S_MAX)
    for client in clients:
        client.give_up()
    logs = read_logs(kafka, {client.name: set(client.waited_s) - client.aborted for client in clients}, quiet_s=quiet_s)
    consumers = [client for client in clients if client.cell.consumes]
    _wait(consumers, lambda client: client.consumed.issuperset(logs[client.name]), CATCH_UP_S_MAX)
    return logs


def _wait(clients: Sequence[DrivenClient], done: Callable[[DrivenClient], bool], seconds: float) -> list[DrivenClient]:
    """Returns the clients that are not done after so long."""
    deadline_s = time.monotonic() + seconds
    while (left := [client for client in clients if not done(client)]) and time.monotonic() < deadline_s:
        for client in left:
            client.library.check()
        time.sleep(0.1)
    return left
