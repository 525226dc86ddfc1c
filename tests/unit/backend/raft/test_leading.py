"""A leader: appending, responding to Fetch, committing and resigning."""

from dataclasses import replace
from typing import Final

import pytest

from tests.unit.backend.raft import kit
from tests.unit.backend.raft.kit import Script
from tests.unit.backend.raft.leaders import answer, committed_leader, leader
from tidegate.backend.raft.batches import EpochEndOffset, SnapshotId
from tidegate.backend.raft.effects import LogRead, ReadRefused
from tidegate.backend.raft.interfaces import NotLeader
from tidegate.backend.raft.messages import BeginQuorumEpochRequest, FetchResponse, FetchSnapshotResponse
from tidegate.codec.error_codes import ErrorCode

FETCH_BYTES: Final = kit.settings().fetch_max_bytes


def test_only_a_leader_can_append() -> None:
    script = Script()
    with pytest.raises(NotLeader):
        script.propose(1)


def test_empty_append_is_rejected() -> None:
    script = leader()
    for nothing in ([], [(b"", 0)]):
        with pytest.raises(ValueError, match="at least one record"):
            script.replica.propose(nothing, 0)


def test_batches_get_consecutive_offsets() -> None:
    script = leader()
    assert script.propose(2, 1) == 3
    assert kit.appended(script.effects) == [(1, 2, 1), (3, 3, 1)]
    assert script.propose(3) == 6
    assert kit.appended(script.effects) == [(4, 6, 1)]
    assert script.replica.log_end_offset == 7


def test_record_is_committed_once_a_majority_has_it() -> None:
    script = leader(5)
    script.propose(2)
    script.acknowledge(2)
    assert script.replica.high_watermark == -1
    script.acknowledge(3, 1)
    assert script.replica.high_watermark == 1
    script.acknowledge(4, 2)
    assert script.replica.high_watermark == 2
    script.acknowledge(3)
    assert script.replica.high_watermark == 3


def test_half_of_the_voters_is_no_majority() -> None:
    script = Script(voters=4).elected(2, 3)
    script.propose(1)
    script.acknowledge(2)
    assert script.replica.high_watermark == -1
    script.acknowledge(3, 1)
    assert script.replica.high_watermark == 1


def test_observers_do_not_count_for_the_high_watermark() -> None:
    script = leader()
    for observer in (100, 101, 102):
        script.acknowledge(observer)
    assert script.replica.high_watermark == -1


def test_older_epoch_is_committed_only_with_the_current_one() -> None:
    script = Script(kit.recovered(epoch=3, log=[1, 2])).elected(2)
    script.receive(kit.fetch_request(2, 4, 2, 2, wait_ms=0))
    assert script.replica.high_watermark == -1
    script.receive(kit.fetch_request(2, 4, 3, 4, wait_ms=0))
    assert script.replica.high_watermark == 3


def test_fetch_lowers_the_acknowledged_offset() -> None:
    script = leader(5)
    script.propose(1)
    script.acknowledge(2)
    script.receive(kit.fetch_request(2, 1, 0, 0))
    assert script.replica.describe(script.now_ms).voters[1].log_end_offset == 0
    script.acknowledge(3)
    assert script.replica.high_watermark == -1
    script.acknowledge(2)
    assert script.replica.high_watermark == 2


def test_voter_that_needs_a_snapshot_acknowledges_nothing() -> None:
    script = Script(
        kit.recovered(epoch=3, log=[3], start=20, snapshot=SnapshotId(end_offset=20, epoch=2)), voters=5
    ).elected(2, 3)
    script.acknowledge(2)
    assert script.response_to(kit.fetch_request(2, 4, 0, 0), FetchResponse).snapshot_id is not None
    assert script.replica.describe(script.now_ms).voters[1].log_end_offset == -1
    script.acknowledge(3)
    assert script.replica.high_watermark == 20


def test_fetch_below_log_end_is_answered_immediately() -> None:
    script = committed_leader()
    script.propose(2)
    script.receive(kit.fetch_request(3, 1, 0, 0))
    reply = kit.reply_to(script.effects, script.handle)
    assert reply.read == LogRead(from_offset=0, end_offset=3, max_bytes=FETCH_BYTES)
    (epoch_start,) = script.replica.history.starts
    assert reply.response == FetchResponse(leader_id=1, leader_epoch=1, high_watermark=1, epoch_start=epoch_start)


def test_fetch_returns_no_more_bytes_than_requested() -> None:
    script = committed_leader()
    for max_bytes in (100, 2**31 - 1):
        script.receive(replace(kit.fetch_request(3, 1, 0, 0), max_bytes=max_bytes))
        limit = min(max_bytes, FETCH_BYTES)
        assert kit.reply_to(script.effects, script.handle).read == LogRead(from_offset=0, end_offset=1, max_bytes=limit)


def test_fetch_at_log_end_waits_for_a_record() -> None:
    script = committed_leader()
    script.receive(kit.fetch_request(2, 1, 1, 1, high_watermark=1))
    held = script.handle
    assert script.effects.replies == ()
    script.propose(1)
    assert kit.reply_to(script.effects, held).read == LogRead(from_offset=1, end_offset=2, max_bytes=FETCH_BYTES)


def test_fetch_at_log_end_waits_for_the_high_watermark() -> None:
    script = leader(5)
    script.receive(kit.fetch_request(2, 1, 1, 1))
    held = script.handle
    assert script.effects.replies == ()
    script.acknowledge(3)
    reply = kit.reply_to(script.effects, held)
    assert reply.read is None
    assert answer(script, held).high_watermark == 1


