"""Which clients share a session, and what a session requires."""

from dataclasses import replace

import pytest

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.sessions.bounds import WaitReason
from tidegate.sidecar.core.sessions.session import Scope, Sessions, session_name


@pytest.mark.parametrize(
    ("scope", "name"),
    [
        (Scope.SERVICE, "service"),
        (Scope.CLIENT_ID, "client_id:app"),
        (Scope.CONNECTION, "connection:7"),
    ],
)
def test_names(scope: Scope, name: str) -> None:
    assert session_name(scope, 7, "app") == name


def test_clients_without_an_id_share_one_session() -> None:
    assert session_name(Scope.CLIENT_ID, 7, None) == session_name(Scope.CLIENT_ID, 8, "")


def test_a_new_session_requires_the_head_at_its_creation() -> None:
    sessions = Sessions(10, 1000)
    session = sessions.of("a", Seq(5), 0)
    assert (session.bound.head_promised, session.bound.head_why) == (5, WaitReason.NEW_SESSION)
    assert sessions.awaits_head
    assert sessions.of("a", Seq(9), 1) is session
    assert session.bound.head_promised == 5


def test_a_later_head_redeems_all_earlier_promises() -> None:
    sessions = Sessions(10, 1000)
    first, second = sessions.of("a", Seq(5), 0), sessions.of("b", Seq(15), 0)
    sessions.head_confirmed(Head(offset=20, leader_epoch=1, probe_sent=Seq(10)))
    assert (first.bound.visible, second.bound.visible) == (20, -1)
    assert [session.name for session in sessions._awaiting_head] == ["b"]
    sessions.head_confirmed(Head(offset=21, leader_epoch=1, probe_sent=Seq(16)))
    assert (first.bound.visible, second.bound.visible) == (20, 21)
    assert not sessions._awaiting_head


def test_the_least_recently_used_session_is_evicted() -> None:
    sessions = Sessions(2, 1000)
    first = sessions.of("a", Seq(1), 0)
    sessions.of("b", Seq(2), 0)
    sessions.of("a", Seq(3), 0)
    sessions.of("c", Seq(4), 0)
    assert [session.name for session in sessions] == ["a", "c"]
    assert sessions.of("a", Seq(5), 0) is first
    again = sessions.of("b", Seq(6), 0)
    assert again.bound.head_promised == 6
    assert len(sessions) == 2


def test_idle_sessions_are_forgotten_unless_a_client_is_there() -> None:
    sessions = Sessions(10, 1000)
    sessions.of("idle", Seq(1), 0)
    sessions.of("used", Seq(2), 0).clients = 1
    sessions.of("recent", Seq(3), 500)
    sessions.forget_idle(1001)
    assert [session.name for session in sessions] == ["used", "recent"]
    assert {session.name for session in sessions._awaiting_head} == {"used", "recent"}


def test_connection_sessions_end_with_their_connection() -> None:
    sessions = Sessions(10, 1000)
    for name in ("connection:1", "service"):
        session = sessions.of(name, Seq(1), 0)
        session.clients = 1
        sessions.client_left(session)
    assert [session.name for session in sessions] == ["service"]


def test_a_client_may_leave_an_evicted_session() -> None:
    sessions = Sessions(1, 1000)
    evicted = sessions.of("connection:1", Seq(1), 0)
    evicted.clients = 1
    sessions.of("connection:2", Seq(2), 0)
    namesake = sessions.of("connection:1", Seq(3), 0)
    sessions.client_left(evicted)
    assert list(sessions) == [namesake]


def test_a_changed_broker_redeems_or_moves_its_promises() -> None:
    sessions = Sessions(10, 1000)
    session = sessions.of("a", Seq(1), 0)
    sessions.head_confirmed(Head(offset=5, leader_epoch=1, probe_sent=Seq(2)))
    broker = Broker(node_id=NodeId(1), up=True, visible=8, probe_sent=Seq(4))
    sessions.require_broker(session, broker, Seq(3))
    sessions.broker_changed(broker, broker)
    assert (session.bound.visible, session.bound.brokers) == (8, {})
    sessions.require_broker(session, broker, Seq(5))
    last = replace(broker, visible=9)
    sessions.broker_changed(last, Broker(node_id=NodeId(1), up=True, incarnation=1, visible=3, probe_sent=Seq(6)))
    assert (session.bound.visible, session.bound.head_promised, sessions.awaits_head) == (8, 5, True)
    session.bound.fall_back_to_highest_offset(3)
    assert (session.bound.visible, session.bound.head_promised) == (9, 0), "what the former process was known to show"


def test_a_removed_broker_moves_its_promises_to_the_head() -> None:
    sessions = Sessions(10, 1000)
    session = sessions.of("a", Seq(1), 0)
    sessions.head_confirmed(Head(offset=5, leader_epoch=1, probe_sent=Seq(2)))
    sessions.require_broker(session, Broker(node_id=NodeId(1), up=True, visible=8, probe_sent=Seq(2)), Seq(3))
    sessions.broker_gone(NodeId(1))
    sessions.broker_gone(NodeId(2))
    assert (session.bound.brokers, session.bound.head_best_effort, sessions.awaits_head) == ({}, 3, True)


def test_a_reset_keeps_only_the_need_for_effect() -> None:
    sessions = Sessions(10, 1000)
    reader, writer = sessions.of("reader", Seq(1), 0), sessions.of("writer", Seq(1), 0)
    sessions.require_head(writer, Seq(2), WaitReason.OWN_WRITE, effective=True)
    sessions.head_confirmed(Head(offset=50, leader_epoch=1, probe_sent=Seq(3)))
    sessions.reset(Seq(9))
    for session in (reader, writer):
        assert (session.bound.visible, session.bound.effective, session.bound.head_best_effort) == (-1, -1, 9)
    assert (reader.bound.head_effective, writer.bound.head_effective) == (0, 9)


def test_a_broker_is_probed_until_a_probe_has_redeemed_its_promises() -> None:
    sessions = Sessions(10, 1000)
    broker = Broker(node_id=NodeId(1), up=True, visible=8, probe_sent=Seq(2))
    sessions.require_broker(sessions.of("a", Seq(1), 0), broker, Seq(5))
    for probe_sent, promised in ((4, {1}), (6, set())):
        sessions.promised.clear()
        sessions.broker_changed(broker, replace(broker, probe_sent=Seq(probe_sent)))
        assert sessions.promised == promised
