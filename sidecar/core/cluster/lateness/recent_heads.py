"""What the head was a short while ago. Unlike a `timeline`, it loses none of them: brokers are given up by it."""

from collections import deque

from tidegate.sidecar.core.cluster.actions import ClusterTurn
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset
from tidegate.sidecar.core.cluster.lateness.timeline import Mark


class RecentHeads:
    """The heads, each with the time when it was first known."""

    def __init__(self, turn: ClusterTurn) -> None:
        self._turn = turn
        self._heads: deque[Mark] = deque()

    def add(self, offset: Offset, *, keep_ms: float) -> None:
        """Takes the present head, and drops what `before` does not need to look back ``keep_ms``."""
        heads, now_ms = self._heads, self._turn.now_ms
        if not heads or offset > heads[-1].offset:
            heads.append(Mark(offset, now_ms))
        while len(heads) > 1 and heads[1].known_ms <= now_ms - keep_ms:
            heads.popleft()

    def before(self, ago_ms: float) -> Offset:
        """Returns the head that was known so long ago; -1 if none was."""
        then_ms = self._turn.now_ms - ago_ms
        return next((head.offset for head in reversed(self._heads) if head.known_ms <= then_ms), UNKNOWN_OFFSET)
