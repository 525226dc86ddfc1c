"""The sidecar's own connections to all brokers: those of the watcher, and what it needs for clients besides."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.exchanges.actions import AskLeader
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.net.brokers.broker_unavailable import in_time
from tidegate.sidecar.net.brokers.channels import Channels
from tidegate.sidecar.net.brokers.connector import Connector, Priority
from tidegate.sidecar.net.brokers.effects import NotProvable, search_write, wait_for_effect
from tidegate.sidecar.net.brokers.leaders import Leaders
from tidegate.sidecar.net.brokers.watcher import Watcher
from tidegate.sidecar.net.credentials.access import Endpoint
from tidegate.sidecar.net.credentials.sasl import LoginFailed, known_credential
from tidegate.sidecar.net.driver import Driver

_ANSWER_BYTES_MAX: Final = 262_144
"""The longest response that `Links.call` decodes: the Metadata of some thousand partitions."""


class Links(Watcher):
    """The watcher of a sidecar, with channels for routed reads and the requests that prove writes."""

    def __init__(self, driver: Driver, connector: Connector) -> None:
        super().__init__(driver, driver.core.cluster, connector)
        self._driver = driver
        self._leaders = Leaders(driver.handle)
        self._channels: dict[NodeId, Channels] = {}

    def watch(self, address: Address) -> None:
        """Opens the link to a broker."""
        super().watch(address)
        self._channels[address.node_id] = Channels(self._driver, self.link(address.node_id), self.connector.access)

    def unwatch(self, node_id: NodeId) -> None:
        """Closes the link to a broker, and its channels."""
        super().unwatch(node_id)
        self._channels.pop(node_id, None)

    async def endpoint(self, node_id: NodeId) -> Endpoint:
        """Returns the endpoint for clients' connections to a broker: the same address as the sidecar's own.

        Raises:
            BrokerUnavailable: it is unknown, or as `Link.endpoint`.
        """
        return await self.link(node_id).endpoint()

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
        link = self.link(node_id)
        connection = link.probe_connection if identity == OWN else self._channels[node_id].channel(identity)
        return await connection.call_newest(api_key, body, _ANSWER_BYTES_MAX)

    async def known_credential(
        self, node_id: NodeId, mechanism: str, username: str, priority: Priority
    ) -> tuple[bytes, int] | None:
        """See `sasl.known_credential`.

        Raises:
            BrokerUnavailable: the connection fails, or the broker does not respond in time.
            NotProvable: the listener has no SASL, or does not offer the mechanism.
        """
        if self.connector.access.login is None:
            raise NotProvable
        connection = await self.link(node_id).connect(None, priority=priority)
        try:
            async with in_time(self.cluster.pace.timeout_ms, "no response to a login in time"):
                return await known_credential(connection, mechanism, username)
        except LoginFailed as error:
            raise NotProvable from error
        finally:
            connection.close()

    def ask_leader(self, action: AskLeader) -> None:
        """See `Leaders.ask`."""
        self._leaders.ask(self.call, action)

    def search_write(self, exchange: Exchange) -> None:
        """Reports `WriteFound` for each broker that shows the object of a write."""
        if (link := self._links.get(exchange.connection.node_id)) is not None:
            link.start_task(search_write(self._driver, self, exchange))

    def prove_effect(self, exchange: Exchange) -> None:
        """Reports `EffectProven` once brokers act upon a held write."""
        if (link := self._links.get(exchange.connection.node_id)) is not None:
            link.start_task(wait_for_effect(self._driver, self, exchange))

    def open_channel(self, node_id: NodeId, identity: Identity) -> None:
        """Opens the channel for an identity's routed reads to a broker."""
        if (channels := self._channels.get(node_id)) is not None:
            channels.open_channel(identity)

    def close_channel(self, node_id: NodeId, identity: Identity) -> None:
        """Closes an identity's channel to a broker without reporting it to the core."""
        if (channels := self._channels.get(node_id)) is not None:
            channels.close_channel(identity)

    def close_channels(self, identity: Identity) -> None:
        """Closes an identity's channels to all brokers without reporting it to the core."""
        for channels in self._channels.values():
            channels.forget(identity)

    def relay(self, node_id: NodeId, identity: Identity, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a routed read on an identity's channel to a broker."""
        if (channels := self._channels.get(node_id)) is not None:
            channels.relay(identity, payload, on_response)
