"""A follower: fetching, truncation, and changes of the leader."""

import pytest

from tests.unit.backend.raft import kit
from tests.unit.backend.raft.followers import SNAPSHOT, follower
from tests.unit.backend.raft.kit import Script
from tidegate.backend.raft.batches import LogBatch
from tidegate.backend.raft.effects import Append, LeaderAndEpoch, Truncate
from tidegate.backend.raft.messages import BeginQuorumEpochResponse, FetchRequest, FetchResponse, VoteResponse
from tidegate.backend.raft.node import TruncationBelowHighWatermark
from tidegate.codec.error_codes import ErrorCode


def test_restarted_follower_fetches_from_its_log_end() -> None:
    script = follower(1, 3)
    assert script.state == ("Follower", 3, 2)
    assert script.effects.leader == LeaderAndEpoch(leader_id=2, leader_epoch=3)
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 3, 2, 3))]
    assert script.effects.high_watermark is None


def test_follower_appends_batches_and_fetches_again() -> None:
    script = follower()
    batches = kit.log_batch(0, 1, 2), kit.log_batch(2, 3), kit.log_batch(3, 3)
    script.respond(script.last_request(2), kit.fetch_response(2, 3, *batches, high_watermark=2))
    assert script.persisted() == (Append(batches),)
    assert script.effects.high_watermark == 2
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 3, 4, 3, high_watermark=2))]


def test_follower_high_watermark_is_at_most_log_end() -> None:
    script = follower()
    script.respond(script.last_request(2), kit.fetch_response(2, 3, kit.log_batch(0, 1), high_watermark=9))
    assert script.effects.high_watermark == 1


def test_high_watermark_never_decreases() -> None:
    script = follower()
    script.respond(script.last_request(2), kit.fetch_response(2, 3, kit.log_batch(0, 1, 3), high_watermark=3))
    for lower in (2, -1):
        script.respond(script.last_request(2), kit.fetch_response(2, 3, high_watermark=lower))
        assert script.effects.high_watermark is None
    assert script.replica.high_watermark == 3


@pytest.mark.parametrize(
    "batches",
    [
        (kit.log_batch(1, 3),),
        (kit.log_batch(3, 3),),
        (kit.log_batch(2, 2),),
        (kit.log_batch(2, 4),),
        (kit.log_batch(2, 3), kit.log_batch(4, 3)),
        (LogBatch(base_offset=2, last_offset=1, leader_epoch=3, encoded=b""),),
    ],
    ids=["overlap", "gap", "older epoch", "later epoch", "gap between", "nothing"],
)
def test_follower_ignores_batches_that_do_not_fit(batches: tuple[LogBatch, ...]) -> None:
    script = follower(1, 3)
    script.respond(script.last_request(2), kit.fetch_response(2, 3, *batches, high_watermark=2))
    assert script.effects == kit.NO_EFFECTS
    assert script.response_to(kit.vote_request(3, 3, last_epoch=3, end=2, pre_vote=True), VoteResponse).vote_granted
    script.advance_to(20)
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 3, 2, 3))]


def test_failed_fetch_is_retried_after_a_backoff() -> None:
    script = follower()
    script.fail(script.last_request(2))
    assert script.effects.requests == ()
    script.advance_to(19)
    assert script.effects.requests == ()
    script.advance_to(20)
    assert [to for to, _ in script.requests(FetchRequest)] == [2]


def test_late_fetch_response_is_ignored() -> None:
    script = Script(kit.recovered(epoch=3, leader=2), request_timeout_ms=400)
    lost = script.last_request(2)
    script.advance_to(399)
    assert script.effects.requests == ()
    # The request has timed out, but another input comes before the tick.
    script.now_ms = 400
    script.receive(kit.vote_request(3, 3, pre_vote=True))
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 3, 0, 0))]
    script.respond(lost, kit.fetch_response(2, 3, kit.log_batch(0, 3)))
    assert script.effects == kit.NO_EFFECTS


def test_fetch_timeout_restarts_with_each_response() -> None:
    script = follower()
    script.advance_to(1900)
    script.respond(script.last_request(2), kit.fetch_response(2, 3))
    script.advance_to(3899)
    assert script.state == ("Follower", 3, 2)
    script.advance_to(3900)
    assert script.state == ("Prospective", 3, 2)


@pytest.mark.parametrize(
    "answer",
    [
        kit.fetch_response(2, 3, error=ErrorCode.NOT_LEADER_OR_FOLLOWER),
        kit.fetch_response(2, 2, error=ErrorCode.UNKNOWN_LEADER_EPOCH),
    ],
)
def test_error_response_does_not_reset_the_fetch_timeout(answer: FetchResponse | VoteResponse) -> None:
    script = follower()
    script.advance_to(1900)
    script.respond(script.last_request(2), answer)
    script.advance_to(2000)
    assert script.state == ("Prospective", 3, 2)


