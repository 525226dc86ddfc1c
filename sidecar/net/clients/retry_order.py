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
"""A request that arrives within this time after a refusal may have been sent before the producer read the refusal.

This is less than the 100 ms for which producers wait before a retry by default.
"""
RETRY_MS: Final = 3000
"""The time that an idempotent producer gets to retry a refused batch. Afterwards, its later batches are forwarded."""
_BATCHES_MAX: Final = 1024


@dataclass(slots=True)
class _Refusal:
    """A request from which topics were taken out. The other fields are set when the broker has answered it."""

    request: Request
    exchange: Exchange | None = None
    answered_ms: float = inf

    def is_read(self, now_ms: float) -> bool:
        """Returns whether a request that arrives at ``now_ms`` was sent after the producer had read this refusal."""
        is_delivered = self.exchange is not None and self.exchange.state is DELIVERED
        return is_delivered and now_ms >= self.answered_ms + IN_TRANSIT_MS


class RetryOrder:
    """Remembers the refused records of one client connection, until the producer has had time to retry them."""

    __slots__ = ("_unread", "_unretried")

    def __init__(self) -> None:
        # The latest refusal of each topic that `OldLogs` has demanded. An entry stays until the producer has read it.
        self._unread: dict[TopicKey, _Refusal] = {}
        # For each `Batch.stream`: the earliest refused sequence number, and the deadline for that batch's retry.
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
        """Records whether a Produce request was refused. Do not call this for a batch that `overtakes` a refused batch.

        ``batch`` is None if the request has several partitions, or if the producer is not idempotent.
        """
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
        """Records that the broker has answered a Produce request from which the `OldLogGuard` has removed topics."""
        request = exchange.request
        for topic in request.refused:
            if (refusal := self._unread.get(topic.key)) is not None and refusal.request is request:
                refusal.exchange, refusal.answered_ms = exchange, now_ms
