"""Which leader, and which log, several DescribeQuorum responses show."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tidegate.sidecar.core.cluster.followers import FOLLOWS_MS, WAKING_MS
from tidegate.sidecar.core.cluster.head import LEASE_MS, QuorumDescription, Verdict
from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.cluster.leadership import Leadership
from tidegate.sidecar.core.cluster.view import Head

KNOWN = Head(offset=50, leader_epoch=5, probe_sent=Seq(1))


class Answers:
    """Answers that come one after the other, each to a question of its own."""

    def __init__(self) -> None:
        self.leadership = Leadership()
        self.now_ms = 10_000.0
        self.seq = 10
        assert self.take(quorum(50), known=None) is Verdict.CONFIRMED

    def take(
        self, response: QuorumDescription, *, after_ms: float = 1000, asked_ago: int = 1, known: Head | None = KNOWN
    ) -> Verdict:
        self.now_ms += after_ms
        self.seq += 2
        sent, now = Seq(self.seq - asked_ago), Seq(self.seq)
        return self.leadership.evaluate(
            known, response, sent=sent, sent_ms=self.now_ms - 5, now=now, now_ms=self.now_ms
        )


def test_a_recreated_log_in_the_same_epoch_is_recognised() -> None:
    responses = Answers()
    assert responses.take(quorum(7)) is Verdict.REGRESSED


def test_a_late_response_is_not_another_log() -> None:
    responses = Answers()
    assert responses.take(quorum(49), asked_ago=3) is Verdict.CONFIRMED


def test_a_recreated_log_in_a_lower_epoch_needs_leases() -> None:
    responses = Answers()
    assert responses.take(quorum(7, epoch=1)) is Verdict.DEPOSED
    assert responses.take(quorum(8, epoch=1), after_ms=LEASE_MS) is Verdict.DEPOSED, (
        "a deposed leader may still hold it"
    )
    assert responses.take(quorum(8, epoch=1), after_ms=10) is Verdict.REGRESSED


def test_a_deposed_leader_without_a_lease_stays_deposed() -> None:
    responses = Answers()
    for _ in range(5):
        assert responses.take(quorum(49, epoch=4, fetched_ms_ago=LEASE_MS + 1)) is Verdict.DEPOSED


def test_a_current_response_restarts_a_deposed_leaders_time() -> None:
    responses = Answers()
    for _ in range(3):
        assert responses.take(quorum(49, epoch=4)) is Verdict.DEPOSED
        assert responses.take(quorum(50), after_ms=500) is Verdict.CONFIRMED


def test_a_paused_leader_counts_again_once_voters_fetch() -> None:
    responses = Answers()
    woken = quorum(50, fetched_ms_ago=0)
    assert responses.take(woken, after_ms=FOLLOWS_MS + 1) is Verdict.NO_LEASE, (
        "it stamps what has piled up with its time"
    )
    assert responses.take(woken, after_ms=20) is Verdict.NO_LEASE
    assert responses.take(quorum(50, fetched_ms_ago=-WAKING_MS), after_ms=20) is Verdict.CONFIRMED
    assert responses.take(woken) is Verdict.CONFIRMED, "nobody was silent any more"


def test_a_newly_elected_leader_counts_at_once() -> None:
    responses = Answers()
    assert responses.take(quorum(50, epoch=6, fetched_ms_ago=0), after_ms=5000) is Verdict.CONFIRMED


@pytest.mark.parametrize(
    ("pauses", "after_ms", "verdict"),
    [
        (False, FOLLOWS_MS, Verdict.CONFIRMED),
        (False, FOLLOWS_MS + 1, Verdict.NO_LEASE),
        (True, FOLLOWS_MS + 1, Verdict.TENTATIVE),
    ],
)
def test_fetches_say_nothing_about_a_second_silence(pauses, after_ms, verdict):
    leadership = Leadership()
    assert judge(leadership, fetched_at(5000), at_ms=5000, pauses=pauses) is not Verdict.CONFIRMED
    assert judge(leadership, fetched_at(5500), at_ms=5500, pauses=pauses) is Verdict.CONFIRMED
    assert judge(leadership, fetched_at(5500 + after_ms), at_ms=5500 + after_ms, pauses=pauses) is verdict


def judge(leadership, response, *, at_ms, took_ms=0, sent=1, now=2, known=KNOWN, **pauses):
    return leadership.evaluate(known, response, sent=sent, sent_ms=at_ms - took_ms, now=now, now_ms=at_ms, **pauses)


def fetched_at(leader_ms):
    """The voters' last fetches bear the leader's present time."""
    voters = (replace(voter, last_fetch_ms=leader_ms, last_caught_up_ms=leader_ms) for voter in quorum(50).voters)
    return replace(quorum(50), voters=tuple(voters))


def proven_probes(times_ms, *, took_ms=0, **keywords):
    """Returns for each response the probe, by its time, for which the head counts; None if the head does not count."""
    leadership = Leadership()
    found = []
    for at_ms in times_ms:
        sent = at_ms - took_ms
        verdict = judge(leadership, fetched_at(at_ms), at_ms=at_ms, took_ms=took_ms, sent=sent, now=at_ms, **keywords)
        found.append(leadership.as_of if verdict is Verdict.CONFIRMED else None)
    return found


@pytest.mark.parametrize("keywords", [{}, {"known": None}, {"pauses": True, "needs_lease": True}])
def test_slow_response_counts_for_the_probe_before(keywords):
    assert proven_probes([3000, 5000, 7000], took_ms=2000, **keywords) == [None, 1000, 3000]


def test_tentative_head_is_preferred_to_an_earlier_probe():
    assert proven_probes([3000, 5000, 7000], took_ms=2000, pauses=True) == [None, None, None]


def test_response_after_a_silence_does_not_count_for_its_own_probe():
    assert proven_probes([3000, 5600, 5800, 8000]) == [None, 3000, 5800, None]


def test_delay_of_a_response_does_not_shorten_the_silence_after_it():
    leadership = Leadership()
    assert judge(leadership, fetched_at(3000), at_ms=4300, took_ms=1300, sent=1, now=2) is Verdict.NO_LEASE
    judge(leadership, fetched_at(5600), at_ms=5600, sent=3, now=4)
    assert leadership.as_of == 1, "it may have been suspended for 2.6 s"


def test_another_leader_does_not_end_the_silence_of_this_one():
    leadership = Leadership()
    assert judge(leadership, fetched_at(5000), at_ms=5000, sent=1, now=2) is Verdict.NO_LEASE
    assert judge(leadership, quorum(49, epoch=4), at_ms=6000, sent=3, now=4) is Verdict.DEPOSED
    judge(leadership, fetched_at(7000), at_ms=7000, sent=5, now=6)
    assert leadership.as_of == 1


def test_deposed_leader_is_not_trusted_after_its_successor():
    leadership = Leadership()
    assert judge(leadership, quorum(-2, epoch=6), at_ms=5000, known=None) is Verdict.UNKNOWN
    assert judge(leadership, fetched_at(5000), at_ms=5010, known=None) is Verdict.NO_LEASE


def test_unexpected_doubt_lasts_until_a_head_is_confirmed():
    leadership = Leadership()
    judge(leadership, quorum(50, fetched_ms_ago=900), at_ms=5000, known=None)
    assert not leadership.is_in_doubt(6200)
    assert judge(leadership, fetched_at(1_001_200), at_ms=6200, pauses=True) is Verdict.TENTATIVE
    assert leadership.is_in_doubt(6200)
    assert judge(leadership, fetched_at(1_001_300), at_ms=6300, pauses=True) is Verdict.CONFIRMED
    assert not leadership.is_in_doubt(6300)


def with_voters(count):
    return replace(quorum(50), voters=quorum(50).voters[:count])


@pytest.mark.parametrize(("voters", "silent_ms", "in_doubt"), [(2, 1400, False), (2, 1401, True), (1, 10**6, False)])
def test_after_1400_ms_of_silence_another_leader_may_exist_unless_there_is_one_voter(voters, silent_ms, in_doubt):
    leadership = Leadership()
    assert leadership.is_in_doubt(0), "nothing is known yet"
    judge(leadership, with_voters(voters), at_ms=5000)
    assert leadership.is_in_doubt(5000 + silent_ms) is in_doubt


@pytest.mark.parametrize(("fetched_ms", "verdict"), [(1_000_099, Verdict.NO_LEASE), (1_000_100, Verdict.CONFIRMED)])
def test_after_a_silence_only_fetches_count_that_come_100_ms_after_the_first_response(fetched_ms, verdict):
    leadership, woken = Leadership(), quorum(50, fetched_ms_ago=0)
    assert judge(leadership, woken, at_ms=5000) is Verdict.NO_LEASE
    voters = tuple(replace(voter, last_fetch_ms=fetched_ms, last_caught_up_ms=1_000_200) for voter in woken.voters)
    assert judge(leadership, replace(woken, voters=voters), at_ms=5200) is verdict


@pytest.mark.parametrize(("after_ms", "verdict"), [(1000, Verdict.DEPOSED), (1001, Verdict.REGRESSED)])
def test_a_leader_of_a_lower_epoch_leads_another_log_if_it_outlasts_a_lease(after_ms, verdict):
    leadership = Leadership()
    judge(leadership, quorum(7, epoch=1), at_ms=5000)
    assert judge(leadership, quorum(7, epoch=1), at_ms=5000 + after_ms) is verdict


@pytest.mark.parametrize(("first", "pauses"), [(quorum(50), False), (quorum(50, fetched_ms_ago=0), True)])
@pytest.mark.parametrize(("sent", "verdict"), [(10, Verdict.CONFIRMED), (11, Verdict.REGRESSED)])
def test_one_record_less_is_another_log_if_it_was_asked_after_the_head_was_known(first, pauses, sent, verdict):
    leadership = Leadership()
    judge(leadership, first, at_ms=5000, now=10, pauses=pauses)
    assert judge(leadership, quorum(49), at_ms=5001, sent=sent, now=12, pauses=pauses) is verdict


@pytest.mark.parametrize(("epoch", "verdict"), [(0, Verdict.TENTATIVE), (-1, Verdict.NO_LEASE)])
def test_a_head_is_tentative_only_after_that_of_a_leader(epoch, verdict):
    known = replace(KNOWN, leader_epoch=epoch)
    assert judge(Leadership(), quorum(50, fetched_ms_ago=0), at_ms=5000, known=known, pauses=True) is verdict


@pytest.mark.parametrize(
    ("offset", "took_ms", "verdict"),
    [(50, 200, Verdict.CONFIRMED), (50, 201, Verdict.NO_LEASE), (-2, 201, Verdict.UNKNOWN)],
)
def test_a_first_head_is_suspect_if_it_takes_more_than_200_ms(offset, took_ms, verdict):
    assert judge(Leadership(), quorum(offset, fetched_ms_ago=0), at_ms=5000, took_ms=took_ms, known=None) is verdict


@pytest.mark.parametrize("skew_ms", [-60_000, 60_000])
@pytest.mark.parametrize(("known", "in_doubt"), [(None, Verdict.NO_LEASE), (KNOWN, Verdict.TENTATIVE)])
def test_the_fetches_of_a_later_leader_are_not_compared_with_the_clock_of_an_earlier_one(known, in_doubt, skew_ms):
    def later_leader(after_ms):
        response, now_ms = quorum(51, epoch=6), 1_000_000 + skew_ms + after_ms
        voters = tuple(replace(voter, last_fetch_ms=now_ms, last_caught_up_ms=now_ms) for voter in response.voters)
        response = replace(response, voters=voters)
        return judge(leadership, response, at_ms=5400 + after_ms, took_ms=300, known=known, pauses=True)

    leadership = Leadership()
    assert (
        judge(leadership, quorum(50, fetched_ms_ago=0), at_ms=5000, took_ms=300, known=known, pauses=True) is in_doubt
    )
    assert [later_leader(after_ms) for after_ms in (0, 99, 100)] == [in_doubt, in_doubt, Verdict.CONFIRMED]


def test_a_clock_that_is_set_back_restarts_the_doubt():
    leadership = Leadership()
    assert judge(leadership, fetched_at(60_000), at_ms=5000, sent=1, now=2) is Verdict.NO_LEASE
    assert judge(leadership, fetched_at(30_000), at_ms=5020, sent=3, now=4) is Verdict.NO_LEASE
    assert judge(leadership, fetched_at(30_099), at_ms=5119, sent=5, now=6) is Verdict.NO_LEASE
    assert judge(leadership, fetched_at(30_100), at_ms=5120, sent=7, now=8) is Verdict.CONFIRMED


def test_an_overtaken_response_shows_no_step_of_the_clock():
    leadership = Leadership()
    assert judge(leadership, fetched_at(60_000), at_ms=5000, sent=2, now=3) is Verdict.NO_LEASE
    assert judge(leadership, fetched_at(59_800), at_ms=5010, took_ms=210, sent=1, now=4) is Verdict.NO_LEASE
    assert judge(leadership, fetched_at(60_020), at_ms=5020, sent=5, now=6) is Verdict.NO_LEASE


def test_unknown_high_watermark_is_no_other_log():
    responses = Answers()
    for _ in range(4):
        assert responses.take(replace(quorum(7, epoch=1), high_watermark=-1)) is Verdict.DEPOSED


POSITION = replace(KNOWN, leader_epoch=-1)
"""The highest position, which has replaced a refused head."""


@pytest.mark.parametrize("voters", [1, 3])
@pytest.mark.parametrize(("offset", "verdict"), [(49, Verdict.REGRESSED), (50, Verdict.CONFIRMED)])
def test_head_below_a_position_is_asked_again(voters, offset, verdict):
    def head(at):
        return replace(quorum(at), voters=quorum(at).voters[:voters])

    responses = Answers()
    assert responses.take(head(49), known=POSITION) is Verdict.NO_LEASE
    assert responses.take(head(49), known=POSITION, asked_ago=3) is Verdict.NO_LEASE, "requested before the first"
    assert responses.take(head(offset), known=POSITION) is verdict


def test_suspended_leader_below_a_position():
    responses = Answers()
    responses.now_ms += FOLLOWS_MS
    for _ in range(3):
        assert responses.take(quorum(49, fetched_ms_ago=0), known=POSITION, after_ms=20) is Verdict.NO_LEASE
