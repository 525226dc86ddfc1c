"""Spin checks `routed_read.pml`: the five invariants suffice, and each of their parts is needed."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.programs import program

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

MODEL = Path(__file__).with_name("routed_read.pml")
WEAKENINGS = re.findall(r"^  (\w+),? +/\* \d", MODEL.read_text(), re.MULTILINE)
STALE_READ = re.compile(r"assertion violated \(image\[\d\]>=seen\)")


def search(weakening, folder, *, optimisation):
    """Returns the report of a search of all states, which ends at the first stale read."""
    spin = program("spin", "Spin")
    gcc = program("gcc", "GCC")
    for command in (
        [spin, f"-DWEAKENING={weakening}", "-a", MODEL],
        [gcc, optimisation, "-w", "-DSAFETY", "-DNOFAIR", "-DBFS", "-DMEMLIM=2000", "-o", "pan", "pan.c"],
        [folder / "pan", "-w24"],
    ):
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def test_no_read_is_stale(tmp_path):
    report = search("none", tmp_path, optimisation="-O2")
    assert "errors: 0" in report
    assert "Search not completed" not in report
    assert "too small" not in report


@pytest.mark.parametrize("weakening", WEAKENINGS)
def test_weakening_makes_a_read_stale(weakening, tmp_path):
    assert STALE_READ.search(search(weakening, tmp_path, optimisation="-O0"))


def test_every_weakening_is_tried():
    assert set(WEAKENINGS) == set(re.findall(r"weak\((\w+)\)", MODEL.read_text())) - {"name"}
