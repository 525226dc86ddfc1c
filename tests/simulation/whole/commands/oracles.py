"""Judges the exit code of a command by the brokers' state. Each oracle yields a time and a text for each violation."""

from tests.simulation.whole.cluster import BROKERS
from tests.simulation.whole.commands.plans import HARMLESS

HEALED_S = 20
"""A fault that is shorter has ended long before `run` may give up."""
AT_ONCE_S = 1.5
"""The time for one more record of the metadata log, which the group coordinators need, and for the shutdown."""


def _is_blind(plan):
    """Returns whether the job has a write of which no read shows that a broker has applied it."""
    kinds = {(step.objects[0].kind, bool(step.value)) for step in plan.steps}
    return any(kind in ("config", "quota") or (kind, exists) == ("credential", False) for kind, exists in kinds)


def _lacks_permission(plan):
    """Returns whether some write of the job can be confirmed only with a permission that the sidecar lacks."""
    if plan.bypasses:
        return False
    needs_cluster = any(step.objects[0].kind in ("acl", "credential", "quota") for step in plan.steps)
    needs_head = not plan.has_noops and _is_blind(plan)
    is_denied = {"nothing": False, "head": needs_head or needs_cluster, "quorum": needs_head, "offsets": False}
    return is_denied[plan.hidden] or (plan.hidden != "nothing" and not plan.may_describe)


def _excused(world):
    """Returns the brokers for which a warning has named an excuse that really applies."""
    plan, everyone = world.plan, set(BROKERS)
    is_still = not plan.has_noops and plan.hidden == "nothing"
    applies_to = {
        "has never reached": {3} if plan.fault == "one is never reached" else set(),
        "log stands still": world.at_head if is_still else set(),
        "refuses connections": everyone if world.refusing == everyone else set(),
        "no login can confirm": everyone - world.unpublished if plan.hidden == "offsets" and _is_blind(plan) else set(),
        "got no response": everyone if world.lacks_response and plan.hidden != "nothing" else set(),
    }
    named = (node_ids for words, node_ids in applies_to.items() if any(words in line for line in world.warnings))
    return set().union(*named)


def zero_means_applied(world):
    """After a 0, every unfenced broker has each write as far as the barrier demands, or is excused.

    Without the log head, a direct write only has to be visible, and only if some broker is up to date.
    """
    plan = world.plan
    is_degraded = plan.bypasses and plan.hidden != "nothing"
    # A broker that is still creating the logs of an earlier topic publishes no later record.
    are_all_behind = plan.fault in ("all are late", "all lag") or (plan.fault == "all create logs" and plan.is_early)
    is_unseen = is_degraded and (plan.hidden == "offsets" or are_all_behind)
    if world.doubt is not None or not plan.is_strict or is_unseen:
        return
    lacking = world.unpublished if plan.barrier == "visible" or is_degraded else world.unapplied
    if plan.hidden == "offsets" and plan.fault.endswith("logs"):
        # With ZooKeeper, only a partition's leader can be asked for its log.
        lacking &= world.leaders | world.unpublished
    if unexcused := lacking - _excused(world):
        yield world.story[-1][0], f"brokers {sorted(unexcused)} lack the writes: {plan}"


def a_weaker_wait_is_named(world):
    """After a direct write and a 0, the warning says if the wait has lacked the log head or the brokers' offsets."""
    plan = world.plan
    if plan.bypasses and plan.is_strict and world.doubt is None and not _excused(world):
        is_named = "waits only" in world.unused or "has not waited" in world.unused
        if is_named != (plan.hidden != "nothing"):
            yield world.story[-1][0], f"{world.unused}: {plan}"


def four_has_a_reason(world):
    """A 4 needs a write, and a long fault or a missing permission.

    Without the log head, a write that has got no response may also have undone an earlier write that was unconfirmed.
    """
    plan = world.plan
    may_be_late = plan.fault_s > HEALED_S and plan.fault not in (*HARMLESS, "the command stops the cluster")
    may_be_undone = world.lacks_response and plan.hidden != "nothing" and len(plan.steps) > 1
    is_unseen = plan.bypasses and plan.hidden == "offsets"
    has_writes = plan.bypasses or world.has_sent_write
    has_reason = (
        has_writes
        and not is_unseen
        and (may_be_late or may_be_undone or _lacks_permission(plan) or plan.fault == "the network fails")
    )
    if world.doubt is not None and not has_reason:
        yield world.story[-1][0], f"{world.doubt}: {plan}"


def healthy_means_zero(world):
    """With healthy brokers and enough permissions, the code is 0, whatever the command does."""
    plan = world.plan
    if world.doubt is not None and plan.fault in HARMLESS and not _lacks_permission(plan):
        yield world.story[-1][0], f"{world.doubt}: {plan}"


def healthy_clusters_end_at_once(world):
    plan = world.plan
    is_healthy = plan.fault == "none" and plan.has_noops and not plan.daemon
    # The barrier holds a write for a second if no read can confirm it.
    limit_s = AT_ONCE_S + (plan.leaves_after_s is not None and plan.hidden != "nothing")
    # A fault may also delay the read of a command that pipelines.
    if (is_healthy or not (world.has_sent_write or plan.bypasses or plan.pipelines)) and world.waited_s > limit_s:
        yield world.story[-1][0], f"the exit took {world.waited_s:.1f} s: {plan}"


def no_errors(world):
    yield from world.errors


ORACLES = (
    zero_means_applied,
    a_weaker_wait_is_named,
    four_has_a_reason,
    healthy_means_zero,
    healthy_clusters_end_at_once,
    no_errors,
)
