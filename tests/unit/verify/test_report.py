"""What `tidegate verify` tells a user to do."""

import pytest

from tidegate.config.cluster_arguments import load_cluster
from tidegate.sidecar.survey import ClusterSupport
from tidegate.verify import report
from tidegate.verify.findings import Findings
from tidegate.workload.counts import ReadCounts


def test_deletion_command_asks_for_a_java_file_only_with_tls_or_a_login(tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("security.protocol=SSL\n")
    assert " --command-config YOUR-JAVA-CLIENT.properties " in report.deletion_command(
        load_cluster("kafka", file), "t-"
    )
    assert "--command-config" not in report.deletion_command(load_cluster("kafka", None), "t-")


@pytest.mark.parametrize(
    ("direct", "sidecar", "left", "advice"),
    [
        ({"stale": 1}, {}, {}, "give them a sidecar"),
        ({"refused": 1}, {"failed": 1}, {}, "give them a sidecar"),
        ({"stale": 1, "failed": 2}, {"failed": 20}, {}, "why more requests failed"),
        ({"stale": 1}, {"refused": 1}, {}, "fix the problem"),
        ({"stale": 1}, {}, {"t": "timed out"}, "delete the topics"),
        ({}, {}, {}, "under load"),
    ],
)
def test_next_step(direct, sidecar, left, advice):
    findings = Findings(direct=ReadCounts(reads=100, **direct), sidecar=ReadCounts(reads=100, **sidecar), left=left)
    assert advice in report.next_step(findings)


def measured(**fields):
    return Findings(direct=ReadCounts(reads=100, stale=1), sidecar=ReadCounts(reads=100), **fields)


@pytest.mark.parametrize("offer", ClusterSupport)
def test_plain_wait_needs_the_full_guarantee(offer):
    advice = report.next_step(measured(offer=offer))
    assert ("`tidegate wait`" in advice) is (offer is ClusterSupport.HEAD)
    assert ("`tidegate wait --topic NAME`" in advice) is (offer is not ClusterSupport.HEAD)
    assert ("cannot check other changes" in advice) is (offer is ClusterSupport.NOTHING)
    assert ("`tidegate wait --require-guarantee degraded`" in advice) is (offer is ClusterSupport.POSITIONS)


def test_advice_after_a_quota():
    findings = measured(is_stopped_by_quota=True)
    findings.conclude()
    assert findings.error is None
    assert "little was measured" in report.next_step(findings)


def test_unreached_broker_is_an_error():
    findings = measured(node_ids=(1, 2, 3))
    findings.record_live(frozenset({1, 2, 3}))
    findings.judged.update(direct={1, 2, 3}, sidecar={1, 3})
    findings.conclude()
    assert findings.error.startswith("through Tidegate, no metadata read succeeded at broker 2,")
    assert "could not be read" in report.next_step(findings)


@pytest.mark.parametrize(
    ("at_start", "later"), [((1, 2), [{1}]), ((1, 2), [{1, 2}, {1}, {1, 2}]), ((1,), [{1}, {1, 2}])]
)
def test_partly_live_broker_is_a_warning(at_start, later):
    findings = measured(node_ids=at_start)
    for live in later:
        findings.record_live(frozenset(live))
    findings.judged.update(direct={1}, sidecar={1})
    findings.conclude()
    (warning,) = findings.warnings
    assert findings.error is None
    assert warning.startswith("broker 2 was down for a part of the run")
