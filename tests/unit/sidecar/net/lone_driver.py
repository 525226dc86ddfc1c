"""The real driver and core without the rest of the sidecar, for tests that call one part directly."""

from tests.unit.sidecar.net.fakes import FakeBrokerPool, ManualClockDriver
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net.brokers.forwarding.responses import Responses

CONFIG = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": ["127.0.0.1:9001"]}})


class LoneDriver(ManualClockDriver):
    """A driver whose probes reach no broker and never time out.

    Attributes:
        events: the events that the core has handled.
    """

    def __init__(self):
        super().__init__(core_of(CONFIG), CONFIG)
        self.broker_pool = FakeBrokerPool()
        self.responses = Responses(self)
        self.events = []

    def handle(self, event):
        self.events.append(event)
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
