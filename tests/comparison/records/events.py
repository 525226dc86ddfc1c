"""The events of the comparison of records: what happens while all clients work side by side.

"The broker" is the last one: it leads every client's partition, and coordinates its group or transactions.
"""

import contextlib
import os
import signal
import socket
import threading
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Final, final

from kio.schema.alter_client_quotas.v1 import AlterClientQuotasRequest, AlterClientQuotasResponse
from kio.schema.alter_client_quotas.v1.request import EntityData, EntryData, OpData
from kio.schema.errors import ErrorCode
from kio.static.primitive import f64

from tests.comparison.records.cells import (
    ACKS_0,
    ACKS_ALL,
    IDEMPOTENT,
    LIBRARIES,
    MODES,
    TLS,
    TRANSACTIONAL,
    Cell,
    cells,
)
from tests.comparison.records.counts import HARMS
from tests.comparison.records.libraries import DrivenClient
from tests.comparison.records.outages import OUTAGES, Outage
from tests.support.gateway import STALL_S, Gateway, Stall
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import ask_once
from tests.support.sidecar import SidecarError, SidecarProcess
from tests.support.waiting import PATIENCE_S
from tidegate.codec.api_keys import ApiKey

PACE_S: Final = 0.5
RECORD_BYTES: Final = 300
AROUND_S: Final = 2.0
"""How long clients work before a fault, and after it has been undone."""
KNOCK_INTERVAL_S: Final = 0.02


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class RunningEvent:
    """The cluster, sidecars and clients of a running event.

    Attributes:
        gateways: in an event that `stalls`, the gateway between each client, or its sidecar, and the brokers.
        failures: what went wrong besides the counts of the clients.
    """

    kafka: KafkaCluster
    sidecars: Collection[SidecarProcess]
    clients: Sequence[DrivenClient]
    gateways: Mapping[DrivenClient, Gateway] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    @contextlib.contextmanager
    def producing(self, pace_s: float = PACE_S) -> Iterator[None]:
        """Every client produces a record at this interval, from a little before the block until a little after it."""
        over = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            pacing = pool.submit(self._pace, pace_s, over)
            try:
                time.sleep(AROUND_S)
                yield
                time.sleep(AROUND_S)
            finally:
                over.set()
            pacing.result()

    def burst(self, count: int, size: int = RECORD_BYTES) -> None:
        """Every client gets so many records at once."""
        for client in self.clients:
            client.send(count, size)

    def _pace(self, pace_s: float, over: threading.Event) -> None:
        due = dict.fromkeys(self.clients, 0)
        while not over.wait(pace_s):
            for client in self.clients:
                due[client] += 1
                # These wait for each call, so an application would collect records meanwhile.
                waits = client.cell.mode == TRANSACTIONAL or client.cell.library == "kafkajs"
                # A transaction of one record could not be torn.
                has_enough = client.cell.mode != TRANSACTIONAL or due[client] > 1
                if has_enough and (client.settled or not waits):
                    client.send(due[client], RECORD_BYTES)
                    due[client] = 0
        for client, count in due.items():
            if count:
                client.send(count, RECORD_BYTES)


def brokers_throttle(scene: RunningEvent) -> None:
    """For 12 s, the brokers allow each client fewer bytes than it produces and fetches."""
    with scene.producing(), _quota(scene.kafka, 400, "producer_byte_rate", "consumer_byte_rate"):
        # A quota is an average over ten seconds, so these use it up at once.
        scene.burst(15)
        time.sleep(12)


def upgrade(scene: RunningEvent) -> None:
    """The sidecar is upgraded."""
    _upgrades(scene, 1, PACE_S)


def ten_upgrades(scene: RunningEvent) -> None:
    """The sidecar is upgraded ten times under classic Java groups; acknowledgements may pause for under 2 s."""
    _upgrades(scene, 10, pace_s=0.05)


def upgrade_commit_stalls(scene: RunningEvent) -> None:
    """The sidecar is told to upgrade while each client's EndTxn stalls for 25 s before the broker."""
    # This stalls the second transaction's commit. A late copy arrives in the middle of the third, which is aborted.
    stalls = [
        gateway.stall(client.name, ApiKey.END_TXN, overtaken_by=ApiKey.PRODUCE)
        for client, gateway in scene.gateways.items()
    ]
    _upgrade_in(scene, _stalled(stalls))


