"""Whether a client may connect to a broker now, or first waits for a check of the broker's cluster id.

Otherwise a new id would close the client's connection in the middle of a call. Each attempt to open the probe
connection is such a check.
"""

import asyncio
from enum import Enum, auto
from typing import Final, final


class State(Enum):
    """What is known of the cluster behind the broker's address."""

    PENDING = auto()
    """A check is running, and clients wait briefly for the result."""
    SETTLED = auto()
    """The last check counts, and clients do not wait."""
    STALE = auto()
    """All brokers were down, so the cluster may have been formatted again. The next client begins a check."""


class Event(Enum):
    """What has happened to a check, or to the broker's port."""

    BEGUN = auto()
    ENDED = auto()
    OUTAGE = auto()
    """The port has refused a check, or accepts connections again, while no broker is live."""
    PORT_BACK = auto()
    """The port accepts connections again, and another broker is live."""


_NEXT: Final = {
    (State.PENDING, Event.ENDED): State.SETTLED,
    (State.PENDING, Event.OUTAGE): State.STALE,
    (State.SETTLED, Event.OUTAGE): State.STALE,
    (State.STALE, Event.BEGUN): State.PENDING,
    (State.STALE, Event.ENDED): State.SETTLED,
    (State.STALE, Event.PORT_BACK): State.SETTLED,
}
"""Any other event leaves the state as it is."""


@final
class Admission:
    """The state of one broker.

    Attributes:
        checked: set while no client has to wait for the end of a check.
        other_cluster: why clients are turned away, if a check has found another cluster.
    """

    def __init__(self) -> None:
        self.state = State.PENDING
        self.checked = asyncio.Event()
        self.other_cluster: str | None = None

    def handle(self, event: Event) -> None:
        """Changes the state, and releases the waiting clients at the end of a check."""
        self.state = _NEXT.get((self.state, event), self.state)
        if event is Event.BEGUN:
            self.checked.clear()
        elif event is Event.ENDED:
            self.checked.set()
