"""The fixtures in docs/reference/python.md: the race is lost when the brokers lag, and not through a sidecar."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.recipes import ROOT, blocks
from tidegate.testing.embedded_kafka import EmbeddedKafka


@pytest.mark.slow
def test_the_race_is_lost_every_time(tmp_path: Path) -> None:
    for block in blocks("python", ROOT / "docs/reference/python.md", "Fixtures for pytest"):
        name = block.partition("\n")[0].removeprefix("# ")
        (tmp_path / name).write_text(block)
    result = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:randomly", "-p", "no:cacheprovider", "-rA", str(tmp_path)],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        capture_output=True,
        text=True,
        check=False,
    )
    outcomes = [line.split(" - ")[0] for line in result.stdout.splitlines() if line.startswith(("PASSED", "FAILED"))]
    assert sorted(outcomes) == [
        "FAILED test_orders.py::test_fails_every_time",
        "PASSED test_orders.py::test_passes_on_every_laptop",
        "PASSED test_orders.py::test_passes_through_a_sidecar",
        "PASSED test_shared.py::test_shares_the_cluster[bills]",
        "PASSED test_shared.py::test_shares_the_cluster[refunds]",
    ], result.stdout
    assert "KeyError: 'orders'" in result.stdout


def test_an_unknown_broker_cannot_lag():
    with EmbeddedKafka() as cluster, pytest.raises(ValueError, match="no broker 0, only 1, 2, 3"):
        cluster.lag(500, broker=0)
