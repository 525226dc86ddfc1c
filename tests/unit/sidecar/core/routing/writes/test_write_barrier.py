"""How long the response to a metadata write is held, and for which brokers."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import answered, sends
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA
from tests.unit.sidecar.core.routing.writes.steps import (
    CONFIGS,
    GIVEN_UP,
    PROVEN,
    conversation,
    grants,
    patient,
    reload,
    serves_topic,
    shows_topic,
    wait_until,
    writes,
    written,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import NoAnswer, ResponseBlocked, ResponseReceived, UpstreamClosed
from tidegate.sidecar.core.routing.purgatory import Progress
from tidegate.sidecar.core.routing.settings import Barrier

CONFIGS_PROVEN = ["release IncrementalAlterConfigs: proven (write barrier)", "deliver"]


def test_response_waits_for_the_last_broker() -> None:
    talk = conversation()
    written(talk)
    assert talk.shows(1, 11) == []
    assert talk.shows(2, 10) == []
    assert talk.shows(2, 11) == PROVEN
    assert not talk.core.gate.barrier.writes


def test_without_a_barrier_nothing_waits() -> None:
    talk = conversation(Barrier.NONE)
    assert writes(talk, talk.client(1)) == ["deliver"]


def test_positions_do_not_count_before_the_head_is_known() -> None:
    talk = conversation()
    client = talk.client(1)
    talk.wait(1000)
    assert talk.head_probes, "a head that was requested before the response may be older than the write"
    writes(talk, client)
    assert talk.head_response(quorum(10)) == []
    assert talk.shows(1, 10) + talk.shows(2, 10) == []
    talk.wait(3)
    assert talk.head_response(quorum(12)) == []
    assert talk.shows(1, 12) == []
    assert talk.shows(2, 12) == PROVEN


def test_effect_needs_a_later_position() -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    talk.request(talk.client(1), CONFIGS)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    assert talk.shows(1, 11) == []
    assert talk.shows(1, 12) == CONFIGS_PROVEN


def test_deletion_of_a_topic_has_effect_once_shown() -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    talk.request(talk.client(1), ApiKey.DELETE_TOPICS)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    assert talk.shows(1, 11) == ["release DeleteTopics: proven (write barrier)", "deliver"]


def test_leaders_prove_the_effect_of_new_topics() -> None:
    talk = conversation(Barrier.EFFECTIVE)
    written(talk)
    assert talk.shows(1, 11) + talk.shows(2, 11) == ["ask 1: Metadata", "ask 2: Metadata"]
    assert talk.shows(2, 11) == [], "once is enough"
    assert shows_topic(talk, 1) + shows_topic(talk, 2) == ["ask 2: ListOffsets"]
    assert serves_topic(talk, 6) + talk.wait(25) == ["ask 2: Metadata"]
    assert shows_topic(talk, 2) + serves_topic(talk) == ["ask 2: ListOffsets", *PROVEN]


def test_a_broker_that_cannot_be_asked_needs_a_later_position_and_no_other_does() -> None:
    talk = conversation(Barrier.EFFECTIVE)
    written(talk)
    talk.shows(1, 11)
    talk.shows(2, 11)
    assert shows_topic(talk, 1) + talk.answers(2, NoAnswer.UNSUPPORTED) + talk.wait(500) == []
    assert talk.shows(2, 12) == PROVEN


def test_an_answer_does_not_count_for_the_next_process_of_its_broker() -> None:
    talk = conversation(Barrier.EFFECTIVE)
    written(talk)
    talk.shows(2, 11)
    assert shows_topic(talk, 2) + serves_topic(talk) == ["ask 2: ListOffsets"]
    assert talk.down(2) + talk.shows(1, 11) == []
    talk.up(2, at=11)
    assert talk.shows(2, 11) == [], "the new process may still have an older log, so no check counts"
    assert talk.shows(2, 12) == PROVEN


@pytest.mark.parametrize("earlier_is_proven", [True, False])
def test_a_read_does_not_wait_again_for_an_acl_that_was_proven(earlier_is_proven: bool) -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    client, earlier = talk.client(1), talk.client(1)
    grants(talk, earlier)
    grants(talk, client)
    talk.head(quorum(11))
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.answers(1, {"resources": [{}]} if earlier_is_proven else NoAnswer.UNSUPPORTED)
    assert talk.answers(1, {"resources": [{}]}) == ["release CreateAcls: proven (write barrier)", "deliver"]
    talk.close(earlier)
    assert talk.request(client, METADATA) == (["send Metadata upstream"] if earlier_is_proven else [])


def test_without_leaders_a_later_position_proves_new_topics() -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    written(talk)
    talk.shows(1, 11)
    assert talk.shows(1, 12) == PROVEN
    assert shows_topic(talk, 1) == [], "too late"


def test_writes_at_the_same_time_share_probes() -> None:
    talk = conversation()
    clients = [talk.client(1), talk.client(2)]
    for client in clients:
        writes(talk, client)
    talk.head(quorum(12))
    talk.head(quorum(12))
    talk.shows(1, 12)
    assert talk.shows(2, 12) == [PROVEN[0], *PROVEN, "deliver"]


def test_late_broker_is_given_up() -> None:
    talk = conversation()
    written(talk)
    talk.shows(1, 11)
    assert talk.wait(3000) == ["CreateTopics gives up 2: late", *GIVEN_UP]


def test_stuck_broker_delays_a_single_write() -> None:
    talk = conversation()
    client = written(talk)
    talk.shows(1, 11)
    talk.wait(3000)
    writes(talk, client)
    talk.head(quorum(12))
    assert talk.shows(1, 12) == ["CreateTopics gives up 2: late", *GIVEN_UP]
    talk.shows(2, 11)
    writes(talk, client)
    talk.head(quorum(13))
    assert talk.shows(1, 13) == [], "it has caught up since, so it is waited for again"
    assert talk.shows(2, 13) == PROVEN


def test_unknown_head_makes_no_broker_late() -> None:
    talk = conversation()
    client = talk.client(1)
    writes(talk, client)
    assert talk.wait(3000) == ["CreateTopics gives up 1, 2: unproven", *GIVEN_UP]
    writes(talk, client)
    assert talk.wait(100) == []


@pytest.mark.parametrize(("head_ms", "cause", "given_up"), [(1490, "late", {1, 2}), (1510, "unproven", set())])
def test_late_head_makes_no_broker_late(head_ms, cause, given_up):
    talk = patient()
    writes(talk, talk.client(1))
    talk.wait(head_ms)
    talk.head(quorum(11))
    assert talk.wait(3000 - head_ms) == [f"CreateTopics gives up 1, 2: {cause}", *GIVEN_UP]
    assert talk.core.gate.given_up.node_ids == given_up


def test_dead_broker_is_late_without_a_head() -> None:
    talk = conversation()
    talk.down(2)
    writes(talk, talk.client(1))
    assert talk.wait(3000) == ["CreateTopics gives up 2: late", "CreateTopics gives up 1: unproven", *GIVEN_UP]


def test_unreachable_brokers_delay_a_single_write() -> None:
    talk = conversation()
    client = talk.client(1)
    talk.down(1)
    talk.down(2)
    assert writes(talk, client) == []
    assert talk.wait(3000) == ["CreateTopics gives up 1, 2: late", *GIVEN_UP]
    assert writes(talk, client) == ["CreateTopics gives up 1, 2: late", "CreateTopics gives up -1: unproven", *GIVEN_UP]
    talk.up(1, 2, at=12)
    assert writes(talk, client) == [], "their probes succeed again"


def test_broker_that_left_is_not_waited_for() -> None:
    talk = conversation()
    written(talk)
    talk.shows(1, 11)
    assert talk.down(2) == [], "it may come back"
    assert talk.described(1) == ["unwatch 2", *PROVEN]


def test_reads_of_the_connection_are_sent_meanwhile() -> None:
    talk = conversation()
    client = written(talk)
    talk.shows(1, 11)
    assert talk.request(client, METADATA) == ["send Metadata upstream"]


def test_others_wait_for_the_stall_limit_at_most() -> None:
    talk = conversation()
    client = written(talk)
    fetch = sends(talk, client, ApiKey.FETCH)
    talk.wait(500)
    assert answered(talk, fetch) == []
    assert talk.wait(99) == []
    assert talk.wait(1) == ["CreateTopics gives up 1, 2: stalled", *GIVEN_UP]
    assert talk.delivered(client) == ["CreateTopics", "Fetch"]


def test_admin_clients_keep_the_whole_barrier() -> None:
    talk = conversation()
    client = written(talk)
    assert answered(talk, sends(talk, client, ApiKey.DESCRIBE_GROUPS)) == []
    assert talk.wait(2900) == []
    talk.shows(1, 11)
    assert talk.shows(2, 11) == PROVEN
    assert talk.delivered(client) == ["CreateTopics", "DescribeGroups"]


def test_long_response_waits_no_longer() -> None:
    talk = conversation()
    client = written(talk)
    client.unread_response = sends(talk, client, ApiKey.FETCH)
    assert talk(ResponseBlocked(client)) == []
    assert talk.wait(100)[-2:] == GIVEN_UP


def test_without_a_limit_others_wait_for_the_write() -> None:
    talk = conversation(stall_limit_ms=None)
    client = written(talk)
    answered(talk, sends(talk, client, ApiKey.PRODUCE))
    assert talk.wait(2900) == []
    assert talk.wait(100) == ["CreateTopics gives up 1, 2: late", *GIVEN_UP]


def test_broker_that_closes_the_connection_loses_no_response() -> None:
    talk = conversation()
    client = written(talk)
    assert talk(UpstreamClosed(client)) == []
    talk.shows(1, 11)
    assert talk.shows(2, 11) == [*PROVEN, "close client: broker_closed"]


def test_response_leaves_when_its_broker_does() -> None:
    talk = conversation()
    client = written(talk)
    talk(UpstreamClosed(client))
    talk.down(1)
    assert talk.described(2) == [
        "unwatch 1",
        "CreateTopics gives up 1, 2: stalled",
        *GIVEN_UP,
        "deliver",
        "close client: broker_closed",
    ]
    assert talk.delivered(client) == ["CreateTopics"]


def test_queued_write_is_sent_when_its_broker_is_fenced():
    talk = conversation(brokers=3)
    client = written(talk)
    talk.shows(2, 11)
    talk.request(client, METADATA, may_create=True)
    read = talk.last[-1]
    talk.request(client, CREATE)
    talk.channel(2, position=11)
    missing = {"payments": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    talk(ResponseReceived(read, b"", creates=True, topic_errors=missing))
    assert talk.shows(2, 11)[-1] == "send Metadata to broker 2"
    assert talk(ResponseReceived(read, b"response", topic_errors=missing)) == []
    assert talk.down(1) == []
    assert "send CreateTopics upstream" in talk.described(2, 3)


def test_client_that_leaves_takes_its_write_along() -> None:
    talk = conversation()
    assert talk.close(written(talk)) == ["release CreateTopics: client_left (write barrier)"]
    assert not talk.core.gate.barrier.writes


def test_broker_given_up_as_client_leaves_is_counted():
    talk = patient(Barrier.VISIBLE)
    talk.close(written(talk))
    talk.shows(1, 11)
    talk.wait(3000)
    client = written(talk, at=12)
    talk.shows(2, 10)
    assert talk.close(client) == ["release CreateTopics: client_left (write barrier)", "CreateTopics gives up 2: late"]


def test_full_barrier_holds_no_more() -> None:
    talk = conversation(held_requests=1)
    written(talk)
    assert writes(talk, talk.client(2)) == ["CreateTopics gives up 1, 2: stalled", *GIVEN_UP]


def test_recreated_log_has_a_head_of_its_own() -> None:
    talk = conversation()
    written(talk, at=5000)
    assert talk.head(quorum(10, epoch=6)) == PROVEN


@pytest.mark.parametrize("api_key", [ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE])
def test_logins_are_no_writes(api_key: ApiKey) -> None:
    talk = conversation()
    talk.request(talk.client(1), api_key)
    assert talk.respond(talk.last[-1]) == ["deliver"]


def changes_config(talk: Conversation, client: ClientConnection) -> None:
    """A client changes a config, and its broker responds."""
    talk.request(client, CONFIGS)
    assert talk.respond(talk.last[-1]) == []


def test_served_topics_end_no_earlier_wait() -> None:
    talk = conversation(Barrier.EFFECTIVE)
    client = talk.client(1)
    changes_config(talk, client)
    writes(talk, client)
    talk.head(quorum(12))
    talk.head(quorum(12))
    assert talk.shows(1, 12) + talk.shows(2, 12) == ["ask 1: Metadata", "ask 2: Metadata"]
    assert shows_topic(talk, 1) + shows_topic(talk, 2) == ["ask 2: ListOffsets"]
    assert serves_topic(talk) == talk.wait(200) == [], "its response could not leave before the first"
    talk.shows(1, 13)
    assert talk.shows(2, 13) == [CONFIGS_PROVEN[0], *PROVEN], "each hold ends before its response is delivered"


def test_broker_that_shows_everything_is_never_stuck() -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    client = talk.client(1)
    changes_config(talk, client)
    assert talk.head(quorum(11)) + talk.shows(1, 11) == []
    assert talk.wait(3000)[0] == "IncrementalAlterConfigs gives up 1: late", "no later record proved the effect"
    changes_config(talk, client)
    assert talk.head(quorum(12)) == []
    assert talk.shows(1, 12) == []
    assert talk.shows(1, 13) == CONFIGS_PROVEN


def test_shorter_timeout_applies_to_held_writes() -> None:
    talk = conversation()
    written(talk)
    reload(talk, wait_timeout_ms=500)
    assert talk.wait(500)[-2:] == GIVEN_UP


def test_new_stall_limit_applies_to_waiting_responses() -> None:
    talk = conversation(stall_limit_ms=None)
    client = written(talk)
    answered(talk, sends(talk, client, ApiKey.FETCH))
    reload(talk, stall_limit_ms=100)
    assert talk.wait(100)[-2:] == GIVEN_UP


def test_lower_barrier_needs_no_effect() -> None:
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    changes_config(talk, talk.client(1))
    reload(talk, write_barrier=Barrier.VISIBLE)
    talk.head(quorum(11))
    assert talk.shows(1, 11) == CONFIGS_PROVEN


def test_removed_barrier_holds_no_response_any_longer() -> None:
    talk = conversation()
    written(talk)
    other = talk.client(2)
    reload(talk, write_barrier=Barrier.NONE)
    assert talk.close(other) == PROVEN, "any event will do"


def test_a_held_write_tells_its_offset_and_whether_only_the_effect_is_missing():
    talk = conversation(Barrier.EFFECTIVE)
    changes_config(talk, talk.client(1))
    (write,) = talk.core.gate.barrier.writes.values()
    assert write.progress() == Progress(None, waits_for_effect=False)
    talk.head(quorum(11))
    talk.shows(1, 11)
    assert write.progress() == Progress(11, waits_for_effect=False)
    talk.shows(2, 11)
    assert write.progress() == Progress(11, waits_for_effect=True)


def recent(talk):
    return [(w.outcome, w.waited_ms, w.offset, w.waited_for) for w in talk.core.gate.barrier.recent.kept]


@pytest.mark.parametrize("barrier", [Barrier.NONE, Barrier.ON_USE])
def test_a_write_that_is_not_held_is_among_the_recent_ones_and_required_of_reads(barrier):
    talk = conversation(barrier)
    writes(talk, talk.client(1))
    assert recent(talk) == [(None, 0, None, ())]
    assert talk.request(talk.client(1), METADATA) + talk.head(quorum(11)) + talk.shows(1, 10) == []


def test_the_recent_writes_tell_how_long_each_has_waited_and_for_whom_last():
    talk = conversation(brokers=3)
    talk.core.gate.given_up.add(3)
    writes(talk, talk.client(1))
    since_ms = talk.now_ms
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.shows(2, 11)
    waited_ms = talk.now_ms - since_ms
    writes(talk, talk.client(1))
    talk.wait(3000)
    assert recent(talk) == [("given_up", waited_ms, 11, (2,)), ("given_up", 3000, None, ())]


def test_after_a_held_write_a_read_requires_the_head_that_the_barrier_has_found():
    talk = conversation(brokers=1)
    written(talk)
    talk.shows(1, 11)
    assert talk.core.sessions.find("service").bound.offset == 11


def test_a_read_behind_an_acl_and_those_after_it_go_on_when_the_barrier_has_proven_that():
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    grants(talk, client := talk.client(1))
    talk.request(client, METADATA)
    talk.request(talk.client(1), METADATA)
    talk.head(quorum(11))
    assert talk.shows(1, 11) == ["ask 1: DescribeAcls"]
    assert talk.answers(1, {"resources": [{}]}).count("send Metadata upstream") == 2


def test_a_read_goes_on_when_one_acl_is_proven_by_a_record_and_a_later_one_by_a_check():
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    for offset in (11, 12):
        grants(talk, client := talk.client(1))
        talk.request(client, METADATA)
        talk.head(quorum(offset))
    talk.shows(1, 11)
    assert talk.shows(1, 12).count("send Metadata upstream") == 1
    assert "send Metadata upstream" in talk.answers(1, NoAnswer.UNSUPPORTED) + talk.answers(1, {"resources": [{}]})


def test_an_acl_that_is_only_shown_is_not_in_effect_for_the_next_read():
    talk = conversation(Barrier.VISIBLE, brokers=1)
    grants(talk, client := talk.client(1))
    talk.head(quorum(11))
    assert "deliver" in talk.shows(1, 11)
    assert talk.request(client, METADATA) == []
    assert "send Metadata upstream" in talk.shows(1, 12)


def test_a_lower_barrier_ends_the_wait_for_an_effect_whose_offset_is_known():
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    changes_config(talk, talk.client(1))
    talk.head(quorum(11))
    talk.shows(1, 11)
    reload(talk, write_barrier=Barrier.VISIBLE)
    assert talk.wait(0) == CONFIGS_PROVEN


def test_a_longer_timeout_does_not_apply_to_held_writes_and_leaves_them_their_effect():
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    changes_config(talk, talk.client(1))
    since_ms = talk.now_ms
    reload(talk, wait_timeout_ms=9000)
    assert talk.head(quorum(11)) + talk.shows(1, 11) + wait_until(talk, since_ms + 2999) == []
    assert talk.wait(1)[0] == "IncrementalAlterConfigs gives up 1: late"


def test_a_longer_timeout_lets_a_late_broker_be_waited_for_again():
    talk = patient(Barrier.VISIBLE, brokers=1)
    written(talk)
    talk.wait(3000)
    talk.shows(1, 10)
    assert 1 in talk.core.gate.given_up
    reload(talk, wait_timeout_ms=60_000)
    talk.shows(1, 10)
    assert 1 not in talk.core.gate.given_up


def test_in_another_log_no_broker_is_given_up_and_no_topic_was_deleted():
    talk = conversation(Barrier.ON_USE)
    talk.write(talk.client(1), ApiKey.DELETE_TOPICS, {}, {"responses": [{"name": "orders"}]})
    talk.head(quorum(5000))
    talk.core.gate.given_up.add(2)
    talk.head(quorum(10, epoch=6))
    assert not talk.core.gate.given_up.node_ids
    assert "deliver" in writes(talk, talk.client(1))


def test_the_answers_of_brokers_do_not_count_for_another_log():
    talk = conversation(Barrier.EFFECTIVE)
    written(talk)
    talk.shows(1, 11)
    shows_topic(talk, 1)
    talk.head(quorum(20))
    assert talk.head(quorum(11, epoch=6)) == ["ask 1: Metadata"]


def test_a_long_response_is_read_in_pieces_before_brokers_are_asked():
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    created = {"topics": [{"name": "orders", "error_message": "x" * 10_000}] * 2}
    talk.write(talk.client(1), CREATE, created, created)
    talk.head(quorum(11))
    assert (talk.shows(1, 11), talk.settle()) == ([], ["ask 1: Metadata"])


def test_a_broker_that_was_given_up_stays_late_whatever_ends_the_wait():
    talk = conversation(Barrier.EFFECTIVE)
    client = written(talk)
    talk.shows(2, 11)
    talk.core.gate.given_up.add(2)
    assert talk.shows(1, 11) == ["ask 1: Metadata"]
    answered(talk, sends(talk, client, ApiKey.FETCH))
    assert talk.wait(100) == ["CreateTopics gives up 2: late", "CreateTopics gives up 1: stalled", *GIVEN_UP]


@pytest.mark.parametrize("write", [writes, grants])
@pytest.mark.parametrize(("read", "is_sent"), [(ApiKey.DESCRIBE_ACLS, True), (ApiKey.DESCRIBE_LOG_DIRS, False)])
def test_acls_are_listed_after_the_proof(write, read, is_sent):
    """No check shows that a follower has created its log, so log directories still wait for the next record."""
    talk = patient(brokers=1)
    write(talk, client := talk.client(1))
    talk.head(quorum(11))
    talk.shows(1, 11)
    assert "deliver" in talk.answers(
        1, {"topics": [{"name": "orders", "partitions": [{"leader_id": 2}]}], "resources": [{}]}
    )
    talk.delivered(client)
    assert bool(talk.request(client, read)) is is_sent
