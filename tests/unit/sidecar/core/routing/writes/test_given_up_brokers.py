"""When a broker is no longer waited for, and when it is again."""

import pytest

from tests.unit.sidecar.core.routing.writes.steps import patient
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NOTHING, DelayedOperation
from tidegate.sidecar.core.sessions.bounds import Bound

TOPICS = ApiKey.CREATE_TOPICS
ACLS = ApiKey.CREATE_ACLS


class Waiter(DelayedOperation):
    """Counts how often it is woken."""

    woken = 0

    def try_complete(self, woken_by):
        self.woken += 1

    def on_expiration(self):
        raise AssertionError("it has no deadline")


def after_heads(talk):
    """The head was 10 three seconds ago, 20 half as long ago, and 21 just after."""
    given_up = talk.core.gate.given_up
    for pause_ms, head in ((0, 10), (1500, 20), (1, 21), (1499, 30)):
        talk.wait(pause_ms)
        given_up.head_confirmed(head)
    return given_up


def without_positions():
    talk = patient()
    for node_id in (1, 2):
        talk.shows(node_id, None)
    assert talk.core.cluster.without_position == [1, 2]
    return talk


def broker(node_id, visible, *, up=True):
    return Broker(node_id=node_id, visible=visible, up=up)


@pytest.mark.parametrize(("bound", "node_ids"), [(Bound(visible=20), {1, 3}), (Bound(visible=20, strict_seq=5), {3})])
def test_timeout_gives_up_dead_and_late(bound, node_ids):
    talk = patient()
    given_up = after_heads(talk)
    given_up.add_lagging([broker(1, 19), broker(2, 20), broker(3, 20, up=False)], bound, talk.now_ms - 3000)
    assert given_up.node_ids == node_ids


def test_short_wait_gives_up_overdue():
    given_up = after_heads(patient())
    given_up.add_overdue([broker(1, 9), broker(2, 10)])
    assert given_up.node_ids == {1}


@pytest.mark.parametrize(("visible", "up", "is_awaited"), [(20, True, True), (19, True, False), (30, False, False)])
def test_awaited_again_at_half_timeout(visible, up, is_awaited):
    given_up = after_heads(patient())
    given_up.add(1)
    given_up.broker_changed(broker(1, visible, up=up))
    assert (1 not in given_up) is is_awaited


def test_only_news_wakes_waiters():
    talk = patient()
    given_up = talk.core.gate.given_up
    waiter = Waiter(talk.now_ms, NEVER_MS)
    talk.core.gate.purgatory.add(waiter, NOTHING)
    for _ in range(2):
        given_up.add(1)
        talk.settle()
        for api_key in (TOPICS, ACLS):
            given_up.add_for(2, api_key)
            talk.settle()
        assert waiter.woken == 3


def test_per_api_only_without_position():
    talk = without_positions()
    given_up = talk.core.gate.given_up
    given_up.add_for(1, ACLS)
    assert [given_up.includes(*each) for each in ((1, ACLS), (1, TOPICS), (2, ACLS))] == [True, False, False]
    talk.shows(1, 11)
    assert not given_up.includes(1, ACLS)


def test_reused_id_is_awaited():
    given_up = without_positions().core.gate.given_up
    given_up.add(1)
    given_up.add_for(1, ACLS)
    given_up.add_for(2, ACLS)
    given_up.forget(1)
    assert [given_up.includes(node_id, ACLS) for node_id in (1, 2)] == [False, True]


def test_reset_forgets_heads():
    given_up = after_heads(patient())
    given_up.add(1)
    given_up.reset()
    given_up.add_overdue([broker(2, 5)])
    assert not given_up.node_ids


def test_others_are_still_awaited():
    given_up = after_heads(patient())
    given_up.add(1)
    assert [each.node_id for each in given_up.still_awaited] == [2]
