"""Says what the sidecar knows about a write at one broker when its program has ended, and what that means for the exit
code. A broker has a `Doubt` unless the write is confirmed there, by the same rules as for the write barrier.
"""

from enum import IntEnum
from typing import Final

from tidegate.sidecar.core.cluster.ids import is_bootstrap
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.writes.write import Write


class Doubt(IntEnum):
    """The reason why a write is not confirmed at a broker. For several writes, the highest value counts.

    The values in `EXCUSES` cause only a warning. Any higher value makes `run -- COMMAND` fail.
    """

    NONE = 0
    STILL_LOG = 1
    UNPROVABLE = 2
    UNANSWERED = 3
    NEVER_REACHED = 4
    STOPPED = 5
    UNCHECKED = 6
    """The broker reports no metadata offset, and the sidecar has no checks for the write."""
    DENIED = 7
    """The broker reports no metadata offset, and refuses a check because the sidecar's login lacks a permission."""
    NEEDS_HEAD = 8
    """Only the log head could confirm the write, and the cluster refuses DescribeQuorum."""
    LATE = 9
    """The write may still be confirmed. This is the only doubt that is worth a wait."""


EXCUSES: Final = {
    Doubt.STILL_LOG: "because the metadata log stands still, and only a later record would confirm them",
    Doubt.UNPROVABLE: "because no login can confirm them on this cluster; all that can be read back is visible there",
    Doubt.UNANSWERED: "because a request got no response, and the cluster hides the log head or the brokers' offsets",
    Doubt.NEVER_REACHED: "which this sidecar has never reached",
    Doubt.STOPPED: "because every broker refuses connections, as if the cluster had been stopped",
}
"""The only doubts with which `run -- COMMAND` still succeeds. Each has the end of the sentence that warns of it."""


def listed_brokers(cluster: Cluster) -> list[Broker]:
    """Returns the brokers that the latest list of unfenced brokers includes, whether or not they respond."""
    unlisted = cluster.members.unlisted
    return [
        each for node_id, each in cluster.view.brokers.items() if not (node_id in unlisted or is_bootstrap(node_id))
    ]


def is_usable(broker: Broker, cluster: Cluster) -> bool:
    """Returns whether the broker responds, and has not refused the sidecar's login."""
    return broker.up and broker.node_id not in cluster.obstacles.refused_logins


def hides_offsets(cluster: Cluster) -> bool:
    """Returns whether some usable broker reports no metadata offset."""
    return any(is_usable(broker, cluster) and not broker.positions for broker in listed_brokers(cluster))


def doubt_without_checks(write: Write, broker: Broker, cluster: Cluster) -> Doubt:
    """Returns the doubt about a write for which the sidecar sends no more checks."""
    if cluster.has_position(broker) and not write.still_awaited([broker]):
        return Doubt.NONE if write.is_proven_at(broker) else Doubt.STILL_LOG
    if not is_usable(broker, cluster):
        return Doubt.LATE
    if not broker.positions:
        return Doubt.UNCHECKED
    return Doubt.NEEDS_HEAD if write.bound.head_promised and cluster.head_is_denied else Doubt.LATE
