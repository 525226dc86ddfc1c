"""Which writes a tentative head is known to include."""

from dataclasses import replace

import pytest

from tidegate.sidecar.core.cluster.tentative import TentativeHeads
from tidegate.sidecar.core.cluster.view import Broker, Head, View


@pytest.mark.parametrize(("sent", "forwarders"), [(15, [1]), (20, [1]), (21, [])])
def test_a_head_includes_only_the_writes_that_were_answered_before_it_was_asked_for(sent, forwarders):
    heads = TentativeHeads()
    heads.written(1, 10)
    heads.written(1, 20)
    heads.received(1, sent)
    assert list(heads.forwarders) == forwarders


def view_of(*, head_sent, probes_sent, visible=50):
    brokers = {n: Broker(node_id=n, up=True, visible=visible, probe_sent=sent) for n, sent in enumerate(probes_sent, 1)}
    return View(brokers=brokers, head=Head(offset=50, leader_epoch=1, probe_sent=head_sent))


def test_every_broker_is_probed_once_for_each_head():
    heads = TentativeHeads()
    assert heads.to_probe(view_of(head_sent=5, probes_sent=(6, 7)), 10, 0, is_wanted=True) == {1, 2}
    assert heads.to_probe(view_of(head_sent=5, probes_sent=(11, 7)), 20, 0, is_wanted=True) == {2}
    assert heads.to_probe(view_of(head_sent=5, probes_sent=(11, 21)), 30, 0, is_wanted=True) == set()
    assert heads.to_probe(view_of(head_sent=11, probes_sent=(11, 21)), 40, 0, is_wanted=True) == {1, 2}
    assert heads.to_probe(view_of(head_sent=11, probes_sent=(11, 21)), 50, 0, is_wanted=False) == set()


@pytest.mark.parametrize(
    ("probes_sent", "visible", "as_of"),
    [((30, 40), 50, 20), ((30, 15), 50, 15), ((30, 5), 50, None), ((30, 40), 51, None)],
)
def test_a_head_holds_as_of_the_oldest_probe_unless_a_broker_is_above_it(probes_sent, visible, as_of):
    heads = TentativeHeads()
    heads.received(1, 20)
    head = heads.proven(view_of(head_sent=5, probes_sent=probes_sent, visible=visible), 0)
    assert head == (as_of and Head(offset=50, leader_epoch=1, probe_sent=as_of, is_tentative=True))


def test_another_head_is_of_use_while_a_broker_that_forwarded_a_write_is_live():
    heads = TentativeHeads()
    assert not heads.is_blocked(live=[1, 2])
    heads.written(1, 10)
    assert not heads.is_blocked(live=[1, 2])
    assert heads.is_blocked(live=[2])


@pytest.mark.parametrize(
    ("probes_sent", "head_sent", "is_blocked"), [((6, 11), 20, True), ((6, 11), 10, False), ((11, 11), 20, False)]
)
def test_another_head_is_of_no_use_while_the_last_one_waits_for_positions(probes_sent, head_sent, is_blocked):
    heads = TentativeHeads()
    heads.to_probe(view_of(head_sent=5, probes_sent=probes_sent), 10, 0, is_wanted=True)
    heads.received(1, head_sent)
    assert heads.is_blocked(live=[1, 2]) is is_blocked


def test_a_head_that_includes_only_the_first_of_two_writes_holds_as_of_its_own_request():
    heads = TentativeHeads()
    heads.written(1, 10)
    heads.written(1, 20)
    heads.received(1, 15)
    assert heads.proven(view_of(head_sent=5, probes_sent=(30, 40)), 0).probe_sent == 15


def test_a_head_through_another_broker_holds_only_as_of_the_first_write_that_it_may_lack():
    heads = TentativeHeads()
    for seq in (12, 10, 14):
        heads.written(1, seq)
    heads.received(2, 20)
    assert heads.proven(view_of(head_sent=5, probes_sent=(30, 40)), 0).probe_sent == 10


@pytest.mark.parametrize(("now_ms", "is_proven"), [(2600, True), (2601, False)])
def test_a_broker_counts_as_down_for_1600_ms_after_it_was_tried(now_ms, is_proven):
    heads, view = TentativeHeads(), view_of(head_sent=5, probes_sent=(30,))
    heads.received(1, 20)
    heads.found_down(2, 1000)
    view = replace(view, brokers={**view.brokers, 2: Broker(node_id=2)})
    assert (heads.proven(view, now_ms) is not None) is is_proven


def test_a_head_that_a_broker_was_above_does_not_count_when_that_broker_is_gone():
    heads = TentativeHeads()
    heads.received(1, 20)
    assert heads.proven(view_of(head_sent=5, probes_sent=(30, 40), visible=51), 0) is None
    assert heads.proven(view_of(head_sent=5, probes_sent=(30,)), 0) is None


def test_a_round_of_probes_needs_later_ones_and_lasts_until_a_later_head():
    heads = TentativeHeads()
    assert heads.to_probe(view_of(head_sent=5, probes_sent=(10, 11)), 10, 0, is_wanted=True) == {1}
    assert heads.to_probe(view_of(head_sent=10, probes_sent=(10, 11)), 20, 0, is_wanted=True) == {1}


def test_a_head_that_is_not_wanted_waits_for_no_positions_and_the_next_one_for_new_ones():
    heads = TentativeHeads()
    heads.received(1, 20)
    assert not heads.is_blocked(live=[1, 2])
    for is_wanted in (True, False):
        heads.to_probe(view_of(head_sent=5, probes_sent=(6, 11)), 10, 0, is_wanted=is_wanted)
        assert heads.is_blocked(live=[1, 2]) is is_wanted
    assert heads.to_probe(view_of(head_sent=5, probes_sent=(11, 11)), 30, 0, is_wanted=True) == {1, 2}
