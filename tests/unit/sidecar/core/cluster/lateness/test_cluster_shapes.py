"""The verdicts on every shape of cluster, against the times at which the world's brokers get each record."""

import pytest

from tests.unit.sidecar.core.cluster.late_cluster import LateCluster

VOTERS = {"one-controller": (101,), "dedicated": (101, 102, 103), "combined": (1, 2, 3)}
SIZES = [(brokers, late) for brokers in (1, 2, 3, 9) for late in range(brokers + 1)]
LATE_MS = 300


def true_verdict(cluster, node_id):
    """A broker is late if it gets each record well after the brokers that the world does not delay."""
    healthy_ms = [cluster.arrival_ms(each) for each, late_ms in cluster.late_ms.items() if not late_ms]
    return "late" if healthy_ms and cluster.arrival_ms(node_id) >= max(healthy_ms) + LATE_MS else "on_time"


@pytest.mark.parametrize("head", ["answered", "refused"])
@pytest.mark.parametrize("voters", VOTERS)
@pytest.mark.parametrize("kafka", ["3.9", "4.1"])
@pytest.mark.parametrize(("brokers", "late"), SIZES)
@pytest.mark.parametrize("is_watched", [False, True], ids=["idle", "watched"])
def test_no_verdict_is_wrong(is_watched, brokers, late, kafka, voters, head):
    """The two exceptions are the limits that docs/reference/metrics.md states."""
    cluster = LateCluster(brokers=brokers, trails=kafka == "3.9", voters=VOTERS[voters], head=head, seed=late)
    cluster.late_ms |= dict.fromkeys(range(brokers, brokers - late, -1), LATE_MS)
    cluster.run(1000 + 137 * late)
    while cluster.core.cluster.record_timer.ended_ms < 0:
        cluster.watch(1) if is_watched else cluster.run(1000)
    verdicts, truth = cluster.verdicts(), [true_verdict(cluster, node_id) for node_id in cluster.late_ms]
    if (kafka, head) == ("3.9", "refused"):
        # Only a broker that really gets the records after another broker may lack a verdict.
        fastest_ms = min(map(cluster.arrival_ms, cluster.late_ms))
        for index, node_id in enumerate(cluster.late_ms):
            if verdicts[index] is None and cluster.arrival_ms(node_id) > fastest_ms:
                truth[index] = None
    # An idle sidecar may have polled only late brokers.
    may_miss_all = not is_watched and late >= 3
    assert verdicts == truth or (may_miss_all and set(verdicts) == {"on_time"})
