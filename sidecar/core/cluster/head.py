"""The head of the metadata log: which DescribeQuorum responses count (ARCHITECTURE.md, "The lease check").

A deposed leader keeps responding to DescribeQuorum with a high watermark below acknowledged writes. So a response
counts only if a majority of the voters has recently fetched from that leader, by the leader's own clock.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final

from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head

LEASE_MS: Final = 1000
"""Half of ``controller.quorum.fetch.timeout.ms`` (2000 by default)."""
HEDGE_MS: Final = 200
"""If a DescribeQuorum response takes longer, another broker is tried as well: a stopped controller makes every
forwarded request hang."""

METADATA_LOG: Final[Mapping[str, Any]] = {
    "topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]
}
"""The body of a DescribeQuorum request."""

REFUSALS: Final = frozenset({ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.UNSUPPORTED_VERSION})
"""How Kafka refuses DescribeQuorum."""
CONTROLLER_ERRORS: Final = frozenset(
    {
        ErrorCode.BROKER_NOT_AVAILABLE,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NETWORK_EXCEPTION,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
    }
)
"""Errors that end once a controller is active; with any other, waiting for the head does not help."""


def error_of(response: Mapping[str, Any]) -> int:
    """Returns the error code of a decoded DescribeQuorum response, or else that of its partition."""
    codes = (partition["error_code"] for topic in response["topics"] for partition in topic["partitions"])
    return int(response["error_code"] or next(codes, 0))


@dataclass(frozen=True, slots=True, kw_only=True)
class Voter:
    """A voter as the leader reports it; timestamps in ms of the leader's clock, -1 when unknown."""

    replica_id: int
    last_fetch_ms: int
    last_caught_up_ms: int


@dataclass(frozen=True, slots=True, kw_only=True)
class QuorumDescription:
    """A DescribeQuorum response about ``__cluster_metadata``.

    Attributes:
        high_watermark: exclusive; -1 while a new leader has not committed in its epoch.
    """

    leader_id: int
    leader_epoch: int
    high_watermark: int
    voters: tuple[Voter, ...]

    @classmethod
    def from_response(cls, response: Mapping[str, Any]) -> "QuorumDescription | None":
        """Reads a decoded DescribeQuorum response; returns None if it has no partition, or an error in it."""
        for topic in response["topics"]:
            for partition in topic["partitions"]:
                if partition["error_code"]:
                    return None
                return cls(
                    leader_id=partition["leader_id"],
                    leader_epoch=partition["leader_epoch"],
                    high_watermark=partition["high_watermark"],
                    voters=tuple(
                        Voter(
                            replica_id=voter["replica_id"],
                            last_fetch_ms=voter.get("last_fetch_timestamp", -1),
                            last_caught_up_ms=voter.get("last_caught_up_timestamp", -1),
                        )
                        for voter in partition["current_voters"]
                    ),
                )
        return None


class Verdict(Enum):
    """Whether a DescribeQuorum response counts, and if not, why."""

    CONFIRMED = "confirmed"
    TENTATIVE = "the leader may have been deposed while the sidecar was idle"
    UNKNOWN = "the leader has not committed a record in its epoch yet"
    NO_LEASE = "no majority of the voters has fetched from the responding leader recently, or not often enough"
    DEPOSED = "a leader of a later epoch is known"
    REGRESSED = "the metadata log was recreated: its head or its leader epoch is lower than before"


def lease_holds(response: QuorumDescription) -> bool:
    """Returns whether a majority of the voters, the leader included, fetched within `LEASE_MS` by the leader's clock.

    The leader reports its current time as its own ``LastCaughtUpTimestamp``. This refuses a leader that is cut off;
    `followers` refuses a leader whose fetches were delayed.
    """
    now_ms = leader_time_ms(response)
    since_ms = max(0, now_ms - LEASE_MS)
    return now_ms >= 0 and has_majority(
        response, [v.replica_id for v in response.voters if v.last_fetch_ms >= since_ms]
    )


def leader_time_ms(response: QuorumDescription) -> int:
    """Returns the leader's clock when it responded; -1 when unknown."""
    return next((v.last_caught_up_ms for v in response.voters if v.replica_id == response.leader_id), -1)


def has_majority(response: QuorumDescription, followers: Iterable[int]) -> bool:
    """Returns whether the leader and these followers are a majority of the voters."""
    supporters = {response.leader_id, *followers}
    return 2 * sum(voter.replica_id in supporters for voter in response.voters) > len(response.voters)


def evaluate(known: Head | None, response: QuorumDescription) -> Verdict:
    """Returns whether a response may replace the known head. A lower leader epoch is never accepted."""
    if known is not None and response.leader_epoch < known.leader_epoch:
        return Verdict.DEPOSED
    if response.high_watermark < 0:
        return Verdict.UNKNOWN
    if not lease_holds(response):
        return Verdict.NO_LEASE
    later = known is not None and 0 <= known.leader_epoch < response.leader_epoch
    if known is not None and later and response.high_watermark - 1 < known.offset:
        return Verdict.REGRESSED
    return Verdict.CONFIRMED


def advanced(known: Head | None, response: QuorumDescription, sent: Seq) -> Head:
    """Returns the head after a confirmed response. Responses may arrive out of order, so it never goes back."""
    offset = response.high_watermark - 1
    if known is None:
        return Head(offset=offset, leader_epoch=response.leader_epoch, probe_sent=sent)
    return Head(
        offset=max(offset, known.offset),
        leader_epoch=response.leader_epoch,
        # The highest position may lack what was committed when its probes were sent.
        probe_sent=max(sent, known.probe_sent) if known.leader_epoch >= 0 else sent,
        is_tentative=known.is_tentative and sent < known.probe_sent,
    )


def broker_max(brokers: Iterable[Broker], known: Head | None) -> Head | None:
    """Returns the highest position of all live brokers: a lower bound of the head where DescribeQuorum is refused.

    It holds as of the oldest of their probes. None while a live broker has not been probed, or no broker is live.
    """
    live = [broker for broker in brokers if broker.up and broker.positions]
    if not live or any(broker.visible == UNKNOWN_OFFSET for broker in live):
        return None
    offset = max(broker.visible for broker in live)
    sent = min(broker.probe_sent for broker in live)
    if known is not None:
        offset, sent = max(offset, known.offset), max(sent, known.probe_sent)
    return Head(offset=offset, leader_epoch=-1, probe_sent=sent)
