"""Judges the exit code of a command by the brokers' state. Each oracle yields a time and a text for each violation."""

from tests.simulation.whole.cluster import BROKERS

HEALED_S = 20
"""A fault that is shorter has ended long before `run` may give up."""
AT_ONCE_S = 1.5
"""The time for one more record of the metadata log, which the group coordinators need, and for the shutdown."""


def _excused(world):
    """Returns the brokers for which a warning has named an excuse that really applies."""
    plan, everyone = world.plan, set(BROKERS)
    is_still = not plan.has_noops and plan.hidden == "nothing"
    has_config = any(register.kind == "config" for register in world.written)
    applies_to = {
        "has never reached": world.refusing if plan.fault == "one is never reached" else set(),
        "log stands still": world.at_head if is_still else set(),
        "refuses connections": everyone if world.refusing == everyone else set(),
        "no login can confirm": everyone - world.unpublished if plan.hidden == "offsets" and has_config else set(),
    }
    named = (node_ids for words, node_ids in applies_to.items() if any(words in line for line in world.warnings))
    return set().union(*named)


def zero_means_applied(world):
    """After a 0, every unfenced broker has each acknowledged write as far as the barrier demands, or is excused."""
    plan = world.plan
    if world.doubt is not None or (plan.bypasses and plan.hidden != "nothing"):
        return
    lacking = world.unpublished if plan.barrier == "visible" else world.unapplied
    if plan.hidden == "offsets" and plan.fault.endswith("logs"):
        # With ZooKeeper, only a partition's leader can be asked for its log.
        lacking &= world.leaders | world.unpublished
    if unexcused := lacking - _excused(world):
        yield world.story[-1][0], f"brokers {sorted(unexcused)} lack the writes: {plan}"


def four_has_a_reason(world):
    """A 4 needs a long fault, a missing permission, or a config change with neither NoOp records nor the log head."""
    plan = world.plan
    may_be_late = plan.fault_s > HEALED_S and plan.fault not in ("none", "the command stops the cluster")
    is_blind = plan.hidden == "head" and not plan.has_noops and "config" in plan.job
    is_blind |= plan.hidden != "nothing" and not plan.may_describe
    is_unseen = plan.bypasses and plan.hidden != "nothing"
    has_writes = plan.bypasses or world.written
    has_reason = has_writes and not is_unseen and (may_be_late or is_blind or plan.fault == "the network fails")
    if world.doubt is not None and not has_reason:
        yield world.story[-1][0], f"{world.doubt}: {plan}"


def healthy_clusters_end_at_once(world):
    plan = world.plan
    is_healthy = plan.fault == "none" and plan.has_noops
    if (is_healthy or not (world.written or plan.bypasses)) and world.waited_s > AT_ONCE_S:
        yield world.story[-1][0], f"the exit took {world.waited_s:.1f} s: {plan}"


def no_errors(world):
    yield from world.errors


ORACLES = (zero_means_applied, four_has_a_reason, healthy_clusters_end_at_once, no_errors)
