"""How long responses to producers and consumers may wait behind a held read."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import answered, behind, creator, routed_reads, sends
from tests.unit.sidecar.core.routing.starts import ACLS, CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.events import ResponseBlocked
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.routing.reads.stalls import Stalls
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level


def test_acknowledgements_wait_for_the_stall_limit_at_most() -> None:
    talk, client = behind()
    produce = sends(talk, client, ApiKey.PRODUCE)
    talk.wait(400)
    assert answered(talk, produce) == [], "only the time counts in which the answer is there"
    assert talk.wait(99) == []
    assert talk.wait(1) == ["release Metadata: stalled (broker behind)", "send Metadata upstream"]
    assert talk.respond(talk.last[-1]) == ["deliver"]
    assert not client.in_flight


def test_other_responses_wait_as_long_as_the_read() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    admin = talk.client(1, identity=None)
    talk.request(admin, CREATE)
    talk.respond(talk.last[-1])
    talk.request(admin, METADATA)
    assert answered(talk, sends(talk, admin, ApiKey.DESCRIBE_GROUPS)) == []
    assert talk.wait(2000) == []


def test_without_a_limit_acknowledgements_wait_for_the_read() -> None:
    talk, client = behind(GateSettings(stall_limit_ms=None))
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(2000) == []
    assert talk.wait(1000)[0] == "release Metadata: error (broker behind)"


def test_a_visible_acl_change_does_not_delay_acknowledgements() -> None:
    talk = Conversation(brokers=1)
    at_rest(talk, 1)
    admin, producer = talk.client(1), talk.client(1)
    sends(talk, producer, ApiKey.PRODUCE)
    answered(talk, producer.exchanges[0])
    talk.request(admin, ACLS)
    talk.respond(talk.last[-1])
    talk.request(producer, METADATA)
    produce = sends(talk, producer, ApiKey.PRODUCE)
    talk.head(quorum(11))
    assert talk.shows(1, 11) == [], "it is shown; that it acts is proven with the next record"
    answered(talk, produce)
    assert talk.wait(0) == ["release Metadata: stalled (own write)", "send Metadata upstream"]


def test_an_unanswered_routed_read_does_not_delay_acknowledgements() -> None:
    talk = Conversation()
    client = creator(talk)
    talk.request(client, METADATA)
    talk.head(quorum(11))
    talk.shows(2, 11)
    assert talk.channel(2, position=11)[-1] == "send Metadata to broker 2"
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(100) == ["send Metadata upstream"]


def test_another_broker_answers_after_half_of_the_limit() -> None:
    talk = Conversation()
    client = creator(talk)
    talk.channel(2, position=10)
    assert talk.request(client, METADATA) == []
    talk.head(quorum(12))
    assert talk.shows(2, 11) == []
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(49) == []
    assert talk.wait(1) == ["release Metadata: stalled (own write)", "send Metadata to broker 2"]
    assert talk.wait(49) == []
    assert talk.wait(1) == ["send Metadata upstream"], "the client's own broker gets the other half"


def test_one_limit_covers_all_reads_of_a_connection() -> None:
    talk, client = behind()
    first = talk.last[-1]
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    talk.request(client, METADATA)
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    talk.wait(100)
    assert talk.respond(first) == ["deliver"]
    assert talk.core.wakeup_ms() <= talk.now_ms
    assert talk.wait(0) == ["release Metadata: stalled (broker behind)", "send Metadata upstream"]


def test_a_write_behind_a_held_read_waits_briefly() -> None:
    talk, client = behind()
    assert talk.request(client, CREATE) == []
    assert not client.room() > 0
    assert talk.wait(100) == [
        "release Metadata: stalled (broker behind)",
        "send Metadata upstream",
        "send CreateTopics upstream",
    ]
    assert client.room() > 0


def test_a_write_between_produces_waits_briefly() -> None:
    talk, _ = behind()
    late = talk.client(1, identity=None)
    produce = sends(talk, late, ApiKey.PRODUCE)
    assert talk.request(late, METADATA) == talk.request(late, CREATE) == []
    assert answered(talk, produce) == [], "it leaves without a word to the core"
    assert talk.wait(100) == [
        "release Metadata: stalled (broker behind)",
        "send Metadata upstream",
        "send CreateTopics upstream",
    ]


def test_the_limit_starts_after_the_write_ahead_was_answered() -> None:
    talk, _ = behind()
    client = talk.client(1, identity=None)
    answered(talk, sends(talk, client, ApiKey.PRODUCE))
    talk.request(client, CREATE)
    assert talk.request(client, METADATA) == talk.request(client, CREATE) == []
    talk.wait(99)
    assert talk.respond(talk.last[-3]) == ["deliver"]
    assert talk.wait(99) == []
    assert talk.wait(1)[1:] == ["send Metadata upstream", "send CreateTopics upstream"]


def test_no_read_overtakes_a_write_whose_response_is_lost() -> None:
    talk = Conversation()
    client = creator(talk)
    assert talk.request(client, METADATA) == []
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    talk.head(quorum(11))
    assert talk.shows(1, 11)[-1] == "send Metadata upstream"
    assert talk.request(client, CREATE) == ["send CreateTopics upstream"]
    assert talk.request(client, METADATA) == []
    talk.close_upstream(client)
    sent = talk.channel(2, position=11) + talk.shows(2, 11)
    assert sent.count("send Metadata to broker 2") == 1, "the client gets no response to the second"
    assert talk.respond(talk.last[-3]) == ["deliver", "close client: broker_closed"]


def test_a_stalled_read_is_sent_without_a_stamp() -> None:
    talk = Conversation(carries_state=True)
    client = routed_reads(talk)
    assert talk.last[-1].stamp is not None
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(100) == ["send Metadata upstream"]
    assert talk.last[-1].stamp is None, "it asks for nothing that this broker lacks"


def test_the_limit_holds_after_a_channel_broke() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    client.unread_response = sends(talk, client, ApiKey.FETCH)
    assert talk(ResponseBlocked(client)) == []
    talk.wait(50)
    talk.close_channel(2)
    assert talk.wait(50) == ["release Metadata: stalled (broker behind)", "send Metadata upstream"]


def test_a_read_that_was_just_sent_is_not_repeated() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    client.session.bound.at_least_applied(11)
    assert talk.request(client, ApiKey.DESCRIBE_ACLS) == []
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.shows(2, 11) == [], "it shows all, and only is not known to act: the second read could go"


def test_reads_of_a_silent_broker_are_repeated_in_order() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    assert talk.request(client, METADATA) == ["send Metadata to broker 2"]
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    first, second, _ = client.exchanges
    assert talk.wait(100) == ["send Metadata upstream"] * 2, "the second would else show less than the first"
    assert client.upstream_in_flight == [first, second]
    assert talk.respond(first) == ["deliver"]
    assert talk.respond(second) == ["deliver"]
    assert not client.in_flight


def test_recalled_read_without_records_behind_keeps_its_proof():
    talk = Conversation()
    client = routed_reads(talk)
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.request(client, METADATA) == ["send Metadata to broker 2"]
    first, _, last = client.exchanges
    assert talk.wait(100) == ["send Metadata upstream"]
    talk.wait(50)
    assert last.channel is None
    talk.respond(first)
    assert talk.shows(1, 10)[-1] == "send Metadata to broker 2"


def test_a_pinned_read_closes_no_connection_with_produces() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    sends(talk, client, ApiKey.PRODUCE)
    assert talk.request(client, ApiKey.DESCRIBE_LOG_DIRS) == [], "another broker has the read ahead of it"
    talk.wait(500)
    talk.close_channel(2)
    assert talk.channel(2, position=11)[-1] == "send Metadata to broker 2"
    assert talk.wait(2500) == ["release DescribeLogDirs: stalled (broker behind)", "send DescribeLogDirs upstream"]


def test_a_read_on_a_replaced_channel_ends_in_time() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    talk.channel(2, position=11)
    talk.wait(3000)
    assert talk.last[-1] in talk.core.gate.held
    assert talk.core.wakeup_ms() > talk.now_ms, "or the sidecar would do nothing but look at the clock"
    assert client.in_flight


def test_responses_that_are_read_obey_the_same_limit() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    coordinator = client.forward(plain_request(ApiKey.FIND_COORDINATOR, 4), 1, talk.now_ms)
    assert talk.respond(coordinator) == ["deliver"]
    assert talk.core.wakeup_ms() == talk.now_ms + 50, "half of the limit"


def test_a_reload_shortens_the_wait_for_routed_reads() -> None:
    talk = Conversation(settings=GateSettings(wait_timeout_ms=60_000))
    first = routed_reads(talk)
    assert first.in_flight
    talk.core.gate.reconfigure(GateSettings(wait_timeout_ms=500))
    second = talk.client(1)
    assert talk.request(second, METADATA) == ["open channel to 2"]
    assert talk.refuse_channel(2)[-1] == "send Metadata to broker 2"
    assert talk.core.wakeup_ms() <= talk.now_ms + 500


def test_a_timeout_closes_no_connection_with_produces() -> None:
    for on_timeout in (OnTimeout.ERROR, OnTimeout.CLOSE):
        talk, client = behind(GateSettings(on_timeout=on_timeout))
        sends(talk, client, ApiKey.PRODUCE)
        assert talk.wait(3000) == ["release Metadata: stalled (broker behind)", "send Metadata upstream"]


def test_the_hold_limits_close_no_connection_with_produces() -> None:
    talk, client = behind(GateSettings(held_requests_max=1))
    other = talk.client(1, identity=None)
    sends(talk, other, ApiKey.PRODUCE)
    assert talk.request(other, METADATA) == ["send Metadata upstream"]
    opening = talk.client(1, identity=None, connected=False)
    sends(talk, opening, ApiKey.PRODUCE)
    assert talk.request(opening, METADATA) == [], "what was sent will be written as soon as its connection is open"
    assert talk.open_upstream(opening) == ["send Metadata upstream"]
    assert talk.request(talk.client(1, identity=None), METADATA) == ["close client: too_many_held"]
    assert not client.closed


def test_the_hold_limits_lose_no_response_of_a_lost_broker() -> None:
    talk, client = behind(GateSettings(held_requests_max=1))
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.shows(1, 11)[-1] == "send Metadata upstream"
    read, other = talk.last[-1], talk.client(2)
    talk.request(other, CREATE)
    talk.respond(talk.last[-1])
    assert talk.request(other, METADATA) == [], "no other read may be held"
    assert talk.close_upstream(client) == ["refuse Metadata: limits.held_requests or limits.held_bytes is reached"]
    assert talk.refuse(read) == ["deliver", "close client: broker_closed"]


def test_no_client_gets_metadata_without_a_single_broker() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.shows(1, 10)
    talk.request(client, METADATA)
    read = talk.last[-1]
    assert talk.reject(read, Rejection.NO_BROKERS) == ["open channel to 2"], "another one may know some"
    assert talk.channel(2, position=10) + talk.shows(2, 10) == [
        "release Metadata: proven (broker behind)",
        "send Metadata to broker 2",
    ]


def test_a_rejected_read_does_not_wait_for_later_writes() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.shows(1, 10)
    assert talk.request(client, METADATA) == ["send Metadata upstream"]
    assert talk.request(client, CREATE) == ["send CreateTopics upstream"]
    assert talk.reject(talk.last[-2], Rejection.NO_BROKERS) == ["open channel to 2"]
    assert "send Metadata to broker 2" in talk.channel(2, position=10) + talk.shows(2, 10)


def test_a_held_read_keeps_its_bound_when_a_later_one_is_lost() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    assert talk.request(client, METADATA) == ["send Metadata to broker 2"]
    read = talk.last[-2]
    assert talk.reject(read, Rejection.NO_BROKERS) == []
    held = talk.core.gate.held[read]
    talk.close_channel(2)
    assert talk.core.gate.held[read] is held


def test_responses_behind_a_lost_read_are_requested_again() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    assert talk.request(client, METADATA) == ["send Metadata to broker 2"]
    assert talk.respond(talk.last[-1]) == ["deliver"], "the first response takes longer to read"
    talk.close_channel(2)
    assert talk.channel(2, position=12) + talk.shows(2, 12) == [
        "release Metadata: proven (earlier read)",
        "send Metadata to broker 2",
        "send Metadata to broker 2",
    ]
    assert client.waiting_bytes == 0


@pytest.mark.parametrize("fast", [False, True])
def test_no_pipelined_read_shows_less_than_a_rejected_one_ahead(*, fast: bool) -> None:
    talk = Conversation(fast=fast)
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.shows(1, 10)
    talk.channel(2, position=10)
    assert talk.request(client, METADATA) == ["send Metadata upstream"]
    assert talk.request(client, ApiKey.DESCRIBE_CONFIGS) == ["send DescribeConfigs upstream"]
    read, pipelined = talk.last
    assert talk.reject(read, Rejection.NO_BROKERS) == ["send Metadata to broker 2"]
    assert talk.respond(read) == ["deliver"]
    assert talk.respond(pipelined) == [], "broker 2 may have shown more"
    assert talk.shows(2, 12) + talk.shows(1, 10) == [
        "release DescribeConfigs: proven (earlier read)",
        "send DescribeConfigs to broker 2",
    ]


@pytest.mark.parametrize("on_timeout", [OnTimeout.STALE, OnTimeout.FRESHEST])
def test_a_lone_broker_without_brokers_ends_in_an_error(on_timeout: OnTimeout) -> None:
    talk = Conversation(brokers=1, settings=GateSettings(on_timeout=on_timeout))
    at_rest(talk, 1)
    client = talk.client(1)
    talk.shows(1, 10)
    talk.request(client, METADATA)
    assert talk.reject(talk.last[-1], Rejection.NO_BROKERS) == []
    assert talk.wait(3000)[0] == "release Metadata: error (broker behind)"


def test_acknowledgements_do_not_wait_for_a_broker_without_brokers() -> None:
    talk = Conversation()
    client = creator(talk)
    talk.head(quorum(11))
    talk.shows(1, 11)
    assert talk.request(client, METADATA) == ["send Metadata upstream"]
    assert talk.reject(talk.last[-1], Rejection.NO_BROKERS) == []
    assert talk.channel(2, position=10) == []
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(100)[-1] == "send Metadata to broker 2"


def test_a_lone_broker_without_brokers_is_retried_after_progress() -> None:
    talk = Conversation(brokers=1)
    at_rest(talk, 1)
    client = talk.client(1)
    talk.shows(1, 10)
    talk.request(client, METADATA)
    assert talk.reject(talk.last[-1], Rejection.NO_BROKERS) == []
    assert talk.shows(1, 10) == []
    assert talk.shows(1, 11)[-1] == "send Metadata upstream"


def beside_a_write(barrier):
    """A producer refreshes its metadata while the head after another client's write is not known yet."""
    talk = Conversation(settings=GateSettings(write_barrier=barrier))
    at_rest(talk, 1, 2)
    admin, producer = talk.client(2), talk.client(1, identity=None)
    answered(talk, sends(talk, producer, ApiKey.PRODUCE))
    talk.shows(1, 10)
    talk.request(admin, CREATE)
    talk.respond(talk.last[-1])
    return talk, producer


