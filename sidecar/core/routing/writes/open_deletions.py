"""Keeps Metadata requests from creating a topic automatically while a client is deleting that topic.

The write barrier holds the DeleteTopics response, so a running consumer notices the deletion before the deleting client
does. The consumer's next Metadata request would create the topic again, and the deleting client's own CreateTopics
would fail with TOPIC_ALREADY_EXISTS. So the sidecar turns the automatic creation off in such a request. It holds
nothing.

A deletion is *open* from the arrival of its request until its response leaves, or its client disconnects. It must not
stay open longer, because a client may delete a topic and then rely on a produce to create the topic again.
"""

from collections.abc import Iterable

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NEVER
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange, Request
from tidegate.sidecar.core.exchanges.libraries import ONLY_CONSUMER_OUTLASTS, OUTLASTS_MISSING_TOPIC
from tidegate.sidecar.core.exchanges.names import Name, Resource
from tidegate.sidecar.core.routing.writes.use_table import UseTable


class OpenDeletions:
    """Tracks the topic names of the open deletions."""

    def __init__(self, table: UseTable) -> None:
        self._table = table
        self._topics: dict[Exchange, frozenset[Name]] = {}

    def arrived(self, exchange: Exchange) -> None:
        """Opens a deletion for the topics that its request names. Ignores a request other than DeleteTopics."""
        if exchange.request.api_key == ApiKey.DELETE_TOPICS:
            self._forget_delivered()
            self._topics[exchange] = exchange.request.names.exact

    def answered(self, deletion: Exchange, names: Iterable[str]) -> None:
        """Adds the topics that the response names, because the request may have had only their ids."""
        if deletion in self._topics:
            self._topics[deletion] |= {(Resource.TOPIC, name) for name in names}

    def forbid_creation(self, connection: ClientConnection, request: Request) -> bool:
        """Returns whether this is a Metadata request that has to be sent with the automatic creation turned off."""
        if not (self._topics and request.topics_end and self._outlasts_missing_topic(connection)):
            return False
        self._forget_delivered()
        return any(any(request.names.among(topics)) for topics in self._topics.values())

    def _outlasts_missing_topic(self, connection: ClientConnection) -> bool:
        if connection.software in ONLY_CONSUMER_OUTLASTS:
            return self._table.first_request(connection, [ApiKey.FETCH]) != NEVER
        return connection.software in OUTLASTS_MISSING_TOPIC

    def client_left(self, connection: ClientConnection) -> None:
        """Ends the deletions of a client that has disconnected, even if their responses are still held."""
        if self._topics:
            self._topics = {each: names for each, names in self._topics.items() if each.connection is not connection}

    def _forget_delivered(self) -> None:
        self._topics = {each: names for each, names in self._topics.items() if each.state is not DELIVERED}
