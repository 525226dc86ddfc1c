"""DescribeQuorum requests, each on a connection of its own per broker."""

from collections.abc import Collection
from typing import TYPE_CHECKING

from tests.simulation.brokers import Listener
from tests.simulation.links import Link
from tidegate.sidecar.core.cluster.events import HeadFailed, HeadReceived
from tidegate.sidecar.core.cluster.head import QuorumDescription, evaluate
from tidegate.sidecar.core.cluster.ids import NodeId, Seq

if TYPE_CHECKING:
    from tests.simulation.driver import Driver


class Heads:
    """Sends DescribeQuorum, and reports the responses to the core."""

    def __init__(self, driver: "Driver") -> None:
        self._driver = driver
        self._links: dict[NodeId, Link] = {}
        self._pending: dict[NodeId, list[Seq]] = {}

    @property
    def links(self) -> Collection[Link]:
        """The open connections."""
        return self._links.values()

    def request(self, via: NodeId, sent: Seq) -> None:
        """Sends a request to a broker, once there is a connection to it."""
        pending = self._pending.setdefault(via, [])
        pending.append(sent)
        link = self._links.get(via)
        if link is None:

            def on_open(link: Link) -> None:
                if self._driver.world.nodes[via].listener is Listener.REFUSING:
                    link.end(reset=True)
                    return
                for waiting in pending:
                    self._send(via, waiting)

            self._links[via] = self._driver.connect(via, on_open=on_open, on_end=lambda link: self._ended(link, via))
        elif link.opened:
            self._send(via, sent)

    def forget(self, node_id: NodeId) -> None:
        """Closes the connection to this broker, and drops the requests in flight."""
        if (link := self._links.pop(node_id, None)) is not None:
            link.close()
        self._pending.pop(node_id, None)

    def _send(self, via: NodeId, sent: Seq) -> None:
        driver = self._driver

        def on_response(response: QuorumDescription | None) -> None:
            self._pending[via].remove(sent)
            if response is None:
                driver.handle(HeadFailed(via, sent, refused=True))
                return
            verdict = evaluate(driver.core.cluster.view.head, response)
            driver.world.counts[f"head {verdict.name}"] += 1
            driver.handle(HeadReceived(via, sent, response))

        self._links[via].send(driver.world.describe_quorum, on_response)

    def _ended(self, link: Link, via: NodeId) -> None:
        if self._links.get(via) is link:
            del self._links[via]
            for sent in self._pending.pop(via, []):
                self._driver.handle(HeadFailed(via, sent, refused=False))
