"""Keeps a producer's records in order after the `OldLogGuard` has refused some of them.

When the broker has caught up, the requests that the producer had pipelined behind a refused request have to be refused
too. Otherwise their records would reach the new log before the records that the producer has to retry.

A new log accepts any sequence number, and librdkafka then reports all earlier batches as delivered. So for a request
with one partition, as librdkafka sends them, the sequence numbers are compared too.
"""

from collections.abc import Hashable
from dataclasses import dataclass
from math import inf
from typing import Final

from tidegate.codec.produce_topics import Batch, TopicKey
from tidegate.sidecar.core.exchanges.exchange import DELIVERED, Exchange, Request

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


class RetryOrder:
    """Remembers the refused records of one client connection, until the producer has had time to retry them."""

    __slots__ = ("_unread", "_unretried")

    def __init__(self) -> None:
        # For each topic, the latest refusal that `OldLogs` has demanded, until the producer has read it.
        self._unread: dict[TopicKey, _Refusal] = {}
        # The earliest refused sequence number of each `Batch.stream`, and until when the guard waits for its retry.
        self._unretried: dict[Hashable, tuple[int, float]] = {}

    @property
    def awaits_retries(self) -> bool:
        """Whether the next request might overtake refused records."""
        return bool(self._unread or self._unretried)

    def expire(self, now_ms: float) -> None:
        """Forgets the refusals that the producer has read, and the batches whose retries are overdue."""
        self._unread = {key: refusal for key, refusal in self._unread.items() if not refusal.is_read(now_ms)}
        self._unretried = {stream: each for stream, each in self._unretried.items() if now_ms < each[1]}

    def with_unread_refusal(self, keys: set[TopicKey]) -> set[TopicKey]:
        """Returns those of the topics ``keys`` whose latest refusal the producer has not read yet."""
        return keys & self._unread.keys()

    def overtakes(self, batch: Batch) -> bool:
        """Returns whether an earlier batch was refused, and has not been retried."""
        return batch.stream in self._unretried and batch.sequence > self._unretried[batch.stream][0]

    def record_batch(self, batch: Batch | None, now_ms: float, *, is_refused: bool) -> None:
        """Records a request that overtakes no refused batch. ``batch`` is None unless it is a request's only batch."""
        if batch is None:
            # The awaited retries may be among the several partitions of this request.
            self._unretried.clear()
            return
        self._unretried.pop(batch.stream, None)
        if is_refused and len(self._unretried) < _BATCHES_MAX:
            self._unretried[batch.stream] = batch.sequence, now_ms + RETRY_MS

    def record_refusal(self, request: Request, keys: set[TopicKey]) -> None:
        """Records that `OldLogs` has demanded the refusal of the topics ``keys`` in this request."""
        self._unread |= dict.fromkeys(keys, _Refusal(request))

    def record_response(self, exchange: Exchange, now_ms: float) -> None:
        """Records that the broker has answered a request from which topics were taken out."""
        request = exchange.request
        for topic in request.refused:
            if (refusal := self._unread.get(topic.key)) is not None and refusal.request is request:
                refusal.exchange, refusal.answered_ms = exchange, now_ms
