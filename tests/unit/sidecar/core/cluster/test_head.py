"""Which DescribeQuorum responses confirm the head."""

from dataclasses import replace

import pytest

from tidegate.codec import decode_request, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.head import (
    LEASE_MS,
    METADATA_LOG,
    QuorumDescription,
    Verdict,
    Voter,
    advanced,
    broker_max,
    error_of,
    evaluate,
    leader_time_ms,
    lease_holds,
)
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head

NOW_MS = 50_000


def quorum(
    *, high_watermark: int = 11, epoch: int = 5, ages_ms: tuple[int | None, ...] = (100, 100), leader_id: int = 1
) -> QuorumDescription:
    """Of leader 1, whose other voters fetched so long ago; None: never."""
    voters = [Voter(replica_id=1, last_fetch_ms=-1, last_caught_up_ms=NOW_MS)]
    for replica_id, age_ms in enumerate(ages_ms, start=2):
        fetched_ms = -1 if age_ms is None else NOW_MS - age_ms
        voters.append(Voter(replica_id=replica_id, last_fetch_ms=fetched_ms, last_caught_up_ms=fetched_ms))
    return QuorumDescription(
        leader_id=leader_id, leader_epoch=epoch, high_watermark=high_watermark, voters=tuple(voters)
    )


def known(offset: int = 10, *, epoch: int = 5, sent: int = 20) -> Head:
    return Head(offset=offset, leader_epoch=epoch, probe_sent=Seq(sent))


@pytest.mark.parametrize(
    ("ages_ms", "holds"),
    [
        ((0, 0), True),
        ((LEASE_MS, None), True),
        ((LEASE_MS + 1, None), False),
        ((None, None), False),
        ((2200, 2400), False),
        ((), True),
        ((0,), True),
        ((LEASE_MS + 1,), False),
        ((0, 0, None, None), True),
        ((0, None, None, None), False),
    ],
)
def test_the_lease_needs_a_majority_with_the_leader(ages_ms: tuple[int | None, ...], holds: bool) -> None:
    assert lease_holds(quorum(ages_ms=ages_ms)) is holds


def test_only_a_voter_with_timestamps_can_hold_a_lease() -> None:
    assert not lease_holds(quorum(leader_id=9))
    timeless = Voter(replica_id=1, last_fetch_ms=-1, last_caught_up_ms=-1)
    assert not lease_holds(QuorumDescription(leader_id=1, leader_epoch=5, high_watermark=11, voters=(timeless,)))


@pytest.mark.parametrize(
    ("given", "before", "verdict"),
    [
        (quorum(), None, Verdict.CONFIRMED),
        (quorum(), known(), Verdict.CONFIRMED),
        (quorum(high_watermark=0), None, Verdict.CONFIRMED),
        (quorum(high_watermark=-1), None, Verdict.UNKNOWN),
        (quorum(high_watermark=-1, epoch=6), known(), Verdict.UNKNOWN),
        (quorum(ages_ms=(2200, 2400)), known(), Verdict.NO_LEASE),
        (quorum(epoch=4), known(), Verdict.DEPOSED),
        (quorum(epoch=4, high_watermark=99), known(), Verdict.DEPOSED),
        (quorum(epoch=6), known(), Verdict.CONFIRMED),
        (quorum(epoch=6, high_watermark=10), known(), Verdict.REGRESSED),
        (quorum(epoch=6, high_watermark=10, ages_ms=(2200, 2400)), known(), Verdict.NO_LEASE),
        (quorum(high_watermark=10), known(), Verdict.CONFIRMED),
        (quorum(high_watermark=10), known(epoch=-1), Verdict.CONFIRMED),
    ],
)
def test_verdicts(given: QuorumDescription, before: Head | None, verdict: Verdict) -> None:
    assert evaluate(before, given) is verdict


def test_the_high_watermark_is_exclusive() -> None:
    assert advanced(None, quorum(high_watermark=11), Seq(30)) == known(10, sent=30)


def test_reordered_responses_move_neither_offset_nor_time_back() -> None:
    assert advanced(known(10, sent=40), quorum(high_watermark=8), Seq(30)) == known(10, sent=40)
    assert advanced(known(10, sent=20), quorum(high_watermark=13), Seq(30)) == known(12, sent=30)


def test_a_head_does_not_take_the_time_of_the_highest_position_that_it_replaces() -> None:
    highest = Head(offset=10, leader_epoch=-1, probe_sent=Seq(40))
    assert advanced(highest, quorum(high_watermark=13), Seq(30)) == known(12, sent=30)


