"""Drives a `Cluster` without sessions or a schedule: the test decides when a probe is sent, and to which broker."""

from tests.unit.sidecar.core.conversation import CLUSTER, address, quorum
from tidegate.sidecar.core.cluster.events import ClusterDescribed, HeadFailed, HeadReceived, PositionReceived
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.exchanges.turn import Turn


class Scripted:
    """A cluster whose brokers are listed, but have not responded yet. Methods return the `Change` of their event."""

    def __init__(self, *node_ids, **probe_settings):
        self.now_ms = 1000.0
        self.turn = Turn()
        self.cluster = Cluster(self.turn, ProbeSettings(**probe_settings))
        self.described(*node_ids)

    def __call__(self, event):
        """Reports an event; its actions are then those of `turn`."""
        self.turn.begin(self.now_ms)
        return self.cluster.handle(event)

    def broker(self, node_id):
        """What is known of a broker."""
        return self.cluster.view.brokers[node_id]

    def described(self, *node_ids, cluster_id=CLUSTER):
        """Discovery found these brokers."""
        return self(ClusterDescribed(cluster_id, -1, tuple(map(address, node_ids))))

    def shows(self, node_id, offset, *, took_ms=0, **fields):
        """A broker is probed now, whether that is due or not. Its connection took as long to open as the probe does."""
        self.cluster.position_probes.opened(node_id, took_ms)
        self.cluster.position_probes.due(self.now_ms, sent := self.turn.next_seq())
        self.now_ms += took_ms
        return self(PositionReceived(node_id, sent, offset, **fields))

    def ask_head(self, via):
        """Time passes until DescribeQuorum may be sent to this broker; returns the number of that request."""
        tracker = self.cluster.head_tracker
        tracker.want(True)
        self.now_ms = max(self.now_ms, tracker.wakeup_ms([via]))
        self.turn.begin(self.now_ms)
        tracker.probe([via])
        (request,) = self.turn.actions
        return request.sent

    def head(self, offset, *, via=1, **response):
        """The leader responds at once that the log ends here."""
        return self(HeadReceived(via, self.ask_head(via), quorum(offset, **response)))

    def head_fails(self, via, reason="CLUSTER_AUTHORIZATION_FAILED", *, refused=True, **fields):
        """DescribeQuorum through this broker fails at once."""
        return self(HeadFailed(via, self.ask_head(via), refused, reason, **fields))


def level_with_head(*node_ids, **probe_settings):
    """Returns a cluster whose brokers and head are all at offset 10."""
    script = Scripted(*node_ids, **probe_settings)
    for node_id in node_ids:
        script.shows(node_id, 10)
    script.head(10)
    return script
