"""Each log line that docs/operations.md explains has a test that fails unless it is logged: the marker `logs`."""

import re
from pathlib import Path

TESTS = Path(__file__).parents[1]


def test_each_explained_line_is_caused_by_a_test():
    _, _, section = (TESTS.parent / "docs/operations.md").read_text(encoding="utf-8").partition("## Log lines")
    explained = set(re.findall(r"^\| `([^`]+)` \|", section, re.MULTILINE))
    tests = "".join(path.read_text(encoding="utf-8") for path in TESTS.rglob("test_*.py"))
    assert explained
    assert explained == set(re.findall(r'pytest\.mark\.logs\("(.+?)"\)', tests))
