"""Records when DNS last returned each IP address of a broker, because one lookup may return only some addresses."""

import math
from collections.abc import Iterable
from typing import Final, final

ADDRESSES_MAX: Final = 64
"""How many IP addresses from earlier lookups are kept, in addition to the result of the latest lookup."""


@final
class LookupHistory:
    """The IP addresses that DNS has returned for one broker's host name.

    Attributes:
        latest: the addresses that the latest lookup has returned.
    """

    def __init__(self) -> None:
        self.latest: frozenset[str] = frozenset()
        # Ordered by time, so that the oldest address is dropped first.
        self._seen_s: dict[str, float] = {}

    def record(self, addresses: Iterable[str], now_s: float) -> None:
        """Adds the result of a lookup."""
        self.latest = frozenset(addresses)
        for address in sorted(self.latest):
            self._seen_s.pop(address, None)
            self._seen_s[address] = now_s
        while len(self._seen_s) > len(self.latest) + ADDRESSES_MAX:
            del self._seen_s[next(iter(self._seen_s))]

    def seen_s(self, address: str) -> float:
        """Returns when a lookup has last returned the address; minus infinity if none has."""
        return self._seen_s.get(address, -math.inf)
