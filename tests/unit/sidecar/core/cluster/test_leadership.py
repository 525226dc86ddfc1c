"""Which leader, and which log, several DescribeQuorum responses show."""

from dataclasses import replace

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tidegate.sidecar.core.cluster.head import LEASE_MS, QuorumDescription, Verdict
from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.cluster.leadership import SILENCE_MS, WAKING_MS, Leadership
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
    assert responses.take(woken, after_ms=SILENCE_MS + 1) is Verdict.NO_LEASE, (
        "it stamps what has piled up with its time"
    )
    assert responses.take(woken, after_ms=20) is Verdict.NO_LEASE
    assert responses.take(quorum(50, fetched_ms_ago=-WAKING_MS), after_ms=20) is Verdict.CONFIRMED
    assert responses.take(woken) is Verdict.CONFIRMED, "nobody was silent any more"


def test_a_newly_elected_leader_counts_at_once() -> None:
    responses = Answers()
    assert responses.take(quorum(50, epoch=6, fetched_ms_ago=0), after_ms=5000) is Verdict.CONFIRMED


@pytest.mark.parametrize(
    ("pauses", "after_ms", "took_ms", "verdict"),
    [
        (False, SILENCE_MS, 0, Verdict.CONFIRMED),
        (False, SILENCE_MS + 1, 0, Verdict.NO_LEASE),
        (False, 1, SILENCE_MS, Verdict.CONFIRMED),
        (True, 1, SILENCE_MS, Verdict.TENTATIVE),
    ],
)
def test_fetches_say_nothing_about_a_second_silence(pauses, after_ms, took_ms, verdict) -> None:
    leadership = Leadership()

    def take(response, sent_ms, now_ms):
        return leadership.evaluate(
            KNOWN, response, sent=Seq(1), sent_ms=sent_ms, now=Seq(2), now_ms=now_ms, pauses=pauses
        )

    assert take(quorum(50, fetched_ms_ago=0), 0, 0) is not Verdict.CONFIRMED
    # The leader's clock has gone on, and the voters' fetches bear its present time again.
    woken = quorum(50, fetched_ms_ago=0)
    voters = [
        replace(voter, last_fetch_ms=voter.last_caught_up_ms + 1400, last_caught_up_ms=voter.last_caught_up_ms + 1400)
        for voter in woken.voters
    ]
    assert take(replace(woken, voters=tuple(voters)), after_ms, after_ms + took_ms) is verdict
