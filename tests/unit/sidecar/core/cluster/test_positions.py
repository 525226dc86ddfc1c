"""What responses to probes show of a broker."""

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster import positions
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq
from tidegate.sidecar.core.cluster.view import Broker


def probed(broker: Broker, offset: int | None, *, sent: int) -> Broker:
    return positions.probed(broker, sent=Seq(sent), offset=offset)


FRESH = Broker(node_id=NodeId(1))


def test_the_first_position_is_visible_and_not_yet_effective() -> None:
    broker = probed(FRESH, 10, sent=5)
    assert (broker.up, broker.visible, broker.effective, broker.probe_sent) == (True, 10, -1, 5)


def test_a_later_position_makes_the_former_effective() -> None:
    broker = probed(probed(FRESH, 10, sent=5), 13, sent=7)
    assert (broker.visible, broker.effective) == (13, 10)


def test_an_equal_position_makes_nothing_effective() -> None:
    broker = probed(probed(FRESH, 10, sent=5), 10, sent=7)
    assert (broker.visible, broker.effective, broker.probe_sent) == (10, -1, 7)


def test_a_lower_position_means_another_process() -> None:
    broker = probed(probed(probed(FRESH, 10, sent=5), 13, sent=7), 4, sent=9)
    assert (broker.incarnation, broker.visible, broker.effective, broker.probe_sent) == (1, 4, -1, 9)


def test_an_ended_incarnation_has_no_position() -> None:
    broker = positions.incarnation_ended(probed(FRESH, 10, sent=5))
    assert (broker.incarnation, broker.visible, broker.effective, broker.probe_sent) == (1, -1, -1, NEVER)


def test_a_broker_without_positions_is_up() -> None:
    broker = probed(FRESH, None, sent=5)
    assert (broker.up, broker.positions, broker.visible) == (True, False, -1)


def test_versions_stay_known_until_new_ones_come() -> None:
    broker = positions.probed(FRESH, sent=Seq(1), offset=1, versions={3: (0, 12)})
    assert probed(broker, 2, sent=2).versions == {3: (0, 12)}


def test_a_broker_supports_the_versions_that_it_offers() -> None:
    broker = positions.probed(FRESH, sent=Seq(1), offset=1, versions={3: (4, 12)})
    assert broker.supports(3, 4)
    assert broker.supports(3, 12)
    assert not broker.supports(3, 3)
    assert not broker.supports(3, 13)
    assert not broker.supports(75, 0)
    assert FRESH.supports(75, 0)


@pytest.mark.parametrize(
    ("epoch", "api_key", "is_reported"),
    [(0, ApiKey.DESCRIBE_QUORUM, True), (-1, ApiKey.DESCRIBE_QUORUM, False), (7, ApiKey.STOP_REPLICA, False)],
)
def test_only_a_kraft_broker_with_an_epoch_claims_a_position(epoch, api_key, is_reported) -> None:
    assert positions.is_reported(epoch, {api_key: (0, 1)}) is is_reported


@pytest.mark.parametrize(("sent", "expected"), [(8, (0, 13)), (9, (1, 10))])
def test_a_lower_position_is_no_restart_if_a_response_has_overtaken_the_probe(sent, expected) -> None:
    broker = probed(positions.reported(FRESH, sent=Seq(5), learned=Seq(8), offset=13), 10, sent=sent)
    assert (broker.incarnation, broker.visible) == expected


def test_whether_a_broker_carries_the_state_has_to_be_found_out_for_each_process() -> None:
    broker = positions.probed(FRESH, sent=Seq(1), offset=1, carries_state=True)
    others = (FRESH, positions.incarnation_ended(broker), probed(FRESH, 1, sent=1))
    assert [each.carries_state for each in (broker, *others)] == [True, False, False, False]
