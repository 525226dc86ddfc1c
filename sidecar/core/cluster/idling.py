"""Whether the sidecar is idle, and how it makes up for that when it no longer is.

An idle sidecar probes rarely (`pace`), seldom lists the brokers, and takes its time to reconnect to one, so that a
fleet spreads these requests. It does all three at the active pace while somebody looks at its state, or while a broker
that writes have given up may catch up. It also lists the brokers and reconnects without that delay when a write, the
head or a client needs them.
"""

from typing import Final

from tidegate.sidecar.core.cluster.actions import ClusterTurn, IdleEnded
from tidegate.sidecar.core.cluster.pace import Pace

LOOK_MS: Final = 2500
"""How long a look counts. The status page looks once a second."""
FIRST_LOOK_MS: Final = 500
"""How long a first look may wait for its probes."""
NEED_MS: Final = 2000
"""How long a need for the present brokers counts."""


class Idling:
    """Keeps the reasons for not being idle that last for a while.

    Attributes:
        is_idle: listing the brokers and reconnecting to them may take longer.
    """

    def __init__(self, turn: ClusterTurn, pace: Pace) -> None:
        self.is_idle = False
        self._turn = turn
        self._can_idle = pace.can_idle
        self._looked_since_ms = self._looked_until_ms = self._needed_until_ms = float("-inf")

    @property
    def is_looked_at(self) -> bool:
        """Whether somebody has just asked for the brokers' positions or the head."""
        return self._turn.now_ms < self._looked_until_ms

    @property
    def look_is_new(self) -> bool:
        """Whether somebody has only just begun to look."""
        return self._turn.now_ms < self._looked_since_ms + FIRST_LOOK_MS

    def looked(self) -> None:
        """Somebody asks for the brokers' positions or the head."""
        if not self.is_looked_at:
            self._looked_since_ms = self._turn.now_ms
        self._looked_until_ms = self._turn.now_ms + LOOK_MS
        self.brokers_needed()

    def brokers_needed(self) -> None:
        """Something depends on which brokers are live now."""
        self._needed_until_ms = self._turn.now_ms + NEED_MS
        self.update(is_busy=True)

    def update(self, *, is_busy: bool) -> None:
        """Takes whether there is another reason for not being idle."""
        was_idle = self.is_idle
        self.is_idle = self._can_idle and not is_busy and self._turn.now_ms >= self._needed_until_ms
        if was_idle and not self.is_idle:
            self._turn.add(IdleEnded())
