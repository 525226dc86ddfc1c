"""Promises, and the offsets that they become."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Broker, Channel, Head
from tidegate.sidecar.core.sessions.bounds import GONE, Bound, WaitReason, is_visible, satisfies


def broker(node_id: int = 1, **changes: object) -> Broker:
    known = Broker(node_id=NodeId(node_id), up=True, visible=10, effective=8, probe_sent=Seq(50))
    return replace(known, **changes)  # type: ignore[arg-type]  # each key has its type


def channel(node_id: int = 1, *, established: int = 20, position: int = -1) -> Channel:
    return Channel(channel_id=1, node_id=NodeId(node_id), established=Seq(established), position=position, load=Load())


def head(offset: int, *, sent: int) -> Head:
    return Head(offset=offset, leader_epoch=1, probe_sent=Seq(sent))


def test_a_head_redeems_only_earlier_promises() -> None:
    bound = Bound()
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    for too_early in (29, 30):
        bound.resolve_head(head(99, sent=too_early))
        assert bound.head_promised == 30
    bound.resolve_head(head(12, sent=31))
    assert (bound.head_promised, bound.visible, bound.effective) == (NEVER, 12, -1)


def test_a_later_promise_includes_an_earlier_one() -> None:
    bound = Bound()
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    bound.after_head(Seq(20), WaitReason.NEW_SESSION)
    assert (bound.head, bound.head_why) == (30, WaitReason.OWN_WRITE)
    bound.after_head(Seq(40), WaitReason.LINEARIZABLE)
    assert (bound.head, bound.head_why) == (40, WaitReason.LINEARIZABLE)


def test_an_effective_promise_redeems_visible_and_effective_offsets() -> None:
    bound = Bound()
    bound.after_head(Seq(30), WaitReason.OWN_WRITE, effective=True)
    bound.after_head(Seq(40), WaitReason.OWN_WRITE)
    bound.resolve_head(head(12, sent=35))
    assert (bound.effective, bound.head_promised) == (12, 40), "the later, visible one still waits"
    bound.resolve_head(head(14, sent=45))
    assert (bound.visible, bound.effective, bound.head_promised) == (14, 12, NEVER)


def test_a_required_offset_never_decreases() -> None:
    bound = Bound()
    bound.visible = 20
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    bound.resolve_head(head(12, sent=31))
    bound.after_broker(broker(), Seq(40))
    bound.resolve_broker(broker())
    assert bound.visible == 20


def test_a_later_probe_redeems_a_brokers_promise() -> None:
    bound = Bound()
    bound.after_broker(broker(), Seq(60))
    bound.resolve_broker(broker(probe_sent=Seq(60)))
    bound.resolve_broker(broker(probe_sent=Seq(61), incarnation=1))
    assert list(bound.brokers) == [1]
    bound.resolve_broker(broker(probe_sent=Seq(61)))
    assert (bound.brokers, bound.visible) == ({}, 10)


def test_an_ended_incarnation_turns_promises_to_the_head() -> None:
    bound = Bound()
    bound.after_broker(broker(), Seq(60))
    bound.give_up_broker(NodeId(1), 0)
    assert list(bound.brokers) == [1], "that is the present one"
    bound.give_up_broker(NodeId(1), GONE)
    assert (bound.brokers, bound.head_best_effort, bound.head_why) == ({}, 60, WaitReason.LOST_BROKER)


def test_a_new_incarnation_keeps_the_former_promise() -> None:
    bound = Bound()
    bound.after_broker(broker(), Seq(60))
    bound.after_broker(broker(incarnation=1), Seq(70))
    assert (bound.head_promised, bound.brokers[NodeId(1)].seq) == (60, 70)


def test_the_head_redeems_earlier_broker_promises() -> None:
    bound = Bound()
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    bound.after_broker(broker(1), Seq(35))
    bound.after_broker(broker(2), Seq(45))
    bound.resolve_head(head(12, sent=40))
    assert list(bound.brokers) == [2]


# What is proven


def test_a_position_counts_only_for_older_connections() -> None:
    bound = Bound()
    bound.visible = 10
    assert is_visible(bound, broker(), channel(established=49))
    assert not is_visible(bound, broker(), channel(established=50))
    assert not is_visible(bound, broker(), channel(established=51))


def test_a_position_shown_on_the_connection_needs_no_probe() -> None:
    bound = Bound()
    bound.visible = 10
    assert is_visible(bound, broker(), channel(established=60, position=10))
    assert not is_visible(bound, broker(), channel(established=60, position=9))


def test_no_broker_is_proven_before_the_head_is_known() -> None:
    bound = Bound()
    bound.after_head(Seq(1), WaitReason.OWN_WRITE)
    assert not is_visible(bound, broker(visible=1000), channel())


def test_a_brokers_promise_is_proven_on_that_broker_only() -> None:
    bound = Bound()
    bound.after_broker(broker(1), Seq(60))
    assert is_visible(bound, broker(1), channel(1))
    assert not is_visible(bound, broker(1, incarnation=1), channel(1))
    assert not is_visible(bound, broker(1), channel(1, established=55)), "it may be another process there"
    assert not is_visible(bound, broker(2, visible=1000), channel(2))


def test_what_was_only_read_need_not_be_in_effect() -> None:
    bound = Bound()
    bound.after_broker(broker(), Seq(40))
    assert satisfies(bound, broker(), channel(), effective=True)
    bound.give_up_broker(NodeId(1), 1)
    bound.after_head(Seq(41), WaitReason.EARLIER_READ)
    bound.resolve_head(head(10, sent=45))
    assert satisfies(bound, broker(), channel(), effective=True)
    assert not satisfies(bound, broker(visible=9), channel(), effective=True)


@pytest.mark.parametrize("why", [WaitReason.OWN_WRITE, WaitReason.NEW_SESSION, WaitReason.LINEARIZABLE])
def test_writes_and_the_start_of_a_session_must_be_in_effect(why) -> None:
    bound = Bound()
    bound.after_head(Seq(30), why)
    bound.resolve_head(head(9, sent=31))
    assert not satisfies(bound, broker(effective=8), channel(), effective=True)
    assert satisfies(bound, broker(effective=9), channel(), effective=True)


def test_without_a_head_a_session_starts_with_the_highest_position_in_effect() -> None:
    bound = Bound()
    bound.after_head(Seq(30), WaitReason.NEW_SESSION)
    bound.fall_back_to_highest_offset(9)
    assert (bound.applied, bound.head_applied) == (9, NEVER)


@pytest.mark.parametrize("is_probed", [True, False])
@pytest.mark.parametrize("is_lost", [True, False])
def test_what_an_authorizer_has_shown_outlasts_a_new_head_and_its_broker(is_lost, is_probed) -> None:
    bound = Bound()
    bound.after_effective(broker(), Seq(40))
    if is_probed:
        bound.resolve_broker(broker())
    if is_lost:
        bound.give_up_broker(NodeId(1), 1)
    bound.after_head(Seq(41), WaitReason.EARLIER_READ)
    bound.resolve_head(head(10, sent=45))
    assert not satisfies(bound, broker(2, effective=9), channel(2), effective=True)
    assert satisfies(bound, broker(2, visible=11, effective=10), channel(2), effective=True)


def test_effective_reads_require_the_applied_offset_to_be_effective() -> None:
    bound = Bound()
    bound.at_least_applied(9)
    assert satisfies(bound, broker(effective=8), channel(), effective=False)
    assert not satisfies(bound, broker(effective=8), channel(), effective=True)
    assert satisfies(bound, broker(effective=9), channel(), effective=True)
    bound.effective = 9
    assert not satisfies(bound, broker(effective=8), channel(), effective=False)


def test_an_effective_promise_is_proven_on_its_own_broker() -> None:
    bound = Bound()
    bound.after_effective(broker(), Seq(40))
    for _ in range(2):
        assert satisfies(bound, broker(), channel(), effective=True)
        assert satisfies(bound, broker(), channel(), effective=False)
        bound.resolve_broker(broker())
    assert bound.visible == -1, "a number would have to be proven to act, and would cost a record of the log"


def test_an_effective_promise_becomes_an_offset_for_other_brokers() -> None:
    bound = Bound()
    bound.after_effective(broker(), Seq(40))
    other, there = broker(2, visible=11, effective=9), channel(2)
    assert not is_visible(bound, other, there)
    assert bound.to_probe == {1}
    bound.resolve_broker(broker())
    assert bound.to_probe == set()
    assert satisfies(bound, other, there, effective=False)
    assert not satisfies(bound, other, there, effective=True)
    assert satisfies(bound, replace(other, effective=10), there, effective=True)
    assert not is_visible(bound, broker(2, visible=9), there)


def test_an_effective_promise_survives_the_end_of_its_process() -> None:
    for probed, expected in ((True, (10, NEVER)), (False, (-1, 40))):
        bound = Bound()
        bound.after_effective(broker(), Seq(40))
        if probed:
            bound.resolve_broker(broker())
        bound.give_up_broker(NodeId(1), 1)
        assert (bound.visible, bound.head_promised, bound.effective_brokers) == (*expected, {})


def test_effective_promises_of_two_processes_are_both_kept() -> None:
    bound = Bound()
    bound.after_effective(broker(), Seq(40))
    bound.after_effective(broker(incarnation=1), Seq(60))
    assert (bound.head_promised, bound.effective_brokers[NodeId(1)].seq) == (40, 60)


def test_a_shown_position_proves_no_effect() -> None:
    bound = Bound()
    bound.effective = 5
    assert not satisfies(bound, broker(), channel(established=60, position=10), effective=False)


# Properties

SEQS = st.integers(min_value=1, max_value=200).map(Seq)
STEPS = st.one_of(
    st.tuples(st.just("after_head"), SEQS, st.booleans()),
    st.tuples(st.just("after_broker"), st.integers(1, 2), SEQS, st.integers(0, 2)),
    st.tuples(st.just("resolve_head"), st.integers(0, 50), SEQS),
    st.tuples(st.just("resolve_broker"), st.integers(1, 2), st.integers(0, 50), SEQS, st.integers(0, 2)),
    st.tuples(st.just("give_up"), st.integers(1, 2), st.integers(0, 2)),
)


def take(bound: Bound, step: tuple[object, ...]) -> None:
    match step:
        case ("after_head", int(seq), bool(effective)):
            bound.after_head(Seq(seq), WaitReason.OWN_WRITE, effective=effective)
        case ("after_broker", int(node_id), int(seq), int(incarnation)):
            bound.after_broker(broker(node_id, incarnation=incarnation), Seq(seq))
        case ("resolve_head", int(offset), int(sent)):
            bound.resolve_head(head(offset, sent=sent))
        case ("resolve_broker", int(node_id), int(offset), int(sent), int(incarnation)):
            bound.resolve_broker(broker(node_id, visible=offset, probe_sent=Seq(sent), incarnation=incarnation))
        case ("give_up", int(node_id), int(incarnation)):
            bound.give_up_broker(NodeId(node_id), incarnation)
        case _:
            raise AssertionError(step)


def state(bound: Bound) -> tuple[object, ...]:
    return bound.visible, bound.effective, bound.head, bound.head_effective, dict(bound.brokers)


@given(st.lists(STEPS, max_size=12))
def test_offsets_never_decrease_and_promises_are_never_lost(steps: list[tuple[object, ...]]) -> None:
    bound = Bound()
    for step in steps:
        visible, effective, promised, brokers = bound.visible, bound.effective, bound.head, dict(bound.brokers)
        take(bound, step)
        assert bound.visible >= visible
        assert bound.effective >= effective
        if bound.head < promised:
            assert step[0] == "resolve_head"
            assert isinstance(step[2], int)
            assert step[2] > promised
        for node_id, promise in brokers.items():
            kept = bound.brokers.get(node_id)
            covered = kept is not None and (kept.seq == promise.seq or step[0] == "after_broker")
            assert covered or bound.head_promised >= promise.seq or step[0] in ("resolve_head", "resolve_broker")


@given(st.lists(STEPS, max_size=6), st.lists(STEPS, max_size=6))
def test_a_captured_bound_does_not_move_with_its_session(
    before: list[tuple[object, ...]], after: list[tuple[object, ...]]
) -> None:
    session = Bound()
    for step in before:
        take(session, step)
    captured = session.capture()
    taken = state(captured)
    assert taken == state(session)
    for step in after:
        take(session, step)
    assert state(captured) == taken


@pytest.mark.parametrize("require", [Bound.after_broker, Bound.after_effective])
def test_a_response_that_is_recorded_late_does_not_replace_a_later_promise(require):
    bound = Bound()
    require(bound, broker(), Seq(60))
    require(bound, broker(), Seq(40))
    bound.resolve_broker(broker(probe_sent=Seq(50)))
    assert bound.to_probe == {1}


@pytest.mark.parametrize(("is_tentative", "required"), [(True, 15), (False, 12)])
def test_only_a_tentative_head_may_lack_what_a_lost_broker_has_shown(is_tentative: bool, required: int) -> None:
    bound = Bound(lost=15)
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    bound.resolve_head(replace(head(12, sent=31), is_tentative=is_tentative))
    assert (bound.visible, bound.applied) == (required, required)


def test_a_bound_names_its_offset_once_no_promise_on_the_head_can_raise_it() -> None:
    assert Bound().offset is None
    bound = Bound(visible=10, effective=8)
    assert bound.offset == 10
    bound.after_head(Seq(30), WaitReason.OWN_WRITE)
    assert bound.offset is None
