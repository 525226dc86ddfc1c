"""Keeps a client's records out of the logs of deleted topics. `OldLogs` says which topics these are at each broker.

The guard takes these topics out of a Produce request, forwards the rest, and adds NOT_LEADER_OR_FOLLOWER for their
partitions to the broker's response. A request in which no topic is left is forwarded too. The broker's empty response
then comes in the right order, and has the client's throttle time.

Unless the client's library `retries_each_partition`, the guard takes out all topics of such a request.
`RetryOrder` says which later requests have to be refused too, so that the records stay in order.

Nothing is held, because a request can mix topics, and a broker can be stuck for an hour.
"""

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from tidegate.codec import CodecError
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.produce_topics import (
    ELEMENTS_MAX,
    TopicKey,
    only_batch,
    produced_topics,
    with_errors,
    without_topics,
)
from tidegate.sidecar.core.cluster.ids import broker_name
from tidegate.sidecar.core.exchanges.events import RecordsForOldLog
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.libraries import retries_each_partition
from tidegate.sidecar.net.clients.retry_order import RetryOrder
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.relay import RequestTemplate

if TYPE_CHECKING:
    from tidegate.sidecar.net.clients.connection import Client

REQUEST_BYTES_MAX: Final = 4_194_304
"""The size of the largest Produce request that is buffered to find its topics.

Java and librdkafka send about 1 MB at most by default.
"""


class OldLogGuard:
    """Inspects the Produce requests of one client connection, except those with ``acks=0``."""

    __slots__ = ("__weakref__", "_client", "_driver", "_retries")

    def __init__(self, driver: Driver, client: "Client") -> None:
        self._driver = driver
        self._client = client
        self._retries = RetryOrder()

    @property
    def is_needed(self) -> bool:
        """Whether the next Produce request has to be passed to `forward`."""
        old_logs = self._driver.core.gate.old_logs
        return self._retries.awaits_retries or old_logs.watches(self._client.connection.node_id)

    def reserves(self, size: int) -> bool:
        """Reserves memory for buffering an incomplete Produce request. Returns False if the request has to be forwarded
        as it arrives.
        """
        return size <= REQUEST_BYTES_MAX and self._driver.request_budget.admits(self, size)

    def holds_request(self) -> bool:
        """Returns whether a request still uses memory, because it is incomplete or the broker has not read it."""
        client = self._client
        return not client.closing() and (client.relay.client.kept_bytes > 0 or client.upstream.undelivered_bytes > 0)

    def forward(self, request: Request, correlation_id: int, data: memoryview, size: int) -> bool:
        """Sends a Produce request to the broker without the deleted topics, if it has any. Otherwise returns False, and
        the caller has to forward the request.

        Args:
            data: begins with the request's payload. It has the whole payload, unless `reserves` has returned False.
        """
        driver, connection = self._driver, self._client.connection
        old_logs, node_id = driver.core.gate.old_logs, connection.node_id
        now_ms = driver.now_ms()
        self._retries.expire(now_ms)
        if size > REQUEST_BYTES_MAX:
            self._count_unproven(request, f"the request has more than {REQUEST_BYTES_MAX} bytes")
            return False
        if len(data) < size:
            self._count_unproven(request, "the sidecar is buffering too many other requests")
            return False
        payload = bytes(data[:size])
        try:
            topics = produced_topics(payload)
            keys = {topic.key for topic in topics}
            deleted = old_logs.refused(node_id, keys)
            why_forwarded = self._reason_to_forward(deleted, keys, now_ms) if deleted else None
            demanded = set() if why_forwarded else self._widened(deleted, keys)
            refused = self._widened(demanded | self._retries.with_unread_refusal(keys), keys)
            if (batch := only_batch(payload, topics)) is not None and self._retries.overtakes(batch):
                refused = keys
            else:
                self._retries.record_batch(batch, now_ms, is_refused=bool(refused))
            rest, partitions = without_topics(payload, topics, refused) if refused else (payload, ())
        except CodecError:
            self._count_unproven(request, f"the request is malformed, or has more than {ELEMENTS_MAX} partitions")
            return False
        if why_forwarded and deleted - refused:
            self._count_unproven(request, why_forwarded)
        elif any(old_logs.may_be_deleted(node_id, key) for key in keys - refused):
            self._count_unproven(request, "the sidecar does not know the names or ids of all deleted topics")
        if refused:
            request = replace(request, refused=partitions)
            self._client.relay.forward_changed(RequestTemplate(request), correlation_id, frame(rest), driver.clock_s())
        if demanded:
            self._retries.record_refusal(request, demanded)
            why = (
                f"{broker_name(node_id)} is not known to have applied the deletion of their topic, and could lose them"
            )
            driver.warn(self._client.peer, f"gets NOT_LEADER_OR_FOLLOWER for records, because {why}")
        if deleted:
            driver.handle(RecordsForOldLog(connection))
        return bool(refused)

    def _reason_to_forward(self, deleted: set[TopicKey], keys: set[TopicKey], now_ms: float) -> str | None:
        """Returns why a request with the topics ``keys`` is forwarded in spite of its ``deleted`` topics, or None."""
        node_id, old_logs = self._client.connection.node_id, self._driver.core.gate.old_logs
        if old_logs.gives_up(node_id, now_ms):
            return "the broker answers clients, but the sidecar cannot probe it"
        if self._widened(deleted, keys) != deleted and old_logs.seems_healthy(node_id, now_ms):
            return "the broker does not seem to be late, and a refusal would also fail the records of other topics"
        return None

    def _widened(self, refused: set[TopicKey], keys: set[TopicKey]) -> set[TopicKey]:
        """Returns all topics of the request (``keys``) instead of ``refused``, if the client needs a whole refusal."""
        connection = self._client.connection
        return keys if refused and not retries_each_partition(connection.software, connection.client_id) else refused

    def complete(self, exchange: Exchange, payload: bytes, now_ms: float) -> bytes:
        """Returns the broker's response with an error for each partition that `forward` has taken out of the request.

        Raises:
            codec.CodecError: the response is malformed.
        """
        request = exchange.request
        self._retries.record_response(exchange, now_ms)
        return with_errors(payload, request.api_version, request.refused, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _count_unproven(self, request: Request, why: str) -> None:
        node_id = self._client.connection.node_id
        if self._driver.core.gate.old_logs.watches(node_id):
            self._driver.counters.requests[request.api_key, "unproven"] += 1
            risk = f"{broker_name(node_id)} might append to the log of a deleted topic"
            self._driver.warn(self._client.peer, f"sent a Produce request that {risk}: {why}")
