"""Tracks the new topics that a listing has shown to a client before their partition leaders were ready. A *listing* is
a Metadata response with all topics.

Many programs list all topics again and again, and use few of them. So only a connection's first listing waits for a
*stranger's topic*, which is a topic that no client of this sidecar has created or asked for by name. A later listing is
delivered at once, and the topic's `LeaderWait` continues. A request that names the topic then waits instead: `Uses`
holds a request such as ListOffsets, and `LeaderWaits` holds the response to a Metadata request.

These topics are not pending writes, because no client of this sidecar has written anything. So they delay no other
read, and neither the final wait nor a drain.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.known_topics import LedPartitions, NewTopics
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.names import Resource, Use
from tidegate.sidecar.core.sessions.apis import FROM_COORDINATOR_IMAGE, RECORDS

_FOR_LEADERS: Final = RECORDS | {
    ApiKey.LIST_OFFSETS,
    ApiKey.OFFSET_FOR_LEADER_EPOCH,
    ApiKey.DELETE_RECORDS,
    ApiKey.DESCRIBE_PRODUCERS,
}
"""The APIs that clients send to a partition's leader. Such a request waits only for the client's broker."""
_FOR_ALL_PARTITIONS: Final = FROM_COORDINATOR_IMAGE | {ApiKey.OFFSET_FETCH}
"""The APIs that do not wait if a group member sends them. The member could not consume its other topics meanwhile."""


class WaitForLeaders(Protocol):
    """The part of a `leader_waits.LeaderWait` that a delayed request needs to know."""

    @property
    def leaders(self) -> Mapping[NodeId, LedPartitions]:
        """Maps each leader that is still waited for to its new partitions."""

    @property
    def new(self) -> Sequence[NewTopics]:
        """The topics whose leaders are waited for."""

    @property
    def is_waiting(self) -> bool:
        """Whether the wait has not ended yet."""


class SkippedWait(NamedTuple):
    """A `LeaderWait` that a listing has not waited for. ``listed`` is the sequence number of that listing's event."""

    wait: WaitForLeaders
    listed: Seq

    def is_needed_by(self, connection: ClientConnection, api_key: int) -> bool:
        """Returns whether a request that names one of the wait's topics needs a leader that is not known to be ready.

        A request to a coordinator needs all leaders, as the listing would have done.
        """
        return connection.node_id in self.wait.leaders if api_key in _FOR_LEADERS else bool(self.wait.leaders)

    def concerns(self, use: Use) -> bool:
        """Returns whether a request possibly names one of the wait's topics."""
        if use.api_key in _FOR_LEADERS and (Resource.TOPIC, "") in use.as_sent.prefixes:
            # The request's topics could not be read. Most other APIs whose names are not read concern no topic.
            return True
        names = [name for kind, name in use.as_sent.exact if kind is Resource.TOPIC]
        ids = [bytes.fromhex(name) for kind, name in use.as_sent.exact if kind is Resource.TOPIC_ID]
        return any(
            not (new.topics.keys().isdisjoint(names) and new.names.keys().isdisjoint(ids)) for new in self.wait.new
        )


class EarlyListings:
    """The waits that listings have skipped, and that have not ended yet."""

    def __init__(self) -> None:
        self._skipped: dict[WaitForLeaders, SkippedWait] = {}

    def __len__(self) -> int:
        return len(self._skipped)

    def __contains__(self, wait: WaitForLeaders) -> bool:
        return wait in self._skipped

    def add(self, wait: WaitForLeaders, seq: Seq) -> None:
        """Records that a listing is delivered in the event ``seq``, although ``wait`` has not ended."""
        self._skipped.setdefault(wait, SkippedWait(wait, seq))

    def remove(self, wait: WaitForLeaders) -> None:
        """Forgets a wait that has ended. It need not have been skipped."""
        self._skipped.pop(wait, None)

    def has_listing_before(self, seq: Seq) -> bool:
        """Returns whether one of the waits was skipped before the logical time ``seq``."""
        return bool(self._skipped) and next(iter(self._skipped.values())).listed < seq

    def awaited_by(self, connection: ClientConnection, use: Use) -> list[SkippedWait]:
        """Returns the waits that delay a request to the client's broker."""
        if connection.is_running and use.api_key in _FOR_ALL_PARTITIONS:
            return []
        return [
            each
            for each in self._skipped.values()
            if each.listed < use.before and each.is_needed_by(connection, use.api_key) and each.concerns(use)
        ]
