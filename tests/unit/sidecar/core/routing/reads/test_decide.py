"""Which broker answers a read, or whether it is held."""

from collections import Counter
from dataclasses import replace
from types import MappingProxyType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Broker, Channel, View
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.routing.reads.decide import Candidates, Forward, Hold, _among_all, decide, is_fresh
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.core.sessions.bounds import AfterBroker, AfterEffective, Bound, WaitReason

API, VERSION = 3, 12


class Scene:
    """Broker 1 is the client's own; brokers 2 and 3 have a channel each, broker 4 has none."""

    def __init__(
        self, *, at: int = 10, visible: dict[int, int] | None = None, load: dict[int, int] | None = None
    ) -> None:
        shows = {1: 10, 2: 10, 3: 10, 4: 10} | (visible or {})
        self.brokers = {
            NodeId(n): Broker(node_id=NodeId(n), up=True, visible=offset, effective=offset - 1, probe_sent=Seq(50))
            for n, offset in shows.items()
        }
        self.loads = {NodeId(n): Load() for n in shows}
        for node_id, in_flight in (load or {}).items():
            self.loads[NodeId(node_id)].reads = in_flight
        self.channels = {
            n: Channel(channel_id=n, node_id=NodeId(n), established=Seq(20), position=-1, load=self.loads[NodeId(n)])
            for n in (1, 2, 3)
        }
        self.bound = Bound()
        self.bound.at_least_applied(at)

    def find(self, *, upstream: bool = True, roams: bool = True, effective: bool = False) -> Candidates:
        request = Request(
            api_key=API,
            api_version=VERSION,
            kind=Kind.READ,
            session_effect=SessionEffect.BROKER,
            effective=effective,
            shows_shared_effects=effective,
        )
        return Candidates(
            request=request,
            bound=self.bound,
            upstream=self.channels[1] if upstream else None,
            channels=[self.channels[2], self.channels[3]] if roams else (),
            openable=[NodeId(4)] if roams else (),
        )

    def decide(self, *, upstream: bool = True, roams: bool = True, effective: bool = False) -> Forward | Hold:
        candidates = self.find(upstream=upstream, roams=roams, effective=effective)
        return decide(candidates, View(brokers=MappingProxyType(self.brokers)), self.loads, Seq(7))


def forwarded(decision: Forward | Hold) -> int:
    assert isinstance(decision, Forward)
    return decision.channel.node_id


def held(decision: Forward | Hold) -> Hold:
    assert isinstance(decision, Hold)
    return decision


def test_with_equal_loads_the_clients_own_broker_is_chosen() -> None:
    assert forwarded(Scene().decide()) == 1


def test_own_broker_beats_fewer_reads():
    assert Scene(load={1: 2, 2: 1}).decide().channel.node_id == 1
    assert Scene(load={1: 2, 2: 1}).decide().open_channel is None


def test_fewest_reads_come_next():
    assert forwarded(Scene(load={2: 1}, visible={1: 9, 2: 12}).decide()) == 3


@pytest.mark.parametrize("events_per_read", [1, 2, 3, 6, 64])
def test_ties_are_spread_evenly(events_per_read):
    scene = Scene()
    candidates = replace(scene.find(upstream=False), channels=list(scene.channels.values()))
    view = View(brokers=scene.brokers)
    chosen = Counter(forwarded(decide(candidates, view, scene.loads, Seq(n * events_per_read))) for n in range(600))
    assert chosen == pytest.approx({1: 200, 2: 200, 3: 200}, abs=10)


def test_long_polls_are_no_load():
    scene = Scene(load={3: 1}, visible={1: 9})
    scene.loads[2].in_flight = 50
    assert forwarded(scene.decide()) == 2


@pytest.mark.parametrize("condition", [{"overloaded": True}, {"up": False}])
def test_avoided_brokers_come_last(condition):
    scene = Scene(load={3: 9})
    for node_id in (1, 2):
        scene.brokers[node_id] = replace(scene.brokers[node_id], **condition)
    assert forwarded(scene.decide()) == 3
    scene.brokers[3] = replace(scene.brokers[3], visible=9)
    assert scene.decide() == Forward(scene.channels[1], 4)


def test_then_the_smallest_lag() -> None:
    assert forwarded(Scene(visible={1: 9, 2: 11, 3: 12}).decide()) == 3


def test_a_broker_that_is_behind_is_not_chosen() -> None:
    assert forwarded(Scene(at=11, visible={2: 11}, load={2: 5}).decide()) == 2


def test_without_a_proven_broker_the_read_is_held() -> None:
    decision = held(Scene(at=11).decide())
    assert (decision.open_channel, decision.is_visible) == (None, False)


def test_a_caught_up_broker_without_a_channel_gets_one() -> None:
    assert held(Scene(at=11, visible={4: 11}).decide()).open_channel == 4


def test_a_less_loaded_broker_gets_a_channel_too() -> None:
    busy = Scene(visible={1: 9}, load={2: 1, 3: 1}).decide()
    assert isinstance(busy, Forward)
    assert busy.open_channel == 4
    idle = Scene().decide()
    assert isinstance(idle, Forward)
    assert idle.open_channel is None


def test_a_hold_says_if_only_the_effect_is_missing() -> None:
    assert held(Scene().decide(effective=True)).is_visible


