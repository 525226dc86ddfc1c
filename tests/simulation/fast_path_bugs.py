"""Bugs of `FastPath`, which keeps invariants 1 and 5 of the safety argument a second time."""

from tests.simulation.bugs import bug
from tests.simulation.scenario import FAST_READS, NEW_SEEDS, Kind
from tidegate.sidecar.core.routing.reads import fast_path
from tidegate.sidecar.core.routing.reads.fast_path import FastPath


@bug("own", "a response on the fast path leaves no promise", Kind.LAG, first_seed=NEW_SEEDS, **FAST_READS)
def _no_promise(patch):
    delivered = FastPath.delivered

    def deliver_unrecorded(self, route, *arguments):
        with patch.context() as inner:
            inner.setattr(type(self._sessions), "require_broker", lambda *_, **__: None)
            delivered(self, route, *arguments)

    patch.setattr(FastPath, "delivered", deliver_unrecorded)


@bug("own", "a read on the fast path ignores the bound", Kind.LAG, first_seed=NEW_SEEDS, **FAST_READS)
def _no_bound(patch):
    patch.setattr(fast_path, "may_answer", lambda *_: True)


@bug("own", "a cached route outlives an event", Kind.LAG, first_seed=NEW_SEEDS, **FAST_READS)
def _old_route(patch):
    patch.setattr(FastPath, "invalidate", lambda _: None)
