"""One turn of the core: the number and time of the event being handled, and the resulting actions."""

from tidegate.sidecar.core.cluster.ids import NEVER, Seq
from tidegate.sidecar.core.exchanges.actions import Action


class Turn:
    """Shared by all parts of the core.

    Attributes:
        seq: the sequence number of the event. These numbers, never the clock, decide what happened first.
        now_ms: the time of the event.
        actions: what the driver has to do, in order.
        wakeup_ms: when the next `Tick` is due at the latest; no probe is due earlier, unless an event needs one.
    """

    __slots__ = ("actions", "now_ms", "seq", "wakeup_ms")

    def __init__(self) -> None:
        self.seq: Seq = NEVER
        self.now_ms = float("-inf")
        self.actions: list[Action] = []
        self.wakeup_ms = float("-inf")

    def begin(self, now_ms: float) -> None:
        """Starts the turn of the next event."""
        self.next_seq()
        self.now_ms = now_ms
        self.actions = []

    def add(self, action: Action) -> None:
        """Appends an action."""
        self.actions.append(action)

    def next_seq(self) -> Seq:
        """Returns the next sequence number."""
        self.seq = Seq(self.seq + 1)
        return self.seq

    def skip_event(self) -> Seq:
        """Returns the number of an event on the fast path; uses as many numbers as a turn does."""
        self.seq += 2  # type: ignore[assignment]  # calling `Seq` would cost more than all the rest
        return self.seq - 1  # type: ignore[return-value]  # the same

    def wake_by(self, at_ms: float) -> None:
        """Makes sure that there is a `Tick` at this time or earlier; with `now_ms`, that this turn checks all waits."""
        self.wakeup_ms = min(self.wakeup_ms, at_ms)