def test_a_pinned_read_considers_only_its_own_broker() -> None:
    decision = held(Scene(at=11, visible={2: 11, 4: 11}).decide(roams=False))
    assert decision.open_channel is None


def test_another_broker_may_answer_before_the_upstream_connection_opens() -> None:
    assert forwarded(Scene().decide(upstream=False)) in (2, 3)


def test_a_broker_without_the_version_is_not_chosen() -> None:
    scene = Scene()
    for node_id in (1, 2):
        scene.brokers[NodeId(node_id)] = Broker(
            node_id=NodeId(node_id),
            up=True,
            visible=99,
            probe_sent=Seq(50),
            versions=MappingProxyType({API: (0, VERSION - 1)}),
        )
    assert forwarded(scene.decide()) == 3


def test_an_unsupported_version_goes_to_the_clients_own_broker() -> None:
    scene = Scene(at=11)
    for node_id, broker in scene.brokers.items():
        scene.brokers[node_id] = replace(broker, versions=MappingProxyType({API: (VERSION + 1, VERSION + 2)}))
    assert forwarded(scene.decide()) == 1
    assert held(scene.decide(upstream=False)), "the connection to its broker is not open yet"


def test_a_removed_broker_is_not_chosen() -> None:
    scene = Scene()
    del scene.brokers[NodeId(1)]
    assert forwarded(scene.decide()) in (2, 3)


def test_an_empty_list_of_brokers_is_never_caught_up() -> None:
    scene = Scene(at=-1)
    scene.brokers.clear()
    assert held(scene.decide()).open_channel is None


def test_a_promise_on_the_head_holds_and_opens_nothing() -> None:
    scene = Scene(visible={4: 99})
    scene.bound.after_head(Seq(5), WaitReason.OWN_WRITE)
    assert held(scene.decide()) == Hold(None, False)


@pytest.mark.parametrize("node_id", [1, 2])
def test_a_promise_on_a_broker_leads_there(node_id: int) -> None:
    scene = Scene(visible={3: 99, 4: 99})
    scene.bound.after_broker(scene.brokers[NodeId(node_id)], Seq(60))
    assert forwarded(scene.decide()) == node_id


OFFSETS = st.integers(8, 11)
LOADS = st.dictionaries(st.integers(1, 4), st.integers(0, 2))


@settings(max_examples=300, deadline=None)
@given(st.data())
def test_deciding_for_upstream_equals_comparing_all_brokers(data: st.DataObject) -> None:
    scene = Scene(
        at=data.draw(OFFSETS),
        visible=data.draw(st.dictionaries(st.integers(1, 4), OFFSETS)),
        load=data.draw(LOADS),
    )
    if data.draw(st.booleans()):
        scene.brokers[NodeId(1)] = replace(
            scene.brokers[NodeId(1)], versions={API: (0, data.draw(st.integers(11, 12)))}
        )
    if data.draw(st.booleans()):
        scene.bound.after_head(Seq(5), WaitReason.OWN_WRITE)
    for node_id in data.draw(st.sets(st.integers(1, 4))):
        scene.bound.brokers[NodeId(node_id)] = AfterBroker(data.draw(st.integers(0, 1)), Seq(60))
    for node_id in data.draw(st.sets(st.integers(1, 4))):
        scene.brokers[node_id] = replace(scene.brokers[node_id], overloaded=True)
    candidates = scene.find(
        upstream=data.draw(st.booleans()), roams=data.draw(st.booleans()), effective=data.draw(st.booleans())
    )
    view = View(brokers=MappingProxyType(scene.brokers))
    assert decide(candidates, view, scene.loads, Seq(7)) == _among_all(candidates, view, scene.loads, Seq(7))


def test_brokers_that_are_equal_in_all_else_take_turns():
    scene = Scene(visible={1: 9})
    view = View(brokers=scene.brokers)
    assert {forwarded(decide(scene.find(), view, scene.loads, Seq(seq))) for seq in range(64)} == {2, 3}


def test_no_channel_is_opened_to_a_broker_that_is_as_loaded_as_the_chosen_one():
    assert Scene(visible={1: 9}).decide().open_channel is None


def test_one_broker_that_shows_all_is_enough_for_only_the_effect_to_be_missing():
    assert held(Scene(visible={1: 9, 2: 9}).decide(effective=True)).is_visible


def test_a_read_waits_for_the_one_broker_that_supports_its_version():
    scene = Scene(visible={2: 9})
    for node_id in (1, 3, 4):
        scene.brokers[node_id] = replace(scene.brokers[node_id], versions={API: (0, VERSION - 1)})
    assert held(scene.decide()).open_channel is None


def test_a_channel_is_opened_to_the_broker_that_the_session_has_a_promise_on():
    scene = Scene()
    scene.bound.brokers[NodeId(4)] = AfterBroker(0, Seq(60))
    assert held(scene.decide()).open_channel == 4


@pytest.mark.parametrize("is_shared", [True, False])
def test_only_effects_that_brokers_share_have_to_be_those_that_another_has_shown(is_shared):
    scene = Scene(at=5)
    scene.bound.effective_brokers[NodeId(2)] = AfterEffective(0, Seq(1), 10)
    request = scene.find(effective=True).request
    request.shows_shared_effects = is_shared
    assert is_fresh(request, scene.bound, scene.brokers[1], scene.channels[1]) is not is_shared
