"""Exponential backoff for closing connections, and for connecting again.

A client whose connection is closed because of its broker reconnects at once. Delaying the close prevents a loop of
error and reconnect (tests/architecture/wire_rules.md 6.4).
"""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

BACKOFF_S_MIN: Final = 0.05
BACKOFF_S_MAX: Final = 1.0
LOGIN_BACKOFF_S_MAX: Final = 10.0
"""The same after a rejected login: with a wrong password, many sidecars would keep the brokers busy."""
LOGIN_BACKOFF_FACTOR: Final = 32
"""Its delays begin this much longer: a burst of failures may lock out the user, whom clients may share."""
REMEMBERED_MAX: Final = 1000
"""The maximum number of keys with failures; the oldest are evicted first."""


class Backoff:
    """Counts consecutive failures by key; the first delay is ``factor`` times `BACKOFF_S_MIN`."""

    def __init__(self, factor: int = 1) -> None:
        self._factor = factor
        self._failures: OrderedDict[Hashable, int] = OrderedDict()

    def failed(self, key: Hashable, max_s: float = BACKOFF_S_MAX) -> float:
        """Counts a failure; returns the delay in seconds, which doubles up to ``max_s``."""
        failures = self._failures.pop(key, 0)
        self._failures[key] = failures + 1
        if len(self._failures) > REMEMBERED_MAX:
            self._failures.popitem(last=False)
        return min(max_s, BACKOFF_S_MIN * (self._factor << min(failures, 10)))

    def succeeded(self, key: Hashable) -> None:
        """Resets the key's failures."""
        self._failures.pop(key, None)
