"""Formats the output of `tidegate verify`. The texts must not claim more than the run has measured."""

from __future__ import annotations

import math
import shlex
from typing import Final

from rich.console import RenderableType
from rich.table import Table

from tidegate.config.sidecar import Cluster, Consistency
from tidegate.sidecar.survey import ClusterSupport
from tidegate.verify.findings import FOLLOW_S, Findings
from tidegate.verify.pace import MUTATIONS_MAX, SPREAD_MAX, TOPICS_MAX, WRITE_INTERVAL_S, partitions_max
from tidegate.workload.counts import ReadCounts
from tidegate.workload.table import MEASURES, comparison, stale_reads_line

_LEGEND: Final = (
    f"{MEASURES} This test asks every broker as soon as a write returns, so real clients get fewer stale reads.\n"
    "The test creates its topics directly and through Tidegate in turn, so the totals in the two columns can differ."
)
_DELAYS_LEGEND: Final = (
    "This table covers only the changes that were made directly. The delay is the time from the response to a write "
    "until the broker's responses included the change. A delay of 0 ms means that the first read already included it."
)
_WAIT_FOR_TOPIC: Final = "run `tidegate wait --topic NAME` after you create a topic."
_WAIT_ADVICE: Final = {
    ClusterSupport.HEAD: "run `tidegate wait` after each change.",
    ClusterSupport.POSITIONS: (
        f"{_WAIT_FOR_TOPIC} After other changes, run `tidegate wait --require-guarantee degraded`, which misses a "
        "change that no broker has yet. Without DescribeQuorum, `wait` exits with 1 if it has neither option."
    ),
    ClusterSupport.NOTHING: (
        f"{_WAIT_FOR_TOPIC} These brokers report no metadata offsets, so `wait` cannot check other changes here, "
        "and exits with 1 if it has no option."
    ),
    ClusterSupport.UNKNOWN: f"{_WAIT_FOR_TOPIC} Run `tidegate lag` to see whether `wait` can check other changes here.",
}
_CHANCE_SHARE: Final = 0.05
"""The fraction of requests by which failures through the sidecar can exceed direct failures without a remark in the
report.

A broker's outage hits the requests that happen to be sent at that time, so the two counts differ by chance.
"""


def plan(cluster: Cluster, findings: Findings, stem: str, seconds: float) -> str:
    """Returns the text that is shown to the user before the run. The text names the cluster, and describes the changes
    that the run will make in that cluster.
    """
    which = "the cluster" if findings.cluster_id is None else f"cluster {findings.cluster_id}"
    brokers = "1 live broker" if len(findings.node_ids) == 1 else f"{len(findings.node_ids)} live brokers"
    return (
        f"This test changes metadata in {which} at {_servers(cluster)}, which has {brokers}.\n"
        f"For {seconds:g} s, it creates topics named {stem}NUMBER, changes their retention.ms, and deletes them.\n"
        f"It makes up to {1 / WRITE_INTERVAL_S:g} changes a second. At most {TOPICS_MAX} topics exist at a time, "
        f"each with up to {SPREAD_MAX} partitions. It changes nothing else.\n"
        f"In all, it creates at most {partitions_max(seconds)} partitions and deletes them again. "
        "If the cluster has a quota for partition changes, each creation and each deletion uses a part of that quota. "
        f"However long the test runs, it makes at most {MUTATIONS_MAX} such partition changes in any five minutes.\n"
        "Consumers that subscribe with a matching pattern will notice these topics. "
        "They may rebalance, or create a deleted topic again.\n"
        "MirrorMaker may copy the topics to its target cluster, and this test does not delete those copies."
    )


def progress(findings: Findings) -> str:
    """Returns the progress line, which has the elapsed time and the number of stale reads so far."""
    return stale_reads_line(findings.seconds, _routes(findings))


def results(findings: Findings) -> list[RenderableType]:
    """Returns the tables and paragraphs of the final report. Call this only if the run has measured something."""
    return [
        comparison(_routes(findings)),
        _LEGEND,
        _delays(findings),
        _DELAYS_LEGEND,
        "\n".join(_summary(findings)),
        "\n".join(
            [
                "The following verdict is based on what the cluster reports to your login, not on the results above. "
                "The command `tidegate lag` also prints it.",
                *findings.verdict,
            ]
        ),
        f"Next: {next_step(findings)}",
    ]