def test_response_with_a_newer_leader_is_followed() -> None:
    script = follower()
    script.respond(script.last_request(2), kit.fetch_response(3, 5, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Follower", 5, 3)
    assert [to for to, _ in script.requests(FetchRequest)] == [3]


def test_response_to_an_earlier_state_is_ignored() -> None:
    script = follower()
    early = script.last_request(2)
    script.receive(kit.begin_epoch_request(3, 4))
    assert script.state == ("Follower", 4, 3)
    script.respond(early, kit.fetch_response(2, 3, kit.log_batch(0, 1), high_watermark=1))
    assert script.effects == kit.NO_EFFECTS
    assert script.replica.log_end_offset == 0


def test_diverging_log_is_truncated_and_fetched_again() -> None:
    script = follower(1, 1, 2, 2)
    script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 5)))
    assert script.persisted() == (Truncate(2),)
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 3, 2, 1))]


def test_truncation_within_an_epoch_uses_the_leaders_end() -> None:
    script = follower(1, 1, 1, 1)
    script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 3)))
    assert script.persisted() == (Truncate(3),)


def test_all_uncommitted_records_can_be_truncated() -> None:
    script = follower()
    script.respond(
        script.last_request(2), kit.fetch_response(2, 3, kit.log_batch(0, 1), kit.log_batch(1, 2), high_watermark=1)
    )
    script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 1)))
    assert script.persisted() == (Truncate(1),)


def test_committed_records_are_never_truncated() -> None:
    script = follower()
    script.respond(
        script.last_request(2), kit.fetch_response(2, 3, kit.log_batch(0, 1), kit.log_batch(1, 2), high_watermark=2)
    )
    with pytest.raises(TruncationBelowHighWatermark, match="truncation to 1 would delete committed records below 2"):
        script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 1)))


def test_records_of_a_snapshot_are_never_truncated() -> None:
    script = follower(2, snapshot=SNAPSHOT, start=20)
    with pytest.raises(TruncationBelowHighWatermark):
        script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 4)))


def test_truncation_without_effect_counts_as_failure() -> None:
    script = follower(1, 1)
    script.respond(script.last_request(2), kit.fetch_response(2, 3, diverging=(1, 9)))
    assert script.effects == kit.NO_EFFECTS


def test_new_leader_is_followed() -> None:
    script = Script(kit.recovered(epoch=3))
    assert script.response_to(kit.begin_epoch_request(2, 4), BeginQuorumEpochResponse) == kit.begin_epoch_response(2, 4)
    assert script.state == ("Follower", 4, 2)
    assert script.requests(FetchRequest) == [(2, kit.fetch_request(1, 4, 0, 0))]


def test_current_leader_is_acknowledged() -> None:
    script = follower()
    assert script.response_to(kit.begin_epoch_request(2, 3), BeginQuorumEpochResponse) == kit.begin_epoch_response(2, 3)
    assert script.persisted() == ()
    assert script.effects.requests == ()


def test_leader_of_an_older_epoch_is_rejected() -> None:
    script = follower()
    answer = script.response_to(kit.begin_epoch_request(3, 2), BeginQuorumEpochResponse)
    assert answer == kit.begin_epoch_response(2, 3, ErrorCode.FENCED_LEADER_EPOCH)


@pytest.mark.parametrize(
    ("leader", "epoch", "error"),
    [
        (3, 3, ErrorCode.INVALID_REQUEST),
        (1, 4, ErrorCode.INVALID_REQUEST),
        (100, 4, ErrorCode.INCONSISTENT_VOTER_SET),
    ],
    ids=["a second leader in the epoch", "this node", "not a voter"],
)
def test_invalid_leader_is_rejected(leader: int, epoch: int, error: ErrorCode) -> None:
    script = follower()
    assert script.response_to(kit.begin_epoch_request(leader, epoch), BeginQuorumEpochResponse).error_code is error
    assert script.replica.leader_id != leader


def test_resigned_leader_rejects_another_in_its_epoch() -> None:
    script = Script(kit.recovered(epoch=3, leader=1))
    assert (
        script.response_to(kit.begin_epoch_request(2, 3), BeginQuorumEpochResponse).error_code
        is ErrorCode.INVALID_REQUEST
    )
    assert script.state == ("Resigned", 3, -1)


def test_prospective_voter_returns_to_an_active_leader() -> None:
    script = follower()
    script.advance_to(2000)
    assert script.state == ("Prospective", 3, 2)
    assert script.response_to(kit.begin_epoch_request(2, 3), BeginQuorumEpochResponse) == kit.begin_epoch_response(2, 3)
    assert script.state == ("Follower", 3, 2)