def client_starts(scene: RunningEvent) -> None:
    """Producers start while all brokers are suspended for 4 s."""
    for broker_id in scene.kafka.brokers:
        scene.kafka.stop(broker_id)
    with scene.producing():
        time.sleep(4 - AROUND_S)
        scene.kafka.heal()


def client_idles(scene: RunningEvent) -> None:
    """The clients have no record for 35 s."""
    time.sleep(35)
    scene.burst(10)


def client_closes(scene: RunningEvent) -> None:
    """The producers get 500 records, and close at once."""
    scene.burst(500, 1000)


def client_closes_throttled(scene: RunningEvent) -> None:
    """Producers with acks=0 get 9 MB and close at once, while the brokers take 300 kB a second from each."""
    with _quota(scene.kafka, 300_000, "producer_byte_rate"):
        scene.burst(600, 15_000)
        for client in scene.clients:
            client.close()
        time.sleep(20)


def _during(outage: Outage) -> Callable[[RunningEvent], None]:
    def story(scene: RunningEvent) -> None:
        with scene.producing(), outage.of(scene.kafka):
            pass

    story.__doc__ = outage.description
    return story


def _start_during(name: str, outage: Outage) -> Callable[[RunningEvent], None]:
    def story(scene: RunningEvent) -> None:
        with contextlib.ExitStack() as clients, outage.of(scene.kafka):
            clients.enter_context(scene.producing())

    story.__doc__ = f"The clients start during {name}."
    return story


def _upgrade_during(name: str, outage: Outage) -> Callable[[RunningEvent], None]:
    def story(scene: RunningEvent) -> None:
        _upgrade_in(scene, outage.of(scene.kafka))

    story.__doc__ = f"The sidecar is told to upgrade during {name}."
    return story


def _upgrade_in(scene: RunningEvent, fault: contextlib.AbstractContextManager[None]) -> None:
    starts = {sidecar: len(sidecar.log) for sidecar in scene.sidecars}
    with scene.producing():
        with fault:
            time.sleep(1)
            for sidecar in scene.sidecars:
                os.kill(sidecar.pid, signal.SIGUSR2)
        for sidecar, start in starts.items():
            try:
                sidecar.wait_for_line("^tidegate ready", start=start, timeout_s=PATIENCE_S)
            except SidecarError as error:
                scene.failures.append(f"no upgrade: {str(error).splitlines()[0]}")


@contextlib.contextmanager
def _stalled(stalls: Collection[Stall]) -> Iterator[None]:
    """The block runs when all stalls have begun; returns when they have ended."""
    ends_s = time.monotonic() + STALL_S
    assert all(stall.began.wait(PATIENCE_S) for stall in stalls), "a client has not sent the request"
    yield
    time.sleep(max(0, ends_s - time.monotonic()))
    for stall in stalls:
        stall.end()


@contextlib.contextmanager
def _quota(kafka: KafkaCluster, bytes_a_second: float, *keys: str) -> Iterator[None]:
    """Limits each client id."""

    def alter(*, remove: bool) -> None:
        entry = EntryData(
            entity=(EntityData(entity_type="client-id", entity_name=None),),
            ops=tuple(OpData(key=key, value=f64(float(bytes_a_second)), remove=remove) for key in keys),
        )
        request = AlterClientQuotasRequest(entries=(entry,), validate_only=False)
        (result,) = ask_once(kafka.brokers[1], request, AlterClientQuotasResponse).entries
        assert result.error_code is ErrorCode.none, result
        kafka.wait_caught_up(effective=True)

    alter(remove=False)
    try:
        yield
    finally:
        alter(remove=True)


def _upgrades(scene: RunningEvent, count: int, pace_s: float) -> None:
    """Upgrades one sidecar after the other: those of a real deployment do not share their processors."""
    with scene.producing(pace_s):
        for sidecar in scene.sidecars:
            with _knocking(scene, sidecar):
                try:
                    for _ in range(count):
                        start = len(sidecar.log)
                        os.kill(sidecar.pid, signal.SIGUSR2)
                        sidecar.wait_for_line("^tidegate ready", start=start, timeout_s=PATIENCE_S)
                        # Longer than the heartbeat interval of a group, so that every connection is open again.
                        time.sleep(3.5)
                except SidecarError as error:
                    scene.failures.append(f"no upgrade: {str(error).splitlines()[0]}")


