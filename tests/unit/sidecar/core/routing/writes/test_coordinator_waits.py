"""How long a FindCoordinator response waits while the internal topic of groups or transactions is new."""

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.writes.finder import (
    AGAIN,
    ASKED,
    DELIVERED,
    NOBODY,
    SHARE,
    TRANSACTION,
    Finder,
    broker,
    response,
)
from tests.unit.sidecar.core.routing.writes.steps import cluster_at, wait_until
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.cluster.events import ProbeDelayed
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import coordinator_waits
from tidegate.sidecar.core.routing.writes.broker_checks import PAUSE_MS_MIN
from tidegate.sidecar.core.routing.writes.coordinator_waits import NEW_MS, REPEAT_AFTER_MS

DENIED = NOBODY | {"error_code": ErrorCode.GROUP_AUTHORIZATION_FAILED}


def released(outcome="proven"):
    return [f"release FindCoordinator: {outcome} (new coordinator)", "deliver"]


@pytest.mark.parametrize("version", [0, 4])
def test_the_first_response_is_checked_and_after_a_ready_coordinator_no_other(version):
    finder = Finder()
    assert finder.finds(broker(), version=version) == ASKED
    assert finder.talk.questions[0].check.request == {"groups": ["a"]}
    assert finder.coordinator_says("GROUP_ID_NOT_FOUND") == released()
    assert finder.exchange.response == response(broker(), version=version)
    assert finder.finds(NOBODY) == finder.finds(broker()) == DELIVERED
    assert finder.finds(broker(), key_type=TRANSACTION) == ["ask 2: DescribeTransactions"], "they have their own topic"
    assert finder.talk.questions[0].check.request == {"transactional_ids": ["a"]}


@pytest.mark.parametrize("error", ["NOT_COORDINATOR", "COORDINATOR_NOT_AVAILABLE", "COORDINATOR_LOAD_IN_PROGRESS"])
def test_each_coordinator_is_asked_until_it_is_ready_for_all_its_keys(error):
    finder = Finder()
    assert finder.finds(broker(2), broker(1), broker(2)) == [*ASKED, "ask 1: DescribeGroups"]
    assert [question.check.request["groups"] for question in finder.talk.questions] == [["a", "c"], ["b"]]
    assert finder.coordinator_says("NONE", error) + finder.coordinator_says("NONE", node_id=1) == []
    assert finder.talk.wait(PAUSE_MS_MIN) == ASKED
    assert finder.coordinator_says("NONE", "NONE") == released()
    assert finder.finds(broker()) == ASKED, "the topic is new"


@pytest.mark.parametrize("error", ["GROUP_AUTHORIZATION_FAILED", "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"])
def test_a_coordinator_that_refuses_the_sidecar_is_asked_as_the_client(error):
    finder = Finder()
    finder.asks(identity=7).gets(response(broker()))
    assert finder.coordinator_says(error) + finder.talk.wait(PAUSE_MS_MIN) == ["open channel to 2 as 7", *ASKED]
    assert finder.coordinator_says(error) == released(), "nothing says that the topic is new"


@pytest.mark.parametrize("barrier", [Barrier.NONE, Barrier.VISIBLE])
def test_nothing_waits_unless_changes_have_to_be_in_effect(barrier):
    finder = Finder(barrier=barrier)
    assert finder.finds(NOBODY) == finder.finds(broker()) == DELIVERED


@pytest.mark.parametrize("payload", [response(DENIED), response(broker())[:-3]], ids=["refused", "malformed"])
def test_a_response_that_names_no_coordinator_for_another_reason_says_nothing_of_the_topic(payload):
    finder = Finder()
    assert finder.asks().gets(payload) == DELIVERED
    assert finder.finds(broker()) + finder.coordinator_says("NONE") == ASKED + released()
    assert finder.finds(broker()) == DELIVERED


@pytest.mark.parametrize(("size", "lines"), [(PAUSE_BYTES, ASKED), (PAUSE_BYTES + 1, DELIVERED)])
def test_a_long_response_is_not_read(size, lines):
    padding = size - len(response(broker() | {"host": "h" * 1000})) + 1000
    assert Finder().finds(broker() | {"host": "h" * padding}) == lines


@pytest.mark.parametrize(("wait_timeout_ms", "limit_ms"), [(1000, 1000), (10_000, 3000)])
def test_a_request_that_finds_nobody_is_repeated_for_three_seconds_or_the_timeout(wait_timeout_ms, limit_ms):
    for late_ms, lines in ((0, AGAIN), (1, DELIVERED)):
        finder = Finder(wait_timeout_ms=wait_timeout_ms).asks()
        finder.talk.wait(limit_ms - REPEAT_AFTER_MS + late_ms)
        assert finder.gets(response(NOBODY)) + finder.talk.wait(REPEAT_AFTER_MS) == lines


