"""The simulation excuses only what the manual names."""

import re
from pathlib import Path

import pytest

from tests.simulation.whole import excuses
from tests.simulation.whole.producers import excuses as producer_excuses
from tests.simulation.whole.producers.limits import LIMITS

ROOT = Path(__file__).parents[3]
PRODUCER_PAGES = (
    "README.md",
    "docs/guarantee.md",
    "docs/clients.md",
    "docs/reference/edge-cases.md",
)


def text_of(*pages):
    text = " ".join((ROOT / page).read_text() for page in pages)
    without_markup = re.sub(r"\]\(.*?\)|[\[*]", "", text)
    return " ".join(without_markup.split())


@pytest.mark.parametrize("excuse", excuses.EXCUSES)
def test_excuse_quotes_the_guarantee(excuse):
    page = "docs/reference/exceptions.md" if excuse in excuses.EXCEPTIONS else "docs/guarantee.md"
    assert excuse.__doc__.splitlines()[0] in text_of(page)


@pytest.mark.parametrize("excuse", producer_excuses.EXCUSES)
def test_producer_excuse_quotes_the_manual(excuse):
    assert excuse.__doc__.splitlines()[0] in text_of(*PRODUCER_PAGES)


@pytest.mark.parametrize("number", LIMITS)
def test_limit_of_a_producer_seed_quotes_the_manual(number):
    sentence, _ = LIMITS[number]
    assert sentence in text_of(*PRODUCER_PAGES)
