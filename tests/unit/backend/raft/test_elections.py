"""Elections: requests, responses and persisted votes."""

import pytest

from tests.unit.backend.raft import kit
from tests.unit.backend.raft.kit import Script
from tidegate.backend.raft.effects import ElectionState, LeaderAndEpoch, WriteElectionState
from tidegate.backend.raft.messages import (
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    VoteRequest,
    VoteResponse,
)
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.log.batches import read_batch
from tidegate.codec.log.control_records import ControlType, decode_control_record

# With this jitter, the election timeout is 1500 ms; the fetch timeout is 2000 ms.


def saved(script: Script) -> list[ElectionState]:
    return [persist.election for persist in script.persisted() if isinstance(persist, WriteElectionState)]


def following(leader: int = 2, epoch: int = 3, **disk: object) -> Script:
    """A voter whose leader has responded to a Fetch."""
    script = Script(kit.recovered(epoch=epoch, leader=leader, **disk))  # type: ignore[arg-type]  # each key has its type
    script.respond(script.last_request(leader), kit.fetch_response(leader, epoch))
    return script


def test_voter_without_leader_requests_pre_votes_first() -> None:
    script = Script(kit.recovered(epoch=3, log=[1, 3]))
    script.advance_to(1499)
    assert script.state == ("Unattached", 3, -1)
    script.advance_to(1500)
    assert script.state == ("Prospective", 3, -1)
    assert script.persisted() == ()
    asked = kit.vote_request(1, 3, last_epoch=3, end=2, pre_vote=True)
    assert script.requests(VoteRequest) == [(2, asked), (3, asked)]


def test_majority_of_pre_votes_starts_an_election() -> None:
    script = Script(kit.recovered(epoch=3, log=[1, 3]))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 3))
    assert script.state == ("Candidate", 4, -1)
    assert saved(script) == [ElectionState(leader_epoch=4, voted_id=1)]
    asked = kit.vote_request(1, 4, last_epoch=3, end=2)
    assert script.requests(VoteRequest) == [(2, asked), (3, asked)]


def test_pre_vote_from_an_older_epoch_counts() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 1))
    assert script.state == ("Candidate", 4, -1)


def test_majority_of_votes_elects_a_leader() -> None:
    script = Script(kit.recovered(epoch=3, log=[1, 3]))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 3))
    script.respond(script.last_request(3), kit.vote_response(True, 4))
    assert script.state == ("Leader", 4, 1)
    assert saved(script) == [ElectionState(leader_epoch=4, leader_id=1, voted_id=1)]
    assert kit.appended(script.effects) == [(2, 2, 4)]
    assert script.effects.leader == LeaderAndEpoch(leader_id=1, leader_epoch=4)
    (record,) = read_batch(kit.appended_bytes(script.effects)[0])[0].records
    change = decode_control_record(record.key, record.value)
    assert change.type is ControlType.LEADER_CHANGE
    assert change.value["leader_id"] == 1
    assert [voter["voter_id"] for voter in change.value["voters"]] == [1, 2, 3]
    assert [voter["voter_id"] for voter in change.value["granting_voters"]] == [1, 3]
    assert script.begin_epoch_requests() == [(2, kit.begin_epoch_request(1, 4)), (3, kit.begin_epoch_request(1, 4))]


def test_vote_of_an_earlier_election_does_not_count() -> None:
    script = Script(kit.recovered(epoch=3), voters=5)
    script.advance_to(1500)
    early = script.last_request(5)
    for voter in (2, 3):
        script.respond(script.last_request(voter), kit.vote_response(True, 3))
    assert script.state == ("Candidate", 4, -1)
    script.respond(script.last_request(2), kit.vote_response(True, 4))
    script.respond(early, kit.vote_response(True, 3))
    assert script.state == ("Candidate", 4, -1)
    script.respond(script.last_request(5), kit.vote_response(True, 4))
    assert script.state == ("Leader", 4, 1)


