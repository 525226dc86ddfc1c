"""The invariants of "Why a confirmed write is applied" in ARCHITECTURE.md, and their limits."""

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.messages.sample_requests import payload_of
from tests.unit.sidecar.core.routing.starts import ACLS, CREATE
from tests.unit.sidecar.core.routing.writes.steps import (
    ORDERS,
    PRODUCE,
    PROVEN,
    cluster_at,
    patient,
    recorded,
    resumed,
    writes,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.software import Software
from tidegate.sidecar.core.cluster.actions import ListBrokers
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin
from tidegate.sidecar.core.cluster.events import LoginRefused, ProbeDelayed
from tidegate.sidecar.core.cluster.ids import OWN
from tidegate.sidecar.core.exchanges.actions import AskBroker
from tidegate.sidecar.core.exchanges.events import BrokerAnswered
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.broker_checks import DESCRIBERS_MAX, PAUSE_MS_MIN
from tidegate.sidecar.core.routing.writes.bulk_jobs import BULK_MS

SCRAM = ApiKey.ALTER_USER_SCRAM_CREDENTIALS
TOPIC = {"topics": [{"name": "orders"}]}
EXISTING = {"topics": [{"name": "orders", "error_code": ErrorCode.TOPIC_ALREADY_EXISTS}]}
ACL = {"creations": [{"resource_name": "orders"}]}, {"results": [{}]}
CREDENTIAL = {"name": "alice", "mechanism": 1, "iterations": 4096, "salt": b"salt"}
PASSWORD = {"upsertions": [CREDENTIAL]}, {"results": [{"user": "alice"}]}
REPEATED_DELETION = (
    {"deletions": [{"name": "alice", "mechanism": 1}]},
    {"results": [{"user": "alice", "error_code": ErrorCode.RESOURCE_NOT_FOUND}]},
)
PASSING = {
    ApiKey.METADATA: {"topics": [{"name": "orders", "partitions": [{"leader_id": 2}]}]},
    ApiKey.LIST_OFFSETS: {"topics": [{"name": "orders", "partitions": [{}]}]},
    ApiKey.DESCRIBE_ACLS: {"resources": [{}]},
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: {"results": [{"user": "alice", "credential_infos": [CREDENTIAL]}]},
}


def reach(talk, offset, *node_ids):
    """The brokers report this offset, and pass every check. Returns whether a response or a request was released."""
    lines = [line for node_id in node_ids or (1, 2) for line in talk.shows(node_id, offset)]
    while talk.questions:
        question = talk.questions[0]
        if isinstance(question.check, BeginLogin):
            lines += talk(BrokerAnswered(talk.questions.pop(0).number, {"salt": b"salt", "iterations": 4096}))
        else:
            lines += talk.answers(question.node_id, PASSING[question.check.api_key])
    return any(": proven" in line for line in lines)


KINDS = [(CREATE, (TOPIC, TOPIC), 2), (ACLS, ACL, 1), (SCRAM, PASSWORD, 1)]


@pytest.mark.parametrize(("api_key", "bodies", "records"), KINDS)
def test_checks_confirm_a_new_object(api_key, bodies, records):
    talk = patient()
    talk.write(talk.client(1), api_key, *bodies)
    talk.head(quorum(10 + records))
    assert reach(talk, 10 + records)


@pytest.mark.parametrize(
    ("api_key", "bodies", "head"),
    [
        pytest.param(CREATE, (TOPIC, TOPIC), 13, id="a topic that was deleted"),
        pytest.param(ACLS, ACL, 12, id="an ACL that was deleted"),
        pytest.param(SCRAM, PASSWORD, 11, id="a password with the same salt"),
        pytest.param(SCRAM, REPEATED_DELETION, 11, id="a repeated deletion, which has no checks"),
    ],
)
def test_only_a_later_offset_confirms_a_write_if_an_older_object_may_pass(api_key, bodies, head):
    talk = patient()
    talk.write(talk.client(1), api_key, *bodies, is_new=False)
    talk.head(quorum(head))
    assert not reach(talk, head)
    assert reach(talk, head + 1)


@pytest.mark.parametrize(("spare", "is_confirmed"), [(2, True), (3, False)])
def test_a_free_name_counts_only_while_no_topic_can_have_come_and_gone(spare, is_confirmed):
    talk = patient()
    writes(talk, talk.client(1))
    talk.head(quorum(12 + spare))
    assert reach(talk, 12 + spare) is is_confirmed


def test_one_report_above_the_write_is_not_enough():
    talk = patient()
    talk.write(talk.client(1), CREATE, TOPIC, TOPIC, is_new=False)
    talk.head(quorum(13))
    assert not reach(talk, 20)
    assert reach(talk, 21)


def test_the_first_use_of_a_pending_write_does_not_trust_an_older_topic():
    talk = patient(Barrier.ON_USE)
    talk.write(talk.client(1), CREATE, TOPIC, TOPIC, is_new=False)
    talk.head(quorum(13))
    talk.uses(talk.client(2), PRODUCE, ORDERS)
    assert not reach(talk, 13, 2)
    assert talk.shows(2, 14) == resumed()


@pytest.mark.parametrize("is_being_recreated", [False, True])
def test_an_existing_topic_keeps_its_checks_unless_another_client_is_recreating_it(is_being_recreated):
    talk = patient()
    if is_being_recreated:
        talk.write(talk.client(1), CREATE, TOPIC, TOPIC, is_new=False)
    talk.write(talk.client(1), CREATE, TOPIC, EXISTING, is_new=False)
    talk.head(quorum(13))
    talk.head(quorum(13))
    assert reach(talk, 13) is not is_being_recreated


def test_a_broker_that_is_unfenced_during_the_hold_is_awaited():
    talk = patient()
    talk.lists_at_once = False
    writes(talk, talk.client(1))
    talk.head(quorum(12))
    assert not reach(talk, 12, 1)
    talk.listed(1, 2)
    assert not reach(talk, 13, 1), "record 13 unfences broker 3"
    assert not reach(talk, 12, 2)
    assert talk.listed(1, 2, 3) == ["watch 3"]
    talk.lists_at_once = True
    talk.up(3, at=9)
    assert not reach(talk, 13, 3)
    assert reach(talk, 14, 3)


def test_a_restarted_broker_is_awaited_although_a_stale_list_omits_it():
    talk = patient(brokers=3)
    talk.down(3)
    writes(talk, talk.client(1))
    talk.head(quorum(12))
    assert not reach(talk, 12, 1, 2)
    talk.lists_at_once = False
    lines = talk.described(1, 2) + talk.settle()
    assert "deliver" not in lines
    assert talk.listed(1, 2, 3) == ["watch 3"]
    talk.lists_at_once = True
    talk.up(3, at=9)
    assert not reach(talk, 12, 3)
    assert reach(talk, 13, 3)


def test_a_list_is_requested_only_if_the_present_one_is_older():
    talk = patient()
    lists = recorded(talk, ListBrokers)
    writes(talk, talk.client(1))
    talk.head(quorum(12))
    assert reach(talk, 12)
    assert len(lists) == 1


def test_a_broker_that_refused_the_login_and_is_unreachable_is_awaited():
    talk = patient()
    talk.down(2)
    talk(LoginRefused(2, "wrong password"))
    talk.down(2)
    writes(talk, talk.client(1))
    talk.head(quorum(12))
    assert not reach(talk, 12, 1)
    assert "CreateTopics gives up 2: late" in talk.wait(3000)


def test_without_offsets_a_write_that_changed_nothing_returns_at_once_and_is_counted():
    talk = cluster_at(None, None)
    lines = talk.write(talk.client(1), SCRAM, *REPEATED_DELETION) + talk.settle()
    assert lines[0] == "AlterUserScramCredentials gives up 1, 2: unproven"
    assert lines[-1] == "deliver"


def asked_while_on_its_way(talk):
    asked = recorded(talk, AskBroker)
    talk.probe_soon(1, 2)
    writes(talk, talk.client(1))
    return asked


def test_a_lookup_creates_no_topic():
    asked = asked_while_on_its_way(patient())
    assert sorted(each.node_id for each in asked) == [1, 2]
    assert not any(each.check.request["allow_auto_topic_creation"] for each in asked)


def test_only_the_first_brokers_deny_the_lookups_of_a_sidecar_that_may_not_describe_the_topic():
    talk = patient(brokers=8)
    talk.probe_soon(*range(1, 9))
    for node_id in range(1, 9):
        talk.shows(node_id, 10)
    asked = recorded(talk, AskBroker)
    talk.request(talk.client(1, identity=7), CREATE, payload=payload_of(CREATE, 7, TOPIC), api_version=7)
    while talk.questions:
        question = talk.questions[0]
        error = "TOPIC_AUTHORIZATION_FAILED" if question.identity == OWN else "UNKNOWN_TOPIC_OR_PARTITION"
        talk.answers(question.node_id, {"topics": [{"error_code": ErrorCode[error]}]})
        talk.wait(PAUSE_MS_MIN)
    assert sorted(each.node_id for each in asked if each.identity == 7) == list(range(1, 9))
    assert sum(each.identity == OWN for each in asked) == DESCRIBERS_MAX


def test_no_lookup_is_sent_without_the_log_head():
    talk = cluster_at(10, 10, barrier=Barrier.EFFECTIVE)
    talk.probe_soon(1, 2)
    talk.shows(1, 10)
    assert talk.request(talk.client(1), CREATE, payload=payload_of(CREATE, 7, TOPIC), api_version=7) == [
        "send CreateTopics upstream"
    ]


def test_no_lookup_is_sent_to_a_throttled_broker():
    talk = patient()
    talk.probe_soon(2)
    talk(ProbeDelayed(2, 60_000, throttled=True))
    assert {each.node_id for each in asked_while_on_its_way(talk)} == {1}


def in_bulk_job(barrier=Barrier.AUTO, software=Software.JAVA):
    talk = patient(barrier, wait_timeout_ms=2 * BULK_MS)
    talk.software = software
    writes(talk, talk.client(1), "first")
    talk.head(quorum(12))
    talk.wait(BULK_MS)
    talk.shows(1, 12)
    talk.shows(2, 12)
    assert PROVEN[0] in talk.shows(1, 13) + talk.shows(2, 13)
    return talk


def test_no_lookup_is_sent_for_a_write_that_will_not_be_held():
    talk = in_bulk_job()
    for _ in range(3):
        assert asked_while_on_its_way(talk) == []
        talk.write(talk.client(1), ACLS, *ACL)


@pytest.mark.parametrize(("barrier", "software"), [(Barrier.AUTO, Software.OTHER), (Barrier.EFFECTIVE, Software.JAVA)])
def test_a_held_write_of_a_bulk_job_gets_lookups(barrier, software):
    talk = in_bulk_job(barrier, software)
    assert sorted(each.node_id for each in asked_while_on_its_way(talk)) == [1, 2]


def test_a_bulk_job_that_reads_between_its_writes_gets_lookups():
    talk = in_bulk_job()
    talk.write(talk.client(1), ACLS, *ACL)
    talk.request(talk.client(1), ApiKey.METADATA)
    assert talk.core.gate.held, "the read waits for the ACL"
    assert sorted(each.node_id for each in asked_while_on_its_way(talk)) == [1, 2]
