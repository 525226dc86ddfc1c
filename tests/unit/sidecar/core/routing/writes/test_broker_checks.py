"""What a broker is asked when, as whom, and what its answers prove."""

from dataclasses import replace
from functools import partial
from operator import itemgetter

import pytest

from tests.unit.sidecar.core.conversation import quorum, response_of
from tests.unit.sidecar.core.messages.sample_requests import request
from tests.unit.sidecar.core.routing.writes.steps import patient, wait_until
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin, CheckResult, Describe
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NOTHING, DelayedOperation
from tidegate.sidecar.core.routing.writes.broker_checks import (
    IN_FLIGHT_MAX,
    PAUSE_MS_MAX,
    PAUSE_MS_MIN,
    BrokerVerifier,
    CheckReader,
)
from tidegate.sidecar.core.routing.writes.final_checks import FinalVerifier

SHOWN, UNKNOWN, NOT_YET, REFUSED = CheckResult
ALICE = 7


class Login(BeginLogin):
    """The lines of a conversation name each check by its API."""

    api_key = ApiKey.SASL_HANDSHAKE


LOGIN = Login("SCRAM-SHA-256", "carol", b"salt", 4096)


def describe(number=0, **more):
    """A check whose answer is its result."""
    return Describe(ApiKey.METADATA, {"number": number}, itemgetter("result"), **more)


def further(*checks):
    return lambda answer: lambda broker, has_position: checks


class Asker(DelayedOperation):
    """Takes broker 1 through these checks, for a client with this identity."""

    def __init__(self, *checks, identity=OWN, has_client=True, kind=BrokerVerifier, **options):
        super().__init__(0, NEVER_MS)
        talk = self.talk = patient()
        gate, broker = talk.core.gate, talk.core.cluster.view.brokers[1]
        self.client, self.finished = talk.client(1, identity=identity) if has_client else None, set()
        self.check = kind(
            gate.checks, self, broker, checks, self.client, lambda each: self.finished.add(each.node_id), **options
        )
        self.result = self.since_ms = None
        gate.purgatory.add(self)

    def begins(self):
        self.since_ms = self.talk.now_ms
        self.lines = self.talk.wait(0)
        return self

    def try_complete(self, woken_by):
        self.talk.core.gate.purgatory.watch(self, NOTHING, self.check.ask())
        self.result = self.check.result

    def on_expiration(self):
        raise AssertionError("it has no deadline")

    def gets(self, *answers):
        """The oldest questions get these answers."""
        lines = []
        for answer in answers:
            body = {"result": answer} if isinstance(answer, CheckResult) else answer
            lines += self.talk(BrokerAnswered(self.talk.questions.pop(0).number, body))
        return lines

    @property
    def asked(self):
        return [question.check.request["number"] for question in self.talk.questions]

    @property
    def asked_as(self):
        return [question.identity for question in self.talk.questions]


def asker(*checks, **options):
    return Asker(*checks, **options).begins()


@pytest.mark.parametrize(("checks", "result"), [([], SHOWN), ([None], UNKNOWN), ([describe(node_id=9)], UNKNOWN)])
def test_nothing_is_asked_where_there_is_no_check_or_no_such_broker(checks, result):
    one = asker(*checks)
    assert (one.lines, one.result, one.finished) == ([], result, {1})


def test_a_check_that_only_one_broker_can_answer_goes_to_that():
    assert asker(describe(node_id=2)).lines == ["ask 2: Metadata"]


def test_the_final_checks_come_in_growing_batches_while_the_broker_is_quick():
    one, sizes = asker(*map(describe, range(4000)), kind=FinalVerifier), []
    for took_ms in [*8 * [150], 500, 500]:
        sizes.append(len(one.asked))
        one.talk.now_ms += took_ms
        one.gets(*[SHOWN] * sizes[-1])
    assert sizes == [1, 20, 40, 80, 160, 320, 640, 640, 640, 320]


def test_narrower_checks_replace_a_final_check_whose_response_is_too_long():
    broad = [describe(number, narrower=partial(map, describe, (number + 1, number + 2))) for number in (10, 20)]
    one = asker(describe(0), describe(1), *broad, kind=FinalVerifier)
    one.gets(SHOWN, SHOWN, NoAnswer.UNSUPPORTED, NoAnswer.UNSUPPORTED)
    one.talk.wait(PAUSE_MS_MAX)
    assert one.asked == [11]
    one.gets(SHOWN)
    assert one.asked == [12, 21, 22]
    one.gets(SHOWN, SHOWN, SHOWN)
    assert one.result is SHOWN


def test_one_check_comes_first_and_the_others_in_batches():
    one = asker(*map(describe, range(IN_FLIGHT_MAX + 2)))
    assert one.asked == [0]
    one.gets(SHOWN)
    assert one.asked == list(range(1, IN_FLIGHT_MAX + 1))
    one.gets(*[SHOWN] * IN_FLIGHT_MAX)
    assert (one.asked, one.result, one.finished) == ([IN_FLIGHT_MAX + 1], None, set())
    one.gets(SHOWN)
    assert (one.result, one.finished, one.check.was_late) == (SHOWN, {1}, False)