def test_duplicate_vote_counts_once() -> None:
    script = Script(voters=5)
    script.advance_to(1500)
    for _ in range(2):
        script.respond(script.last_request(2), kit.vote_response(True, 0))
    assert script.state == ("Prospective", 0, -1)


def test_lost_pre_vote_returns_to_the_known_leader() -> None:
    script = following()
    script.advance_to(2000)
    assert script.state == ("Prospective", 3, 2)
    script.respond(script.last_request(3), kit.vote_response(False, 3, leader=2))
    script.respond(script.last_request(2), kit.vote_response(False, 3, leader=2))
    assert script.state == ("Follower", 3, 2)
    assert script.persisted() == ()
    assert [to for to, _ in script.requests(FetchRequest)] == [2]


def test_pre_vote_timeout_returns_to_the_known_leader() -> None:
    script = following()
    script.advance_to(3499)
    assert script.state == ("Prospective", 3, 2)
    script.advance_to(3500)
    assert script.state == ("Follower", 3, 2)


def test_lost_pre_vote_without_known_leader_is_retried() -> None:
    script = Script()
    script.advance_to(1500)
    for voter in (2, 3):
        script.respond(script.last_request(voter), kit.vote_response(False, 0))
    assert script.state == ("Unattached", 0, -1)
    script.advance_to(3000)
    assert script.state == ("Prospective", 0, -1)


def test_pre_vote_response_reveals_the_leader() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(False, 3, leader=2))
    assert script.state == ("Follower", 3, 2)
    assert saved(script) == [ElectionState(leader_epoch=3, leader_id=2)]


def test_rejection_from_a_newer_epoch_updates_the_epoch() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(False, 6, error=ErrorCode.FENCED_LEADER_EPOCH))
    assert script.state == ("Unattached", 6, -1)
    assert saved(script) == [ElectionState(leader_epoch=6)]


def test_lost_election_is_retried_after_a_backoff() -> None:
    script = Script(jitter=0.3)
    script.advance_to(1300)
    script.respond(script.last_request(2), kit.vote_response(True, 0))
    for voter in (2, 3):
        script.respond(script.last_request(voter), kit.vote_response(False, 1))
    assert script.state == ("Candidate", 1, -1)
    script.advance_to(1599)
    assert script.state == ("Candidate", 1, -1)
    script.advance_to(1600)
    assert script.state == ("Prospective", 1, -1)


def test_election_without_result_times_out() -> None:
    script = Script()
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 0))
    script.advance_to(2999)
    assert script.state == ("Candidate", 1, -1)
    script.advance_to(3000)
    assert script.state == ("Prospective", 1, -1)


def test_failed_vote_request_is_retried_after_a_backoff() -> None:
    script = Script()
    script.advance_to(1500)
    script.fail(script.last_request(2))
    assert script.requests(VoteRequest) == []
    script.advance_to(1519)
    assert script.requests(VoteRequest) == []
    script.advance_to(1520)
    assert [to for to, _ in script.requests(VoteRequest)] == [2]


def test_vote_request_is_resent_only_to_pending_voters() -> None:
    script = Script(voters=5, request_timeout_ms=400)
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 0))
    script.respond(script.last_request(3), kit.vote_response(False, 0))
    script.advance_to(1920)
    assert [to for to, _ in script.requests(VoteRequest)] == [4, 5]


def test_no_vote_requests_after_the_election() -> None:
    script = Script(voters=5)
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 0))
    script.fail(script.last_request(5))
    script.now_ms += 20
    script.respond(script.last_request(3), kit.vote_response(True, 0))
    assert script.requests(VoteRequest) == [(voter, kit.vote_request(1, 1)) for voter in (2, 3, 4, 5)]
    script.respond(script.last_request(2), kit.vote_response(True, 1))
    script.fail(script.last_request(5))
    script.now_ms += 20
    script.respond(script.last_request(3), kit.vote_response(True, 1))
    assert script.state == ("Leader", 1, 1)
    assert script.requests(VoteRequest) == []


