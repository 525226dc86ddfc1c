"""What `tidegate verify` tells a user to do."""

import shlex

import pytest

from tidegate.config.cluster_arguments import load_cluster
from tidegate.verify import report
from tidegate.verify.findings import Findings
from tidegate.workload.counts import ReadCounts

LOGIN = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
JAAS = 'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b";\n'


@pytest.mark.parametrize(
    ("name", "text", "is_for_java"),
    [
        ("client.conf", LOGIN + JAAS, True),
        ("client.properties", f"{LOGIN}sasl.username=a\nsasl.password=b\n", False),
        ("application.properties", "".join(f"kafka.{line}\n" for line in (LOGIN + JAAS).splitlines()), False),
    ],
)
def test_command_names_only_a_file_for_java(tmp_path, name, text, is_for_java):
    file = tmp_path / name
    file.write_text(text)
    words = shlex.split(report.deletion_command(load_cluster("kafka:9092", file), str(file), "t-"))
    assert (words[words.index("--command-config") + 1] == str(file)) is is_for_java


@pytest.mark.parametrize(
    ("direct", "sidecar", "left", "advice"),
    [
        ({"stale": 1}, {}, {}, "give them a sidecar"),
        ({"refused": 1}, {"failed": 1}, {}, "give them a sidecar"),
        ({"stale": 1, "failed": 2}, {"failed": 20}, {}, "why more requests failed"),
        ({"stale": 1}, {"refused": 1}, {}, "remove the reason"),
        ({"stale": 1}, {}, {"t": "timed out"}, "delete the topics"),
        ({}, {}, {}, "under load"),
    ],
)
def test_next_step(direct, sidecar, left, advice):
    findings = Findings(direct=ReadCounts(reads=100, **direct), sidecar=ReadCounts(reads=100, **sidecar), left=left)
    assert advice in report.next_step(findings)