def test_a_broker_that_is_behind_is_asked_for_the_first_that_it_lacks_alone():
    one = asker(*map(describe, range(5)))
    one.gets(SHOWN, UNKNOWN, NOT_YET, SHOWN, NOT_YET)
    one.talk.wait(PAUSE_MS_MIN)
    assert one.asked == [2]
    one.gets(SHOWN, SHOWN, SHOWN)
    assert (one.result, one.check.was_late) == (UNKNOWN, True), "one check has stayed without a proof"


@pytest.mark.parametrize(("taken_ms", "pause_ms"), [(0, PAUSE_MS_MIN), (90, 30), (2000, PAUSE_MS_MAX)])
def test_the_pause_is_a_third_of_the_time_so_far_within_limits(taken_ms, pause_ms):
    one = asker(describe())
    wait_until(one.talk, one.since_ms + taken_ms)
    assert one.gets(NOT_YET) + one.talk.wait(pause_ms - 0.5) == []
    assert one.talk.wait(0.5) == ["ask 1: Metadata"]


@pytest.mark.parametrize(
    ("answer", "result"),
    [(NoAnswer.UNREACHABLE, None), (NoAnswer.UNSUPPORTED, UNKNOWN), (NoAnswer.LOGIN_REFUSED, UNKNOWN)],
)
def test_only_an_unreachable_broker_is_asked_again_and_none_of_these_is_late(answer, result):
    one = asker(describe())
    one.gets(answer)
    one.talk.wait(PAUSE_MS_MAX)
    assert (one.result, one.asked, one.check.was_late) == (result, [0] * (result is None), False)


def test_a_question_to_a_broker_that_leaves_ends_and_no_other_does():
    one = asker(describe(0), describe(1), describe(2, node_id=2))
    one.gets(SHOWN)
    one.talk.down(2)
    one.talk.described(1)
    assert one.talk.wait(PAUSE_MS_MAX) == []
    one.gets(SHOWN)
    one.talk.wait(PAUSE_MS_MAX)
    assert one.result is UNKNOWN
    assert one.gets(SHOWN) == [], "an answer that comes all the same is dropped"


@pytest.mark.parametrize("refusal", [REFUSED, NoAnswer.LOGIN_REFUSED])
@pytest.mark.parametrize(("answer", "result"), [(SHOWN, SHOWN), (REFUSED, UNKNOWN)])
def test_what_the_sidecar_may_not_see_is_asked_as_the_client(refusal, answer, result):
    one = asker(describe(), identity=ALICE)
    assert (one.lines, one.asked_as) == (["ask 1: Metadata"], [OWN])
    assert one.gets(refusal) + one.talk.wait(PAUSE_MS_MIN) == ["open channel to 1 as 7", "ask 1: Metadata"]
    assert one.asked_as == [ALICE]
    one.gets(answer)
    assert one.result is result


def test_an_open_channel_of_the_client_is_used():
    one = Asker(describe(as_writer=True), identity=ALICE)
    assert one.talk.channel(1, identity=ALICE) == ["ask 1: Metadata"]
    assert one.asked_as == [ALICE]


@pytest.mark.parametrize("client", [{"has_client": False}, {"identity": OWN}, {"identity": None}], ids=str)
def test_a_refusal_is_final_without_another_login_to_repeat(client):
    one = asker(describe(), **client)
    assert one.gets(REFUSED) + one.talk.wait(PAUSE_MS_MIN) == []
    assert one.result is UNKNOWN


@pytest.mark.parametrize(("identity", "asked_as"), [(ALICE, []), (OWN, [OWN])])
def test_the_login_of_a_client_that_has_left_is_not_used(identity, asked_as):
    one = Asker(describe(as_writer=True), identity=identity)
    one.talk.close(one.client)
    assert one.begins().asked_as == asked_as


@pytest.mark.parametrize("in_effect", [True, False])
def test_a_broker_that_shows_the_object_is_asked_whether_it_acts_upon_it(in_effect):
    one = asker(
        describe(in_effect=lambda answer: lambda broker, _: [describe(100 + broker.node_id)]), in_effect=in_effect
    )
    one.gets(SHOWN)
    assert (one.asked, one.result) == (([101], None) if in_effect else ([], SHOWN))


@pytest.mark.parametrize("answers", [(SHOWN, NOT_YET), (NOT_YET, SHOWN)])
def test_all_further_checks_must_pass(answers):
    one = asker(describe(in_effect=further(describe(1), describe(2))))
    one.gets(SHOWN)
    assert one.asked == [1, 2]
    one.gets(*answers)
    one.talk.wait(PAUSE_MS_MIN)
    assert (one.asked, one.result) == ([0], None)


def test_a_further_check_that_cannot_be_sent_proves_nothing():
    one = asker(describe(in_effect=further(describe(node_id=9))))
    one.gets(SHOWN)
    assert one.result is UNKNOWN


