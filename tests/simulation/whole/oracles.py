"""Judges a finished seed by docs/guarantee.md: from the clients' calls, the cluster's truth, and the sidecar's metrics.

Each oracle yields the time and the description of its violations. Each excuse stands for an exception in
docs/reference/exceptions.md, or for a failure that a direct client would meet too.
"""

import math

from tests.simulation.whole.clients import THROUGH, BrokerConfig
from tests.simulation.whole.cluster import CLIENT_ID
from tests.simulation.whole.excuses import MOVE_S, allowed_s, outlasts_a_read, unproven_since_s, unproven_writes
from tests.support.histories.judge import Guarantee, Operation, stale_reads

UNLISTED = -1
"""The node id under which a write is counted if no broker has listed the live brokers."""
STALL_LIMIT_S = 0.1
ELECTION_WAIT_S = 20


def freshness(world):
    """No client of the sidecar reads older metadata than any of them has written or read in the same log."""
    history = {}
    for call in world.calls:
        if call.kind == "write" or (call.kind == "read" and not call.failure):
            # A read that was held while the cluster was formatted may be answered from the new, empty log.
            is_of_next_log = call.kind == "read" and call.outlives_log and not call.value
            operation = Operation(
                session=call.route,
                register=f"{call.register} in log {call.log_number + is_of_next_log}",
                is_write=call.kind == "write",
                value=call.value,
                called_s=call.called_s,
                returned_s=math.inf if call.failure else call.returned_s,
            )
            history[operation] = call
    for guarantee in (Guarantee.READ_YOUR_WRITES, Guarantee.MONOTONIC_READS):
        for read in map(history.get, stale_reads(history, THROUGH, guarantee)):
            yield read.returned_s, f"{read} breaks {guarantee.value}"


def usability(world):
    """When a write returns, each live broker acts on it, or is counted as given up."""
    for write in _through(world, "write"):
        uncounted = [node_id for node_id in write.lacking if not write.counted & {node_id, UNLISTED}]
        known = [node_id for node_id in uncounted if not _has_returned_unseen(write, node_id)]
        if missed := [node_id for node_id in known if not _was_misnamed(world, write, node_id)]:
            yield write.returned_s, f"{write}, but brokers {missed} lack it and were not counted"


def availability(world):
    """A call that works directly works through the sidecar. For a write, any response of the broker will do."""
    for call in _through(world, "read", "write", "produce", "inspection"):
        has_failed = call.failure in ("closed", "timed out") if call.kind == "write" else call.failure
        if not has_failed or (call.twin is not None and call.twin.failure):
            continue
        excuses = (_has_lost_its_broker, _never_connected, _was_at_another_broker, _awaits_its_stuck_broker)
        if any(excuse(world, call) for excuse in excuses):
            continue
        if call.kind == "write" or not _awaits_a_lost_head(world, call):
            yield call.returned_s, f"{call}; {call.twin or 'its broker was up'}"


def produce_first(world):
    """Metadata delays the records of a running producer by the stall limit at most."""
    limit_s = STALL_LIMIT_S + world.noise_s
    for call in _through(world, "produce"):
        states = ("down", "paused", "unreachable", "slow", "dropping")
        is_disturbed = world.cluster.during(call.called_s, call.returned_s, call.node_id, *states)
        is_busy = world.cluster.during(call.called_s, call.returned_s, None, "busy")
        if call.is_running and not (is_disturbed or is_busy) and call.returned_s - call.called_s > limit_s:
            yield call.returned_s, f"{call}; {call.twin}"


def getting_through(world):
    """A producer that starts through the sidecar gets to an old, healthy topic if its direct twin does, and in time."""
    for start in world.starts:
        due_s = start.twin.arrived_s + allowed_s(world, start)
        is_late = min(start.arrived_s, start.gives_up_s) > due_s
        if is_late and world.cluster.is_healthy(start.leader_id, start.started_s, due_s):
            yield due_s, f"{start}; {start.twin}"


def own_view(world):
    """Each broker handles a client's read as the client's principal."""
    for client_id, handled in world.cluster.reads.items():
        others = {principal for _, principal in handled} - {"User:client"}
        if others and world.cluster.has_logins and client_id.startswith(CLIENT_ID):
            yield 0, f"{client_id} has read as {sorted(others)}"


def no_internal_error(world):
    """Nothing raises an unexpected exception."""
    yield from world.errors


def recovery(world):
    """After the faults, `/readyz` says ready, with the full guarantee."""
    if (world.readiness["ready"], world.readiness["guarantee"]) != (True, "full"):
        yield world.calls[-1].returned_s, str(world.readiness)


ORACLES = (freshness, usability, availability, produce_first, getting_through, own_view, no_internal_error, recovery)


def _through(world, *kinds):
    return (call for call in world.calls if call.route == THROUGH and call.kind in kinds)


def _awaits_its_stuck_broker(world, call):
    """Reads that cannot be routed wait for the client's own broker, and fail if that broker does not catch up."""
    behind = world.cluster.during(call.called_s, call.returned_s, call.node_id, "stuck", "late")
    is_pinned = isinstance(call.register, BrokerConfig) or not world.is_routable(call.mechanism)
    return call.kind != "inspection" and is_pinned and any(map(outlasts_a_read, behind))


def _has_returned_unseen(write, node_id):
    """The sidecar cannot know of a broker that has returned while late brokers still list that broker as fenced.

    It does know the broker that has answered the write, and any broker at which the write is proven lists the others.
    """
    is_proven_nowhere = write.counted >= write.live - write.fenced
    return write.counted and is_proven_nowhere and node_id in write.fenced and node_id != write.node_id


def _was_misnamed(world, call, node_id):
    """The broker's name has lately led to another broker. Before Kafka 4.4, no response tells the two apart."""
    return world.cluster.during(call.called_s - MOVE_S, call.returned_s, node_id, "misnamed")


def _has_lost_its_broker(world, call):
    """The direct call was lucky: the sidecar's connection to the same broker ended a moment earlier or later."""
    since_s = call.called_s - world.noise_s
    return call.failure == "closed" and world.cluster.during(since_s, call.returned_s, call.node_id, "down", "dropping")


def _never_connected(world, call):
    """DNS gave an address that drops packets. These clients have no connect timeout, so a direct one would wait too.

    That is assumed only of a writer, which has no twin to show it.
    """
    is_moving = world.cluster.during(call.called_s, call.returned_s, call.node_id, "moving")
    return call.twin is None and call.failure == "timed out" and not call.is_running and is_moving


def _was_at_another_broker(world, call):
    """The sidecar closes the connections that a stale name has led to another broker."""
    return call.failure == "closed" and _was_misnamed(world, call, call.node_id)


def _awaits_a_lost_head(world, call):
    """The controllers went down just after an acknowledged write, and have stayed down for longer than an election."""
    for outage in world.cluster.during(call.called_s, call.returned_s, None, "leaderless"):
        was_unproven = any(not write.failure for write in unproven_writes(world, outage))
        if was_unproven and call.returned_s > unproven_since_s(world, outage) + ELECTION_WAIT_S:
            return True
    return False
