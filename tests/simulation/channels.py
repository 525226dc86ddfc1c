"""The channels for routed reads: connections of the sidecar, a few per broker and identity."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from tests.simulation import order_invariants
from tests.simulation.brokers import Listener
from tests.simulation.links import Link
from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId

if TYPE_CHECKING:
    from tests.simulation.driver import Driver

ChannelKey = tuple[NodeId, Identity]
"""A broker and an identity; one channel at a time is opened for each."""


@dataclass(frozen=True, slots=True)
class OpenChannelLink:
    """One channel for routed reads, and its principal."""

    channel_id: int
    key: ChannelKey
    link: Link
    principal: str


class Channels:
    """Opens and closes channels, and reports that to the core.

    Attributes:
        by_id: the open channels.
    """

    def __init__(self, driver: "Driver") -> None:
        self._driver = driver
        self.by_id: dict[int, OpenChannelLink] = {}
        self._opening: dict[ChannelKey, Link] = {}

    @property
    def links(self) -> Iterator[Link]:
        """The connections, also those that are being opened."""
        yield from self._opening.values()
        yield from [channel.link for channel in self.by_id.values()]

    def open(self, node_id: NodeId, identity: Identity) -> None:
        """Connects to a broker with the credentials of this identity."""
        driver = self._driver
        channel_id, key = driver.next_channel_id(), (node_id, identity)
        order_invariants.channels_use_current_identities(identity, driver.identities.principals)
        principal = "sidecar" if identity == OWN else driver.identities.principals[identity]

        def on_open(link: Link) -> None:
            del self._opening[key]
            if identity == OWN and driver.world.nodes[node_id].listener is Listener.REFUSING:
                link.close()
                driver.handle(ChannelClosed(node_id, None, identity))
                return
            if identity != OWN and driver.world.login_random.random() < driver.world.scenario.login_refused:
                driver.world.counts["login refused"] += 1
                link.close()
                driver.handle(ChannelClosed(node_id, None, identity))
                driver.identities.forget(identity)
                return
            self.by_id[channel_id] = OpenChannelLink(channel_id, key, link, principal)
            driver.handle(ChannelOpened(node_id, channel_id, link.position, identity))

        def on_end(link: Link) -> None:
            if link.opened:
                self._ended(channel_id)
            else:
                self._opening.pop(key, None)
                driver.handle(ChannelClosed(node_id, None, identity))

        assert key not in self._opening
        self._opening[key] = driver.connect(node_id, on_open=on_open, on_end=on_end)

    def is_extra(self, channel_id: int) -> bool:
        """Returns whether an older channel with the same broker and identity is open."""
        key = self.by_id[channel_id].key
        return any(other.key == key and other.channel_id < channel_id for other in self.by_id.values())

    def close(self, channel_id: int) -> None:
        """Closes a channel without a report to the core."""
        if (channel := self.by_id.pop(channel_id, None)) is not None:
            channel.link.close()
            self._driver.forget_routed(channel_id)

    def close_identity(self, identity: Identity) -> None:
        """Closes all channels of this identity without a report to the core."""
        for key in [key for key in self._opening if key[1] == identity]:
            self._opening.pop(key).close()
        for channel in [channel for channel in self.by_id.values() if channel.key[1] == identity]:
            self.close(channel.channel_id)

    def reset(self, node_id: NodeId) -> None:
        """Closes the open channels to this broker."""
        for channel in self._to(node_id):
            channel.link.close()
            self._ended(channel.channel_id)

    def forget(self, node_id: NodeId) -> None:
        """Closes all channels to a broker that has left the cluster."""
        for key in [key for key in self._opening if key[0] == node_id]:
            self._opening.pop(key).close()
        for channel in self._to(node_id):
            channel.link.close()
            self._driver.forget_routed(channel.channel_id)
            self._ended(channel.channel_id)

    def _to(self, node_id: NodeId) -> list[OpenChannelLink]:
        return [channel for channel in self.by_id.values() if channel.key[0] == node_id]

    def _ended(self, channel_id: int) -> None:
        if (channel := self.by_id.pop(channel_id, None)) is not None:
            node_id, identity = channel.key
            self._driver.handle(ChannelClosed(node_id, channel_id, identity))