def test_vote_is_persisted_and_not_given_twice() -> None:
    script = Script(kit.recovered(epoch=3))
    assert script.response_to(kit.vote_request(2, 4), VoteResponse) == kit.vote_response(True, 4)
    assert saved(script) == [ElectionState(leader_epoch=4), ElectionState(leader_epoch=4, voted_id=2)]
    assert script.response_to(kit.vote_request(3, 4), VoteResponse) == kit.vote_response(False, 4)
    assert script.response_to(kit.vote_request(2, 4), VoteResponse) == kit.vote_response(True, 4)


def test_restarted_voter_keeps_its_vote() -> None:
    script = Script(kit.recovered(epoch=4, voted=2))
    assert script.state == ("Unattached", 4, -1)
    assert script.response_to(kit.vote_request(3, 4), VoteResponse) == kit.vote_response(False, 4)
    assert script.response_to(kit.vote_request(2, 4), VoteResponse) == kit.vote_response(True, 4)


def test_granting_a_vote_restarts_the_election_timeout() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1400)
    script.receive(kit.vote_request(2, 4))
    script.advance_to(2899)
    assert script.state == ("Unattached", 4, -1)
    script.advance_to(2900)
    assert script.state == ("Prospective", 4, -1)


def test_rejecting_a_vote_keeps_the_election_timeout() -> None:
    script = Script(kit.recovered(epoch=3, log=[3]))
    script.advance_to(1400)
    assert script.response_to(kit.vote_request(2, 4), VoteResponse) == kit.vote_response(False, 4)
    assert script.state == ("Unattached", 4, -1)
    script.advance_to(1500)
    assert script.state == ("Prospective", 4, -1)


def test_vote_request_of_an_older_epoch_is_rejected() -> None:
    script = following(epoch=5)
    for pre_vote in (False, True):
        answer = script.response_to(kit.vote_request(3, 4, pre_vote=pre_vote), VoteResponse)
        assert answer == kit.vote_response(False, 5, leader=2, error=ErrorCode.FENCED_LEADER_EPOCH)
    assert script.state == ("Follower", 5, 2)


@pytest.mark.parametrize(("epoch", "leader"), [(3, 2), (9, -1)])
def test_follower_of_an_active_leader_rejects_pre_votes(epoch: int, leader: int) -> None:
    script = following(epoch=3)
    assert script.response_to(kit.vote_request(3, epoch, pre_vote=True), VoteResponse) == kit.vote_response(
        False, epoch, leader=leader
    )
    assert script.state == ("Follower", 3, 2)
    assert script.persisted() == ()


def test_follower_without_a_response_yet_grants_pre_votes() -> None:
    script = Script(kit.recovered(epoch=3, leader=2))
    assert script.response_to(kit.vote_request(3, 3, pre_vote=True), VoteResponse) == kit.vote_response(
        True, 3, leader=2
    )
    assert script.state == ("Follower", 3, 2)


def test_response_to_a_pre_vote_has_the_epoch_of_the_request() -> None:
    script = Script(kit.recovered(epoch=3, leader=2))
    assert script.response_to(kit.vote_request(3, 7, pre_vote=True), VoteResponse) == kit.vote_response(True, 7)
    assert script.state == ("Follower", 3, 2)


def test_several_pre_votes_are_granted_also_after_a_vote() -> None:
    script = Script(kit.recovered(epoch=4, voted=2))
    for candidate in (2, 3):
        assert script.response_to(kit.vote_request(candidate, 4, pre_vote=True), VoteResponse).vote_granted
    assert script.persisted() == ()


def test_pre_vote_requires_an_up_to_date_log() -> None:
    script = Script(kit.recovered(epoch=4, log=[1, 4]))
    assert not script.response_to(kit.vote_request(2, 4, last_epoch=3, end=9, pre_vote=True), VoteResponse).vote_granted
    assert script.response_to(kit.vote_request(2, 4, last_epoch=4, end=2, pre_vote=True), VoteResponse).vote_granted


