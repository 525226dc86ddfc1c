"""Which brokers are live, and which have a position.

Nearly every event asks for that, and hardly any changes it. So it is worked out only when it changes, and an event
costs no more on a large cluster than on a small one.
"""

from collections.abc import Mapping
from typing import final

from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker


@final
class Roster:
    """The node ids of a view, by condition. While it is the same object, no position has gone back.

    Attributes:
        live: the brokers that respond, by ascending node id.
        with_position: those whose position can be found out, live or not.
        live_without_position: in the order of the view.
    """

    __slots__ = ("live", "live_without_position", "with_position")

    def __init__(self, brokers: Mapping[NodeId, Broker]) -> None:
        self.live = tuple(sorted(node_id for node_id, broker in brokers.items() if broker.up))
        self.with_position = frozenset(node_id for node_id, broker in brokers.items() if broker.positions)
        self.live_without_position = tuple(n for n, broker in brokers.items() if broker.up and not broker.positions)


def changes_roster(before: Broker | None, broker: Broker) -> bool:
    """Returns whether a broker is new, may have restarted, or is in another condition than before."""
    return (
        before is None
        or before.incarnation != broker.incarnation
        or before.up != broker.up
        or before.positions != broker.positions
    )
