"""Bugs that only brokers with state reveal, registered with those of `bugs`.

The first three each break one invariant of ARCHITECTURE.md, "Why a confirmed write is applied". The others are the
ways in which 0.14.0 confirmed a write that a broker had not applied.
"""

from dataclasses import replace
from functools import partial

from tests.simulation.bugs import bug
from tests.simulation.scenario import STATE_SEEDS, Kind
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.valid_checks import ValidChecks
from tidegate.sidecar.core.routing.writes.write import Write
from tidegate.sidecar.core.routing.writes.write_barrier import HeldWrite

HELD = "listed_brokers_hold_the_write"
state_bug = partial(bug, "own", first_seed=STATE_SEEDS, write_barrier=Barrier.EFFECTIVE, wait_timeout_ms=3000)
OVERLAPPING = {"strangers": 0.7, "apply_ms": (20, 100)}


@state_bug("one report above an offset is taken to show that the offset is applied", Kind.CALM, HELD, **OVERLAPPING)
def _one_higher_report(patch):
    def lacking(self, brokers):
        return lacking_before(self, [each for each in brokers if self.bound.head_promised or not is_above(self, each)])

    def is_above(write, broker):
        return broker.visible > write.bound.visible

    lacking_before = Write.lacking
    patch.setattr(Write, "lacking", lacking)


@state_bug("every check counts", Kind.CALM, HELD, **OVERLAPPING)
def _every_check(patch):
    patch.setattr(ValidChecks, "at", lambda self, write, brokers: brokers if write.checks.checks else [])


@state_bug("a listed broker that does not respond is not awaited", Kind.NETWORK, HELD)
def _silent_broker(patch):
    lacking = Write.lacking
    patch.setattr(Write, "lacking", lambda self, brokers: lacking(self, [each for each in brokers if each.up]))


def _let_older_objects_pass(patch, api_key):
    row = WRITES[api_key]
    patch.setitem(WRITES, api_key, row._replace(rule=row.rule._replace(to_replace=None)))


@state_bug("the log of a deleted topic confirms the new topic", Kind.CALM, HELD, **OVERLAPPING)
def _older_topic(patch):
    _let_older_objects_pass(patch, ApiKey.CREATE_TOPICS)


@state_bug("a deleted ACL confirms the new ACL", Kind.CALM, HELD, **OVERLAPPING)
def _older_acl(patch):
    _let_older_objects_pass(patch, ApiKey.CREATE_ACLS)


@state_bug("an old password with the same salt confirms the new password", Kind.CALM, HELD, **OVERLAPPING)
def _older_password(patch):
    _let_older_objects_pass(patch, ApiKey.ALTER_USER_SCRAM_CREDENTIALS)


@state_bug("an empty list of checks confirms a repeated deletion", Kind.CALM, HELD, lost_responses=0.2, **OVERLAPPING)
def _no_checks(patch):
    at = ValidChecks.at
    patch.setattr(
        ValidChecks, "at", lambda self, write, brokers: at(self, write, brokers) if write.checks.checks else brokers
    )


@state_bug(
    "a list of brokers from the start of the hold is enough", Kind.MEMBERSHIP, HELD, only_fault="unfence_stranger"
)
def _early_list(patch):
    patch.setattr(HeldWrite, "_list_offset", property(lambda self: self.write.bound.visible))


@state_bug(
    "a broker that refuses the login and then goes down is forgotten", Kind.NETWORK, HELD, only_fault="fail_listener"
)
def _refused_and_down(patch):
    mark_down = Cluster._mark_down

    def without_position(self, node_id):
        had_position = self._brokers[node_id].positions
        mark_down(self, node_id)
        self._put(replace(self._brokers[node_id], positions=had_position))

    patch.setattr(Cluster, "_mark_down", without_position)
    patch.setattr(Cluster, "down_without_position", [])
