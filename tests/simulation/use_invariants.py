"""Invariants of `on_use`, and of Metadata requests that create their topics.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`.
"""

from tests.simulation.requests import RECREATED, note_of
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.sessions.levels import Level


class Acknowledged:
    """The highest offsets of the writes that one sidecar has acknowledged, and the brokers that it has given up.

    Attributes:
        effective: of those that have to be in effect before a use: all but deletions.
    """

    def __init__(self):
        self.visible = self.effective = self.deleted = -1
        self.given_up = set()

    def add(self, note):
        self.visible = max(self.visible, note.response.offset)
        if note.planned.api_key is ApiKey.DELETE_TOPICS:
            self.deleted = max(self.deleted, note.response.offset)
        else:
            self.effective = max(self.effective, note.response.offset)


def _process(driver, node_id):
    """Returns the process of a broker if the promises of `on_use` hold for it."""
    world, broker = driver.world, driver.core.cluster.view.brokers.get(node_id)
    if world.scenario.write_barrier is not Barrier.ON_USE or world.reloads or world.generation:
        return None
    # Unlike one of Kafka, a simulated broker that restarts or joins may serve clients before it has caught up.
    if not world.scenario.fresh or broker is None or broker.incarnation or node_id > world.scenario.brokers:
        return None
    process = driver.process_of.get((node_id, 0))
    is_given_up = node_id in driver.acknowledged.given_up or node_id in driver.core.gate.given_up
    return process if process is not None and process.alive and not is_given_up else None


def a_first_use_finds_all_writes_in_effect(driver, connection, visible, effective):
    """When a new client's request is forwarded, its broker acts upon what any client was told before it arrived."""
    if (process := _process(driver, connection.node_id)) is not None:
        driver.world.counts["uses checked"] += visible >= 0
        if process.visible < visible or process.effective < effective:
            has = f"{process.visible}/{process.effective}"
            raise Violation("a_first_use_finds_all_writes_in_effect", f"{has}, acknowledged {visible}/{effective}")


def running_clients_are_not_held(client):
    """No request waits for pending writes on a connection that began to produce while none was pending."""
    if client.has_produced_before_writes:
        raise Violation("running_clients_are_not_held", f"connection {client.connection.connection_id}")


def reads_show_the_writes_of_all_sessions(driver, exchange, response):
    """A new client's proven read shows what any client was told before, unless it has waited for the whole timeout."""
    note, scenario = note_of(exchange), driver.world.scenario
    is_promised = note.decision in ("forward", "route") and not (note.without_head or note.client.has_produced)
    in_time = driver.clock.now_ms < note.arrived_ms + scenario.wait_timeout_ms
    is_checked = is_promised and in_time and scenario.level is not Level.EVENTUAL
    is_same = _process(driver, response.process.node_id) is response.process
    if is_checked and is_same and response.visible < note.acknowledged:
        raise Violation("reads_show_the_writes_of_all_sessions", f"{note}: {response.visible} < {note.acknowledged}")


def no_broker_has_the_former_topic(driver, note):
    """When a client is told that a topic was created again, no broker accepts records for the deleted one."""
    if note.planned.api_key is ApiKey.CREATE_TOPICS and note.object_name == RECREATED:
        for node_id in driver.world.members:
            if (process := _process(driver, node_id)) is not None:
                driver.world.counts["recreations checked"] += note.deleted >= 0
                if process.visible < note.deleted:
                    raise Violation("no_broker_has_the_former_topic", f"{note}: broker {node_id} lacks {note.deleted}")


def a_repeated_read_shows_its_topics(driver, exchange, response):
    """A Metadata request that was repeated after it had created topics shows them, if it is proven."""
    note, world = note_of(exchange), driver.world
    # Only a reload can bring a repeated read to this level.
    is_promised = note.decision in ("forward", "route") and world.scenario.level is not Level.EVENTUAL
    if exchange.is_repeated and is_promised and note.generation == world.generation:
        world.counts["repeated reads"] += 1
        if note.created is None or response.visible < note.created:
            raise Violation("a_repeated_read_shows_its_topics", f"{note} shows {response.visible}, not {note.created}")
