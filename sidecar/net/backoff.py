"""Calculates exponential backoff delays. The sidecar waits for such a delay before it reconnects to a broker. It also
waits before it closes the connection of a client whose broker has failed.

A client reconnects as soon as its connection is closed. Delaying the close prevents a tight loop of errors and
reconnects (tests/architecture/wire_rules.md 6.4).
"""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

BACKOFF_S_MIN: Final = 0.05
BACKOFF_S_MAX: Final = 1.0
LOGIN_BACKOFF_S_MAX: Final = 10.0
"""The longest delay after a rejected login. With a wrong password, many sidecars would otherwise keep the brokers
busy. This backoff limits the logins that `LoginAttempts` does not pause, such as those of a sidecar that has just
started.
"""
LOGIN_BACKOFF_FACTOR: Final = 32
"""The first delay after a rejected login is this many times `BACKOFF_S_MIN`.

Several failed logins in quick succession may lock the user's account, and clients may use the same account.
"""
REMEMBERED_MAX: Final = 1000
"""The maximum number of keys whose failures are counted. The key with the oldest last failure is evicted first."""


class Backoff:
    """Counts the consecutive failures of each key, such as a broker's node id, and calculates the delay after each
    failure.

    The first delay is ``factor`` times `BACKOFF_S_MIN`.
    """

    def __init__(self, factor: int = 1) -> None:
        self._factor = factor
        self._failures: OrderedDict[Hashable, int] = OrderedDict()

    def failed(self, key: Hashable, max_s: float = BACKOFF_S_MAX) -> float:
        """Records a failure of ``key``, and returns the delay in seconds. The delay doubles with each failure, up to
        ``max_s``.
        """
        failures = self._failures.pop(key, 0)
        self._failures[key] = failures + 1
        if len(self._failures) > REMEMBERED_MAX:
            self._failures.popitem(last=False)
        return min(max_s, BACKOFF_S_MIN * (self._factor << min(failures, 10)))

    def succeeded(self, key: Hashable) -> None:
        """Resets the failure count of ``key`` to zero."""
        self._failures.pop(key, None)