def broker(node_id: int, visible: int, proven: int, *, up: bool = True) -> Broker:
    return Broker(node_id=NodeId(node_id), up=up, visible=visible, probe_sent=Seq(proven))


def test_the_head_from_brokers_is_the_highest_position() -> None:
    assert broker_max([broker(1, 10, 30), broker(2, 12, 25)], None) == Head(
        offset=12, leader_epoch=-1, probe_sent=Seq(25)
    )


def test_the_head_from_brokers_needs_every_live_broker() -> None:
    assert broker_max([broker(1, 10, 30), broker(2, -1, 0)], None) is None
    assert broker_max([broker(1, 10, 30), broker(2, 99, 9, up=False)], None) == Head(
        offset=10, leader_epoch=-1, probe_sent=Seq(30)
    )


def test_without_live_brokers_there_is_no_head() -> None:
    assert broker_max([], None) is None
    assert broker_max([broker(1, 10, 30, up=False)], None) is None


def test_the_head_from_brokers_never_decreases() -> None:
    assert broker_max([broker(1, 10, 30)], known(15, sent=40)) == Head(offset=15, leader_epoch=-1, probe_sent=Seq(40))


def response(*, error_code: int = 0, **voter: int) -> dict[str, object]:
    partition = {
        "error_code": error_code,
        "leader_id": 1,
        "leader_epoch": 5,
        "high_watermark": 11,
        "current_voters": [{"replica_id": 1, **voter}],
    }
    return {"topics": [{"partitions": [partition]}]}


def test_a_decoded_response_is_read() -> None:
    read = QuorumDescription.from_response(response(last_fetch_timestamp=3, last_caught_up_timestamp=4))
    assert read is not None
    assert (read.leader_epoch, read.high_watermark) == (5, 11)
    assert read.voters == (Voter(replica_id=1, last_fetch_ms=3, last_caught_up_ms=4),)


def test_version_0_has_no_timestamps_and_so_no_lease() -> None:
    read = QuorumDescription.from_response(response())
    assert read is not None
    assert evaluate(None, read) is Verdict.NO_LEASE


def test_a_response_with_an_error_is_ignored() -> None:
    assert QuorumDescription.from_response(response(error_code=3)) is None
    assert QuorumDescription.from_response({"topics": []}) is None


@pytest.mark.parametrize(
    ("decoded", "error_code"),
    [
        (response(error_code=6) | {"error_code": 31}, 31),
        (response(error_code=6) | {"error_code": 0}, 6),
        ({"error_code": 0, "topics": []}, 0),
    ],
)
def test_the_error_of_a_response_goes_before_that_of_its_partition(decoded, error_code) -> None:
    assert error_of(decoded) == error_code


def test_times_that_a_response_lacks_are_unknown() -> None:
    (voter,) = QuorumDescription.from_response(response()).voters
    assert (voter.last_fetch_ms, voter.last_caught_up_ms, leader_time_ms(quorum(leader_id=9))) == (-1, -1, -1)


@pytest.mark.parametrize(
    ("now_ms", "fetched_ms", "holds"), [(5000, 4000, True), (5000, 3999, False), (0, 0, True), (0, -1, False)]
)
def test_a_fetch_counts_for_one_second_also_by_a_clock_that_has_just_begun(now_ms, fetched_ms, holds) -> None:
    voters = tuple(Voter(replica_id=n, last_fetch_ms=fetched_ms, last_caught_up_ms=now_ms) for n in (1, 2))
    assert lease_holds(replace(quorum(), voters=voters)) is holds


def test_epoch_0_is_that_of_a_leader_whose_successor_cannot_have_less() -> None:
    assert evaluate(known(10, epoch=0), quorum(epoch=1, high_watermark=10)) is Verdict.REGRESSED


@pytest.mark.parametrize(("sent", "is_tentative"), [(19, True), (20, False)])
def test_a_head_stays_tentative_until_one_is_confirmed_that_is_as_recent(sent, is_tentative) -> None:
    assert advanced(replace(known(sent=20), is_tentative=True), quorum(), Seq(sent)).is_tentative is is_tentative


def test_describe_quorum_asks_for_the_only_partition_of_the_metadata_log() -> None:
    sent = encode_request(ApiKey.DESCRIBE_QUORUM, 1, METADATA_LOG)
    (topic,) = decode_request(ApiKey.DESCRIBE_QUORUM, 1, sent)["topics"]
    assert (topic["topic_name"], [each["partition_index"] for each in topic["partitions"]]) == (
        "__cluster_metadata",
        [0],
    )
