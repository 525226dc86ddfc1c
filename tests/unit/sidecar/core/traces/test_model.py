"""Spin checks the models of a routed read and of a confirmed write: the invariants suffice, and each is needed."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.programs import program

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

PROMISES = {"routed_read.pml": r"\(image\[\d\]>=seen\)", "confirmed_write.pml": "all_have_write"}
"""Maps each model to a pattern for its assertion."""
TEXTS = {model: Path(__file__).with_name(model).read_text() for model in PROMISES}
WEAKENINGS = [
    (model, name) for model in TEXTS for name in re.findall(r"^  (\w+),? +/\* \d", TEXTS[model], re.MULTILINE)
]


def search(model, weakening, folder, *, optimisation):
    """Returns the report of a search of all states, which ends at the first broken promise."""
    spin = program("spin", "Spin")
    gcc = program("gcc", "GCC")
    for command in (
        [spin, f"-DWEAKENING={weakening}", "-a", Path(__file__).with_name(model)],
        [gcc, optimisation, "-w", "-DSAFETY", "-DNOFAIR", "-DBFS", "-DMEMLIM=2000", "-o", "pan", "pan.c"],
        [folder / "pan", "-w24"],
    ):
        result = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


@pytest.mark.parametrize("model", PROMISES)
def test_the_promise_holds(model, tmp_path):
    report = search(model, "none", tmp_path, optimisation="-O2")
    assert "errors: 0" in report
    assert "Search not completed" not in report
    assert "too small" not in report


@pytest.mark.parametrize(("model", "weakening"), WEAKENINGS)
def test_weakening_breaks_the_promise(model, weakening, tmp_path):
    assert re.search(f"assertion violated {PROMISES[model]}", search(model, weakening, tmp_path, optimisation="-O0"))


def test_every_weakening_is_tried():
    used = {(model, name) for model in TEXTS for name in re.findall(r"weak\((\w+)\)", TEXTS[model]) if name != "name"}
    assert set(WEAKENINGS) == used
