"""On a large cluster an event costs hardly more than on a small one, and a held write still waits for every broker."""

import pytest

from tests.support.steps import steps_of
from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.writes.steps import PROVEN, conversation, written


def test_an_idle_probe_costs_the_same():
    def steps(brokers):
        talk = conversation(brokers=brokers)
        talk.head(quorum(10))
        for node_id in list(talk.probes):
            talk.probed(node_id, 10)
        talk.wait(1000)
        return steps_of(lambda: talk.probed(1, 11))

    assert steps(60) <= steps(3) + 20


def test_a_broker_that_wakes_a_write_costs_a_few_steps_for_each_of_the_others():
    def steps(brokers):
        talk = conversation(brokers=brokers)
        written(talk)
        talk.shows(1, 11)
        talk.wait(100)
        return steps_of(lambda: talk.probed(2, 11))

    assert steps(63) <= steps(3) + 60 * 10


@pytest.mark.parametrize("restarts", [False, True])
def test_a_write_waits_again_for_a_broker_that_had_it_and_restarts(restarts):
    talk = conversation(brokers=3)
    written(talk)
    assert talk.shows(1, 11) == talk.shows(2, 11) == []
    if restarts:
        talk.down(1)
        talk.up(1, at=10)
        assert talk.shows(3, 11) == []
    assert talk.shows(1 if restarts else 3, 11) == PROVEN


def test_a_probe_is_overdue_only_after_the_responses_that_have_arrived():
    talk = conversation(brokers=12)
    written(talk)
    *responding, hung = sorted(talk.probes)
    # The sidecar itself was busy, so the responses and the overdue timer are waiting together.
    talk.now_ms += 200
    talk.probed(responding[0], 10)
    assert not any(broker.overloaded for broker in talk.core.cluster.view.brokers.values())
    for node_id in responding[1:]:
        talk.probed(node_id, 10)
    talk.wait(300)
    assert talk.core.cluster.view.brokers[hung].overloaded
