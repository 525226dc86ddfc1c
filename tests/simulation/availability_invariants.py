"""Invariants of availability: a read waits, fails or loses the guarantee only in a case that the guarantee lists.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from math import inf

from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.probes.settings import ACTIVE_MS
from tidegate.sidecar.core.routing.settings import Barrier, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level

ROUNDING_MS = 1e-6
RESPONSE_TIMES = 5
"""After so many response times of a broker, a missing head is no longer explained by slow brokers."""


def reads_end_in_time(driver, _event):
    """The read whose response a client expects next does not stay in the sidecar beyond its timeout."""
    scenario = driver.world.scenario
    now_ms = driver.clock.now_ms
    before = driver.before.unsent
    driver.before.unsent = {}
    for client in driver.clients.values():
        if client.closed or not client.expected:
            continue
        note = client.expected[0]
        if note.state != "waiting" or note.writes:
            continue
        since_ms = max(before.get(note, now_ms), note.sent_again_ms)
        driver.before.unsent[note] = since_ms
        if now_ms > since_ms + scenario.longest_wait_ms + ROUNDING_MS:
            raise Violation("reads_end_in_time", f"{note} waits since {since_ms:.0f}")


def reads_give_up_for_a_reason(driver, note):
    """Before its timeout, a read neither fails nor is forwarded as unproven, unless the guarantee lists the case."""
    world = driver.world
    client = note.client
    has_timed_out = driver.clock.now_ms >= note.arrived_ms + world.scenario.wait_timeout_ms - ROUNDING_MS
    is_unknowable = not world.scenario.fresh or world.generation > 0
    is_limited = client.has_produced or world.may_reach_held_limit or world.reloads
    # A broker that refuses the sidecar's login reports no offset.
    is_unknowable |= note.decision == "unproven" and client.connection.node_id in driver.observer.refusing_login
    # No later record comes to prove an effect. A read at level `linearizable` still waits for a proof.
    if world.scenario.level is not Level.LINEARIZABLE and note.decision == "unproven":
        is_unknowable |= any(map(driver.observer.is_at_still_head, world.nodes))
        if note.planned.is_about_one_broker and world.scenario.on_timeout is not OnTimeout.CLOSE:
            node_id = client.connection.node_id
            if has_timed_out:
                driver.observer.read_about_broker_timed_out(node_id)
            elif driver.observer.is_stuck(node_id):
                world.counts[f"{note.planned.api_key.name} at a stuck broker"] += 1
                return
    if not (has_timed_out or is_unknowable or is_limited or client.has_lost_broker or note.has_bad_token):
        raise Violation("reads_give_up_for_a_reason", f"{note} has arrived at {note.arrived_ms:.0f}")


def listed_brokers_stay_watched(world, address, learned_at):
    """The sidecar drops no broker, and with it its clients, that has been listed at this address ever since."""
    is_listed = address.node_id in world.registrations.listed_since(learned_at)
    if is_listed and address == world.address(address.node_id) and not world.generation:
        raise Violation("listed_brokers_stay_watched", f"broker {address.node_id} at port {address.port}")


def only_sessions_that_have_written_wait_for_the_head(driver, _event):
    """While the controllers are away, a read whose own broker has everything waits only for a write without a head.

    A write that was not acknowledged, or an effect that only the next record can prove, blocks a read only for as long
    as an election may take. So do writes without a head if they only create objects, which brokers can be asked for.
    """
    world = driver.world
    scenario = world.scenario
    if world.log.leader_id is not None or scenario.level is not Level.SESSION or world.log_replaced:
        return
    if not scenario.fresh:
        # Simulated brokers refuse DescribeQuorum without asking a controller, so nothing shows an outage.
        return
    response_ms = 2 * scenario.delay_ms[1] + scenario.response_delay_ms[1] + scenario.slow_ms
    # A DescribeQuorum request may be in flight from before the read.
    limit_ms = 2 * max(scenario.probe_timeout_ms, RESPONSE_TIMES * response_ms) + response_ms
    quiet_since_ms = max(world.log.away_since_ms, world.disturbed_ms, driver.observer.head_ms)
    now_ms = driver.clock.now_ms
    for note, unsent_ms in driver.before.unsent.items():
        process = note.client.process
        if note.token is not None or process is None or not process.alive or process.effective < world.log.committed:
            continue
        writes = _writes_that_concern(driver, note)
        checks_ms = _time_for_checks_ms(driver, note, response_ms) if any(map(_lacks_head, writes)) else 0
        since_ms = max(unsent_ms, quiet_since_ms, process.applied_ms)
        if writes or note.planned.api_key is not ApiKey.METADATA:
            # The sidecar can tell an outage from an election only by asking for the head, as it does regularly.
            asked_ms = unsent_ms + (scenario.idle_interval_ms or ACTIVE_MS)
            missing_since_ms = now_ms - driver.observer.head_missing_ms
            # The sidecar may have accepted the response of a leader that was cut off within its lease.
            if not driver.observer.head_ms <= missing_since_ms <= asked_ms:
                missing_since_ms = asked_ms
            since_ms = max(
                since_ms, max(missing_since_ms, quiet_since_ms, driver.observer.advanced_ms) + scenario.election_ms
            )
        world.counts["reads checked without controllers"] += checks_ms < inf
        if (waits_ms := now_ms - since_ms) > limit_ms + checks_ms:
            raise Violation(
                "only_sessions_that_have_written_wait_for_the_head", f"{note} has waited {waits_ms:.0f} ms needlessly"
            )


def _lacks_head(write):
    return write.is_acknowledged and not write.has_head


def _time_for_checks_ms(driver, read, response_ms):
    """Returns how long it may take to find the objects of all writes without a head; infinite if that may fail."""
    scenario = driver.world.scenario
    writes = list(filter(_lacks_head, driver.observer.writes))
    deletes = any(write.planned.api_key is ApiKey.DELETE_TOPICS for write in writes)
    if deletes or driver.world.generation or any(write.object_name in driver.checks.untold for write in writes):
        return inf
    session_names = {write.client.connection.session_name for write in _writes_that_concern(driver, read)}
    pending_ms = scenario.wait_timeout_ms if session_names != {read.client.connection.session_name} else 0
    return pending_ms + len(writes) * (2 * response_ms + scenario.min_interval_ms)


def _writes_that_concern(driver, read):
    """Returns the writes of a read's session, and those of all sessions where writes can be pending."""
    may_be_pending = driver.world.scenario.write_barrier in (Barrier.ON_USE, Barrier.AUTO) or driver.world.reloads
    session_name = read.client.connection.session_name
    return [
        write
        for write in driver.observer.writes
        if may_be_pending or write.client.connection.session_name == session_name
    ]
