"""Thousands of held reads: one budget, no work while nothing changes, and a slice at a time when it does."""

from random import Random

import pytest

from tests.support.steps import steps_of
from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.test_position_waits import responded
from tests.unit.sidecar.core.routing.test_gate import METADATA, at_rest
from tests.unit.sidecar.core.routing.writes.test_write_barrier import conversation, writes
from tidegate.sidecar.core.routing.purgatory import NOTHING, SLICE, DelayedOperation
from tidegate.sidecar.net.admin.reports import held_rows

SENT = "send Metadata upstream"


def holding(count):
    """Reads that need offset 20, of a broker at 10."""
    talk = Conversation(brokers=1)
    at_rest(talk, 1)
    clients = [talk.client(1) for _ in range(count)]
    writes(talk, clients[0])
    talk.head(quorum(20))
    talk.shows(1, 10)
    for client in clients:
        talk.request(client, METADATA)
    assert len(talk.core.gate.held) == count
    return talk


@pytest.mark.parametrize("offset", [10, 15, 20], ids=["the same position", "still too low", "high enough"])
def test_a_position_costs_the_same_however_many_reads_are_held(offset):
    few, many = holding(4 * SLICE), holding(20 * SLICE)
    assert steps_of(lambda: many.shows(1, offset)) <= steps_of(lambda: few.shows(1, offset)) + 100


def test_reads_are_sent_a_slice_at_a_time_and_none_fails_for_waiting_its_turn():
    talk = holding(10 * SLICE)
    assert talk.shows(1, 20).count(SENT) == SLICE
    assert SENT not in talk.close(talk.client(1)), "other events leave the rest to ticks"
    lines = talk.wait(3000) + talk.settle()
    assert lines.count(SENT) == 9 * SLICE
    assert not talk.core.gate.held


def test_reads_time_out_a_slice_at_a_time():
    talk = holding(3 * SLICE)
    talk.wait(3000)
    assert len(talk.core.gate.held) == 2 * SLICE
    talk.settle()
    assert not talk.core.gate.held


def test_reads_writes_and_tokens_share_one_budget_and_each_has_a_row():
    talk = conversation(held_requests=3)
    writer = talk.client(1)
    writes(talk, writer)
    assert talk.request(writer, METADATA) + talk.token() == []
    assert [row["api"] for row in held_rows(talk.core, talk.now_ms)] == ["CreateTopics", "Metadata", "/token"]
    assert talk.request(talk.client(1), METADATA) == ["close client: too_many_held"]
    assert "deliver" in writes(talk, talk.client(1))


def test_a_response_that_waits_for_a_probe_has_a_row_and_a_deadline():
    talk, _ = responded()
    assert [row["why"] for row in held_rows(talk.core, talk.now_ms)] == ["broker position"]
    assert talk.wait(3000) == ["release Metadata: given_up (broker position)", "deliver"]


class Sleeper(DelayedOperation):
    def try_complete(self, woken_by):
        pass

    def on_expiration(self):
        raise AssertionError("no time passes")


def test_the_next_deadline_is_right_while_most_timers_are_cancelled():
    talk = Conversation(brokers=1)
    purgatory, random = talk.core.gate.purgatory, Random(1)
    sleepers = [Sleeper(0, deadline_ms) for deadline_ms in random.sample(range(2000, 3000), 20 * SLICE)]
    for sleeper in sleepers:
        purgatory.add(sleeper, NOTHING)
    while sleepers:
        assert purgatory.wakeup_ms() == min(sleeper.deadline_ms for sleeper in sleepers)
        purgatory.remove(sleepers.pop())
