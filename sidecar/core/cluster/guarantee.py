"""Tells users whether the sidecar can currently guarantee up-to-date metadata, and if not, why not and what to do.

This module only reads `state.Cluster`. The log, the reports and `tidegate lag` all take their texts from here.
"""

from collections.abc import Collection, Mapping
from enum import Enum
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId, without_bootstrap_servers
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.still_log import STILL_LOG
from tidegate.sidecar.core.cluster.support import ClusterSupport

NO_POSITION: Final = (
    "no metadata offset is reported, so the sidecar cannot tell whether a broker has caught up; only Apache Kafka in "
    "KRaft mode reports one"
)
NOT_AN_OFFSET: Final = (
    "FinalizedFeaturesEpoch of ApiVersions is 0 or above the head of the metadata log, so it is not a metadata "
    "offset; only Apache Kafka in KRaft mode reports one"
)
STANDSTILL: Final = (
    "no broker's metadata offset has ever moved: either FinalizedFeaturesEpoch of ApiVersions is not a metadata "
    "offset on this cluster, or all brokers have stopped reading the metadata log; check the brokers' logs"
)
NO_OFFSET_MOVED: Final = (
    "without DescribeQuorum, the sidecar can confirm the required guarantee only after some broker's metadata offset "
    "has moved, and none has moved yet; if the cluster writes no NoOp records (metadata.max.idle.interval.ms=0), the "
    "offsets move only when somebody changes its metadata"
)
NO_EVIDENCE: Final = "no broker's metadata offset has followed the head of the metadata log yet"
THROTTLED: Final = "probes are throttled; give the sidecar a user of its own, or raise the quota request_percentage"
DELAYED_BY_QUOTA: Final = "a quota has delayed the sidecar's checks; raise request_percentage for the sidecar's user"
OTHER_ADDRESS: Final = (
    "the broker's host name has several addresses, and a client is connected to one that the sidecar does not probe; "
    "this ends when the client reconnects"
)
MISDIRECTED: Final = (
    "the advertised address leads to another broker or cluster; give each broker an address of its own in "
    "advertised.listeners, and in any mesh, load balancer or tunnel before it"
)
NO_SECOND_CONNECTION: Final = (
    "DescribeQuorum needs a second connection, which the brokers close before their first response; a connection "
    "limit is probably reached: raise max.connections.per.ip"
)
NO_LOGIN_FOR_HEAD: Final = "the sidecar cannot log in on its connection for DescribeQuorum"
HEAD_DENIED: Final = "CLUSTER_AUTHORIZATION_FAILED"
_VERDICTS: Final = {
    ClusterSupport.HEAD: (
        "Tidegate can give you the full guarantee on this cluster. When a metadata write returns, clients can use "
        "the change at every live broker. A metadata read never returns older metadata than an earlier read or "
        "write. With --level linearizable, a read also includes changes that were made without the sidecar. You do "
        "not need to change the cluster or your permissions."
    ),
    ClusterSupport.POSITIONS: (
        "Tidegate can give you only a part of the guarantee, because it cannot read the latest committed offset of "
        "the metadata log. A metadata read never returns older metadata than an earlier read. When a metadata write "
        "returns, clients can use the change, but only if the sidecar can read that change back from the brokers, as "
        "it can for a topic or an ACL. With --level linearizable, a read may miss recent changes. For the full "
        "guarantee, fix the cause below."
    ),
    ClusterSupport.NOTHING: (
        "the brokers report no usable metadata offsets, so a metadata read may return stale metadata, as it may "
        "without a sidecar. When a metadata write returns, clients can use the change, but only if the sidecar can "
        "read that change back from the brokers, as it can for a topic or an ACL. For the full guarantee, fix the "
        "cause below. If you cannot, make your clients retry reads that miss a change."
    ),
    ClusterSupport.UNKNOWN: (
        "it is not known yet which guarantee Tidegate can give you on this cluster. Fix any cause below, and run "
        "`tidegate lag` again."
    ),
}


class Guarantee(Enum):
    """How much of its consistency guarantee the sidecar can give now. The metric `tidegate_guarantee` exports the
    value.
    """

    FULL = 1.0
    DEGRADED = 0.5
    NONE = 0.0


def guarantee_of(cluster: Cluster) -> tuple[Guarantee, list[str]]:
    """Returns the current level of the guarantee, and the reasons if the level is not `FULL`."""
    live, tracker = without_bootstrap_servers(cluster.live), cluster.head_tracker
    if not live:
        return Guarantee.NONE, ["no broker is reachable"]
    reasons = _by_cause({n: cause for n in live if (cause := obstacle_of(cluster, n))}, len(live))
    if cluster.support is ClusterSupport.NOTHING:
        return Guarantee.NONE, reasons
    if cluster.support is ClusterSupport.POSITIONS and tracker.refusals:
        reasons.append(no_head(tracker.refusals.values()))
    elif tracker.problem:
        reasons.append(f"the head of the metadata log is not confirmed: {tracker.problem}")
    elif cluster.view.head is None:
        reasons.append("the head of the metadata log is not confirmed: no response to DescribeQuorum yet")
    elif cluster.support is not ClusterSupport.HEAD:
        reasons.append(NO_EVIDENCE)
    return (Guarantee.DEGRADED if reasons else Guarantee.FULL), reasons


