"""Sorts what grows with the cluster, with pauses; `sorted` would stop the event loop for all of it."""

import heapq
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final, TypeVar

from tidegate.codec.pausing import Pausing

RUN_ITEMS: Final = 250
"""Items that are filtered and sorted between two pauses."""

T = TypeVar("T")


def sort(
    items: Iterable[T], *, key: Callable[[T], Any] = lambda item: item, where: Callable[[T], bool] = lambda _: True
) -> Pausing[Iterator[T]]:
    """The items that `where` selects, in order: a merge sort whose merging is done as the result is read."""
    rest = iter(items)
    runs = []
    while run := list(islice(rest, RUN_ITEMS)):
        runs.append(sorted(filter(where, run), key=key))
        yield
    return iter(heapq.merge(*runs, key=key))
