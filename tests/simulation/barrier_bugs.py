"""Bugs of the write barrier, registered with those of `bugs`."""

from dataclasses import replace

import pytest

from tests.simulation.bugs import bug
from tests.simulation.scenario import Kind
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing import write_barrier
from tidegate.sidecar.core.routing.write_barrier import WriteBarrier


@bug("own", "the response to a write waits for one broker only", Kind.LAG, "live_brokers_have_the_write")
def _one(patch: pytest.MonkeyPatch) -> None:
    def fastest(self: WriteBarrier) -> Broker | None:
        return max(self._brokers(), key=lambda broker: broker.visible, default=None)

    patch.setattr(WriteBarrier, "_slowest", fastest)
    patch.setattr(WriteBarrier, "_behind", lambda self, bound: [])


@bug("own", "the write barrier takes visible for effective", Kind.CALM, "live_brokers_have_the_write")
def _visible(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(
        write_barrier, "_has", lambda broker, bound: not bound.head_promised and broker.visible >= bound.visible
    )


@bug("own", "all responses of a connection wait as long as a held write", Kind.LAG, "held_writes_end_in_time")
def _stalls(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBarrier, "response_waits", lambda self, connection: None)


@bug("own", "a write is held until its client times out", Kind.LAG, "held_writes_end_in_time")
def _times_out(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBarrier, "_watch_timeout", lambda self, exchange: None)


@bug(
    "own",
    "a held response to a write is lost with its broker",
    Kind.RESTARTS,
    "no_response_to_a_write_is_lost",
)
def _lost(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBarrier, "holds", lambda self, connection: False)


@bug("own", "the highest position is taken to include a write", Kind.DEGRADED, "live_brokers_have_the_write")
def _not_searched(patch):
    resolve = WriteBarrier.resolve_head
    patch.setattr(WriteBarrier, "resolve_head", lambda self, head: resolve(self, replace(head, leader_epoch=0)))
