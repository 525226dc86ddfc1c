"""Each log line in docs/reference/messages.md has a test that fails unless it is logged: the marker `logs`."""

import re
from pathlib import Path

from tests.support.recipes import section

TESTS = Path(__file__).parents[1]


def test_each_explained_line_is_caused_by_a_test():
    table = section(TESTS.parent / "docs/reference/messages.md", "Log lines")
    explained = set(re.findall(r"^\| `([^`]+)` \|", table, re.MULTILINE))
    tests = "".join(path.read_text(encoding="utf-8") for path in TESTS.rglob("test_*.py"))
    assert explained
    assert explained == set(re.findall(r'pytest\.mark\.logs\("(.+?)"\)', tests))