def doubt_about_degraded(cluster: Cluster) -> str | None:
    """Returns a warning if the sidecar cannot yet confirm even its weaker guarantee, `Guarantee.DEGRADED`. Otherwise
    returns None.

    The warning is returned while the sidecar has only the brokers' metadata offsets, and none of them has changed yet.

    A user's requirement of `degraded` fails until an offset changes. If DescribeQuorum is refused, only a change shows
    that the brokers report real offsets and not a constant. `guarantee_of` trusts the offsets until they have stood
    still for a while, but a requirement needs evidence.
    """
    validator = cluster.validator
    has_only_offsets = cluster.support is ClusterSupport.POSITIONS
    is_distrusted = validator.stands_still and cluster.head_is_refused
    return NO_OFFSET_MOVED if (has_only_offsets or is_distrusted) and not validator.has_moved else None


def obstacle_of(cluster: Cluster, node_id: NodeId) -> str | None:
    """Returns a message that explains why the sidecar cannot confirm that a live broker is up to date.

    Reads may then be forwarded to the broker without confirmation. Returns None if there is no such problem, or if the
    broker is down.
    """
    broker, obstacles = cluster.view.brokers.get(node_id), cluster.obstacles
    if broker is None or not broker.up:
        return None
    if node_id in obstacles.refused_logins:
        return f"the sidecar cannot log in: {obstacles.refused_logins[node_id]}"
    if node_id in obstacles.misdirected:
        return MISDIRECTED
    if not broker.positions:
        return NOT_AN_OFFSET if node_id in obstacles.false_positions else NO_POSITION
    if cluster.validator.stands_still:
        return STANDSTILL
    if broker.throttled:
        return THROTTLED
    if cluster.still_log.should_report(broker):
        return STILL_LOG
    return OTHER_ADDRESS if obstacles.recently_used_unprobed_address(node_id) else None


def is_impaired(cluster: Cluster) -> bool:
    """Returns whether a fault prevents the sidecar from getting the brokers' metadata offsets or a DescribeQuorum
    response.

    Examples are a rejected login, and offsets that are implausible. It is not a fault if the cluster does not have
    these features, or if the principal lacks the permission for DescribeQuorum.
    """
    obstacles = cluster.obstacles
    if cluster.has_no_offsets:
        has_obstacle = obstacles.refused_logins or obstacles.false_positions or obstacles.misdirected
        return bool(has_obstacle) or cluster.validator.stands_still
    return bool(cluster.head_tracker.faulty) and cluster.head_is_refused


def verdict_lines(support: ClusterSupport, weaknesses: Collection[str]) -> list[str]:
    """Returns lines of text that tell the user which guarantee a sidecar can give with the user's Kafka credentials.
    The lines also say how to get a stronger guarantee.
    """
    verdict = _VERDICTS[support]
    if support is ClusterSupport.HEAD and weaknesses:
        verdict = (
            "this cluster supports Tidegate's full guarantee, but some metadata reads may be stale until you fix the "
            "cause below."
        )
    elif support is ClusterSupport.POSITIONS and NO_SECOND_CONNECTION in weaknesses:
        verdict = (
            "it is not known which guarantee Tidegate can give you, because the brokers accept too few connections "
            "from this address. Fix the cause below, and run `tidegate lag` again."
        )
    return [f"Verdict: {verdict}", *(f"Cause: {weakness}." for weakness in weaknesses)]


def no_head(refusals: Collection[str]) -> str:
    """Returns a message that says why DescribeQuorum fails at the brokers, and what the user can do. ``refusals`` has
    the reasons for the failures.

    A reason is usually the name of the error that a broker has returned. It can also be the sidecar's own description,
    such as `NO_SECOND_CONNECTION` if the broker has closed the connection before its first response.
    """
    if logins := sorted(reason for reason in refusals if reason.startswith(NO_LOGIN_FOR_HEAD)):
        return logins[0]
    if others := sorted(set(refusals) - {HEAD_DENIED, NO_SECOND_CONNECTION, ""}):
        return f"DescribeQuorum fails ({'; '.join(others)}); ask whoever runs the cluster to serve it to this login"
    if NO_SECOND_CONNECTION in refusals and HEAD_DENIED not in refusals:
        return NO_SECOND_CONNECTION
    return (
        "DescribeQuorum is refused: the sidecar's principal lacks Describe on the cluster; "
        "grant it, if the service allows that"
    )


def _by_cause(obstacles: Mapping[NodeId, str], brokers: int) -> list[str]:
    """Returns one message for each distinct problem. A message lists the affected brokers, unless all brokers are
    affected.
    """
    concerned: dict[str, list[str]] = {}
    for node_id, cause in sorted(obstacles.items()):
        concerned.setdefault(cause, []).append(str(node_id))
    return [
        cause if len(names) == brokers else f"broker{'s' * (len(names) > 1)} {', '.join(names)}: {cause}"
        for cause, names in concerned.items()
    ]
