"""When a broker is no longer waited for, and when it is again."""

from types import SimpleNamespace

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.sessions.bounds import Bound

TOPICS, ACLS = ApiKey.CREATE_TOPICS, ApiKey.CREATE_ACLS


class Waits:
    """In the place of the purgatory. The head was 10 three seconds ago, 20 half as long ago, and 21 just after."""

    def __init__(self):
        self.settings, self.turn = GateSettings(), SimpleNamespace(now_ms=0)
        self.cluster, self.woken = SimpleNamespace(without_position=[1, 2]), 0
        self.given_up = GivenUpBrokers(self)
        for self.turn.now_ms, head in ((0, 10), (1500, 20), (1501, 21), (3000, 30)):
            self.given_up.head_confirmed(head)

    def wake_all(self):
        self.woken += 1


def broker(node_id, visible, *, up=True):
    return Broker(node_id=node_id, visible=visible, up=up)


@pytest.mark.parametrize(("bound", "given_up"), [(Bound(visible=20), {1, 3}), (Bound(visible=20, head=5), {3})])
def test_a_whole_timeout_gives_up_the_dead_and_those_below_a_known_offset(bound, given_up):
    waits = Waits()
    waits.given_up.add_lagging([broker(1, 19), broker(2, 20), broker(3, 20, up=False)], bound)
    assert waits.given_up.node_ids == given_up


def test_a_shorter_wait_gives_up_those_that_lack_the_head_of_a_whole_timeout_ago():
    waits = Waits()
    waits.given_up.add_overdue([broker(1, 9), broker(2, 10)])
    assert waits.given_up.node_ids == {1}


@pytest.mark.parametrize(("visible", "up", "is_awaited"), [(20, True, True), (19, True, False), (30, False, False)])
def test_a_live_broker_is_awaited_again_with_the_head_of_half_a_timeout_ago(visible, up, is_awaited):
    waits = Waits()
    waits.given_up.add(1)
    waits.given_up.broker_changed(broker(1, visible, up=up))
    assert (1 not in waits.given_up) is is_awaited


def test_what_waits_is_woken_once_for_each_broker_and_kind_of_write():
    waits = Waits()
    for _ in range(2):
        waits.given_up.add(1)
        waits.given_up.add_for(2, TOPICS)
        waits.given_up.add_for(2, ACLS)
        assert waits.woken == 3


def test_a_broker_is_given_up_for_one_kind_of_write_only_while_it_has_no_position():
    waits = Waits()
    waits.given_up.add_for(1, ACLS)
    assert [waits.given_up.includes(*each) for each in ((1, ACLS), (1, TOPICS), (2, ACLS))] == [True, False, False]
    waits.cluster.without_position.remove(1)
    assert not waits.given_up.includes(1, ACLS)


def test_a_broker_with_the_id_of_one_that_has_left_is_waited_for():
    given_up = Waits().given_up
    given_up.add(1)
    given_up.add_for(1, ACLS)
    given_up.add_for(2, ACLS)
    given_up.forget(1)
    assert [given_up.includes(node_id, ACLS) for node_id in (1, 2)] == [False, True]


def test_nobody_is_given_up_by_the_heads_of_another_log():
    given_up = Waits().given_up
    given_up.add(1)
    given_up.reset()
    given_up.add_overdue([broker(2, 5)])
    assert not given_up.node_ids


def test_the_others_are_still_awaited():
    waits = Waits()
    waits.cluster.with_position = [broker(1, 10), broker(2, 10)]
    waits.given_up.add(1)
    assert waits.given_up.still_awaited == [broker(2, 10)]
