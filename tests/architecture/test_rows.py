"""Every rule of tests/architecture/wire_rules.md has a test that carries its number: ``@pytest.mark.row("3.4")``."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

TESTS: Final = Path(__file__).parents[1]
PAGE: Final = TESTS.parent / "tests/architecture/wire_rules.md"


def rules() -> set[str]:
    """The numbers of the rules: those in tables, and that of the first section, which has no table."""
    return {"1", *re.findall(r"^\| (\d\.\d+) \|", PAGE.read_text(), re.MULTILINE)}


def marked() -> Iterator[tuple[str, str]]:
    """The number of every `pytest.mark.row` in the tests, with its file."""
    for path in TESTS.rglob("test_*.py"):
        for number in re.findall(r'^@?(?:pytestmark = )?pytest\.mark\.row\("(.*?)"\)', path.read_text(), re.MULTILINE):
            yield number, path.name


def test_every_rule_has_a_test() -> None:
    assert len(rules()) > 30
    assert rules() - dict(marked()).keys() == set()


def test_every_marked_number_is_a_rule() -> None:
    assert {number: name for number, name in marked() if number not in rules()} == {}
