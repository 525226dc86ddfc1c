"""Reads while the controllers elect a leader, or stay away; with default settings."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import answered, sends
from tests.unit.sidecar.core.routing.starts import config_of
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.probes.settings import ProbeSettings
from tidegate.sidecar.core.exchanges.events import NoAnswer, ProgramEnded
from tidegate.sidecar.core.routing.writes.final_wait import FinalWait
from tidegate.sidecar.core_settings import gate_settings

TIMED_OUT = ErrorCode.REQUEST_TIMED_OUT
STEP_MS = 50


class Outage:
    """Two brokers respond to probes, and the controllers are away until the test sets ``head``."""

    def __init__(self, **consistency):
        settings = gate_settings(config_of(**consistency))
        self.talk = Conversation(settings=settings, probe_settings=ProbeSettings())
        self.talk.up(1, 2, at=10)
        self.positions = {1: 10, 2: 10}
        self.head = 10
        self.read()
        self.talk.respond(self.talk.last[-1])
        self.wait(1.1)
        self.head = None

    def create_topics(self, *codes, session="service", **request):
        response = {"topics": [{"name": f"topic-{at}", "error_code": code} for at, code in enumerate(codes)]}
        client = self.talk.client(1, session=session)
        return self.talk.write(client, ApiKey.CREATE_TOPICS, {"topics": [{"name": "topic-0"}], **request}, response)

    def create_acl(self, code):
        response = {"results": [{"error_code": code}]}
        return self.talk.write(self.talk.client(1), ApiKey.CREATE_ACLS, {"creations": [{}]}, response)

    def set_log_level(self):
        response = {"responses": [{"resource_type": 8, "resource_name": "1"}]}
        return self.talk.write(self.talk.client(1), ApiKey.INCREMENTAL_ALTER_CONFIGS, {}, response)

    def step(self):
        talk = self.talk
        lines = [line for node_id in list(talk.probes) for line in talk.probed(node_id, self.positions[node_id])]
        while talk.head_probes and self.head is not None:
            lines += talk.head_response(quorum(self.head))
        return lines + talk.wait(STEP_MS) + talk.settle()

    def wait(self, seconds):
        return [line for _ in range(round(seconds * 1000 / STEP_MS)) for line in self.step()]

    def read(self, api_key=ApiKey.METADATA, *, client=None, meanwhile=lambda seconds: None):
        """Returns whether a read is sent or refused, and after how many whole seconds."""
        talk = self.talk
        began_ms = talk.now_ms
        lines = talk.request(client or talk.client(1), api_key)
        while not (ends := [line.split()[0] for line in lines if line.startswith(("send", "refuse"))]):
            meanwhile((talk.now_ms - began_ms) / 1000)
            lines = self.step()
        return ends[0], round((talk.now_ms - began_ms) / 1000)


FAILURES = {
    "timed out": lambda outage: outage.create_topics(TIMED_OUT),
    "refused": lambda outage: outage.create_topics(ErrorCode.TOPIC_AUTHORIZATION_FAILED),
    "only validated": lambda outage: outage.create_topics(ErrorCode.NONE, validate_only=True),
    "log level": Outage.set_log_level,
    "ACL": lambda outage: outage.create_acl(TIMED_OUT),
}


@pytest.mark.parametrize("barrier", ["auto", "on_use", "none"])
@pytest.mark.parametrize("api_key", [ApiKey.METADATA, ApiKey.DESCRIBE_ACLS, ApiKey.DESCRIBE_LOG_DIRS])
@pytest.mark.parametrize("fail", FAILURES.values(), ids=FAILURES)
def test_failed_write_blocks_only_for_an_election(fail, api_key, barrier):
    outage = Outage(write_barrier=barrier)
    fail(outage)
    outage.wait(3.1)
    assert outage.read(api_key) == ("send", 2)
    assert outage.read(api_key) == ("send", 0)


def test_failed_write_is_not_held_during_an_outage():
    outage = Outage()
    outage.create_topics(TIMED_OUT)
    outage.wait(6)
    assert outage.create_topics(*[TIMED_OUT] * 1000) == ["deliver"]
    assert outage.read() == ("send", 0)


def test_repeated_failures_do_not_hide_an_outage():
    outage = Outage(write_barrier="on_use")
    outage.create_topics(TIMED_OUT, session="other")
    assert outage.read(meanwhile=lambda _: outage.create_topics(TIMED_OUT, session="other")) == ("send", 3)
    outage.create_topics(TIMED_OUT)
    outage.wait(2.5)
    assert not outage.talk.core.gate.barrier.pending.writes
    assert outage.read() == ("send", 0)


def test_read_requires_the_highest_position():
    outage = Outage()
    outage.create_topics(TIMED_OUT)
    outage.positions[2] = 11
    outage.wait(7)
    assert outage.read(client=outage.talk.client(1, identity=None))[0] == "refuse"
    outage.talk.channel(2, position=11)
    assert outage.talk.request(outage.talk.client(1), ApiKey.METADATA) == ["send Metadata to broker 2"]


def test_head_is_required_again_when_it_returns():
    outage = Outage()
    outage.create_topics(TIMED_OUT)
    outage.wait(6)
    outage.head = 12
    outage.wait(0.5)

    def catch_up(seconds):
        if seconds >= 2:
            outage.positions = {1: 12, 2: 12}

    assert outage.read(meanwhile=catch_up) == ("send", 2)


@pytest.mark.parametrize(
    ("catches_up_s", "result"),
    [(4, ("send", 4)), (99, ("refuse", 5))],
    ids=["catches up", "gets stuck"],
)
def test_controllers_return_just_before_a_pinned_timeout(catches_up_s, result):
    outage = Outage(write_barrier="none")
    outage.create_topics(ErrorCode.NONE)
    outage.wait(1)

    def elect(seconds):
        if seconds >= 2.4:
            outage.head = 12
            outage.positions[2] = 12
        if seconds >= catches_up_s:
            outage.positions[1] = 12

    assert outage.read(client=outage.talk.client(1, identity=None), meanwhile=elect) == result


def test_growing_log_is_no_outage():
    outage = Outage(write_barrier="none")
    outage.create_topics(TIMED_OUT)

    def grow(seconds):
        outage.positions = dict.fromkeys((1, 2), 10 + int(seconds))
        outage.head = 21 if seconds >= 12 else None

    assert outage.read(meanwhile=grow) == ("send", 12)


class OutageWithLateBroker(Outage):
    """Broker 2 shows one record a second, and reaches the position of broker 1 after 10 s."""

    def __init__(self, **consistency):
        super().__init__(**consistency)
        self.positions[1] = 20
        self.head = 20
        self.wait(2)
        self.head = None

    def replay(self, seconds):
        self.positions[2] = min(20, 10 + int(seconds))

    def replay_all(self):
        for seconds in range(11):
            self.replay(seconds)
            self.wait(1)


@pytest.mark.parametrize("api_key", [ApiKey.METADATA, ApiKey.DESCRIBE_ACLS, ApiKey.DESCRIBE_LOG_DIRS])
@pytest.mark.parametrize("fail", FAILURES.values(), ids=FAILURES)
def test_late_broker_does_not_hide_an_outage(fail, api_key):
    outage = OutageWithLateBroker(write_barrier="none")
    fail(outage)
    assert outage.read(api_key, meanwhile=outage.replay) == ("send", 5)


@pytest.mark.parametrize("api_key", [ApiKey.METADATA, ApiKey.DESCRIBE_ACLS])
def test_read_avoids_a_broker_that_is_applying_an_acl(api_key):
    outage = OutageWithLateBroker()
    talk = outage.talk
    talk.channel(1, position=20)
    first = talk.client(2)
    second = talk.client(2)
    outage.create_acl(TIMED_OUT)
    outage.replay_all()
    assert talk.request(first, api_key)[-1].endswith("to broker 1")
    talk.respond(talk.last[-1])
    outage.wait(6)
    assert outage.read(api_key, client=second) == ("send", 0)
    assert talk.last[-1].channel is second.upstream


def test_returning_head_proves_no_replay():
    outage = OutageWithLateBroker()
    client = outage.talk.client(2)
    outage.create_acl(TIMED_OUT)
    outage.replay_all()

    def elect(seconds):
        outage.head = 21
        if seconds >= 2:
            outage.positions = {1: 21, 2: 21}

    assert outage.read(ApiKey.DESCRIBE_ACLS, client=client, meanwhile=elect) == ("send", 2)


def test_pinned_read_waits_until_the_replay_is_applied():
    outage = OutageWithLateBroker(write_barrier="none")
    outage.create_acl(TIMED_OUT)
    client = outage.talk.client(2, identity=None)
    ending, seconds = outage.read(ApiKey.DESCRIBE_ACLS, client=client, meanwhile=outage.replay)
    assert ending == "send"
    # The 5 s count from the probe that finds the last record.
    assert 15 <= seconds <= 16


@pytest.mark.parametrize("codes", [(ErrorCode.NONE,), (TIMED_OUT, ErrorCode.TOPIC_ALREADY_EXISTS)])
def test_unchecked_write_blocks_throughout(codes):
    outage = Outage(write_barrier="none")
    outage.create_topics(*codes)
    outage.create_topics(TIMED_OUT)
    assert outage.read() == ("refuse", 20)
    outage.wait(3)
    assert outage.read() == ("refuse", 3)


def test_acknowledged_write_with_a_head_does_not_block():
    outage = Outage()
    outage.positions[1] = outage.head = 11
    outage.create_topics(ErrorCode.NONE)
    outage.wait(0.5)
    outage.head = None
    outage.create_topics(ErrorCode.POLICY_VIOLATION)
    outage.wait(6)
    assert outage.read() == ("send", 0)


def test_shown_acl_does_not_block():
    outage = Outage(write_barrier="none")
    outage.create_acl(ErrorCode.NONE)
    outage.positions = {1: 11, 2: 11}
    outage.head = 11
    outage.wait(0.1)
    outage.head = None
    ending, seconds = outage.read(ApiKey.DESCRIBE_ACLS)
    assert ending == "send"
    assert seconds >= 5


def test_acls_can_be_listed_at_another_broker():
    outage = Outage()
    outage.create_topics(TIMED_OUT)
    outage.wait(6)
    for node_id in (1, 2, 1):
        client = outage.talk.client(node_id, identity=None)
        assert outage.read(ApiKey.DESCRIBE_ACLS, client=client) == ("send", 0)
        outage.talk.respond(outage.talk.last[-1])


def test_acls_of_several_brokers_wait_through_an_election():
    outage = Outage()
    outage.positions = {1: 11, 2: 11}
    outage.head = 11
    outage.wait(1.1)
    outage.head = None
    for node_id in (1, 2):
        outage.read(ApiKey.DESCRIBE_ACLS, client=outage.talk.client(node_id, identity=None))
    for read in outage.talk.last[-2:]:
        outage.talk.respond(read)
    ending, seconds = outage.read(ApiKey.DESCRIBE_ACLS)
    assert ending == "send"
    assert 5 <= seconds <= 7


def test_linearizable_reads_fail():
    outage = Outage(level="linearizable")
    outage.create_topics(TIMED_OUT)
    outage.wait(25)
    assert outage.read() == ("refuse", 3)


def test_token_after_a_failed_write():
    outage = Outage()
    outage.create_topics(TIMED_OUT)
    outage.wait(6)
    assert outage.talk.token() == ["token: 10"]


def test_final_wait_ends_with_the_election():
    outage = Outage(write_barrier="on_use")
    outage.create_topics(TIMED_OUT)
    outage.talk(ProgramEnded())
    outage.wait(5.5)
    assert not outage.talk.core.gate.purgatory.of_kind(FinalWait)


def test_final_wait_outlasts_a_replay():
    outage = OutageWithLateBroker(write_barrier="on_use")
    purgatory = outage.talk.core.gate.purgatory
    outage.create_acl(TIMED_OUT)
    outage.talk(ProgramEnded())
    outage.replay_all()
    assert purgatory.of_kind(FinalWait)
    outage.wait(6)
    assert not purgatory.of_kind(FinalWait)


@pytest.mark.parametrize("level", ["session", "linearizable"])
def test_read_waits_through_an_election(level):
    outage = Outage(write_barrier="none", level=level)
    outage.create_topics(ErrorCode.NONE)

    def elect(seconds):
        if seconds >= 8:
            outage.head = 12
            outage.positions = {1: 12, 2: 12}

    assert outage.read(meanwhile=elect) == ("send", 8)


def test_running_client_waits_for_no_election():
    outage = Outage(write_barrier="none")
    producer = outage.talk.client(1)
    producer.is_running = True
    answered(outage.talk, sends(outage.talk, producer, ApiKey.PRODUCE))
    outage.create_topics(ErrorCode.NONE)
    assert outage.read(client=producer) == ("refuse", 3)


# The controllers fail between an acknowledged write and the next head


class OutageAfterWrite(Outage):
    """Brokers also answer checks. ``topics`` has the topics that exist at each position; none by default."""

    def __init__(self, topics, positions=(11, 11), **consistency):
        self.topics = topics
        self.answer = self._metadata
        super().__init__(**consistency)
        self.positions = dict(enumerate(positions, 1))

    def create(self, name, **topic):
        body = {"topics": [{"name": name, **topic}]}
        self.talk.write(self.talk.client(1), ApiKey.CREATE_TOPICS, body, {"topics": [{"name": name}]})

    def delete(self, name, *, by_id=False):
        topic = {"name": None, "topic_id": b"1" * 16} if by_id else {"name": name}
        self.talk.write(self.talk.client(1), ApiKey.DELETE_TOPICS, {"topics": [topic]}, {"responses": [{"name": name}]})

    def step(self):
        lines = []
        for question in list(self.talk.questions):
            lines += self.talk.answers(question.node_id, self.answer(question))
        return lines + super().step()

    def _metadata(self, question):
        name = question.check.request["topics"][0]["name"]
        if name in self.topics.get(self.positions[question.node_id], ()):
            return {"topics": [{"name": name, "partitions": [{"leader_id": 1}]}]}
        return {"topics": [{"name": name, "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]}


@pytest.mark.parametrize("barrier", ["auto", "on_use", "none"])
@pytest.mark.parametrize("api_key", [ApiKey.METADATA, ApiKey.DESCRIBE_ACLS, ApiKey.DESCRIBE_LOG_DIRS])
def test_shown_writes_block_only_for_an_election(api_key, barrier):
    outage = OutageAfterWrite({11: ["a"]}, write_barrier=barrier)
    outage.create("a")
    outage.delete("b")
    outage.wait(7)
    assert outage.read(api_key) == ("send", 0)
    outage.talk.respond(outage.talk.last[-1])
    outage.answer = lambda _: pytest.fail("the writes are checked again")
    assert outage.read(api_key) == ("send", 0)


def test_read_avoids_a_broker_without_the_write():
    outage = OutageAfterWrite({11: ["a"]}, positions=(10, 11))
    outage.create("a")
    outage.wait(7)
    assert outage.read(client=outage.talk.client(1, identity=None))[0] == "refuse"
    outage.talk.channel(2, position=11)
    assert outage.talk.request(outage.talk.client(1), ApiKey.METADATA) == ["send Metadata to broker 2"]


@pytest.mark.parametrize("shown", ["a", "b"])
def test_every_write_must_be_shown(shown):
    outage = OutageAfterWrite({11: [shown]}, write_barrier="on_use")
    outage.create("a")
    outage.create("b")
    assert outage.read() == ("refuse", 20)


def test_check_proves_no_older_position():
    outage = OutageAfterWrite({12: ["a"]}, write_barrier="on_use")
    outage.create("a")
    outage.wait(7)
    client = outage.talk.client(2, identity=None)
    outage.wait(1.1)
    outage.positions[1] = 12
    assert outage.read(client=client)[0] == "refuse"


def test_session_keeps_its_promise():
    outage = OutageAfterWrite({11: ["a"]}, write_barrier="on_use")
    outage.create("a")
    assert outage.read()[0] == "send"
    outage.head = 12
    outage.wait(0.5)
    assert outage.read()[0] == "refuse"


@pytest.mark.parametrize("answer", NoAnswer)
def test_no_blind_wait(answer):
    outage = OutageAfterWrite({}, write_barrier="on_use")
    outage.answer = lambda _: answer
    outage.create("a")
    assert outage.read() == ("refuse", 20)


def test_write_without_an_object_blocks():
    outage = OutageAfterWrite({}, write_barrier="on_use")
    outage.talk.write(outage.talk.client(1), ApiKey.ELECT_LEADERS, {}, {})
    assert outage.read() == ("refuse", 20)


@pytest.mark.parametrize(("resource_type", "ending"), [(2, "send"), (4, "refuse")], ids=["topic", "broker"])
def test_config_without_a_head(resource_type, ending):
    outage = OutageAfterWrite({}, write_barrier="on_use")
    outage.answer = lambda _: {"results": [{}]}
    resources = [{"resource_type": resource_type, "resource_name": "2"}]
    outage.talk.write(outage.talk.client(1), ApiKey.ALTER_CONFIGS, {"resources": resources}, {"responses": resources})
    assert outage.read()[0] == ending


@pytest.mark.parametrize("by_id", [False, True])
def test_two_writes_of_one_topic_block(by_id):
    outage = OutageAfterWrite({}, write_barrier="on_use")
    outage.delete("a")
    outage.delete("a", by_id=by_id)
    assert outage.read() == ("refuse", 20)


@pytest.mark.parametrize(("position", "ending"), [(10, "refuse"), (11, "refuse"), (12, "send")])
def test_deletion_of_a_new_topic(position, ending):
    """The head of the creation arrives after the deletion, so the session's bound never gets that offset."""
    outage = OutageAfterWrite({11: ["a"]}, positions=(position, position), write_barrier="on_use")
    outage.create("a")
    outage.talk.wait(10)
    outage.delete("a")
    outage.talk.head_response(quorum(11))
    assert outage.read()[0] == ending


@pytest.mark.parametrize(("writes", "configs"), [(129, 0), (3, 50)], ids=["many", "large"])
def test_untracked_writes_block_until_a_head(writes, configs):
    outage = OutageAfterWrite({11: ["a"]}, write_barrier="none")
    for _ in range(writes):
        outage.create("a", configs=[{"value": "x" * 30_000}] * configs)
    assert outage.read() == ("refuse", 20)
    outage.head = 11
    outage.wait(2)
    outage.head = None
    outage.create("a")
    assert outage.read()[0] == "send"


def test_shown_write_is_not_linearizable():
    outage = OutageAfterWrite({11: ["a"]}, level="linearizable")
    outage.create("a")
    assert outage.read() == ("refuse", 20)