@pytest.mark.parametrize("answer", [NoAnswer.LOGIN_REFUSED, {"salt": b"former", "iterations": 4096}], ids=str)
def test_a_login_is_repeated_until_the_broker_has_the_new_salt(answer):
    one = asker(describe(), LOGIN, identity=ALICE)
    asked = list(one.talk.questions)
    for each in (SHOWN, answer):
        one.gets(each)
        one.talk.wait(PAUSE_MS_MIN)
        asked += one.talk.questions
    assert [(each.is_repeat, each.identity) for each in asked] == [(False, OWN), (False, OWN), (True, OWN)]
    one.gets({"salt": b"salt", "iterations": 4096})
    assert (one.result, one.check.was_late) == (SHOWN, False)


def test_no_login_is_begun_as_a_user_that_may_not_be_there():
    one = asker(describe(), LOGIN)
    assert one.gets(UNKNOWN) == []
    assert one.result is UNKNOWN


def test_answers_are_dropped_once_nothing_waits_for_them():
    one = asker(describe(in_effect=further(describe())))
    one.talk.core.gate.purgatory.remove(one)
    assert one.gets(SHOWN) == []


def acls(count, *, error_code=0):
    return {"creations": [{"resource_name": "a"}] * count}, {"results": [{"error_code": error_code}] * count}


def checks_of(api_key, asked, answered, *, request_bytes=0, response_bytes=0):
    """Returns whether each check can be asked, and whether they show the effect."""
    sent = request(api_key, **asked)
    response = response_of(api_key, sent.api_version, answered).ljust(response_bytes)
    checks = CheckReader(replace(sent, payload=sent.payload.ljust(request_bytes)), response)
    while not checks.decode_next_part():
        assert (checks.checks, checks.shows_effect) == ([None], False)
    assert checks.decode_next_part()
    return [check is not None for check in checks.checks], checks.shows_effect


@pytest.mark.parametrize(("count", "can_be_asked"), [(200, [True] * 200), (201, [True] * 200 + [False])])
def test_200_objects_of_a_write_are_looked_up(count, can_be_asked):
    assert checks_of(ApiKey.CREATE_ACLS, *acls(count)) == (can_be_asked, True)


def test_a_long_write_is_read_in_pieces_and_the_rest_of_its_objects_is_one_without_a_check():
    assert checks_of(ApiKey.CREATE_ACLS, *acls(400)) == ([True] * 200 + [False], True)


@pytest.mark.parametrize(("part", "limit"), [("request_bytes", 128 * 1024), ("response_bytes", 2048 * 1024)])
def test_a_huge_write_is_not_read(part, limit):
    assert checks_of(ApiKey.CREATE_ACLS, *acls(1), **{part: limit}) == ([True], True)
    assert checks_of(ApiKey.CREATE_ACLS, *acls(1), **{part: limit + 1}) == ([False], False)


def test_a_write_that_cannot_be_read_proves_nothing():
    checks = CheckReader(request(ApiKey.CREATE_ACLS), b"")
    assert (checks.decode_next_part(), checks.checks, checks.shows_effect) == (True, [None], False)


@pytest.mark.parametrize(("error_code", "expected"), [(0, ([True], False)), (40, ([], True))])
def test_a_config_is_shown_before_it_is_in_effect_unless_nothing_was_written(error_code, expected):
    resource = {"resource_type": 2, "resource_name": "a", "error_code": error_code}
    assert checks_of(ApiKey.ALTER_CONFIGS, {"resources": [resource]}, {"responses": [resource]}) == expected


def asked_at_the_barrier(api_key, asked, answered):
    talk = patient(brokers=1)
    talk.write(talk.client(1), api_key, asked, answered)
    talk.head(quorum(11))
    return talk.shows(1, 11) + talk.settle()


@pytest.mark.parametrize(("count", "is_asked"), [(20, True), (21, False)])
def test_up_to_20_acls_are_proven_before_the_next_record(count, is_asked):
    assert asked_at_the_barrier(ApiKey.CREATE_ACLS, *acls(count)) == ["ask 1: DescribeAcls"] * is_asked


@pytest.mark.parametrize(("size", "is_asked"), [(8192, True), (8193, False)])
def test_a_large_write_waits_for_the_next_record(size, is_asked):
    def creations(length):
        return {"creations": [{"resource_name": "a" * length}]}

    # The header of that request has a client id of six characters, and this one has none.
    length = size - len(request(ApiKey.CREATE_ACLS, **creations(1000)).payload) + 1006
    assert asked_at_the_barrier(ApiKey.CREATE_ACLS, creations(length), acls(1)[1]) == ["ask 1: DescribeAcls"] * is_asked


def test_a_deleted_credential_waits_for_the_next_record():
    deletion = {"deletions": [{"name": "carol", "mechanism": 1}]}, {"results": [{"user": "carol"}]}
    assert asked_at_the_barrier(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, *deletion) == []
