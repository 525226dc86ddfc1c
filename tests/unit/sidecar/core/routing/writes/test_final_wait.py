"""How long a sidecar whose program has ended waits for the writes that it has acknowledged without a proof."""

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA
from tests.unit.sidecar.core.routing.writes.reader import MISSING, Reader, topic
from tests.unit.sidecar.core.routing.writes.steps import (
    CONFIGS,
    PROVEN,
    patient,
    recorded,
    serves_topic,
    shows_topic,
    wait_until,
    writes,
    written,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.cluster.events import LoginRefused, PortAccepts, ProbeClosed
from tidegate.sidecar.core.exchanges.events import NoAnswer, ProgramEnded
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes import unfound_writes
from tidegate.sidecar.core.routing.writes.doubts import EXCUSES, Doubt

WAITING = "waiting up to 30 s until the last metadata changes are applied on "
ENDING = "ending although the last metadata changes are not known to be applied on "


class Program:
    """It has written up to offset 100; the brokers are at offset 10."""

    def __init__(self, write=writes, barrier=Barrier.ON_USE, **settings):
        self.talk = patient(barrier, **settings)
        write(self.talk, self.talk.client(1))
        self.talk.head(quorum(100))
        self._messages = recorded(self.talk, LogMessage)

    def ends(self, *, is_strict=False):
        self.talk(ProgramEnded(is_strict))
        self.ended_ms = self.talk.now_ms
        return self

    def after(self, ms):
        """Returns whether the sidecar still waits so long after the end."""
        wait_until(self.talk, self.ended_ms + ms)
        return self.is_awaited

    def shows(self, node_id, *offsets):
        for offset in offsets:
            self.talk.shows(node_id, offset)

    @property
    def is_awaited(self):
        return self.talk.core.gate.final_wait.is_waiting

    @property
    def failed_at(self):
        return list(self.failures)

    @property
    def failures(self):
        return self.talk.core.gate.final_wait.failures

    @property
    def warnings(self):
        return [each.message for each in self._messages if each.level == "warning"]


def deletes(talk, client):
    talk.write(client, ApiKey.DELETE_TOPICS, {}, {})


def test_it_ends_silently_when_the_last_broker_acts_upon_the_writes():
    program = Program().ends()
    program.talk.head(quorum(200))
    program.shows(1, 100, 101)
    program.shows(2, 100)
    assert program.is_awaited
    program.shows(2, 101)
    assert (program.is_awaited, program.warnings) == (False, [])


@pytest.mark.parametrize("barrier", [Barrier.ON_USE, Barrier.EFFECTIVE])
def test_a_deletion_only_has_to_be_shown(barrier):
    program = Program(deletes, barrier, brokers=1)
    program.talk.wait(3000)
    assert program.ends().is_awaited
    program.talk.head(quorum(100))
    program.shows(1, 100)
    assert not program.is_awaited


def test_an_earlier_write_needs_its_effect_although_the_last_is_a_deletion():
    program = Program(brokers=1)
    deletes(program.talk, program.talk.client(1))
    program.talk.head(quorum(101))
    program.ends().shows(1, 101)
    assert program.is_awaited


def test_a_write_that_was_proven_is_not_waited_for():
    program = Program(barrier=Barrier.VISIBLE, brokers=1)
    program.shows(1, 100)
    assert not program.ends().is_awaited


def test_it_says_after_two_seconds_whom_it_waits_for_and_after_ten_of_standstill_whom_it_leaves():
    program = Program().ends()
    assert (program.after(1999), program.warnings) == (True, [])
    assert (program.after(2000), program.warnings) == (True, [WAITING + "brokers 1, 2"])
    program.shows(1, 100, 101)
    program.talk(ProgramEnded())
    assert (program.after(9999), program.after(10_000)) == (True, False)
    assert program.warnings == [WAITING + "brokers 1, 2", ENDING + "broker 2"]


def test_each_new_position_gives_a_broker_ten_seconds_more_up_to_thirty():
    program = Program(brokers=1).ends()
    for seconds in (9, 18, 27):
        assert program.after(seconds * 1000)
        program.talk.probed(1, 10 + seconds)
    assert (program.after(29_999), program.after(30_000)) == (True, False)
    assert program.warnings == [WAITING + "broker 1", ENDING + "broker 1"]


def test_the_standstill_counts_from_the_last_new_position_once_a_probe_has_confirmed_it():
    program = Program(brokers=1)
    program.shows(1, 11)
    moved_ms = program.talk.now_ms
    program.talk.wait(20_000)
    assert program.ends().after(1000), "an idle sidecar probes seldom"
    assert program.talk.now_ms > moved_ms + 10_000
    program.talk.probed(1, 11)
    assert program.is_awaited, "that probe was sent before the end"
    program.shows(1, 11)
    assert not program.is_awaited


def test_a_broker_that_is_down_is_not_waited_for():
    program = Program().ends()
    program.shows(1, 100, 101)
    program.talk.down(2)
    assert (program.is_awaited, program.warnings) == (False, [ENDING + "broker 2"])


def test_a_broker_that_has_left_is_forgotten():
    program = Program()
    program.shows(2, 11)
    program.talk.down(2)
    program.talk.described(1)
    assert 2 not in program.talk.core.gate.final_wait._moved_ms


def test_new_log_ends_expired_writes():
    program = Program()
    program.talk.wait(3000)
    program.talk.head(quorum(10, epoch=6))
    assert not program.ends().is_awaited


def test_without_a_head_nothing_is_waited_for():
    program = Program()
    program.talk.all_refuse_head()
    assert (program.ends().is_awaited, program.warnings[-1]) == (False, ENDING + "brokers 1, 2")


def test_after_it_has_ended_late_writes_are_logged_again():
    program = Program(brokers=1).ends()
    program.shows(1, 100, 101)
    writes(program.talk, program.talk.client(1))
    program.talk.wait(3000)
    assert program.warnings == [
        "acknowledged metadata writes were not known to be applied on broker 1 within consistency.wait_timeout_ms"
    ]


@pytest.mark.parametrize("is_stuck", [False, True])
def test_it_waits_briefly_until_the_group_coordinators_know_of_a_new_topic(is_stuck):
    talk = patient(brokers=2)
    written(talk, at=12)
    talk.shows(1, 12)
    talk.shows(2, 12)
    shows_topic(talk, 1)
    shows_topic(talk, 2)
    assert serves_topic(talk) == PROVEN
    talk(ProgramEnded(is_strict=True))
    final_wait = talk.core.gate.final_wait
    talk.shows(1, 13)
    assert final_wait.is_waiting
    if is_stuck:
        talk.wait(3000)
    else:
        talk.shows(2, 13)
    assert (final_wait.is_waiting, final_wait.failures) == (False, {})


@pytest.mark.parametrize("after_ms", [0, 3000], ids=["pending", "expired"])
@pytest.mark.parametrize("may_create", [False, True])
def test_a_new_topic_counts_only_if_the_program_may_have_created_it(may_create, after_ms):
    reader = Reader()
    talk = reader.talk
    reader.reads(MISSING)
    talk.request(reader.client, METADATA, may_create=may_create)
    reader.gets(topic(leaders=(1,)))
    assert talk.core.gate.barrier.pending.writes
    talk.head(quorum(100))
    talk.wait(after_ms)
    talk(ProgramEnded(is_strict=True))
    assert talk.core.gate.final_wait.is_waiting == may_create


# A strict wait


def late_program():
    """The program has succeeded, and only broker 1 has its write."""
    program = Program().ends(is_strict=True)
    program.shows(1, 100, 101)
    return program


@pytest.mark.parametrize(
    "fault",
    [lambda talk: None, lambda talk: talk.down(2), lambda talk: talk.shows(2, 100)],
    ids=["stuck", "down", "stuck while it applies the write"],
)
def test_strict_wait_lasts_thirty_seconds_and_fails(fault):
    program = late_program()
    fault(program.talk)
    assert (program.after(29_999), program.after(30_000)) == (True, False)
    assert (program.failed_at, program.warnings) == ([2], [WAITING + "broker 2"])


def test_strict_wait_succeeds_after_a_long_standstill():
    program = late_program()
    assert program.after(25_000)
    program.shows(2, 100, 101)
    assert (program.is_awaited, program.failed_at) == (False, [])


@pytest.mark.parametrize("is_down", [False, True])
def test_a_broker_that_is_fenced_meanwhile_no_longer_counts(is_down):
    program = late_program()
    if is_down:
        program.talk.down(2)
    assert program.after(9000)
    program.talk.described(1)
    if not is_down:
        program.shows(2, 10)
    assert (program.is_awaited, program.failed_at) == (False, [])
    assert ENDING + "broker 2" not in program.warnings


def test_a_broker_that_went_down_while_it_applied_the_writes_is_awaited():
    program = late_program()
    program.shows(2, 100)
    program.talk.down(2)
    assert (program.after(29_999), program.after(30_000), program.failed_at) == (True, False, [2])


def test_a_broker_that_refuses_the_login_after_the_write_is_awaited():
    program = Program()
    program.talk(LoginRefused(2, "no such user"))
    program.shows(1, 100, 101)
    program.talk.wait(3000)
    assert (program.ends(is_strict=True).after(29_999), program.after(30_000), program.failed_at) == (True, False, [2])


@pytest.mark.parametrize("refusing", [{1, 2}, {1}, set()], ids=str)
def test_the_cluster_counts_as_stopped_only_if_every_broker_refuses_connections(refusing):
    program = Program().ends(is_strict=True)
    for node_id in (1, 2):
        program.talk(ProbeClosed(node_id, "connect", is_refused=node_id in refusing))
    is_stopped = refusing == {1, 2}
    assert program.is_awaited != is_stopped
    assert program.warnings == [f"{ENDING}brokers 1, 2, {EXCUSES[Doubt.STOPPED]}"] * is_stopped


def test_a_refusal_before_the_programs_end_does_not_count():
    program = Program()
    for node_id in (1, 2):
        program.talk(ProbeClosed(node_id, "connect", is_refused=True))
    assert program.ends(is_strict=True).is_awaited


def test_a_new_log_does_not_confirm_the_writes():
    program = Program()
    program.talk.wait(3000)
    program.talk.head(quorum(10, epoch=6))
    assert program.ends(is_strict=True).is_awaited


def test_a_broker_that_was_never_reached_gets_a_warning_and_no_wait():
    program = Program(brokers=1)
    program.talk.described(1, 2)
    program.talk.down(2)
    program.shows(1, 100, 101)
    assert (program.ends(is_strict=True).is_awaited, program.failed_at) == (False, [])
    assert program.warnings == [ENDING + "broker 2, which this sidecar has never reached"]


@pytest.mark.parametrize("is_turned_away", [False, True])
def test_a_silent_broker_has_been_reached_unless_its_address_turns_the_sidecar_away(is_turned_away):
    program = Program(brokers=1)
    program.talk.described(1, 2)
    program.talk(PortAccepts(2, accepts=True))
    program.talk.down(2)
    program.shows(1, 100, 101)
    assert program.ends(is_strict=True).after(5000)
    if is_turned_away:
        program.talk(PortAccepts(2, accepts=False))
        program.talk.down(2)
    assert program.is_awaited != is_turned_away
    assert (program.after(30_000), program.failed_at) == (False, [] if is_turned_away else [2])


def sends(talk, client):
    talk.request(client, CREATE)


def test_the_log_head_stands_for_a_write_that_gets_no_response_in_twenty_seconds():
    program = Program(sends).ends(is_strict=True)
    program.shows(1, 100, 101)
    program.shows(2, 100, 101)
    assert program.after(20_000)
    program.talk.head(quorum(200))
    program.talk.head(quorum(200))
    program.shows(1, 200, 201)
    assert (program.after(30_000), program.failed_at) == (False, [2])


def test_a_write_that_is_still_held_after_thirty_seconds_fails():
    program = Program(barrier=Barrier.VISIBLE, wait_timeout_ms=60_000).ends(is_strict=True)
    program.shows(1, 100)
    assert (program.after(29_999), program.after(30_000), program.failed_at) == (True, False, [2])


@pytest.mark.parametrize("write", [writes, sends])
def test_a_write_after_the_programs_end_is_not_awaited(write):
    program = late_program()
    write(program.talk, program.talk.client(1))
    program.talk.head(quorum(200))
    program.shows(2, 100, 101)
    assert (program.is_awaited, program.failed_at) == (False, [])


def test_without_a_barrier_a_write_in_flight_is_not_awaited():
    assert not Program(sends, Barrier.NONE).ends(is_strict=True).is_awaited


@pytest.mark.parametrize("has_head", [True, False])
def test_offsets_that_stand_still_are_no_excuse_unless_a_new_log_head_agrees(has_head):
    program = Program()
    if not has_head:
        program.talk.all_refuse_head()
    program.ends(is_strict=True).shows(1, 100)
    program.shows(2, 100)
    assert (program.after(29_999), program.after(30_000), program.failed_at) == (True, False, [1, 2])


# A strict wait without the log head, or without offsets

HAS_TOPIC = {"topics": [topic()]}
HAS_LOG = {"topics": [{"name": "orders", "partitions": [{}]}]}
LACKS_TOPIC = {"topics": [MISSING]}
CONFIG = {"resources": [{"resource_type": 2, "resource_name": "orders"}]}


class Searching(Program):
    """It has created a topic that only the brokers in `having` show. The search for the topic has timed out."""

    def __init__(self, having, *, offset, write=writes, barrier=Barrier.VISIBLE):
        self.talk = patient(barrier)
        self.answers = {node_id: HAS_TOPIC if node_id in having else LACKS_TOPIC for node_id in (1, 2)}
        self.offsets = dict.fromkeys((1, 2), offset)
        self.step = 1
        self._messages = recorded(self.talk, LogMessage)
        if offset is None:
            self.shows(1, None)
            self.shows(2, None)
        else:
            self.talk.all_refuse_head()
        write(self.talk, self.talk.client(1))
        self.runs(3500)

    def runs(self, ms):
        """The brokers respond for this time, and their offsets grow."""
        talk = self.talk
        for _ in range(ms // 250):
            talk.wait(250)
            for node_id in list(talk.probes):
                if self.offsets[node_id] is not None:
                    self.offsets[node_id] += self.step
                talk.probed(node_id, self.offsets[node_id])
            while talk.head_probes:
                talk.refuses_head()
            for question in list(talk.questions):
                is_for_logs = question.check.api_key == ApiKey.LIST_OFFSETS
                talk.answers(question.node_id, HAS_LOG if is_for_logs else self.answers[question.node_id])
        return self.is_awaited


SEARCHES = pytest.mark.parametrize(("having", "offset"), [({1}, None), (set(), None), (set(), 10)], ids=str)


@SEARCHES
def test_checks_are_repeated_until_they_pass(having, offset):
    program = Searching(having, offset=offset).ends(is_strict=True)
    assert program.runs(15_000)
    program.answers = dict.fromkeys((1, 2), HAS_TOPIC)
    assert (program.runs(500), program.failed_at) == (False, [])


@SEARCHES
def test_repeated_checks_fail_after_thirty_seconds(having, offset):
    program = Searching(having, offset=offset).ends(is_strict=True)
    assert (program.runs(29_750), program.runs(250)) == (True, False)
    assert program.failed_at == sorted({1, 2} - having)


def test_checks_are_not_repeated_after_a_failed_program():
    program = Searching({1}, offset=None).ends()
    assert (program.is_awaited, program.warnings[-1]) == (False, ENDING + "broker 2")


def test_a_topic_that_the_program_has_deleted_again_is_not_awaited():
    program = Searching(set(), offset=None)
    body = {"topics": [{"name": "orders"}]}
    program.talk.write(program.talk.client(1), ApiKey.DELETE_TOPICS, body, {"responses": [{"name": "orders"}]})
    program.runs(500)
    assert (program.ends(is_strict=True).runs(500), program.failed_at) == (False, [])


@pytest.mark.parametrize("was_deleted", [False, True])
def test_checks_do_not_confirm_a_recreated_topic_because_its_old_logs_would_pass(was_deleted):
    def creates(talk, client):
        if was_deleted:
            talk.write(
                client, ApiKey.DELETE_TOPICS, {"topics": [{"name": "orders"}]}, {"responses": [{"name": "orders"}]}
            )
        writes(talk, client)

    program = Searching(set(), offset=10, write=lambda *_: None, barrier=Barrier.EFFECTIVE)
    program.answers = dict.fromkeys((1, 2), NoAnswer.UNREACHABLE)
    creates(program.talk, program.talk.client(1))
    program.runs(3500)
    # Both brokers publish the image with both writes, and get no further record that would confirm its effect.
    program.step = 0
    program.offsets = dict.fromkeys((1, 2), 100)
    program.answers = dict.fromkeys((1, 2), HAS_TOPIC)
    program.ends(is_strict=True).runs(30_000)
    assert program.failed_at == ([1, 2] if was_deleted else [])


def test_another_write_that_names_the_topic_does_not_confirm_it():
    program = Searching(set(), offset=None)
    program.talk.write(program.talk.client(1), CONFIGS, CONFIG, {"responses": []})
    assert (program.ends(is_strict=True).runs(30_000), program.failed_at) == (False, [1, 2])


def test_later_writes_do_not_push_an_unconfirmed_write_out():
    program = Searching({1}, offset=None)
    for _ in range(20):
        program.talk.write(program.talk.client(1), CONFIGS, CONFIG, {"responses": []})
    assert (program.ends(is_strict=True).runs(30_000), program.failed_at) == (False, [2])


def test_a_topic_that_no_broker_shows_any_more_is_not_confirmed():
    program = Searching({1}, offset=None)
    program.answers[1] = LACKS_TOPIC
    assert (program.ends(is_strict=True).runs(30_000), program.failed_at) == (False, [2])


@pytest.mark.parametrize(
    ("timeout_ms", "having", "failed_at"), [(30_000, set(), []), (30_000, {1}, [2]), (0, set(), [1, 2])], ids=str
)
def test_a_timeout_counts_if_a_broker_shows_the_write_or_the_client_did_not_wait(timeout_ms, having, failed_at):
    def times_out(talk, client):
        response = {"topics": [{"name": "orders", "error_code": ErrorCode.REQUEST_TIMED_OUT}]}
        talk.write(client, ApiKey.CREATE_TOPICS, {"topics": [{"name": "orders"}]}, response)
        (exchange,) = talk.core.gate.barrier.writes
        exchange.request.timeout_ms = timeout_ms

    program = Searching(having, offset=None, write=times_out).ends(is_strict=True)
    assert (program.runs(3250), program.runs(27_000), program.failed_at) == (bool(failed_at), False, failed_at)


def test_a_write_that_a_broker_cannot_show_gets_a_warning():
    program = Searching({1}, offset=None)
    program.answers[2] = NoAnswer.UNSUPPORTED
    assert (program.ends(is_strict=True).runs(500), program.failed_at) == (False, [])
    assert program.warnings[-1] == f"{ENDING}broker 2, {EXCUSES[Doubt.UNPROVABLE]}"


def test_checks_are_repeated_after_a_refused_login():
    program = Searching({1}, offset=None)
    program.answers[2] = NoAnswer.LOGIN_REFUSED
    assert program.ends(is_strict=True).runs(5000)
    program.answers[2] = HAS_TOPIC
    assert (program.runs(500), program.failed_at) == (False, [])


@pytest.mark.parametrize(("offset", "doubt"), [(None, Doubt.DENIED), (10, Doubt.NEEDS_HEAD)], ids=str)
def test_a_missing_permission_fails_at_once(offset, doubt):
    program = Searching(set(), offset=offset)
    denied = {"topics": [{"name": "orders", "error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}]}
    program.answers = dict.fromkeys((1, 2), denied)
    assert (program.ends(is_strict=True).runs(250), program.failures) == (False, {1: doubt, 2: doubt})
    assert program.talk.core.gate.barrier.lifecycle.unfound.denied == ["Describe on the changed topics"]


WITHOUT_CHECKS = pytest.mark.parametrize(
    ("offset", "doubt"), [(None, Doubt.UNCHECKED), (10, Doubt.NEEDS_HEAD)], ids=str
)


@WITHOUT_CHECKS
@pytest.mark.parametrize("kept_bytes", [0, 16])
def test_a_write_without_its_request_needs_the_log_head(offset, doubt, kept_bytes):
    def loses_request(talk, client):
        writes(talk, client)
        (exchange,) = talk.core.gate.barrier.writes
        exchange.request.payload = exchange.request.payload[:kept_bytes]

    program = Searching(set(), offset=offset, write=loses_request)
    assert (program.ends(is_strict=True).runs(250), program.failures) == (False, {1: doubt, 2: doubt})


@WITHOUT_CHECKS
def test_a_write_that_does_not_fit_into_the_memory_needs_the_log_head(monkeypatch, offset, doubt):
    monkeypatch.setattr(unfound_writes, "BYTES_MAX", 0)
    program = Searching(set(), offset=offset)
    assert (program.ends(is_strict=True).runs(250), program.failures) == (False, {1: doubt, 2: doubt})