def test_the_pause_before_a_repeat_counts_as_time_that_the_request_was_held():
    finder = Finder()
    assert finder.finds(NOBODY, broker()) + finder.talk.wait(REPEAT_AFTER_MS - 1) == []
    assert finder.talk.wait(1) == AGAIN
    assert finder.exchange.held_or_upstream_ms == REPEAT_AFTER_MS
    assert not finder.talk.core.gate.purgatory.held


def test_requests_are_repeated_only_in_the_first_time_of_a_cluster():
    finder = Finder()
    assert finder.finds(NOBODY) == []
    finder.talk.wait(NEW_MS - REPEAT_AFTER_MS)
    assert finder.finds(NOBODY) == []
    finder.talk.wait(1)
    assert finder.finds(NOBODY) == DELIVERED


def test_a_request_is_not_repeated_behind_a_login():
    finder = Finder()
    finder.finds(NOBODY)
    finder.talk.request(finder.client, ApiKey.SASL_HANDSHAKE)
    assert finder.talk.wait(REPEAT_AFTER_MS) == released("given_up")
    assert finder.exchange.response == response(NOBODY)


def test_a_topic_that_was_missing_is_new_for_a_limited_time():
    finder = Finder()
    assert finder.finds_after_nobody() + finder.coordinator_says("NONE") == ASKED + released()
    finder.talk.wait(NEW_MS - 1)
    assert finder.finds(broker()) == ASKED
    finder.talk.wait(1)
    assert finder.finds(broker()) == DELIVERED


def test_a_coordinator_that_may_not_be_asked_has_to_show_a_record_after_the_new_topic():
    finder = Finder()
    talk = finder.talk
    finder.finds_after_nobody()
    assert finder.coordinator_says("GROUP_AUTHORIZATION_FAILED") + talk.head(quorum(11)) + talk.head(quorum(11)) == []
    assert talk.shows(1, 11) + talk.shows(2, 11) == []
    assert talk.core.gate.wanted_probes() == ({2}, False)
    assert talk.shows(2, 12) == released()


def test_a_coordinator_without_a_position_that_may_not_be_asked_is_not_waited_for():
    finder = Finder(cluster_at(10, None, barrier=Barrier.EFFECTIVE))
    finder.finds(NOBODY)
    assert finder.finds(broker()) + finder.coordinator_says("GROUP_AUTHORIZATION_FAILED") == ASKED + released()


def test_other_coordinators_than_those_of_groups_and_transactions_share_a_topic_and_are_never_asked():
    finder = Finder()
    assert finder.finds(NOBODY, key_type=SHARE) == DELIVERED
    assert finder.finds(broker(), key_type=SHARE + 1) + finder.talk.head(quorum(11)) + finder.talk.shows(2, 11) == []
    assert finder.talk.shows(2, 12) == released()


@pytest.mark.parametrize("cause", ["down", "throttles", "given up"])
def test_a_coordinator_that_cannot_be_waited_for_is_named(cause):
    finder = Finder()
    talk = finder.talk
    finder.finds(broker())
    if cause == "given up":
        talk.core.gate.given_up.add(2)
    event = {"down": lambda: talk.down(2), "throttles": lambda: talk(ProbeDelayed(2, 5000, throttled=True))}
    assert event.get(cause, talk.settle)() == released()


def test_a_coordinator_that_is_unknown_or_down_is_named_without_a_question():
    finder = Finder()
    finder.talk.down(2)
    assert finder.finds(broker(2), broker(9)) == released()


def test_nothing_is_probed_while_the_coordinator_can_be_asked():
    finder = Finder()
    assert finder.finds_after_nobody() == ASKED
    assert finder.talk.core.gate.purgatory.wanted_probes() == (set(), False)


def test_after_the_timeout_only_a_coordinator_that_has_denied_it_is_left_out():
    finder = Finder()
    finder.finds(broker(1), broker(2))
    since_ms = finder.talk.now_ms
    finder.coordinator_says("NOT_COORDINATOR")
    assert wait_until(finder.talk, since_ms + 2999) == ASKED
    assert finder.talk.wait(1) == released("given_up")
    assert finder.exchange.response == response(broker(1), NOBODY)


def test_beyond_a_limit_responses_ask_nobody_and_wait_only_for_a_topic_that_was_missing(monkeypatch):
    monkeypatch.setattr(coordinator_waits, "ASKING_MAX", 1)
    finder = Finder()
    assert finder.finds(broker()) + finder.finds(broker()) == ASKED + DELIVERED
    assert finder.finds_after_nobody() + finder.talk.head(quorum(11)) + finder.talk.shows(2, 11) == []
    assert finder.talk.shows(2, 12) == released()


def test_the_topics_of_another_log_are_new_again():
    finder = Finder()
    finder.finds(broker())
    finder.coordinator_says("NONE")
    finder.talk.head(quorum(5, epoch=6))
    assert finder.finds(broker()) == ASKED


def test_a_response_waits_for_no_offset_of_another_log():
    finder = Finder()
    finder.finds_after_nobody()
    finder.coordinator_says("GROUP_AUTHORIZATION_FAILED")
    assert finder.talk.head(quorum(5000)) == []
    assert finder.talk.head(quorum(10, epoch=6)) == released()
