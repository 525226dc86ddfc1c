"""The README of this folder lists every rule in the docstrings of `backend.raft`, with the effect of its absence."""

import importlib
import pkgutil
import re
from pathlib import Path
from typing import Final

import tidegate.backend.raft
from tests.simulation.quorum.bugs import BUGS

ROOT: Final = Path(__file__).parents[3]
PAGE: Final = (ROOT / "tests/simulation/quorum/README.md").read_text()
ROW: Final = re.compile(r"^\| `([^`]+)` \| ([^|]+) \| ([^|]+) \|$", re.MULTILINE)
RULE: Final = re.compile(r"^    ([A-Za-z_]+(?:\.[a-z_]+)?) {2,}\S", re.MULTILINE)
NO_RULES: Final = frozenset({"states"})
"""This docstring has the table of transitions, which a unit test checks."""

OF_OTHERS: Final = frozenset(
    {
        "effects rule 1",
        "effects rule 2",
        "effects rule 3",
        "storage read",
        "storage delete_before_snapshot",
        "storage recovery",
        "storage sync",
    }
)
"""The rules of the driver and of the storage."""


def rules_of_docstrings() -> list[str]:
    """The module and the name of every rule."""
    rules = []
    for module in pkgutil.iter_modules(tidegate.backend.raft.__path__):
        if module.name not in NO_RULES:
            text = importlib.import_module(f"tidegate.backend.raft.{module.name}").__doc__ or ""
            rules += [f"{module.name}.{name}" for name in RULE.findall(text)]
    return rules


def test_table_lists_every_rule() -> None:
    assert {rule for rule, _, _ in ROW.findall(PAGE)} == {*rules_of_docstrings(), *OF_OTHERS}


def test_every_rule_names_a_function() -> None:
    for rule in rules_of_docstrings():
        module_name, _, name = rule.partition(".")
        source = (ROOT / "backend" / "raft" / f"{module_name}.py").read_text()
        assert re.search(rf"^ *def _?{name.split('.')[-1]}\(", source, re.MULTILINE), rule


def test_some_bug_violates_every_invariant() -> None:
    sources = "".join(path.read_text() for path in Path(__file__).parent.glob("*.py"))
    invariants = set(re.findall(r"(?:_fail|Violation)\(\s*\"(\w+)\"", sources))
    assert len(invariants) > 20
    caught = {name for bug in BUGS for name in bug.caught_by} | {"starts_stay_short"}
    assert invariants - caught == set()


def test_table_matches_the_bugs() -> None:
    told = {}
    for bug in BUGS:
        notices = []
        if bug.caught_by:
            names = " or ".join(f"`{name}`" for name in sorted(bug.caught_by))
            notices.append(f"{names}, {bug.seeds} seeds")
        if bug.script:
            notices.append(f"script `{bug.script}`")
        if bug.idle:
            notices.append("`starts_stay_short`, an idle cluster")
        told[bug.rule, bug.title] = "; ".join(notices)
    rows = {(rule, title): notices for rule, title, notices in ROW.findall(PAGE) if not notices.startswith("unit ")}
    assert rows == told


def test_unit_tests_in_the_table_exist() -> None:
    tests = "".join(path.read_text() for path in (ROOT / "tests/unit/backend/raft").glob("test_*.py"))
    named = [notices.removeprefix("unit ").strip("`") for _, _, notices in ROW.findall(PAGE) if "unit `" in notices]
    assert named
    assert [name for name in named if f"def {name}(" not in tests] == []
