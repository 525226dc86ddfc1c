"""Keeps a client's records out of the logs of deleted topics. `OldLogs` says which topics these are at each broker.

The guard takes these topics out of a Produce request, forwards the rest, and adds NOT_LEADER_OR_FOLLOWER for their
partitions to the broker's response. A request in which no topic is left is forwarded too. The broker's empty response
then comes in the right order, and has the client's throttle time.

Nothing is held, because a request can mix topics, and a broker can be stuck for an hour.
"""

from dataclasses import replace
from math import inf
from typing import TYPE_CHECKING, Final

from tidegate.codec import CodecError
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.produce_topics import ELEMENTS_MAX, TopicKey, produced_topics, with_errors, without_topics
from tidegate.sidecar.core.cluster.ids import broker_name
from tidegate.sidecar.core.exchanges.events import RecordsRefused
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange, Request
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.relay import RequestTemplate

if TYPE_CHECKING:
    from tidegate.sidecar.net.clients.connection import Client

REQUEST_BYTES_MAX: Final = 4_194_304
"""The size of the largest Produce request that is buffered to find its topics.

Java and librdkafka send about 1 MB at most by default.
"""
IN_TRANSIT_MS: Final = 50
"""How long after a refusal the requests can still arrive that the producer has sent before it read the refusal.

This is less than the 100 ms for which producers wait before a retry by default.
"""


class OldLogGuard:
    """Inspects the Produce requests of one client connection, except those with ``acks=0``.

    When the broker has caught up, the guard still refuses the requests that the producer had pipelined behind a refused
    request. Otherwise their records would reach the new log before the records that the producer has to retry.
    """

    __slots__ = ("_answered", "_answered_ms", "_client", "_driver", "_last", "_refused")

    def __init__(self, driver: Driver, client: "Client") -> None:
        self._driver = driver
        self._client = client
        # The topics that `OldLogs` has refused, and the latest request in which it has refused one. The other two
        # fields are set when the broker has answered that request.
        self._refused: set[TopicKey] = set()
        self._last: Request | None = None
        self._answered: Exchange | None = None
        self._answered_ms = inf

    @property
    def is_needed(self) -> bool:
        """Whether the next Produce request has to be passed to `forward`."""
        return self._driver.core.gate.old_logs.watches(self._client.connection.node_id) or self._has_unread_refusal

    @property
    def _has_unread_refusal(self) -> bool:
        """Whether the producer may have sent its next request before it had read the latest refusal."""
        if self._last is None:
            return False
        is_delivered = self._answered is not None and self._answered.state is DELIVERED
        return not is_delivered or self._driver.now_ms() < self._answered_ms + IN_TRANSIT_MS

    def forward(self, request: Request, correlation_id: int, data: memoryview, size: int) -> bool:
        """Sends a Produce request to the broker without the deleted topics, if it has any. Otherwise returns False, and
        the caller has to forward the request.

        Args:
            data: begins with the request's payload. It has the whole payload if ``size`` is at most
                `REQUEST_BYTES_MAX`.
        """
        driver, node_id = self._driver, self._client.connection.node_id
        old_logs = driver.core.gate.old_logs
        if not self._has_unread_refusal:
            self._refused.clear()
        if size > REQUEST_BYTES_MAX:
            self._count_unproven(request, f"the request has more than {REQUEST_BYTES_MAX} bytes")
            return False
        payload = bytes(data[:size])
        try:
            topics = produced_topics(payload)
            keys = {topic.key for topic in topics}
            deleted = old_logs.refused(node_id, keys)
            refused = deleted | (keys & self._refused)
            rest, partitions = without_topics(payload, topics, refused) if refused else (payload, ())
        except CodecError:
            self._count_unproven(request, f"the request is malformed, or has more than {ELEMENTS_MAX} partitions")
            return False
        if any(old_logs.may_be_deleted(node_id, key) for key in keys - refused):
            self._count_unproven(request, "the sidecar does not know the names or ids of all deleted topics")
        if not refused:
            return False
        request = replace(request, refused=partitions)
        self._client.relay.forward_changed(RequestTemplate(request), correlation_id, frame(rest), driver.clock_s())
        if deleted:
            self._refused |= deleted
            self._last, self._answered = request, None
            why = (
                f"{broker_name(node_id)} is not known to have applied the deletion of their topic, and would lose them"
            )
            driver.warn(self._client.peer, f"gets NOT_LEADER_OR_FOLLOWER for records, because {why}")
            driver.handle(RecordsRefused(self._client.connection))
        return True

    def complete(self, exchange: Exchange, payload: bytes, now_ms: float) -> bytes:
        """Returns the broker's response with an error for each partition that `forward` has taken out of the request.

        Raises:
            codec.CodecError: the response is malformed.
        """
        request = exchange.request
        if request is self._last:
            self._answered, self._answered_ms = exchange, now_ms
        return with_errors(payload, request.api_version, request.refused, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _count_unproven(self, request: Request, why: str) -> None:
        node_id = self._client.connection.node_id
        if self._driver.core.gate.old_logs.watches(node_id):
            self._driver.counters.requests[request.api_key, "unproven"] += 1
            risk = f"{broker_name(node_id)} might append to the log of a deleted topic"
            self._driver.warn(self._client.peer, f"sent a Produce request that {risk}: {why}")
