"""Pages, headings and rules that docstrings and comments cite are there."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).parents[2]
FOLDERS: Final = ("backend", "codec", "config", "sidecar", "tests", "tidegate")
CITED: Final = re.compile(r"([\w./-]+\.md)(?:,? (?:\"([^\"]+)\"|(\d+(?:\.\d+)?)\b))?")
"""``tests/architecture/wire_rules.md 6.4`` or ``docs/guarantee.md, "Reads"``."""


def missing(text: str) -> Iterator[str]:
    """What `text` cites of the documentation and is not there."""
    for page, heading, number in CITED.findall(text):
        if not (ROOT / page).is_file():
            yield page
            continue
        lines = (ROOT / page).read_text(encoding="utf-8")
        if heading and not re.search(rf"^#+ {re.escape(heading)}$", lines, re.MULTILINE):
            yield f'{page}, "{heading}"'
        if number and not re.search(rf"^(?:\| {re.escape(number)} \||#+ {re.escape(number)}\.? )", lines, re.MULTILINE):
            yield f"{page} {number}"


def test_everything_cited_exists() -> None:
    found = {
        f"{path.relative_to(ROOT)}: {what}"
        for folder in FOLDERS
        for path in sorted((ROOT / folder).rglob("*.py"))
        if path != Path(__file__) and not path.is_symlink()
        for what in missing(path.read_text(encoding="utf-8"))
    }
    assert found == set()


def test_what_is_missing_is_found() -> None:
    page = "tests/architecture/wire_rules.md"
    text = f'{page} 6.4; {page} 9.9; {page}, "Order"; {page}, "3. Order"; docs/no.md'
    assert list(missing(text)) == [f"{page} 9.9", f'{page}, "Order"', "docs/no.md"]
