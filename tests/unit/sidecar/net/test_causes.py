"""The manual lists exactly the causes that are counted."""

import re
from pathlib import Path

from tests.support.recipes import section
from tidegate.sidecar.net.admin.counters import CAUSES

PAGE = Path(__file__).parents[4] / "docs/reference/messages.md"


def test_every_cause_is_explained() -> None:
    rows = [line.split("|")[1] for line in section(PAGE, "Closed connections").splitlines() if line.startswith("| `")]
    assert {cause for row in rows for cause in re.findall(r"`(\w+)`", row)} == CAUSES