def test_fetch_without_high_watermark_waits_only_for_records() -> None:
    script = leader(5)
    script.receive(kit.fetch_request(2, 1, 1, 1, high_watermark=None))
    script.acknowledge(3)
    assert len(script.effects.replies) == 1
    script.propose(1)
    assert len(script.effects.replies) == 1


def test_fetch_delay_is_limited_by_request_and_leader() -> None:
    script = committed_leader()
    for wait_ms, held_ms in ((30, 30), (100_000, 500)):
        script.receive(kit.fetch_request(2, 1, 1, 1, high_watermark=1, wait_ms=wait_ms))
        until = script.now_ms + held_ms
        script.advance_to(until - 1)
        assert script.effects.replies == ()
        script.advance_to(until)
        assert answer(script, script.handle).high_watermark == 1


def test_observers_with_one_id_both_wait() -> None:
    script = committed_leader()
    script.receive(kit.fetch_request(100, 1, 1, 1, high_watermark=1))
    script.receive(kit.fetch_request(100, 1, 1, 1, high_watermark=1))
    assert not script.effects.replies
    script.propose(1)
    assert [reply.handle for reply in script.effects.replies] == [script.handle - 1, script.handle]


def test_consumer_fetch_acknowledges_nothing() -> None:
    script = leader()
    for _ in range(3):
        assert script.response_to(kit.fetch_request(-1, 1, 1, 1, wait_ms=0), FetchResponse).high_watermark == -1
    assert script.replica.describe(0).observers == ()


@pytest.mark.parametrize(("epoch", "error"), [(0, ErrorCode.FENCED_LEADER_EPOCH), (2, ErrorCode.UNKNOWN_LEADER_EPOCH)])
def test_fetch_of_another_epoch_is_rejected(epoch: int, error: ErrorCode) -> None:
    script = leader()
    response = script.response_to(kit.fetch_request(2, epoch, 1, 1), FetchResponse)
    assert response == FetchResponse(error_code=error, leader_id=1, leader_epoch=1)
    snapshot = SnapshotId(end_offset=1, epoch=1)
    piece = script.response_to(kit.snapshot_request(2, epoch, snapshot), FetchSnapshotResponse)
    assert piece.error_code is error
    assert script.replica.high_watermark == -1


def test_follower_rejects_fetch_and_returns_the_leader() -> None:
    script = Script(kit.recovered(epoch=3, leader=2))
    response = script.response_to(kit.fetch_request(3, 3, 0, 0), FetchResponse)
    assert response == FetchResponse(error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, leader_id=2, leader_epoch=3)


def test_diverging_log_acknowledges_nothing() -> None:
    script = Script(kit.recovered(epoch=5, log=[1, 1, 4])).elected(2)
    response = script.response_to(kit.fetch_request(2, 6, 7, 3), FetchResponse)
    assert response.diverging_epoch == EpochEndOffset(epoch=1, end_offset=2)
    response = script.response_to(kit.fetch_request(3, 6, 9, 6), FetchResponse)
    assert response.diverging_epoch == EpochEndOffset(epoch=6, end_offset=4)
    assert script.replica.high_watermark == -1


def test_leader_resigns_without_fetches_from_a_majority() -> None:
    script = leader(5)
    script.advance_to(4000)
    script.acknowledge(2)
    script.acknowledge(3)
    script.advance_to(6999)
    assert script.state == ("Leader", 1, 1)
    script.advance_to(7000)
    assert script.state == ("Resigned", 1, -1)


def test_new_leader_resigns_after_the_same_time() -> None:
    script = leader()
    script.advance_to(4499)
    assert script.state == ("Leader", 1, 1)
    script.advance_to(4500)
    assert script.state == ("Resigned", 1, -1)


def test_fetches_of_observers_do_not_prevent_resignation() -> None:
    script = leader()
    script.advance_to(4499)
    script.acknowledge(100)
    script.advance_to(4500)
    assert script.state == ("Resigned", 1, -1)


def test_every_fetch_of_a_voter_prevents_resignation() -> None:
    script = leader()
    script.advance_to(4000)
    script.receive(kit.snapshot_request(2, 1, SnapshotId(end_offset=1, epoch=1)))
    script.advance_to(6000)
    script.receive(kit.fetch_request(3, 1, 9, 1))
    script.advance_to(8999)
    assert script.state == ("Leader", 1, 1)
    script.advance_to(9000)
    assert script.state == ("Resigned", 1, -1)


def test_leader_keeps_announcing_itself_to_inactive_voters() -> None:
    script = leader()
    script.acknowledge(2)
    script.advance_to(2000)
    script.acknowledge(2)
    told = []
    while script.now_ms < 3500:
        script.advance_to_deadline()
        told += [(script.now_ms, to) for to, _ in script.requests(BeginQuorumEpochRequest)]
    assert told == [(2500, 3), (3000, 2), (3500, 3)]


def test_resignation_fails_waiting_requests() -> None:
    script = committed_leader()
    script.receive(kit.fetch_request(3, 1, 1, 1, high_watermark=1))
    held = script.handle
    script.read_index(7)
    script.resign()
    assert answer(script, held) == FetchResponse(
        error_code=ErrorCode.NOT_LEADER_OR_FOLLOWER, leader_id=-1, leader_epoch=1
    )
    assert script.reads() == (ReadRefused(handle=7, leader_id=-1, leader_epoch=1),)


def test_waiting_requests_get_the_new_leader() -> None:
    script = committed_leader()
    script.receive(kit.fetch_request(3, 1, 1, 1, high_watermark=1))
    held = script.handle
    script.receive(kit.begin_epoch_request(2, 2))
    assert script.state == ("Follower", 2, 2)
    assert (answer(script, held).leader_id, answer(script, held).leader_epoch) == (2, 2)
