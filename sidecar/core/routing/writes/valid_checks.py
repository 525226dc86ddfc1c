"""Decides at which brokers the checks of a write count. A check counts only if no older object can pass it.

At the other brokers, only metadata offsets confirm the write. ARCHITECTURE.md has the argument, under "Why a confirmed
write is applied".
"""

from collections.abc import Callable, Iterator
from itertools import chain, islice

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.writes.lifecycle import WRITES_MAX, Lifecycle
from tidegate.sidecar.core.routing.writes.sent_writes import SentWrites
from tidegate.sidecar.core.routing.writes.write import Write


class ValidChecks:
    """Applies the rule of `cluster.checks.older_objects` to held and pending writes.

    Args:
        held: returns the held writes.
    """

    def __init__(self, sent: SentWrites, lifecycle: Lifecycle, held: Callable[[], Iterator[Write]]) -> None:
        self._sent = sent
        self._lifecycle = lifecycle
        self._held = held

    def at(self, write: Write, brokers: list[Broker]) -> list[Broker]:
        """Returns those of ``brokers`` at which the write's checks count. The checks must have been built."""
        reader = write.checks
        assert reader is not None, "only a write with checks is checked"
        if write.head is None:
            # The cluster refuses DescribeQuorum. No records can be counted, so the checks are all that the sidecar has.
            return brokers
        if not reader.checks:
            return []
        brokers = self._sent.without_older_object(brokers, reader, write.sent, write.head)
        if reader.api_key == ApiKey.CREATE_TOPICS and len(reader.records) < len(write.names):
            return self._with_earlier_writes(write, brokers)
        return brokers

    def _with_earlier_writes(self, write: Write, brokers: list[Broker]) -> list[Broker]:
        """Returns those of ``brokers`` that have this sidecar's other writes to the topics of ``write``.

        Call this if some of the topics existed already. Many applications create their topics at every start, so such a
        topic counts as old unless this sidecar knows better.
        """
        held = list(islice(self._held(), WRITES_MAX))
        if len(held) == WRITES_MAX or self._sent.has_unanswered(write.names):
            return []
        others = [
            other
            for other in chain(held, self._lifecycle.pending)
            if other is not write and not other.topics_existed and other.names.overlaps(write.names)
        ]
        # The names of the expired writes are not stored.
        if self._lifecycle.expired is not None:
            others.append(self._lifecycle.expired)
        others = [other for other in others if other.changes_partitions]
        return [broker for broker in brokers if all(other.is_proven_at(broker) for other in others)]
