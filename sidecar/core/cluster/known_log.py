"""What the sidecar knows of one metadata log, and has to forget with that log."""

from tidegate.sidecar.core.cluster.checks.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq


class KnownLog:
    """Replaced when another cluster appears, or the cluster is formatted again, which may keep the cluster id.

    So read `Cluster.log` at each use, and store none of these attributes.

    Attributes:
        topics: the topics that are not new, and so delay no Metadata response.
        highest_offsets: the highest position that each broker has shown, in any of its processes.
        fall: when a broker came back with a lower position than before, and the highest position of any broker
            until then. The next confirmed head tells whether the log is a new one.
    """

    def __init__(self) -> None:
        self.topics = KnownTopics()
        self.highest_offsets: dict[NodeId, Offset] = {}
        self.fall: tuple[Seq, Offset] | None = None
