"""The files that the table of attacks names are there."""

import re
from pathlib import Path

ROOT = Path(__file__).parents[2]


def test_named_files_exist() -> None:
    named = re.findall(r"`([\w./-]+(?:/|\.\w+))`", (ROOT / "tests/unit/sidecar/security/README.md").read_text())
    assert len(named) > 10
    assert [name for name in named if "/" in name and not (ROOT / name).exists()] == []
