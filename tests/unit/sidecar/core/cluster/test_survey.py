"""A snapshot of a cluster: its lags, and its head or why it has none."""

import pytest

from tests.unit.sidecar.core.cluster.scripted import Scripted
from tidegate.sidecar.core.cluster.survey import NO_DESCRIBE_QUORUM, BrokerPosition, NoHead, Survey, head_since
from tidegate.sidecar.core.cluster.view import Head

HEAD = Head(offset=10, leader_epoch=1, probe_sent=1)


def position(offset):
    return BrokerPosition(node_id=1, host="kafka", port=9092, answered=offset is not None, offset=offset)


def connected():
    script = Scripted(1)
    script.shows(1, 10)
    return script


@pytest.mark.parametrize(("head", "lags"), [(HEAD, [3, 0, 0, None]), (NoHead(reason="no leader"), [None] * 4)])
def test_a_lag_needs_a_head_and_a_position_and_is_never_negative(head, lags):
    survey = Survey(cluster_id="c", head=head, brokers=tuple(map(position, (7, 10, 12, None))))
    assert [survey.lag_records(broker) for broker in survey.brokers] == lags
    assert survey.answered


def test_only_a_head_that_was_asked_for_later_belongs_to_a_snapshot():
    script = connected()
    script.head(10, epoch=0)
    head = script.cluster.view.head
    assert head_since(script.cluster, head.probe_sent - 1) is head
    assert head_since(script.cluster, head.probe_sent) == NoHead(
        reason="no broker has responded to DescribeQuorum in time"
    )


def test_without_a_broker_or_a_controller_it_is_worth_trying_again():
    assert head_since(Scripted(1).cluster, 0) == NoHead(reason="no broker is connected", refused=False)
    script = connected()
    script.head_fails(1, "NOT_CONTROLLER", refused=False)
    reason = "DescribeQuorum through broker 1 failed: NOT_CONTROLLER"
    reason += "; the broker responds, so the controllers are probably down, overloaded or cut off from the brokers"
    assert head_since(script.cluster, 0) == NoHead(reason=reason, refused=False)


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        ("UNSUPPORTED_VERSION", NO_DESCRIBE_QUORUM),
        ("CLUSTER_AUTHORIZATION_FAILED", "the principal needs Describe on the cluster"),
        ("INVALID_REQUEST", "DescribeQuorum fails (INVALID_REQUEST)"),
    ],
)
def test_a_refusal_is_explained_and_the_highest_position_is_no_head(error, reason):
    script = connected()
    script.head_fails(1, error)
    no_head = head_since(script.cluster, 0)
    assert no_head.refused
    assert reason in no_head.reason
