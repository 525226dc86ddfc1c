"""The stages of the tests, by their markers, and the parts of a long run. Pure; `tests/conftest.py` applies it."""

import re
from collections.abc import Collection, Iterable
from typing import Final

QUICK: Final = "quick"
CI: Final = "ci"
SLOW: Final = "slow"
NIGHTLY: Final = "nightly"
STAGES: Final = (QUICK, CI, SLOW, NIGHTLY)
NOT_QUICK: Final = frozenset({"ci", "slow", "kafka", "hypothesis"})
"""Hypothesis marks its tests itself."""

_MODULE_MARKER: Final = re.compile(r"^pytestmark = \[?pytest\.mark\.(\w+)", re.MULTILINE)


def stage_of(markers: Collection[str], *, older_kafka: bool = False) -> str:
    """Returns the stage of a test. An older Kafka is never part of `CI`: it would need a cluster of its own."""
    if "nightly" in markers:
        return NIGHTLY
    if "ci" in markers and not older_kafka:
        return CI
    return QUICK if NOT_QUICK.isdisjoint(markers) else SLOW


def may_have_quick_tests(source: str) -> bool:
    """Returns False for a module whose first marker makes all its tests slow, so that it need not be imported."""
    return NOT_QUICK.isdisjoint(_MODULE_MARKER.findall(source))


def parse_stages(text: str) -> frozenset[str]:
    """Reads names that are separated by commas; raises ValueError for an unknown one."""
    stages = frozenset(text.split(","))
    if not stages <= set(STAGES):
        raise ValueError(text)
    return stages


def parse_part(text: str) -> tuple[int, int]:
    """Reads `3/12`, the third of twelve parts; raises ValueError if there is no such part."""
    number, parts = map(int, text.split("/"))
    if not 1 <= number <= parts:
        raise ValueError(text)
    return number, parts


def names_in(part: tuple[int, int], names: Iterable[str]) -> set[str]:
    """Deals the tests out in turn, so that each part gets its share of the long series of seeds and events."""
    number, parts = part
    return set(sorted(names)[number - 1 :: parts])
