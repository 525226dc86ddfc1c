"""Bugs of the purgatory, the write barrier and its checks, registered with those of `bugs`."""

from dataclasses import replace

import pytest

from tests.simulation.bugs import bug
from tests.simulation.scenario import Kind
from tidegate.sidecar.core.cluster.checks.write_checks import CheckResult
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.events import NoAnswer
from tidegate.sidecar.core.routing.purgatory import Awaited, Purgatory
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.routing.reads.timeouts import Timeouts
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import broker_checks
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import HeldWrite, WriteBarrier
from tidegate.sidecar.core.sessions.session import Session

EVERYWHERE = "live_brokers_have_the_write"
STALLING = {"write_barrier": Barrier.AUTO, "stall_limit_ms": 20, "requests": 20}
JOINING = {"write_barrier": Barrier.VISIBLE, "discovery_ms": 250, "only_fault": "come", "lag_ms": (0, 250)}
ASLEEP = "nothing_sleeps_that_could_go_on"


@bug("own", "the response to a write waits for one broker only", Kind.LAG, EVERYWHERE)
def _one(patch: pytest.MonkeyPatch) -> None:
    behind = HeldWrite._update_unproven
    patch.setattr(
        HeldWrite,
        "_update_unproven",
        lambda self: ([], []) if any(map(self.write.is_proven_at, self._given_up.still_awaited)) else behind(self),
    )


@bug("own", "the write barrier takes visible for effective", Kind.CALM, EVERYWHERE)
def _visible(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Write, "lacking", lambda self, brokers: [b for b in brokers if not self.bound.is_shown_by(b)])


@bug(
    "own",
    "all responses of a connection wait as long as a held write",
    Kind.LAG,
    "produce_and_fetch_wait_briefly",
    **STALLING,
)
def _stalls(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Timeouts, "blocking_responses", lambda self, connection: [])


@bug("own", "a write is held until its client times out", Kind.LAG, "held_writes_end_in_time")
def _times_out(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBarrier, "_limit_hold_by_request_timeout", lambda self, exchange: None)


@bug("own", "a write is proven against the brokers that were known before", Kind.MEMBERSHIP, EVERYWHERE, **JOINING)
def _old_list(patch):
    patch.setattr(Write, "lacks_list_at", lambda self, offset: False)


@bug("own", "a write gives up its brokers at once", Kind.LAG, "writes_skip_brokers_for_a_reason")
def _impatient(patch):
    patch.setattr(HeldWrite, "try_complete", lambda self, woken_by: self.release())


@bug("own", "a response that leaves early is not counted", Kind.LAG, EVERYWHERE, **STALLING)
def _not_counted(patch):
    patch.setattr(HeldWrite, "on_stall", lambda self: self._purgatory.complete(self, Outcome.GIVEN_UP))


@bug("own", "the response to a write is not held at all", Kind.LAG, EVERYWHERE)
def _not_held(patch):
    patch.setattr(WriteBarrier, "_may_return_at_once", lambda self, exchange: self.pending.is_supported)
    patch.setattr(HeldWrite, "_report", lambda self, node_ids, cause: None)


@bug("own", "a held response to a write is lost with its broker", Kind.RESTARTS, "no_response_to_a_write_is_lost")
def _lost(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(WriteBarrier, "holds", lambda self, connection: False)


@bug("own", "the highest position is taken to include a write", Kind.DEGRADED, EVERYWHERE)
def _not_searched(patch):
    resolve = Write.resolve

    def with_epoch(self, *heads):
        resolve(self, *(head and replace(head, leader_epoch=0) for head in heads))

    patch.setattr(Write, "resolve", with_epoch)


@bug("own", "a broker that cannot be asked counts as having passed", Kind.CALM, EVERYWHERE, first_seed=816)
def _not_asked(patch):
    patch.setitem(broker_checks._WITHOUT_ANSWER, NoAnswer.UNSUPPORTED, CheckResult.SHOWN)


@bug("own", "a topic counts as served because its leader shows it", Kind.CALM, EVERYWHERE)
def _not_served(patch):
    init = BrokerVerifier.__init__
    patch.setattr(
        BrokerVerifier,
        "__init__",
        lambda self, *arguments, **options: init(self, *arguments, **options | {"in_effect": False}),
    )


@bug("own", "a read does not wait for an ACL that was not proven on its broker", Kind.CALM)
def _proven_anyway(patch):
    def everywhere(self, write, brokers):
        self._access_writes.discard(write)
        self.bound.in_effect_on = dict.fromkeys(range(1, 4), 0)

    patch.setattr(Session, "record_write_applied", everywhere)


@bug("own", "each kind of operation has a budget of its own", Kind.PRESSURE, "holds_are_bounded")
def _budgets(patch):
    patch.setattr(
        Purgatory,
        "has_room",
        lambda self, size: (
            all(len(kind) < self.settings.held_requests_max for kind in self._by_kind.values())
            or not self.of_kind(HeldWrite)
        ),
    )


@bug("own", "an operation is not woken when its offset becomes effective", Kind.CALM, ASLEEP)
def _not_woken_by_effect(patch):
    includes = Awaited.includes
    patch.setattr(
        Awaited,
        "includes",
        lambda self, before, broker: includes(self, replace(before, effective=broker.effective), broker),
    )


@bug("own", "a read is not woken by the probe that covers its connection", Kind.CALM, ASLEEP)
def _not_woken_by_probe(patch):
    includes = Awaited.includes
    patch.setattr(
        Awaited, "includes", lambda self, before, broker: includes(self._replace(next_probe=()), before, broker)
    )


@bug("own", "a read behind a held write need not show it", Kind.LAG, "reads_of_a_client_never_go_back")
def _not_recorded_for_its_connection(patch):
    patch.setattr(Requirements, "acknowledge_all", lambda self, connection: None)


@bug("own", "a held write is never recorded in its session", Kind.LAG, "a_captured_bound_covers_what_was_seen")
def _never_recorded(patch):
    complete = HeldWrite.on_complete

    def forget(self, outcome):
        self._barrier._requirements.unacknowledged.pop(self.exchange.connection, None)
        complete(self, outcome)

    patch.setattr(HeldWrite, "on_complete", forget)
