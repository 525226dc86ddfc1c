"""Position probes, each on a connection of its own per broker."""

from collections.abc import Collection
from typing import TYPE_CHECKING

from tests.simulation import invariants
from tests.simulation.brokers import Listener
from tests.simulation.links import Link
from tests.simulation.requests import BrokerResponse
from tidegate.sidecar.core.cluster.actions import ListBrokers
from tidegate.sidecar.core.cluster.events import BrokersListed, LoginRefused, PositionReceived, ProbeClosed, ProbeOpened
from tidegate.sidecar.core.cluster.ids import NodeId, Seq

if TYPE_CHECKING:
    from tests.simulation.driver import Driver


class Probes:
    """Keeps a connection to every watched broker, probes it, and reports the positions to the core.

    Attributes:
        in_flight: the probe in flight to each broker.
        sent_ms: when the last one was sent on the present connection.
    """

    def __init__(self, driver: "Driver") -> None:
        self._driver = driver
        self._links: dict[int, Link] = {}
        self.in_flight: dict[int, Seq] = {}
        self.sent_ms: dict[int, float] = {}

    @property
    def links(self) -> Collection[Link]:
        """The open connections."""
        return self._links.values()

    def open_link(self, node_id: int) -> Link | None:
        """Returns the connection to a broker if it is open."""
        link = self._links.get(node_id)
        return link if link is not None and link.opened else None

    def connect(self, node_id: int, port: int) -> None:
        """Connects to a broker, and again whenever the connection ends, while it is watched at this port."""
        driver = self._driver
        if driver.dead or driver.watched.get(node_id) != port or node_id in self._links:
            return

        def on_open(_link: Link) -> None:
            if driver.world.nodes[node_id].listener is Listener.REFUSING:
                self.reset(node_id)
                driver.handle(LoginRefused(NodeId(node_id), "wrong password"))
                return
            self.in_flight.pop(node_id, None)
            self.sent_ms.pop(node_id, None)
            driver.handle(ProbeOpened(NodeId(node_id)))

        self._links[node_id] = driver.connect(
            node_id, on_open=on_open, on_end=lambda link: self._ended(link, node_id, report=True)
        )

    def check(self, node_id: int) -> None:
        """Tries a new connection, and replaces the old one if the new one fails or responds before the probe."""
        driver = self._driver
        old = self._links[node_id]
        overdue = self.in_flight.get(node_id)

        def on_result(trial: Link) -> None:
            trial.close()
            if not driver.dead and self._links.get(node_id) is old and self.in_flight.get(node_id) == overdue:
                driver.world.counts["probes reset"] += 1
                old.close()
                self._ended(old, node_id, report=True)
                driver.channels.reset(node_id)

        def on_open(trial: Link) -> None:
            trial.send(driver.world.look, lambda _: on_result(trial))

        driver.connect(node_id, on_open=on_open, on_end=on_result)

    def reset(self, node_id: int) -> None:
        """Replaces the connection to this broker, without a report to the core."""
        link = self._links[node_id]
        link.close()
        self._ended(link, node_id, report=False)

    def forget(self, node_id: int) -> None:
        """Closes the connection to this broker, and drops the probe in flight."""
        if (link := self._links.pop(node_id, None)) is not None:
            link.close()
        self.in_flight.pop(node_id, None)

    def send(self, node_id: NodeId, sent: Seq) -> None:
        """Sends a probe."""
        driver = self._driver
        invariants.probes_keep_their_pace(driver, node_id)
        self.in_flight[node_id] = sent
        self.sent_ms[node_id] = driver.clock.now_ms

        def on_response(response: BrokerResponse) -> None:
            self.in_flight.pop(node_id, None)
            carries_state = driver.world.scenario.carries_state
            before = driver.core.cluster.view.brokers[node_id]
            driver.handle(PositionReceived(node_id, sent, response.visible, carries_state=carries_state))
            broker = driver.core.cluster.view.brokers.get(node_id)
            invariants.incarnations_end_for_a_reason(driver, before, broker, response.process)
            if broker is not None and broker.probe_sent >= sent:
                driver.process_of[node_id, broker.incarnation] = response.process

        self._links[node_id].send(driver.world.look, on_response)

    def list_brokers(self, order: ListBrokers) -> None:
        """Asks a broker for the list of brokers."""
        driver = self._driver

        def on_response(response: BrokerResponse) -> None:
            driver.world.counts["brokers listed"] += 1
            driver.handle(BrokersListed(order.via, order.sent, driver.world.described_by(response)))

        if (link := self._links.get(order.via)) is not None:
            link.send(driver.world.look, on_response)

    def _ended(self, link: Link, node_id: int, *, report: bool) -> None:
        driver = self._driver
        if self._links.get(node_id) is link:
            del self._links[node_id]
            self.in_flight.pop(node_id, None)
            driver.clock.after(driver.world.random.uniform(5, 40), self.connect, node_id, driver.watched[node_id])
            driver.checks.connection_lost(link)
            # The lower seeds report no failed attempt to connect, because tests rely on their histories.
            if report and (link.opened or driver.world.scenario.has_state):
                driver.handle(ProbeClosed(NodeId(node_id), "closed"))
