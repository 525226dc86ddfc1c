"""What is known of one broker."""

import pytest

from tidegate.sidecar.core.cluster.view import Broker


@pytest.mark.parametrize(
    ("offset", "since", "was_below"),
    [(13, 29, True), (13, 30, False), (12, 29, False), (11, 19, True), (11, 20, False), (10, 19, False)],
)
def test_a_broker_was_below_an_offset_if_one_of_its_last_two_positions_was_by_a_later_probe(offset, since, was_below):
    broker = Broker(node_id=1, effective=10, former_probe_sent=20, visible=12, probe_sent=30)
    assert broker.was_below(offset, since) is was_below


def test_a_broker_that_was_never_probed_is_down_and_has_no_obstacle():
    broker = Broker(node_id=1)
    assert (broker.up, broker.positions, broker.throttled, broker.lists_no_brokers) == (False, True, False, False)