def next_step(findings: Findings) -> str:
    """Returns the last paragraph of the report, which tells the user what to do next."""
    direct = findings.direct
    sidecar = findings.sidecar
    if findings.may_have_left:
        return "delete the topics that are left. The command for that is printed above the tables."
    if sidecar.faults:
        return 'fix the problem in the "Reason" line above, and run this test again before you rely on Tidegate here.'
    if findings.has_measured and findings.unreached:
        return (
            "find out from the warnings why some brokers could not be read, and run this test again. One of those "
            "brokers may be late. If this machine reaches the brokers through a tunnel, "
            "check the tunnel and --map-address."
        )
    if findings.is_stopped_by_quota:
        return (
            "little was measured, because the cluster's quota stopped the run. Wait for five minutes, and run this "
            "test again with --seconds 300, which creates topics more slowly than a short run."
        )
    if findings.error is not None or not findings.has_measured:
        return "run this test again and let it finish, because too little was measured to decide."
    if sidecar.failed - direct.failed > _CHANCE_SHARE * (sidecar.reads + sidecar.uses):
        return "find out from the warnings why more requests failed through Tidegate, before you rely on it here."
    if direct.faults:
        return (
            "if your programs depend on a metadata change right after making it, give them a sidecar "
            "(`tidegate run` with the same connection options). "
            f"In a script, you can instead {_WAIT_ADVICE[findings.offer]}"
        )
    return (
        "this test found no stale metadata. Before you decide that you need no sidecar, run the test under load, "
        "or during a rolling restart with a higher --seconds."
    )


def reasons_in_settings(consistency: Consistency) -> list[str]:
    """Finds the sidecar settings in `consistency` that allow stale responses, such as `--level eventual`. Returns one
    explanatory message for each such setting.
    """
    reasons = []
    if consistency.level == "eventual":
        reasons.append("--level eventual lets a broker with stale metadata answer a read")
    if consistency.write_barrier == "none":
        reasons.append("--write-barrier none lets a write return before the brokers have applied the change")
    elif consistency.write_barrier == "visible":
        reasons.append("--write-barrier visible lets a write return before leaders serve a new topic")
    return reasons


def deletion_command(cluster: Cluster, stem: str) -> str:
    """Returns a `kafka-topics.sh` command line that deletes the test topics of this run, and no other topics."""
    words = ["kafka-topics.sh", "--bootstrap-server", _servers(cluster)]
    if cluster.security.protocol != "PLAINTEXT":
        # Our `--command-config` accepts several formats, but Kafka's tools read only a Java client's properties.
        words += ["--command-config", "YOUR-JAVA-CLIENT.properties"]
    # The tool takes a regular expression, in which a dot would match any character.
    pattern = stem.replace(".", r"\.") + "[0-9]+"
    return shlex.join([*words, "--delete", "--if-exists", "--topic", pattern])


def _servers(cluster: Cluster) -> str:
    return ",".join(map(str, cluster.bootstrap_servers))


def _delays(findings: Findings) -> Table:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0))
    for name in ("broker", "changes measured", "median delay", "longest delay"):
        table.add_column(name, justify="right")
    for node_id, delays in findings.delays_by_broker.items():
        if delays is None:
            table.add_row(str(node_id), "0", "-", "-")
        else:
            table.add_row(str(node_id), str(delays.changes), _delay(delays.median_ms), _delay(delays.slowest_ms))
    return table


def _delay(delay_ms: float) -> str:
    return f"{delay_ms:.0f} ms" if delay_ms < math.inf else f"over {1000 * FOLLOW_S:.0f} ms"


def _summary(findings: Findings) -> list[str]:
    direct = findings.direct
    sidecar = findings.sidecar
    lines = [f"Directly, {_faults(direct)}.", f"Through Tidegate, {_faults(sidecar)}."]
    lines += (f"  Reason: {reason}" for reason in findings.reasons)
    lines += (f"Not measured: {line}." for line in findings.unreached)
    if findings.has_measured:
        lines.append(
            f"Cost of Tidegate: the median write took {sidecar.write_ms_p50:.0f} ms "
            f"instead of {direct.write_ms_p50:.0f} ms. "
            f"The slowest write took {sidecar.write_ms_max:.0f} ms instead of {direct.write_ms_max:.0f} ms. "
            f"The median read took {sidecar.read_ms_p50:.1f} ms instead of {direct.read_ms_p50:.1f} ms."
        )
    return [*lines, *(f"Warning: {warning}." for warning in findings.warnings)]


def _routes(findings: Findings) -> dict[str, ReadCounts]:
    return {"directly": findings.direct, "through Tidegate": findings.sidecar}


def _faults(counts: ReadCounts) -> str:
    reads = _share(counts.stale, counts.reads, "metadata reads", "were stale")
    list_offsets = _share(counts.refused, counts.uses, "ListOffsets requests to new topics", "failed")
    return f"{reads}, and {list_offsets}"


def _share(faults: int, total: int, noun: str, outcome: str) -> str:
    return f"{faults} of {total} {noun} {outcome}" if total else f"no {noun} were measured"
