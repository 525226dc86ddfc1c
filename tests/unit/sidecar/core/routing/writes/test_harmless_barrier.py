"""The write barrier makes no write fail, holds none without need, and says what it costs."""

import pytest

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.writes.steps import (
    GIVEN_UP,
    PROVEN,
    conversation,
    creates,
    patient,
    recorded,
    writes,
    written,
)
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.exchanges.actions import Released
from tidegate.sidecar.core.routing.settings import Barrier

TIMED_OUT = ["CreateTopics gives up 1, 2: timeout", *GIVEN_UP]


def all_show(talk, offset, *, after_ms):
    talk.head(quorum(offset))
    return talk.wait(after_ms) + talk.shows(1, offset) + talk.shows(2, offset)


@pytest.mark.parametrize(("timeout_ms", "leaves_ms"), [(500, 400), (3000, 2700)])
def test_response_leaves_before_the_timeout_in_its_request(timeout_ms, leaves_ms):
    talk = conversation()
    assert creates(talk, talk.client(1), timeout_ms=timeout_ms, after_ms=300) == []
    assert talk.wait(leaves_ms - 301) == []
    assert talk.core.wakeup_ms() <= talk.now_ms + 1
    assert talk.wait(1) == TIMED_OUT


def test_response_that_has_used_up_its_time_leaves_at_once():
    talk = conversation()
    assert creates(talk, talk.client(1), timeout_ms=1000, after_ms=950) == TIMED_OUT


@pytest.mark.parametrize("timeout_ms", [-1, 0, 30_000])
def test_missing_or_long_timeout_leaves_the_whole_wait(timeout_ms):
    talk = conversation()
    assert creates(talk, talk.client(1), timeout_ms=timeout_ms) + talk.wait(2999) == []


def test_missing_timeout_counts_as_30_s():
    talk = patient()
    assert creates(talk, talk.client(1), timeout_ms=0, after_ms=26_000) + talk.wait(999) == []
    assert talk.wait(1) == TIMED_OUT


@pytest.mark.parametrize(("after_ms", "wait_timeout_ms"), [(30_000, 3000), (0, 60_000)], ids=["client", "operator"])
def test_more_patience_leaves_the_whole_wait(after_ms, wait_timeout_ms):
    talk = patient(wait_timeout_ms=wait_timeout_ms)
    assert creates(talk, talk.client(1), timeout_ms=0, after_ms=after_ms) + talk.wait(wait_timeout_ms - 1) == []


@pytest.mark.parametrize("validate_only", [False, True])
def test_timeout_ends_the_waits_ahead_of_it_and_no_others(validate_only):
    talk = conversation()
    for _ in range(20):
        writes(talk, talk.client(2))
    client = talk.client(1)
    writes(talk, client)
    creates(talk, client, timeout_ms=1000, validate_only=validate_only)
    writes(talk, client)
    talk.wait(900)
    assert talk.delivered(client) == ["CreateTopics"] * 2
    assert len(talk.core.gate.barrier.writes) == 21


def test_write_that_changed_nothing_is_not_held():
    talk = conversation()
    assert creates(talk, talk.client(1), validate_only=True) == ["deliver"]


def test_broker_that_is_always_late_delays_one_write_until_it_has_caught_up():
    talk = conversation()
    client = written(talk, at=20)
    talk.shows(1, 20)
    talk.shows(2, 11)
    assert talk.wait(3000) == ["CreateTopics gives up 2: late", *GIVEN_UP]
    for offset in range(21, 40):
        talk.wait(1000)
        writes(talk, client)
        talk.head(quorum(offset))
        talk.shows(2, offset - 4)
        assert talk.shows(1, offset) == ["CreateTopics gives up 2: late", *GIVEN_UP]
    writes(talk, client)
    talk.head(quorum(40))
    assert talk.shows(2, 38) + talk.shows(1, 40) == [], "a second late is not too late"
    assert talk.shows(2, 40) == PROVEN


@pytest.mark.parametrize("leaves", [False, True])
def test_impatient_clients_do_not_wait_for_a_stopped_broker_for_ever(leaves):
    talk = conversation()
    waited = []
    for offset in range(11, 16):
        client = talk.client(1)
        creates(talk, client, timeout_ms=0 if leaves else 2000)
        talk.head(quorum(offset))
        talk.shows(2, 10)
        waited.append(talk.shows(1, offset) == [])
        talk.wait(1800)
        talk.close(client)
    assert waited == [True, True, False, False, False]


@pytest.mark.parametrize("shared", [True, False])
def test_writes_with_one_deadline_leave_half_of_it_to_those_that_are_queued(shared):
    talk = conversation()
    client, deadline_ms = talk.client(1), talk.now_ms + 20_000
    held = 0
    for offset in range(11, 41):
        timeout_ms = int(deadline_ms - talk.now_ms) if shared else 5000
        if creates(talk, client, timeout_ms=timeout_ms, after_ms=40) == []:
            assert all_show(talk, offset, after_ms=1000) == PROVEN
            held += 1
    assert held == (10 if shared else 30)


