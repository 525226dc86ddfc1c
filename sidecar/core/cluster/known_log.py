"""Stores what the sidecar knows about the current metadata log. This knowledge is discarded if the log is recreated,
for example when the cluster is formatted again.
"""

from tidegate.sidecar.core.cluster.checks.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset, Seq


class KnownLog:
    """The topics and the brokers' highest metadata offsets that the sidecar has seen in the current metadata log.

    `Cluster` replaces this object when another cluster appears, or when the cluster is formatted again, which may keep
    the cluster id. So always access it through `Cluster.log`, and keep no reference to its attributes.

    Attributes:
        topics: the topics that are not new. A Metadata response is not delayed for them.
        highest_offsets: the highest metadata offset that each broker has reported, across its restarts.
        applied_offsets: the highest offset that each broker is known to have applied, across its possible restarts. A
            broker that has only paused keeps what it has applied. A restarted broker applies the log up to its own new
            registration before it serves a client.
        offset_regression: set when a broker has come back with a lower offset than before. It holds the sequence number
            of that event, and the highest offset of any broker until then. The next confirmed log head decides whether
            the log is new. If DescribeQuorum is refused, the regression alone means that the log is new.
        timed_out_at: for each broker, its `Broker.learned` when a read about that broker last timed out.
            `Broker.learned` changes when the broker's offset rises, and also when a new process reports the same
            offset.
    """

    def __init__(self) -> None:
        self.topics = KnownTopics()
        self.highest_offsets: dict[NodeId, Offset] = {}
        self.applied_offsets: dict[NodeId, Offset] = {}
        self.offset_regression: tuple[Seq, Offset] | None = None
        self.timed_out_at: dict[NodeId, Seq] = {}

    def record_position(self, node_id: NodeId, offset: Offset) -> None:
        """Records a metadata offset that a broker has reported, if it is the broker's highest offset so far."""
        self.highest_offsets[node_id] = max(offset, self.highest_offsets.get(node_id, UNKNOWN_OFFSET))

    def record_applied(self, node_id: NodeId, offset: Offset) -> None:
        """Records that a broker has applied the metadata log up to ``offset``."""
        self.applied_offsets[node_id] = max(offset, self.applied_offsets.get(node_id, UNKNOWN_OFFSET))

    def check_for_regression(self, node_id: NodeId, offset: Offset, now: Seq) -> None:
        """Checks whether a broker reports a lower metadata offset after a possible restart than before. If so, sets
        `offset_regression`, because the metadata log was possibly recreated.

        Call this with the first offset after the possible restart. In the same log, that offset cannot be lower. A
        restarted broker serves no client before it has read its own new registration, which comes after all records
        that the broker had before.
        """
        if self.offset_regression is None and UNKNOWN_OFFSET < offset < self.highest_offsets.get(
            node_id, UNKNOWN_OFFSET
        ):
            self.offset_regression = now, max(self.highest_offsets.values())

    def resolve_regression(self, head: Offset, sent: Seq) -> bool:
        """Returns whether the metadata log was recreated. Call this with the log's last committed offset (``head``)
        after a broker's metadata offset has decreased.

        The log is new if ``head``, a confirmed log head, is below an offset that a broker had before. This method
        clears `offset_regression`. But if ``head`` was requested before the regression, it decides nothing: the result
        is False, and `offset_regression` stays set. The result is also False if there was no regression.
        """
        if self.offset_regression is None:
            return False
        regressed, highest = self.offset_regression
        if sent <= regressed:
            return False
        self.offset_regression = None
        # Compare with the brokers' offsets, not with the previous log head. An idle sidecar's log head is old, so the
        # new log may already have passed it.
        return head < highest
