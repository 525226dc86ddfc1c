"""Keeps a client's records out of the logs of deleted topics. `OldLogs` says which topics these are at each broker.

The guard takes these topics out of a Produce request, forwards the rest, and adds NOT_LEADER_OR_FOLLOWER for their
partitions to the broker's response. A request in which no topic is left is forwarded too. The broker's empty response
then comes in the right order, and has the client's throttle time.

Unless the client's library is in `RETRIES_EACH_PARTITION`, the guard takes out all topics of such a request.

Nothing is held, because a request can mix topics, and a broker can be stuck for an hour.
"""

from collections.abc import Hashable
from dataclasses import dataclass, replace
from math import inf
from typing import TYPE_CHECKING, Final

from tidegate.codec import CodecError
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.produce_topics import (
    ELEMENTS_MAX,
    Batch,
    TopicKey,
    only_batch,
    produced_topics,
    with_errors,
    without_topics,
)
from tidegate.sidecar.core.cluster.ids import broker_name
from tidegate.sidecar.core.exchanges.events import RecordsForOldLog
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange, Request
from tidegate.sidecar.core.exchanges.libraries import RETRIES_EACH_PARTITION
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
RETRY_MS: Final = 3000
"""How long the guard waits for an idempotent producer to retry a refused batch, before it lets later batches pass."""
_BATCHES_MAX: Final = 1024


@dataclass(slots=True)
class _Refusal:
    """A request from which topics were taken out. The other fields are set when the broker has answered it."""

    request: Request
    exchange: Exchange | None = None
    answered_ms: float = inf

    def is_read(self, now_ms: float) -> bool:
        """Returns whether the producer had read this refusal when it sent a request that arrives now."""
        is_delivered = self.exchange is not None and self.exchange.state is DELIVERED
        return is_delivered and now_ms >= self.answered_ms + IN_TRANSIT_MS


class OldLogGuard:
    """Inspects the Produce requests of one client connection, except those with ``acks=0``.

    When the broker has caught up, the guard still refuses the requests that the producer had pipelined behind a refused
    request. Otherwise their records would reach the new log before the records that the producer has to retry.

    A new log accepts any sequence number, and librdkafka then reports all earlier batches as delivered. So for a
    request with one partition, as librdkafka sends them, the guard also compares the sequence numbers.
    """

    __slots__ = ("__weakref__", "_client", "_driver", "_unread", "_unretried")

    def __init__(self, driver: Driver, client: "Client") -> None:
        self._driver = driver
        self._client = client
        # For each topic, the latest refusal that `OldLogs` has demanded, until the producer has read it.
        self._unread: dict[TopicKey, _Refusal] = {}
        # The earliest refused sequence number of each `Batch.stream`, and until when the guard waits for its retry.
        self._unretried: dict[Hashable, tuple[int, float]] = {}

    @property
    def is_needed(self) -> bool:
        """Whether the next Produce request has to be passed to `forward`."""
        old_logs = self._driver.core.gate.old_logs
        return bool(self._unread or self._unretried) or old_logs.watches(self._client.connection.node_id)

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
        self._unread = {key: refusal for key, refusal in self._unread.items() if not refusal.is_read(now_ms)}
        self._unretried = {stream: each for stream, each in self._unretried.items() if now_ms < each[1]}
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
            refused = self._widened(demanded | (keys & self._unread.keys()), keys)
            if (batch := only_batch(payload, topics)) is None:
                # The awaited retries may be among the several partitions of this request.
                self._unretried.clear()
            elif self._overtakes(batch):
                refused = keys
            else:
                self._note_batch(batch, now_ms, is_refused=bool(refused))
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
            self._unread |= dict.fromkeys(demanded, _Refusal(request))
            why = (
                f"{broker_name(node_id)} is not known to have applied the deletion of their topic, and would lose them"
            )
            driver.warn(self._client.peer, f"gets NOT_LEADER_OR_FOLLOWER for records, because {why}")
        if deleted:
            driver.handle(RecordsForOldLog(connection))
        return bool(refused)

    def _overtakes(self, batch: Batch) -> bool:
        """Returns whether an earlier batch was refused, and has not been retried."""
        return batch.stream in self._unretried and batch.sequence > self._unretried[batch.stream][0]

    def _note_batch(self, batch: Batch, now_ms: float, *, is_refused: bool) -> None:
        self._unretried.pop(batch.stream, None)
        if is_refused and len(self._unretried) < _BATCHES_MAX:
            self._unretried[batch.stream] = batch.sequence, now_ms + RETRY_MS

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
        return keys if refused and self._client.connection.software not in RETRIES_EACH_PARTITION else refused

    def complete(self, exchange: Exchange, payload: bytes, now_ms: float) -> bytes:
        """Returns the broker's response with an error for each partition that `forward` has taken out of the request.

        Raises:
            codec.CodecError: the response is malformed.
        """
        request = exchange.request
        for topic in request.refused:
            if (refusal := self._unread.get(topic.key)) is not None and refusal.request is request:
                refusal.exchange, refusal.answered_ms = exchange, now_ms
        return with_errors(payload, request.api_version, request.refused, ErrorCode.NOT_LEADER_OR_FOLLOWER)

    def _count_unproven(self, request: Request, why: str) -> None:
        node_id = self._client.connection.node_id
        if self._driver.core.gate.old_logs.watches(node_id):
            self._driver.counters.requests[request.api_key, "unproven"] += 1
            risk = f"{broker_name(node_id)} might append to the log of a deleted topic"
            self._driver.warn(self._client.peer, f"sent a Produce request that {risk}: {why}")