def test_a_write_that_is_still_held_delays_no_read_of_another_connection():
    talk, producer = beside_a_write(Barrier.EFFECTIVE)
    assert talk.request(producer, METADATA) == ["send Metadata upstream"]


def test_a_write_that_was_acknowledged_at_once_does_not_delay_acknowledgements():
    talk, producer = beside_a_write(Barrier.ON_USE)
    assert talk.request(producer, METADATA) == []
    assert talk.wait(40) == [], "the read is gated as long as nothing waits behind it"
    answered(talk, sends(talk, producer, ApiKey.PRODUCE))
    assert talk.wait(0) == ["release Metadata: stalled (own write)", "send Metadata upstream"]


def test_acknowledgements_wait_for_a_write_if_their_broker_may_lack_earlier_ones():
    talk, producer = beside_a_write(Barrier.ON_USE)
    talk.core.gate.given_up.add(1)
    talk.request(producer, METADATA)
    answered(talk, sends(talk, producer, ApiKey.PRODUCE))
    assert talk.wait(99) == []
    assert talk.wait(1) == ["release Metadata: stalled (own write)", "send Metadata upstream"]


def test_the_limit_holds_at_a_fenced_broker_that_the_cluster_does_not_list() -> None:
    talk, client = behind()
    talk.down(1)
    talk.described(2)
    assert 1 not in talk.core.cluster.view.brokers
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert "send Metadata upstream" in talk.wait(100)
    assert talk.respond(talk.last[-1]) == ["deliver"]
    assert not client.in_flight