def test_candidate_follows_the_leader_of_its_epoch() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 3))
    assert script.state == ("Candidate", 4, -1)
    script.receive(kit.begin_epoch_request(3, 4))
    assert script.state == ("Follower", 4, 3)


def test_observer_asks_the_voters_for_the_leader() -> None:
    script = Script(node_id=100, jitter=0.0)
    assert script.requests(FetchRequest) == [(1, kit.fetch_request(100, 0, 0, 0, wait_ms=0))]
    script.fail(script.last_request(1))
    script.advance_to(20)
    assert [to for to, _ in script.requests(FetchRequest)] == [2]
    script.respond(script.last_request(2), kit.fetch_response(-1, 0, error=ErrorCode.NOT_LEADER_OR_FOLLOWER))
    script.advance_to(40)
    assert [to for to, _ in script.requests(FetchRequest)] == [3]
    script.respond(script.last_request(3), kit.fetch_response(1, 4, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Follower", 4, 1)
    assert script.requests(FetchRequest) == [(1, kit.fetch_request(100, 4, 0, 0))]


def test_observer_looks_for_a_leader_after_fetch_timeout() -> None:
    script = follower(node_id=100)
    script.advance_to(2000)
    assert script.state == ("Unattached", 3, -1)
    assert len(script.requests(FetchRequest)) == 1
    script.advance_to(60_000)
    assert script.state == ("Unattached", 3, -1)


def test_observer_asks_another_voter_after_a_broken_connection() -> None:
    script = Script(kit.recovered(epoch=3, leader=2), node_id=100, jitter=0.0)
    script.fail(script.last_request(2))
    script.advance_to(20)
    assert script.requests(FetchRequest) == [(1, kit.fetch_request(100, 3, 0, 0, wait_ms=0))]
    script.respond(script.last_request(1), kit.fetch_response(2, 3, error=ErrorCode.NOT_LEADER_OR_FOLLOWER))
    script.advance_to(40)
    assert [to for to, _ in script.requests(FetchRequest)] == [2]
    script.fail(script.last_request(2))
    script.advance_to(60)
    # Node 2 is next in rotation; the node after it knows the leader.
    script.fail(script.last_request(2))
    script.advance_to(80)
    script.respond(script.last_request(3), kit.fetch_response(3, 4, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Follower", 4, 3)


def pauses(script: Script, count: int) -> list[int]:
    """The backoffs of an observer while so many requests fail in a row."""
    found = []
    for _ in range(count):
        failed_ms = script.now_ms
        script.fail(script.effects.requests[0])
        script.advance_to_deadline()
        assert len(script.requests(FetchRequest)) == 1
        found.append(script.now_ms - failed_ms)
    return found


def test_observer_backoff_doubles_until_a_leader_responds() -> None:
    script = Script(node_id=100, jitter=0.0)
    # From the second round on, half of the backoff is random; here the random part is 0.
    assert pauses(script, 18) == [20] * 6 + [40] * 3 + [80] * 3 + [125] * 6
    asked = script.effects.requests[0]
    script.respond(asked, kit.fetch_response(asked.to, 1, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Follower", 1, asked.to)
    script.respond(script.last_request(asked.to), kit.fetch_response(asked.to, 1, high_watermark=-1))
    assert pauses(script, 1) == [20]


@pytest.mark.parametrize("jitter", [0.0, 0.5, 0.999])
def test_observer_backoff_has_a_maximum_and_jitter(jitter: float) -> None:
    script = Script(node_id=100, jitter=jitter)
    assert pauses(script, 30)[-1] == 125 + int(125 * jitter)


def test_voter_keeps_fetching_from_a_disconnected_leader() -> None:
    script = follower()
    script.fail(script.last_request(2))
    script.advance_to(20)
    assert [to for to, _ in script.requests(FetchRequest)] == [2]


def test_observer_follows_a_leader_that_it_asks() -> None:
    script = Script(kit.recovered(epoch=3), node_id=100, jitter=0.0)
    script.respond(script.last_request(1), kit.fetch_response(1, 3, high_watermark=-1))
    assert script.state == ("Follower", 3, 1)


def test_leader_that_is_not_a_voter_is_ignored() -> None:
    script = Script(kit.recovered(epoch=3), node_id=100)
    asked = next(iter(script.sent.values()))
    script.respond(asked, kit.fetch_response(100, 5, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Unattached", 5, -1)


def test_response_of_the_wrong_type_counts_as_failure() -> None:
    script = follower()
    script.respond(script.last_request(2), kit.vote_response(True, 3))
    assert script.effects == kit.NO_EFFECTS
    script.advance_to(20)
    assert [to for to, _ in script.requests(FetchRequest)] == [2]
