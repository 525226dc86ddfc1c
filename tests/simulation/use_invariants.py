"""Invariants of `on_use`, and of Metadata requests that create their topics.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from tests.simulation.requests import RECREATED, note_of
from tests.simulation.state_invariants import promised_lack
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.levels import Level


class Acknowledged:
    """The highest offsets of the writes that one sidecar has acknowledged.

    Attributes:
        effective: of those that have to be in effect before a use: all but deletions.
        altered_configs: of the writes of brokers' configs, by session and `PlannedRequest.altered_broker`.
        changes: the notes of the writes that have a `Change`. Their effects are judged by what brokers hold.
    """

    def __init__(self):
        self.visible = self.effective = self.deleted = -1
        self.altered_configs = {}
        self.changes = ()

    def add(self, note):
        self.visible = max(self.visible, note.response.offset)
        if note.planned.api_key is ApiKey.ALTER_CONFIGS:
            key = note.client.connection.session_name, note.planned.altered_broker
            # Each `Note` keeps the dict from the time of its arrival.
            self.altered_configs = self.altered_configs | {key: note.response.offset}
        if note.result is not None:
            self.changes += (note,)
        elif note.planned.api_key is ApiKey.DELETE_TOPICS:
            self.deleted = max(self.deleted, note.response.offset)
        else:
            self.effective = max(self.effective, note.response.offset)


def may_be_pending(driver):
    """Returns whether a write is so recent that it may still be held, and then pending."""
    writes = driver.observer.writes
    return bool(writes) and driver.clock.now_ms <= writes[-1].answered_ms + 2 * driver.world.scenario.longest_wait_ms


def _promised(driver, offset):
    """Returns the processes, by node id, for which the promises of `on_use` hold as to a write at this offset."""
    world = driver.world
    if world.scenario.write_barrier is not Barrier.ON_USE or world.reloads or world.generation:
        return {}
    live = world.live_since(offset) if world.scenario.fresh else ()
    return {process.node_id: process for process in live if process.node_id not in driver.observer.reported}


def a_first_use_finds_all_writes_in_effect(driver, connection, acknowledged):
    """When a new client's request is forwarded, its broker acts upon what any client was told before it arrived."""
    for note in acknowledged.changes:
        process = _promised(driver, note.response.offset).get(connection.node_id)
        if process is not None and (lack := promised_lack(driver, note, process)):
            raise Violation("a_first_use_finds_all_writes_in_effect", f"{note}: broker {process.node_id} {lack}")
    for offset, needs_effect in ((acknowledged.visible, False), (acknowledged.effective, True)):
        if (process := _promised(driver, offset).get(connection.node_id)) is not None:
            driver.world.counts["uses checked"] += offset >= 0 and not needs_effect
            has = process.effective if needs_effect else process.visible
            if has < offset:
                raise Violation("a_first_use_finds_all_writes_in_effect", f"broker {process.node_id}: {has} < {offset}")


def running_clients_are_not_held(client):
    """No request waits for pending writes on a connection that began to produce while none was pending."""
    if client.has_produced_before_writes:
        raise Violation("running_clients_are_not_held", f"connection {client.connection.connection_id}")


def reads_show_the_writes_of_all_sessions(driver, exchange, response):
    """A new client's proven read shows what any client was told before, unless it has waited for the whole timeout.

    That is not promised for a read that names its topics, because the writes may concern other topics.
    """
    note, scenario = note_of(exchange), driver.world.scenario
    is_promised = note.decision in ("forward", "route") and not (note.without_head or note.client.has_produced)
    in_time = driver.clock.now_ms < note.arrived_ms + scenario.wait_timeout_ms
    is_checked = is_promised and in_time and scenario.level is not Level.EVENTUAL and note.planned.topics is None
    is_same = _promised(driver, note.acknowledged).get(response.process.node_id) is response.process
    if is_checked and is_same and response.visible < note.acknowledged:
        raise Violation("reads_show_the_writes_of_all_sessions", f"{note}: {response.visible} < {note.acknowledged}")


def no_broker_has_the_former_topic(driver, note):
    """When a client is told that a topic was created again, no broker accepts records for the deleted one."""
    if note.planned.api_key is not ApiKey.CREATE_TOPICS:
        return
    deleted = note.deleted if note.object_name == RECREATED else -1
    for earlier in note.earlier_writes:
        if earlier.planned.api_key is ApiKey.DELETE_TOPICS:
            deleted = max([deleted, *(earlier.result.offsets.get(key, -1) for key in note.result.changed)])
    for node_id, process in _promised(driver, deleted).items():
        driver.world.counts["recreations checked"] += deleted >= 0
        if process.visible < deleted:
            raise Violation("no_broker_has_the_former_topic", f"{note}: broker {node_id} lacks {deleted}")


def a_repeated_read_shows_its_topics(driver, exchange, response):
    """A Metadata request that was repeated after it had created topics shows them, if it is proven."""
    note, world = note_of(exchange), driver.world
    # Only a reload can bring a repeated read to this level.
    is_promised = note.decision in ("forward", "route") and world.scenario.level is not Level.EVENTUAL
    if exchange.is_repeated and is_promised and note.generation == world.generation:
        world.counts["repeated reads"] += 1
        if note.created is None or response.visible < note.created:
            raise Violation("a_repeated_read_shows_its_topics", f"{note} shows {response.visible}, not {note.created}")