def test_leader_rejects_pre_votes_and_votes_of_its_epoch() -> None:
    script = Script().elected(2)
    for pre_vote in (False, True):
        answer = script.response_to(kit.vote_request(3, 1, end=9, pre_vote=pre_vote), VoteResponse)
        assert answer == kit.vote_response(False, 1, leader=1)


def test_leader_votes_for_a_candidate_of_a_newer_epoch() -> None:
    script = Script().elected(2)
    assert script.response_to(kit.vote_request(3, 2, last_epoch=1, end=1), VoteResponse) == kit.vote_response(True, 2)
    assert script.state == ("Unattached", 2, -1)


def test_former_leader_without_new_leader_waits_for_election_timeout() -> None:
    script = Script().elected(2)
    assert not script.response_to(kit.vote_request(3, 2), VoteResponse).vote_granted
    assert script.state == ("Unattached", 2, -1)
    assert script.replica.deadline_ms == script.now_ms + 1500


def test_vote_stays_on_disk_within_its_epoch() -> None:
    script = Script(kit.recovered(epoch=3))
    script.receive(kit.vote_request(2, 4))
    assert script.effects.leader == LeaderAndEpoch(leader_id=-1, leader_epoch=4)
    script.receive(kit.begin_epoch_request(2, 4))
    assert saved(script) == [ElectionState(leader_epoch=4, leader_id=2, voted_id=2)]
    script.receive(kit.begin_epoch_request(3, 5))
    assert saved(script) == [ElectionState(leader_epoch=5, leader_id=3)]


def test_prospective_voter_that_grants_a_vote_becomes_unattached() -> None:
    script = Script()
    script.advance_to(1500)
    assert script.response_to(kit.vote_request(2, 1), VoteResponse).vote_granted
    assert script.state == ("Unattached", 1, -1)


def test_only_voters_take_part_in_elections() -> None:
    voter, observer = Script(), Script(node_id=100)
    for script, candidate in ((voter, 100), (observer, 2)):
        answer = script.response_to(kit.vote_request(candidate, 5), VoteResponse)
        assert answer == kit.vote_response(False, 0, error=ErrorCode.INCONSISTENT_VOTER_SET)


def test_single_voter_elects_itself_and_commits() -> None:
    script = Script(kit.recovered(epoch=3, leader=1, log=[3]), voters=1)
    assert script.state == ("Leader", 4, 1)
    assert script.effects.high_watermark == 2
    assert script.replica.deadline_ms > 10**15
    assert script.effects.requests == ()


def test_restarted_leader_resigns() -> None:
    script = Script(kit.recovered(epoch=3, leader=1, voted=1, log=[3]))
    assert script.state == ("Resigned", 3, -1)
    assert script.requests(EndQuorumEpochRequest) == [
        (2, kit.end_epoch_request(1, 3)),
        (3, kit.end_epoch_request(1, 3)),
    ]
    assert script.response_to(kit.vote_request(2, 3, last_epoch=2, end=9), VoteResponse) == kit.vote_response(False, 3)
    script.advance_to(1500)
    assert script.state == ("Unattached", 3, -1)
    assert script.response_to(kit.vote_request(2, 3, last_epoch=2, end=9), VoteResponse) == kit.vote_response(False, 3)


def test_restarted_candidate_keeps_its_vote() -> None:
    script = Script(kit.recovered(epoch=3, voted=1))
    assert script.state == ("Unattached", 3, -1)
    assert not script.response_to(kit.vote_request(2, 3), VoteResponse).vote_granted


def test_epoch_of_the_log_is_adopted_at_start() -> None:
    script = Script(kit.recovered(epoch=3, leader=2, log=[3, 5]))
    assert script.state == ("Unattached", 5, -1)
    assert saved(script) == [ElectionState(leader_epoch=5)]


