"""The sidecar's own connections to all watched brokers."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId, Seq
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.net.brokers.advertised_hosts import AdvertisedHosts
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.discovery import describe
from tidegate.sidecar.net.brokers.link import Link
from tidegate.sidecar.net.credentials.access import Access, Endpoint
from tidegate.sidecar.net.driver import Driver

_ANSWER_BYTES_MAX: Final = 262_144
"""The longest response that `Links.call` decodes: the Metadata of some thousand partitions."""


class Links:
    """The links to all watched brokers.

    Attributes:
        hosts: the hosts that brokers may be advertised at.
    """

    def __init__(self, driver: Driver, access: Access, hosts: AdvertisedHosts) -> None:
        self.driver = driver
        self.access = access
        self.hosts = hosts
        self._links: dict[NodeId, Link] = {}

    def watch(self, address: Address) -> None:
        """Opens the link to a broker."""
        self._links[address.node_id] = Link(self, address)

    def unwatch(self, node_id: NodeId) -> None:
        """Closes the link to a broker."""
        link = self._links.pop(node_id, None)
        if link is not None:
            link.close()

    def close(self) -> None:
        """Closes all links."""
        for node_id in list(self._links):
            self.unwatch(node_id)

    async def endpoint(self, node_id: NodeId) -> Endpoint:
        """Returns the endpoint for clients' connections to a broker: the same address as the sidecar's own.

        Raises:
            OSError: the broker is unknown, or its name does not resolve.
            BrokerUnavailable: it is not allowed, or a port of the sidecar.
        """
        link = self._links.get(node_id)
        if link is None:
            raise OSError(f"unknown broker {node_id}")
        return await link.endpoint()

    def probe(self, node_id: NodeId, sent: Seq) -> None:
        """Requests a broker's metadata position."""
        if (link := self._links.get(node_id)) is not None:
            link.probe(sent)

    def reset_probe(self, node_id: NodeId) -> None:
        """Closes the connections to a broker that does not respond."""
        if (link := self._links.get(node_id)) is not None:
            link.reset_probe()

    async def describe_cluster(self, node_id: NodeId) -> ClusterDescribed:
        """See `discovery.describe`."""
        return await describe(self._link(node_id).probe_connection)

    async def call(
        self, node_id: NodeId, api_key: int, body: Mapping[str, Any], identity: Identity = OWN
    ) -> dict[str, Any]:
        """Sends a request of the sidecar's own that a broker responds to at once, and returns the decoded response.

        Args:
            identity: who asks; that of a client uses its channel for routed reads.

        Raises:
            BrokerUnavailable: the connection is not open or breaks, or supports none of our versions.
            LongResponse: the response has more than `_ANSWER_BYTES_MAX`.
        """
        link = self._link(node_id)
        connection = link.probe_connection if identity == OWN else link.channel(identity)
        return await connection.call_newest(api_key, body, _ANSWER_BYTES_MAX)

    def _link(self, node_id: NodeId) -> Link:
        if (link := self._links.get(node_id)) is None:
            raise BrokerUnavailable("closed", "it is not known")
        return link

    async def known_credential(self, node_id: NodeId, mechanism: str, username: str) -> tuple[bytes, int] | None:
        """See `Link.known_credential`."""
        return await self._link(node_id).known_credential(mechanism, username)

    def prove_effect(self, exchange: Exchange) -> None:
        """Reports `EffectProven` once brokers act upon a held write."""
        if (link := self._links.get(exchange.connection.node_id)) is not None:
            link.prove_effect(exchange)

    def probe_head(self, node_id: NodeId, sent: Seq) -> None:
        """Requests the head of the metadata log through a broker."""
        if (link := self._links.get(node_id)) is not None:
            link.probe_head(sent)

    def open_channel(self, node_id: NodeId, identity: Identity) -> None:
        """Opens the channel for an identity's routed reads to a broker."""
        if (link := self._links.get(node_id)) is not None:
            link.open_channel(identity)

    def close_channel(self, node_id: NodeId, identity: Identity) -> None:
        """Closes an identity's channel to a broker without reporting it to the core."""
        if (link := self._links.get(node_id)) is not None:
            link.close_channel(identity)

    def close_channels(self, identity: Identity) -> None:
        """Closes an identity's channels to all brokers without reporting it to the core."""
        for link in self._links.values():
            link.close_channel(identity)

    def relay(self, node_id: NodeId, identity: Identity, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a routed read on an identity's channel to a broker."""
        if (link := self._links.get(node_id)) is not None:
            link.relay(identity, payload, on_response)
