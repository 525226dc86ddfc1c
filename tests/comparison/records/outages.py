"""The ways in which brokers fail and return. "The broker" is the last one."""

import contextlib
import socket
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, final

from tests.support.kafka import KafkaCluster

MOVED_S: Final = 12.0
"""Longer than `broker.session.timeout.ms`, after which the controller moves the leaders of a silent broker."""
FENCED_S: Final = 20.0
"""Long enough for the sidecar to learn of that, too."""
_QUEUE_MAX: Final = 100
"""More than `socket.listen.backlog.size`."""

Fault = Callable[[KafkaCluster, int, contextlib.ExitStack], None]
"""Hits one broker; what it puts on the stack is undone before the cluster heals."""


def _stop(kafka: KafkaCluster, broker_id: int, _undo: contextlib.ExitStack) -> None:
    kafka.shut_down(broker_id)


def _crash(kafka: KafkaCluster, broker_id: int, _undo: contextlib.ExitStack) -> None:
    kafka.kill(broker_id)


def _hang(kafka: KafkaCluster, broker_id: int, _undo: contextlib.ExitStack) -> None:
    kafka.stop(broker_id)


def _hang_and_crash(kafka: KafkaCluster, broker_id: int, undo: contextlib.ExitStack) -> None:
    """Its kernel resets the connections, because they have unread data."""
    kafka.stop(broker_id)
    undo.callback(kafka.kill, broker_id)


def _drop_packets(kafka: KafkaCluster, broker_id: int, undo: contextlib.ExitStack) -> None:
    """A kernel drops the attempts to connect to a port whose queue is full; unlike a firewall, that needs no root."""
    kafka.stop(broker_id)
    for address in (kafka.brokers[broker_id], kafka.tls_brokers[broker_id]):
        for _ in range(_QUEUE_MAX):
            filler = undo.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(address)


@final
@dataclass(frozen=True, slots=True)
class Outage:
    """A fault of the broker, or of all, for some seconds."""

    description: str
    fault: Fault
    seconds: float
    hits_all: bool = False

    @contextlib.contextmanager
    def of(self, kafka: KafkaCluster) -> Iterator[None]:
        """The block runs at its beginning; returns when the cluster has healed."""
        with contextlib.ExitStack() as undo:
            # The last broker first, while another can take over its leaders.
            for broker_id in sorted(kafka.brokers, reverse=True) if self.hits_all else [kafka.lagging_broker]:
                self.fault(kafka, broker_id, undo)
            ends_s = time.monotonic() + self.seconds
            yield
            time.sleep(max(0, ends_s - time.monotonic()))
        kafka.heal()


OUTAGES: Final[Mapping[str, Outage]] = {
    "broker-stops": Outage("The broker is shut down, and returns.", _stop, 2),
    "broker-crashes": Outage("The broker is killed, and returns after its leaders have moved.", _crash, MOVED_S),
    "broker-hangs": Outage("The broker is suspended until it has been fenced for ten seconds.", _hang, FENCED_S),
    "broker-hangs-crashes": Outage("The broker is suspended for 6 s, killed, and returns.", _hang_and_crash, 6),
    "host-drops": Outage("The broker's host drops packets for 30 s.", _drop_packets, 30),
    "all-stop": Outage("All brokers are shut down, and return.", _stop, 2, hits_all=True),
    "all-crash": Outage("All brokers are killed, and return.", _crash, 2, hits_all=True),
    "all-hang": Outage("All brokers are suspended for 12 s.", _hang, MOVED_S, hits_all=True),
}