def hints_after(rounds, *, at_once=1, pause_ms=0, name=lambda number: "terraform"):
    talk = conversation()
    messages = recorded(talk, LogMessage)
    for number in range(rounds):
        for _ in range(at_once):
            creates(talk, talk.client(1), client_id=name(number))
        all_show(talk, 11 + number, after_ms=1000)
        for _ in range(pause_ms // 1000):
            talk.wait(1000)
            talk.shows(1, 11 + number)
            talk.shows(2, 11 + number)
    return [each.message for each in messages if each.subject == "bulk_job" and "Bulk" in each.message]


@pytest.mark.logs("Bulk provisioning is faster")
def test_log_says_once_how_bulk_provisioning_goes_faster():
    assert hints_after(10) == []
    (hint,) = hints_after(11)
    assert all(words in hint for words in ("'terraform'", "one request"))
    assert hints_after(30) == [hint]


def test_hint_keeps_the_chosen_barrier():
    """Direct clients rely on that barrier if only the admin client uses the sidecar."""
    (hint,) = hints_after(11)
    assert "write_barrier" not in hint


def test_only_waits_in_a_row_of_one_client_add_up():
    assert hints_after(3, at_once=10) == hints_after(12, pause_ms=6000) == hints_after(12, name=str) == []


@pytest.mark.parametrize("found_behind", [True, False])
def test_only_the_wait_for_a_broker_that_lacks_the_write_counts_as_late(found_behind):
    talk = conversation(Barrier.EFFECTIVE, brokers=1)
    released = recorded(talk, Released)
    written(talk)
    if found_behind:
        talk.shows(1, 10)
    talk.wait(400)
    talk.probed(1, 11)
    talk.wait(500)
    talk.probed(1, 12)
    assert [(round(each.held_ms, -2), round(each.late_ms, -2)) for each in released] == [(900, 400 * found_behind)]


def test_a_broker_that_was_given_up_is_waited_for_again_only_at_half_the_timeout():
    talk = conversation()
    client = written(talk, at=20)
    talk.shows(1, 20)
    talk.shows(2, 11)
    assert talk.wait(3000) == ["CreateTopics gives up 2: late", *GIVEN_UP]
    writes(talk, client)
    talk.head(quorum(21))
    talk.shows(2, 11)
    talk.shows(1, 21)
    talk.wait(2000)
    talk.probed(2, 20)
    writes(talk, client)
    talk.head(quorum(22))
    assert talk.shows(1, 22) == ["CreateTopics gives up 2: late", *GIVEN_UP], "it is two seconds late, of three"


def test_a_timeout_of_one_millisecond_is_one():
    talk = conversation()
    assert creates(talk, talk.client(1), timeout_ms=1) == TIMED_OUT


def test_a_timeout_that_ends_with_the_wait_gives_up_the_late_brokers():
    talk = conversation()
    creates(talk, talk.client(1), timeout_ms=3000)
    talk.head(quorum(11))
    assert talk.wait(3000) == ["CreateTopics gives up 1, 2: late", *GIVEN_UP]


def test_the_earliest_timeout_of_a_connection_counts():
    talk = conversation()
    creates(talk, client := talk.client(1), timeout_ms=1000)
    creates(talk, client, timeout_ms=2000, validate_only=True)
    assert talk.wait(900) == TIMED_OUT


@pytest.mark.parametrize(
    ("barrier", "waits_ms", "is_pending"), [("auto", 900, True), ("auto", 3000, False), ("effective", 900, False)]
)
def test_uses_wait_in_the_place_of_a_writer_only_with_auto_and_before_the_timeout(barrier, waits_ms, is_pending):
    talk = conversation(Barrier(barrier))
    creates(talk, talk.client(1), timeout_ms=1000)
    assert "deliver" in talk.wait(waits_ms)
    assert talk.core.gate.barrier.pending.is_waiting is is_pending


@pytest.mark.parametrize("found_behind", [True, False])
def test_a_wait_that_is_cut_short_gives_up_only_a_broker_that_was_found_behind_since(found_behind):
    talk = conversation(brokers=1)
    talk.head(quorum(20))
    talk.wait(3000)
    talk.probed(1, 10)
    creates(talk, client := talk.client(1))
    if found_behind:
        talk.shows(1, 10)
    talk.close(client)
    assert (1 in talk.core.gate.given_up) is found_behind


@pytest.mark.parametrize("found_behind", [True, False])
def test_a_wait_that_is_cut_short_counts_as_late_if_a_broker_was_found_behind(found_behind):
    talk = conversation(brokers=1)
    released, client = recorded(talk, Released), written(talk)
    if found_behind:
        talk.shows(1, 10)
    talk.wait(400)
    talk.close(client)
    assert [each.late_ms for each in released] == [released[0].held_ms * found_behind]


def test_uses_wait_in_the_place_of_a_writer_if_any_broker_lacks_its_write():
    talk = conversation(Barrier.AUTO)
    creates(talk, talk.client(1), timeout_ms=2000)
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.shows(1, 12)
    assert "CreateTopics gives up 2: timeout" in talk.wait(1800)
    assert talk.core.gate.barrier.pending.is_waiting
