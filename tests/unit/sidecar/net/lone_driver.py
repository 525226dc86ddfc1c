"""The real driver and core, for tests of one part that give the core's orders themselves, and compare what it reports.

In a whole sidecar, the core would order probes of its own, and their events would mix with those under test.
"""

from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.core.cluster.actions import Probe, ProbeHead
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed, PortAccepts
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net.brokers.forwarding.responses import Responses
from tidegate.sidecar.net.driver import Driver

CONFIG = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": ["127.0.0.1:9001"]}})


class LoneDriver(Driver):
    """A driver that executes no action and sets no timer. Its clock stands still at `clock_ms`.

    Attributes:
        events: the events that the core has handled, except those in `ports`.
        ports: the events `PortAccepts`, which precede the result of a first connection.
        probes, heads: by node id, the `sent` of the latest `Probe` and `ProbeHead` that the core has ordered.
    """

    def __init__(self):
        super().__init__(core_of(CONFIG), CONFIG)
        self.clock_ms = 1000.0
        self.clock_s = lambda: self.clock_ms / 1000
        self.responses = Responses(self)
        self.events = []
        self.ports = []
        self.probes = {}
        self.heads = {}

    def handle(self, event):
        (self.ports if isinstance(event, PortAccepts) else self.events).append(event)
        super().handle(event)

    def report(self, event):
        """Passes an event of the test to the core, without adding it to `events`."""
        super().handle(event)

    def discover(self, *node_ids):
        """Reports that the cluster has exactly these brokers."""
        self.report(ClusterDescribed("fake", 1, tuple(Address(n, "127.0.0.1", 9000 + n) for n in node_ids)))

    def taken(self):
        """Returns the events since the last call."""
        events = self.events
        self.events = []
        return events

    def _execute(self, action):
        match action:
            case Probe(node_id, sent):
                self.probes[node_id] = sent
            case ProbeHead(node_id, sent):
                self.heads[node_id] = sent

    def _set_timer(self): ...