def test_a_read_at_a_fenced_broker_is_sent_when_that_is_listed_again() -> None:
    talk = Conversation(level=Level.EVENTUAL)
    at_rest(talk, 1, 2)
    client = talk.client(1, identity=None)
    talk.down(1)
    talk.described(2)
    assert talk.request(client, METADATA) == []
    assert "send Metadata upstream" in talk.described(1, 2)


def checks_of(stalls, count):
    """The next times at which connections are due."""
    times = []
    for _ in range(count):
        times.append(stalls.wakeup_ms())
        assert not stalls.due(times[-1] - 1)
        assert stalls.due(times[-1])
    return times


def test_each_stall_is_checked_at_every_half_of_the_limit_from_its_own_beginning():
    stalls, (first, second) = Stalls(100), (ClientConnection(n, 1, carries_data=True) for n in (1, 2))
    for connection, now_ms in ((first, 1000), (second, 1010), (first, 1020)):
        stalls.begin(connection, now_ms)
    assert checks_of(stalls, 6) == [1050, 1060, 1100, 1110, 1150, 1160]
    assert [stalls.is_over(first, now_ms) for now_ms in (1099, 1100)] == [False, True]
    stalls.begin(second, 1170)
    assert checks_of(stalls, 1) == [1170], "another read delays responses that have waited long enough"
    stalls.end(first)
    stalls.end(second)
    assert (stalls.wakeup_ms(), stalls.is_over(first, 2000)) == (float("inf"), False)


