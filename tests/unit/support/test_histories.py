"""The judge of histories: known verdicts, and the same ones as a search through every order."""

import math
from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.histories.judge import ABSENT, Guarantee, Operation, Use, promised_uses, stale_reads

OWN, OTHER = "own", "other"


def write(value: int, called_s: float, returned_s: float, session: str = OWN) -> Operation:
    return Operation(
        session=session, register="r", is_write=True, value=value, called_s=called_s, returned_s=returned_s
    )


def read(value: int, called_s: float, returned_s: float, session: str = OWN) -> Operation:
    return Operation(
        session=session, register="r", is_write=False, value=value, called_s=called_s, returned_s=returned_s
    )


@pytest.mark.parametrize(
    ("history", "broken"),
    [
        ([write(1, 0, 1), read(1, 2, 3)], set()),
        ([write(1, 0, 3), read(1, 1, 2), read(1, 4, 5)], set()),
        ([write(1, 0, 3), read(0, 1, 2), read(1, 1, 2)], set()),
        ([write(1, 0, math.inf), read(0, 1, 2), read(1, 3, 4)], set()),
        ([write(1, 0, math.inf), read(0, 1, 2)], set()),
        ([write(1, 0, 1), write(0, 2, 3), read(0, 4, 5)], set()),
        ([write(1, 0, 1), read(0, 2, 3)], {Guarantee.READ_YOUR_WRITES, Guarantee.LINEARIZABILITY}),
        ([write(1, 0, 1, OTHER), read(0, 2, 3)], {Guarantee.LINEARIZABILITY}),
        ([write(1, 0, 9, OTHER), read(1, 1, 2), read(0, 3, 4)], {Guarantee.MONOTONIC_READS, Guarantee.LINEARIZABILITY}),
        ([write(1, 0, 9, OTHER), read(1, 1, 2, OTHER), read(0, 3, 4)], set()),
        ([read(1, 0, 1), write(1, 2, 3)], set(Guarantee)),
        ([write(1, 0, 1), read(2, 2, 3)], set(Guarantee)),
    ],
)
def test_known_verdicts(history: Sequence[Operation], broken: set[Guarantee]) -> None:
    assert {each for each in Guarantee if list(stale_reads(history, OWN, each))} == broken


@st.composite
def histories(draw: st.DrawFn) -> list[Operation]:
    """Draws writes that follow one another, the last perhaps without a response, and reads at any time."""
    numbers = st.integers(min_value=0, max_value=1)
    moments = st.lists(st.integers(min_value=0, max_value=8), min_size=2, max_size=2, unique=True).map(sorted)
    ends = sorted(draw(st.sets(st.integers(min_value=0, max_value=8), max_size=4)))
    writes = [write(draw(numbers), called, returned) for called, returned in zip(ends[::2], ends[1::2], strict=False)]
    if len(ends) % 2:
        writes.append(write(draw(numbers), ends[-1], math.inf))
    # Reads lie between the moments of writes, so that nothing happens at the same time.
    spans = draw(st.lists(moments, max_size=4))
    return writes + [read(draw(numbers), called + 0.5, returned + 0.5) for called, returned in spans]


@settings(max_examples=500)
@given(histories())
def test_search_through_all_orders_agrees(history: list[Operation]) -> None:
    found = list(stale_reads(history, OWN, Guarantee.LINEARIZABILITY))
    assert (not found) == is_linearizable(history, ABSENT)


def is_linearizable(left: list[Operation], value: int) -> bool:
    """Tries every operation that may be next, and whether writes without a response ever take effect."""
    if all(each.returned_s == math.inf for each in left):
        return True
    first_returned_s = min(each.returned_s for each in left)
    return any(
        is_linearizable([other for other in left if other is not each], each.value)
        for each in left
        if each.called_s <= first_returned_s and (each.is_write or each.value == value)
    )


@pytest.mark.parametrize(
    ("written_s", "used_s", "is_promised"), [(1, 3, True), (5, 8, True), (0, 3, False), (2, 4.5, False), (2, 6, False)]
)
def test_use_is_promised_if_it_lies_with_its_write_in_one_calm_period(written_s, used_s, is_promised):
    use = Use(write=write(1, written_s, written_s + 1), has_worked=False, returned_s=used_s)
    assert promised_uses([use], [(1, 4), (5, 8)]) == [use] * is_promised
