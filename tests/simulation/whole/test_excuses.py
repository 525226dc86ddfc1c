"""The simulation excuses only delays that the guarantee names."""

import re
from pathlib import Path

import pytest

from tests.simulation.whole.excuses import EXCUSES


@pytest.mark.parametrize("excuse", EXCUSES)
def test_excuse_quotes_the_guarantee(excuse):
    page = (Path(__file__).parents[3] / "docs/guarantee.md").read_text()
    without_markup = re.sub(r"\]\(.*?\)|[\[*]", "", page)
    assert excuse.__doc__.splitlines()[0] in " ".join(without_markup.split())
