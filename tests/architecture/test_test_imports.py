"""Shared code lives in `tests/support` or beside its users, so that any test file can be moved or deleted."""

import re
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[1]
IMPORT = re.compile(r"^ *(?:from \S+ )?import (?:\([^)]*\)|[^#\n]*)", re.MULTILINE)


def imported_tests(source):
    return [name for statement in IMPORT.findall(source) for name in re.findall(r"\btest_\w+", statement)]


def test_no_test_file_is_imported():
    imported = {path: imported_tests(path.read_text(encoding="utf-8")) for path in TESTS.rglob("*.py")}
    assert {path: names for path, names in imported.items() if names} == {}


@pytest.mark.parametrize(
    "source",
    [
        "from tests.unit.test_gate import at_rest",
        "from tests.unit import (\n    scene,\n    test_gate,\n)",
        "def later():\n    import tests.unit.test_gate",
        "from .test_gate import at_rest",
    ],
)
def test_each_form_is_found(source):
    assert imported_tests(source) == ["test_gate"]