@contextlib.contextmanager
def _knocking(scene: RunningEvent, sidecar: SidecarProcess) -> Iterator[None]:
    """Connects to every port of the sidecar all the time; a refusal is a failure."""
    over = threading.Event()

    def knock() -> int:
        refused = 0
        while not over.wait(KNOCK_INTERVAL_S):
            for address in (sidecar.bootstrap, *sidecar.nodes.values()):
                try:
                    socket.create_connection(address, timeout=PATIENCE_S).close()
                except ConnectionError:
                    refused += 1
        return refused

    with ThreadPoolExecutor(1) as pool:
        knocks = pool.submit(knock)
        try:
            yield
        finally:
            over.set()
    if knocks.result():
        scene.failures.append(f"{knocks.result()} connections were refused")


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One row of the table.

    Attributes:
        story: runs the event; its docstring is the description. Producers that it leaves open are closed at once.
        by_chance: the harms that it may do to a direct client in one run, and not in the next.
        libraries: that take part.
        modes: that take part.
        cold: whether the clients have not connected yet when it begins.
        stalls: whether direct clients and sidecars reach the brokers through gateways that can stall a request.
        rejoin: the libraries whose group member joins again once through the sidecar, because its connection is closed.
        alone: the libraries whose clients have a process each.
        pause_s_max: the limit of the wait for an acknowledgement through the sidecar.
    """

    story: Callable[[RunningEvent], None]
    by_chance: Collection[str] = ()
    libraries: Collection[str] = LIBRARIES
    modes: Collection[str] = MODES
    cold: bool = False
    stalls: bool = False
    rejoin: Collection[str] = ()
    alone: Collection[str] = ()
    pause_s_max: float = float("inf")

    @property
    def description(self) -> str:
        """The description of the event."""
        return str(self.story.__doc__)

    def cells(
        self, libraries: Collection[str] = LIBRARIES, modes: Collection[str] = MODES, tls: Collection[str] = TLS
    ) -> list[Cell]:
        """Returns its cells among these."""
        return [
            cell for cell in cells(self.libraries, self.modes, tls) if cell.library in libraries and cell.mode in modes
        ]


EVENTS: Final[Mapping[str, Event]] = {
    **{name: Event(story=_during(outage), by_chance=HARMS) for name, outage in OUTAGES.items()},
    "brokers-throttle": Event(story=brokers_throttle, by_chance=HARMS),
    # kafka-go ends its generation at the first heartbeat that fails, and no connection survives an exec with its TLS.
    # At a close, kafka-python discards what it has reported but not written yet. In one interpreter with dozens of
    # other clients that is the record of the last 0.3 s, which no proxy can save.
    "upgrade": Event(story=upgrade, rejoin=["kafka-go"], alone=["kafka-python"]),
    "ten-upgrades": Event(story=ten_upgrades, libraries=["java"], modes=[IDEMPOTENT], pause_s_max=2.0),
    "client-starts": Event(story=client_starts, by_chance=HARMS, modes=[ACKS_0, IDEMPOTENT], cold=True),
    **{
        f"start-{name}": Event(
            story=_start_during(name, outage), by_chance=HARMS, modes=[ACKS_0, ACKS_ALL, IDEMPOTENT], cold=True
        )
        for name, outage in OUTAGES.items()
    },
    **{
        f"upgrade-{name}": Event(story=_upgrade_during(name, outage), by_chance=HARMS, rejoin=["kafka-go"])
        for name, outage in OUTAGES.items()
    },
    "upgrade-commit-stalls": Event(
        story=upgrade_commit_stalls, by_chance=["failed"], modes=[TRANSACTIONAL], stalls=True
    ),
    "client-idles": Event(story=client_idles),
    "client-closes": Event(story=client_closes),
    "client-closes-throttled": Event(story=client_closes_throttled, modes=[ACKS_0]),
}