def test_resigning_leader_prefers_successors_with_longer_logs() -> None:
    script = Script(voters=4).elected(2, 3)
    script.propose(1)
    script.acknowledge(3)
    script.acknowledge(4, 1)
    script.resign()
    assert script.state == ("Resigned", 1, -1)
    told = kit.end_epoch_request(1, 1, 3, 4, 2)
    assert script.requests(EndQuorumEpochRequest) == [(2, told), (3, told), (4, told)]
    script.respond(script.last_request(2), EndQuorumEpochResponse(leader_id=-1, leader_epoch=1))
    script.fail(script.last_request(3))
    script.advance_to(script.now_ms + 20)
    assert [to for to, _ in script.requests(EndQuorumEpochRequest)] == [3]


def test_only_a_leader_can_resign() -> None:
    script = following()
    script.resign()
    assert script.state == ("Follower", 3, 2)


def test_first_successor_starts_an_election_immediately() -> None:
    script = following()
    answer = script.response_to(kit.end_epoch_request(2, 3, 1, 3), EndQuorumEpochResponse)
    assert answer.error_code is ErrorCode.NONE
    assert script.state == ("Candidate", 4, -1)
    assert saved(script)[-1] == ElectionState(leader_epoch=4, voted_id=1)
    assert script.requests(VoteRequest) == [(2, kit.vote_request(1, 4)), (3, kit.vote_request(1, 4))]


@pytest.mark.parametrize(("successors", "delay_ms"), [((3, 1), 750), ((3,), 1500)])
def test_other_successors_wait_before_an_election(successors: tuple[int, ...], delay_ms: int) -> None:
    script = following()
    script.receive(kit.end_epoch_request(2, 3, *successors))
    assert script.state == ("Unattached", 3, -1)
    assert script.response_to(kit.vote_request(3, 3, pre_vote=True), VoteResponse).vote_granted
    script.advance_to(delay_ms - 1)
    assert script.state == ("Unattached", 3, -1)
    script.advance_to(delay_ms)
    assert script.state == ("Prospective", 3, -1)


def test_vote_is_kept_after_the_leader_resigned() -> None:
    script = Script(kit.recovered(epoch=3, leader=2, voted=2))
    script.receive(kit.end_epoch_request(2, 3, 3))
    assert script.state == ("Unattached", 3, -1)
    assert not script.response_to(kit.vote_request(3, 3), VoteResponse).vote_granted


def test_observer_leaves_a_resigned_leader() -> None:
    script = Script(kit.recovered(epoch=3, leader=2), node_id=100)
    script.receive(kit.end_epoch_request(2, 3, 100))
    assert script.state == ("Unattached", 3, -1)


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (kit.end_epoch_request(2, 2, 1), ErrorCode.FENCED_LEADER_EPOCH),
        (kit.end_epoch_request(100, 4, 1), ErrorCode.INCONSISTENT_VOTER_SET),
        (kit.end_epoch_request(1, 4, 1), ErrorCode.INVALID_REQUEST),
        (kit.end_epoch_request(3, 3, 1), ErrorCode.NONE),
    ],
)
def test_resignation_of_another_node_is_rejected(request_: EndQuorumEpochRequest, error: ErrorCode) -> None:
    script = following()
    assert script.response_to(request_, EndQuorumEpochResponse).error_code is error
    assert script.state == ("Follower", 3, 2)


def test_candidate_ignores_resignation_in_its_own_epoch() -> None:
    script = Script(kit.recovered(epoch=3))
    script.advance_to(1500)
    script.respond(script.last_request(2), kit.vote_response(True, 3))
    script.receive(kit.end_epoch_request(2, 4, 1))
    assert script.state == ("Candidate", 4, -1)


def test_resignation_in_a_newer_epoch_updates_the_epoch() -> None:
    script = following()
    script.receive(kit.end_epoch_request(3, 5, 2, 1))
    assert script.state == ("Unattached", 5, -1)


def test_clock_that_goes_back_does_not_delay_the_replica() -> None:
    script = Script()
    script.advance_to(1400)
    script.now_ms = 0
    script.receive(kit.vote_request(100, 0))
    assert script.replica.deadline_ms == 1500
    script.receive(kit.vote_request(2, 1))
    assert script.replica.deadline_ms >= 1400 + 1000
    script.advance_to_deadline()
    assert script.state == ("Prospective", 1, -1)