def test_a_stall_is_due_before_its_limit_only_for_a_read_that_need_not_wait():
    stalls, client = Stalls(100), ClientConnection(1, 1, carries_data=True)
    assert stalls.check(client, 1000, at_once=True) is False
    stalls.begin(client, 1000)
    assert (stalls.check(client, 1001), stalls.wakeup_ms()) == (False, 1050)
    assert stalls.check(client, 1002, at_once=True) is True
    assert checks_of(stalls, 2) == [1002, 1100]


def test_a_limit_that_is_set_later_holds_for_responses_that_wait_already():
    stalls, client = Stalls(None), ClientConnection(1, 1, carries_data=True)
    stalls.begin(client, 1000)
    stalls.begin(ClientConnection(2, 1), 900)
    assert (stalls.due(9000), stalls.wakeup_ms(), client in stalls) == ([], float("inf"), False)
    assert not stalls.is_over(client, 9000)
    stalls.limit(40)
    assert checks_of(stalls, 2) == [1020, 1040]


def test_an_overdue_read_returns_as_soon_as_its_own_broker_lists_brokers_again() -> None:
    talk = Conversation()
    client = creator(talk)
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.request(client, METADATA)
    talk.reject(talk.last[-1], Rejection.NO_BROKERS)
    talk.channel(2, position=10)
    answered(talk, sends(talk, client, ApiKey.PRODUCE))
    assert talk.wait(100)[-1] == "send Metadata to broker 2"
    assert talk.wait(1) + talk.shows(1, 12) + talk.settle() == ["send Metadata upstream"]
