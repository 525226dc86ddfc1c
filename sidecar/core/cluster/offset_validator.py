"""Whether what brokers report as their positions are offsets in the metadata log.

A position is FinalizedFeaturesEpoch in an ApiVersions response. That it follows the log is observed of Apache Kafka,
and promised by no KIP. With a constant every read would wait until it times out; with a number above the head none
would wait at all. Once a position has moved, brokers that stand still are behind, however long that lasts.

Knows neither reads nor sessions.
"""

from dataclasses import dataclass
from typing import Final

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset, Seq

TRIAL_MS: Final = 2000
"""How long positions without any evidence are waited for: four idle records, and less than a read may wait."""
PROBES_MIN: Final = 3
"""How many probes that takes at least, in case the sidecar itself was suspended."""
STANDSTILL_MS: Final = 30_000
"""The same where a position was level with the head, or nothing says that it should have moved."""
HEADS_MIN: Final = 5
"""How often the head must have moved away from a position that was level with it."""


@dataclass(slots=True)
class _Epochs:
    """What one broker has reported since its epoch last went back.

    Attributes:
        sample, sampled: an epoch, and when it was known: the head of a later probe cannot be lower.
        is_above: that head was lower; None until there is one.
        first_head: the head that showed that it is not.
    """

    latest: Offset
    sample: Offset
    sampled: Seq
    has_moved: bool = False
    is_above: bool | None = None
    first_head: Offset = UNKNOWN_OFFSET

    @property
    def was_level(self) -> bool:
        return self.is_above is False and self.latest >= self.first_head


class OffsetValidator:
    """Compares the epochs of all brokers with their earlier ones, and with the head.

    Attributes:
        stands_still: no position has ever moved, although it is time.
    """

    def __init__(self) -> None:
        self.stands_still = False
        self._brokers: dict[NodeId, _Epochs] = {}
        self._head: Offset = UNKNOWN_OFFSET
        self._heads = 0
        self._probes = 0
        self._limit_ms: int | None = None
        self._since_ms = 0.0

    @property
    def has_moved(self) -> bool:
        """Whether a position has moved."""
        return any(epochs.has_moved and not epochs.is_above for epochs in self._brokers.values())

    @property
    def follows_head(self) -> bool:
        """Whether a position was level with the head, or has moved below it."""
        return any(e.was_level or (e.has_moved and e.is_above is False) for e in self._brokers.values())

    @property
    def awaits_head(self) -> bool:
        """Whether an epoch has not been compared with a head yet."""
        return any(epochs.is_above is None for epochs in self._brokers.values())

    def is_above_head(self, node_id: NodeId) -> bool:
        """Returns whether this broker reports more than was committed."""
        return node_id in self._brokers and bool(self._brokers[node_id].is_above)

    def epoch_received(self, node_id: NodeId, epoch: Offset, now: Seq, *, is_promised: bool) -> None:
        """Takes the result of a probe.

        Args:
            is_promised: the broker implements KIP-1243, so its positions need no trial.
        """
        known = self._brokers.get(node_id)
        if known is None or epoch < known.latest:
            # Another log, or other software.
            known = self._brokers[node_id] = _Epochs(epoch, epoch, now)
        known.has_moved |= is_promised or epoch > known.latest
        known.latest = epoch

    def head_confirmed(self, head: Offset, sent: Seq, now: Seq) -> None:
        """Takes a head whose probe was sent at ``sent``."""
        self._heads += head > self._head
        self._head = head
        for epochs in self._brokers.values():
            if epochs.is_above is False:
                continue
            # A constant epoch ends up below the head, so it counts only once it has moved.
            if epochs.sample <= head and (epochs.has_moved or not epochs.is_above):
                epochs.is_above, epochs.first_head = False, head
                self.stands_still &= not epochs.was_level
            elif sent > epochs.sampled:
                epochs.is_above, epochs.sample, epochs.sampled = True, epochs.latest, now

    def forget(self, node_id: NodeId) -> None:
        """Removes a broker."""
        self._brokers.pop(node_id, None)
        if not self._brokers:
            self._head, self._limit_ms, self.stands_still = UNKNOWN_OFFSET, None, False

    def check_standstill(self, now_ms: float, *, has_head: bool, is_awaited: bool) -> None:
        """Updates `stands_still` after a probe.

        Args:
            has_head: False if DescribeQuorum is refused.
            is_awaited: something waits for a position.
        """
        if self.has_moved:
            self._limit_ms, self.stands_still = None, False
            return
        limit_ms = self._patience_ms(has_head=has_head, is_awaited=is_awaited)
        if limit_ms != self._limit_ms:
            self._limit_ms, self._since_ms, self._probes, self._heads = limit_ms, now_ms, 0, 0
        self._probes += 1
        if limit_ms is not None and now_ms - self._since_ms >= limit_ms and self._probes >= PROBES_MIN:
            self.stands_still |= not self.follows_head or self._heads >= HEADS_MIN

    def _patience_ms(self, *, has_head: bool, is_awaited: bool) -> int | None:
        """Returns how soon a position has to move; None if none has a reason to."""
        if not has_head:
            return TRIAL_MS if is_awaited else STANDSTILL_MS
        if any(epochs.latest >= self._head for epochs in self._brokers.values() if not epochs.is_above):
            return None
        return STANDSTILL_MS if self.follows_head else TRIAL_MS
