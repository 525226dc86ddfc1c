"""Bugs of `on_use` and of Metadata requests that create topics, registered with those of `bugs`."""

from tests.simulation.bugs import bug
from tests.simulation.scenario import RESETS, STATE_SEEDS, Kind
from tidegate.sidecar.core.cluster.probes.head_tracker import HeadTracker
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.open_deletions import HeldRecreation, OpenDeletions
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites
from tidegate.sidecar.core.routing.writes.uses import Uses
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import WriteBarrier

USE = "a_first_use_finds_all_writes_in_effect"


@bug("own", "a first use does not wait", Kind.LAG, USE)
def _not_held(patch):
    patch.setattr(Write, "delays", lambda self, use: False)


@bug("own", "a first use waits until its broker shows the writes, not for their effect", Kind.CALM, USE)
def _shown(patch):
    patch.setattr(Write, "lacking", lambda self, brokers: [b for b in brokers if not self.bound.is_shown_by(b)])


@bug(
    "own",
    "pending writes end with the first broker that acts upon them",
    Kind.LAG,
    USE,
    write_barrier=Barrier.ON_USE,
    brokers=3,
    lag_ms=(0, 1500),
    wait_timeout_ms=3000,
    duration_ms=4000.0,
    write_errors=0.0,
    refused="never",
)
def _first_broker(patch):
    try_complete = PendingWrites.try_complete

    def end_early(self, woken_by):
        if any(map(self.writes[-1].is_proven_at, self.given_up.still_awaited)):
            self.lifecycle.pending.clear()
        try_complete(self, woken_by)

    patch.setattr(PendingWrites, "try_complete", end_early)


@bug("own", "a running producer waits for pending writes", Kind.LAG, "running_clients_are_not_held")
def _running(patch):
    patch.setattr(Uses, "may_delay_records", lambda self, connection: True)
    patch.setattr(Write, "delays", lambda self, use: True)


@bug(
    "own",
    "reads ignore the pending writes of other sessions",
    Kind.LAG,
    "reads_show_the_writes_of_all_sessions",
    write_barrier=Barrier.ON_USE,
    scope="client_id",
    clients=3,
    burst=0.1,
)
def _other_sessions(patch):
    patch.setattr(PendingWrites, "required_of_reads", lambda self, connection, concerns_pending_writes=False: None)


@bug(
    "own",
    "a topic is created again at once after its deletion",
    Kind.LAG,
    "no_broker_has_the_former_topic",
    write_barrier=Barrier.ON_USE,
)
def _recreated(patch):
    patch.setattr(WriteBarrier, "_may_recreate_deleted_topic", lambda self, exchange, held_writes: False)


@bug("own", "writes are acknowledged at once where there is no head", Kind.DEGRADED, "live_brokers_have_the_write")
def _without_head(patch):
    patch.setattr(PendingWrites, "is_supported", True)


@bug(
    "own",
    "a head through any broker includes a topic that is being created",
    Kind.CALM,
    "a_repeated_read_shows_its_topics",
)
def _any_broker(patch):
    patch.setattr(HeadTracker, "want_through", lambda self, node_ids: None)
    patch.setattr(
        HeadTracker, "was_confirmed_through", lambda self, node_id, since: max(self._confirmed_through.values()) > since
    )


RECREATES = "no_read_creates_a_topic_that_is_being_deleted"


@bug("own", "a deletion closes when its response arrives", Kind.LAG, RECREATES, first_seed=STATE_SEEDS, **RESETS)
def _closes_early(patch):
    patch.setattr(OpenDeletions, "deletion_answered", lambda self, w, *_: self.end_writes(w.connection, has_left=True))


@bug("own", "the deleting client has no head start", Kind.CALM, RECREATES, first_seed=STATE_SEEDS, **RESETS)
def _no_head_start(patch):
    patch.setattr("tidegate.sidecar.core.routing.writes.open_deletions.HEAD_START_MS", 0)


@bug(
    "own",
    "a read that waits for a deletion is repeated behind a later write",
    Kind.LAG,
    "no_read_is_repeated_behind_a_write",
    first_seed=STATE_SEEDS,
    **RESETS,
)
def _repeated_behind_write(patch):
    patch.setattr(HeldRecreation, "on_stall", lambda self: None)


@bug("own", "a failed deletion outlasts a creation", Kind.CALM, RECREATES, first_seed=STATE_SEEDS, **RESETS)
def _outlasts_creation(patch):
    write_arrived = OpenDeletions.write_arrived

    def keeping(self, write):
        before = set(self._undeleted)
        write_arrived(self, write)
        self._undeleted |= before

    patch.setattr(OpenDeletions, "write_arrived", keeping)


WAITS = "unrelated_topics_never_wait_for_a_deletion"


@bug("own", "a request that names unrelated topics is held", Kind.CALM, WAITS, first_seed=STATE_SEEDS, **RESETS)
def _mixed_held(patch):
    patch.setattr(OpenDeletions, "_may_name_unrelated_topics", lambda self, request: False)


@bug("own", "a read of unrelated topics waits behind a held one", Kind.LAG, WAITS, first_seed=STATE_SEEDS, **RESETS)
def _behind_held(patch):
    patch.setattr(OpenDeletions, "read_answered", lambda self, read: None)


@bug(
    "own",
    "a deletion keeps a request from creating its other topics",
    Kind.CALM,
    "a_read_creates_its_unrelated_topic",
    first_seed=STATE_SEEDS,
    **RESETS,
)
def _not_split(patch):
    patch.setattr(OpenDeletions, "repeat_for_unrelated_topics", lambda self, exchange, errors: False)
