"""A sidecar in a known state, and the values of its metrics."""

from prometheus_client.parser import text_string_to_metric_families

from tidegate.sidecar.core.cluster.actions import Probe, ProbeHead
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed, HeadReceived, PositionReceived, ProbeOpened
from tidegate.sidecar.core.cluster.head import QuorumDescription, Voter
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sidecar import Sidecar
from tidegate.sidecar.net.admin import reports
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.metrics import SidecarCollector

NODE = NodeId(1)


def known_sidecar() -> Sidecar:
    """Returns a core with one broker at offset 40 and the head at 41, at the time 1000 ms."""
    core = Sidecar(GateSettings())
    core.handle(ClusterDescribed("c", 1, (Address(NODE, "127.0.0.1", 9092),)), 0)
    (probe,) = [a for a in core.handle(ProbeOpened(NODE), 500) if isinstance(a, Probe)]
    actions = core.handle(PositionReceived(NODE, probe.sent, 40), 1000)
    (request,) = [a for a in actions if isinstance(a, ProbeHead)]
    voter = Voter(replica_id=9, last_fetch_ms=5, last_caught_up_ms=5)
    response = QuorumDescription(leader_id=9, leader_epoch=3, high_watermark=42, voters=(voter,))
    core.handle(HeadReceived(NODE, request.sent, response), 1000)
    return core


def text_of(core: Sidecar, counters: Counters, now_ms: float = 1500) -> str:
    readiness = reports.readiness(core.cluster, fault=None, unbound=[], without_port=[], draining=False)
    facts = reports.Facts(
        readiness=readiness, held={"default": 13}, without_port=0, identities=11, certificates={"own.pem": 14.0}
    )
    return SidecarCollector(core, counters, now_ms, facts).text().decode()


def samples(text: str) -> dict[tuple[str, frozenset[tuple[str, str]]], float]:
    found: dict[tuple[str, frozenset[tuple[str, str]]], float] = {}
    for family in text_string_to_metric_families(text):
        for sample in family.samples:
            at = sample.name, frozenset(sample.labels.items())
            assert at not in found, f"{at} is there twice"
            found[at] = sample.value
    return found


def value(text: str, name: str, **labels: str) -> float:
    return samples(text)[f"tidegate_{name}", frozenset(labels.items())]
