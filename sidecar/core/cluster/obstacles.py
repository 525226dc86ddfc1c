"""What keeps the sidecar from finding out how far a broker is: each cause with its remedy, for log and reports."""

from collections.abc import Collection, Mapping
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId

NO_POSITION: Final = "no metadata position is reported; only Apache Kafka in KRaft mode has one"
NOT_AN_OFFSET: Final = (
    "FinalizedFeaturesEpoch of ApiVersions is 0 or above the head, so it is no metadata position; "
    "only Apache Kafka in KRaft mode has one"
)
STANDSTILL: Final = (
    "no broker's metadata position has ever moved: either FinalizedFeaturesEpoch of ApiVersions is no position on this "
    "cluster, or all brokers have stopped reading the metadata log, which their logs would say"
)
NO_EVIDENCE: Final = "no broker's metadata position has followed the head yet"
THROTTLED: Final = "probes are throttled; give the sidecar a user of its own, or raise the quota request_percentage"
SLOW: Final = "probes take longer than cluster.probe.timeout_ms; check the load of the broker, and the network"
OTHER_ADDRESS: Final = (
    "a client is connected to another address of the broker's name than the probes; that ends when it reconnects"
)
MISDIRECTED: Final = (
    "the advertised address leads to another broker or cluster; give each broker an address of its own in "
    "advertised.listeners, and in any mesh, load balancer or tunnel before it"
)
HEAD_DENIED: Final = "CLUSTER_AUTHORIZATION_FAILED"


def no_login(reason: str) -> str:
    """Returns the obstacle of a broker that does not let the sidecar in."""
    return f"the sidecar cannot log in: {reason}; correct cluster.security"


def no_head(refusals: Collection[str]) -> str:
    """Returns why there is no head, given what the brokers did with DescribeQuorum."""
    if others := sorted(set(refusals) - {HEAD_DENIED, ""}):
        return f"DescribeQuorum fails ({'; '.join(others)}); ask whoever runs the cluster to serve it to this login"
    return (
        "DescribeQuorum is refused: the sidecar's principal lacks Describe on the cluster; "
        "grant it, if the service allows that"
    )


def by_cause(obstacles: Mapping[NodeId, str], brokers: int) -> list[str]:
    """Returns each cause once, with the brokers that it concerns unless these are all."""
    concerned: dict[str, list[str]] = {}
    for node_id, cause in sorted(obstacles.items()):
        concerned.setdefault(cause, []).append(str(node_id))
    return [
        cause if len(names) == brokers else f"broker{'s' * (len(names) > 1)} {', '.join(names)}: {cause}"
        for cause, names in concerned.items()
    ]
