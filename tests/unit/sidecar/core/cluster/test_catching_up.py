"""When all brokers have caught up, decided from snapshots of the cluster."""

from dataclasses import replace

from tidegate.sidecar.core.cluster.catching_up import NO_HEAD, NO_POSITIONS, Applying, CatchingUp
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.survey import BrokerPosition, NoHead, Survey
from tidegate.sidecar.core.cluster.view import Head

REFUSED = NoHead(reason="refused", refused=True)


def head(offset: int) -> Head:
    return Head(offset=offset, leader_epoch=1, probe_sent=Seq(1))


def survey(*offsets: int | None, head: Head | NoHead, listed_at: int = 1000) -> Survey:
    """A snapshot of brokers 1, 2, ...; None: that broker does not respond."""
    brokers = [
        BrokerPosition(
            node_id=NodeId(node_id),
            host="kafka",
            port=9092,
            answered=offset is not None,
            offset=offset,
            reason=None if offset is not None else "connection refused",
        )
        for node_id, offset in enumerate(offsets, start=1)
    ]
    return Survey(cluster_id="c", head=head, brokers=tuple(brokers), listed_at=listed_at)


def test_every_broker_has_to_reach_the_first_head() -> None:
    rules = CatchingUp()
    assert rules.missing(survey(10, 7, head=head(10))) == [
        "broker 2 is at metadata offset 7, and has not reached 10 yet"
    ]
    assert rules.target == 10
    assert rules.missing(survey(10, 10, head=head(12))) == []


def test_broker_without_response_is_missing() -> None:
    rules = CatchingUp()
    assert rules.missing(survey(10, None, head=head(10))) == ["broker 2 at kafka:9092: connection refused"]


def test_only_a_still_higher_offset_confirms_that_a_broker_has_applied_the_changes() -> None:
    rules = Applying()
    clause = "broker 1 is at metadata offset 12, but may not have applied the last change yet"
    assert rules.missing(survey(12, head=head(10)), 0) == [clause]
    assert rules.missing(survey(12, head=head(10)), 0) == [clause]
    assert rules.missing(survey(13, head=head(10)), 0) == []


def test_a_restarted_broker_has_to_confirm_again() -> None:
    rules = Applying()
    assert [len(rules.missing(survey(offset, head=head(10)), 0)) for offset in (12, 14, 13, 14)] == [1, 0, 1, 0]


def test_a_standstill_is_three_seconds_of_all_brokers_at_one_offset() -> None:
    rules = Applying()
    rules.missing(survey(12, 11, head=head(10)), 0)
    assert rules.take_standstill(5) is None
    rules.missing(survey(12, 12, head=head(10)), 5)
    assert [rules.take_standstill(now_s) for now_s in (7.9, 8, 8.1, 11)] == [None, 12, None, 12]


def test_unknown_head_is_waited_for() -> None:
    rules = CatchingUp()
    election = NoHead(reason="no leader")
    assert rules.missing(survey(10, head=election)) == ["the head of the metadata log is unknown: no leader"]
    assert rules.head is None
    assert rules.missing(survey(10, head=head(11))) == ["broker 1 is at metadata offset 10, and has not reached 11 yet"]


def test_highest_position_replaces_a_refused_head() -> None:
    rules = CatchingUp()
    assert rules.missing(survey(10, None, head=REFUSED)) == ["broker 2 at kafka:9092: connection refused"]
    assert rules.missing(survey(10, 7, head=REFUSED)) == [
        "broker 2 is at metadata offset 7, and has not reached 10 yet"
    ]
    assert rules.missing(survey(11, 10, head=REFUSED)) == []
    assert rules.unproven == (NO_HEAD,)


def test_older_list_of_brokers_may_lack_one() -> None:
    rules = CatchingUp()
    assert rules.missing(survey(10, head=head(10), listed_at=9)) == ["the list of brokers may be out of date"]
    assert rules.missing(survey(10, head=head(10), listed_at=10)) == []


def test_a_broker_without_a_position_only_has_to_respond_and_leaves_the_rest_unproven() -> None:
    rules, found = CatchingUp(), survey(10, 10, head=head(10), listed_at=-1)
    first, second = found.brokers
    assert rules.missing(replace(found, brokers=(first, replace(second, offset=None)))) == []
    assert rules.unproven == (NO_POSITIONS,)
