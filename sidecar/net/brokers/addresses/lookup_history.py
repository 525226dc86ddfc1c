"""Records which IP addresses a broker's name has had. Without ApiVersions v5, that is the only evidence of a swap.

An address that has left one name, and is another's now, has passed to the other broker. The exception is a balancer's
address, which two names have had at once while neither broker restarted. Stale DNS also gives an address to two names,
for any length of time, but only after the former owner has stopped.
"""

import itertools
from collections.abc import Iterable
from dataclasses import dataclass
from math import inf
from typing import Final, NamedTuple, final

ADDRESSES_MAX: Final = 64
"""How many IP addresses from earlier lookups are kept, in addition to the result of the latest lookup."""


class Period(NamedTuple):
    """When a name had an address while its broker was known to run; ``is_first`` if from the first lookup on."""

    is_first: bool
    since_s: float
    until_s: float


@dataclass(slots=True)
class _Entry:
    is_first: bool
    since_s: float
    seen_s: float = -inf
    left_s: float = inf
    stopped_s: float = inf


@final
class LookupHistory:
    """The IP addresses that DNS has returned for one broker's name; one lookup may return only some.

    Attributes:
        latest: the addresses that the latest lookup has returned.
        responded_s: when the broker has last answered a probe.
    """

    def __init__(self) -> None:
        self.latest: frozenset[str] = frozenset()
        self.responded_s = -inf
        # Ordered by time, so that the oldest address is dropped first.
        self._entries: dict[str, _Entry] = {}

    def record(self, addresses: Iterable[str], now_s: float) -> None:
        """Adds the result of a lookup."""
        former = self.latest
        self.latest = frozenset(addresses)
        for address in former - self.latest:
            self._entries[address].left_s = now_s
        for address in sorted(self.latest):
            entry = self._entries.pop(address, None) or _Entry(is_first=not former, since_s=now_s)
            entry.seen_s = now_s
            entry.left_s = inf
            self._entries[address] = entry
        while len(self._entries) > len(self.latest) + ADDRESSES_MAX:
            del self._entries[next(iter(self._entries))]

    def connection_lost(self) -> None:
        """Notes that the broker may have stopped just after its last response, so all known addresses may be stale."""
        for entry in self._entries.values():
            entry.stopped_s = min(entry.stopped_s, self.responded_s)

    def seen_s(self, address: str) -> float:
        """Returns when a lookup has last returned the address; minus infinity if none has."""
        return self._entries[address].seen_s if address in self._entries else -inf

    def period(self, address: str) -> Period | None:
        """Returns when the name had the address while the broker ran without a restart; None if never."""
        if (entry := self._entries.get(address)) is None:
            return None
        until_s = min(entry.left_s, entry.stopped_s, self.responded_s)
        return Period(entry.is_first, entry.since_s, until_s) if entry.since_s <= until_s else None


def is_shared(address: str, histories: Iterable[LookupHistory]) -> bool:
    """Returns whether two names have had an address at once while neither broker restarted.

    The sidecar may have started just after a swap, so a first answer counts only together with another first answer.
    """
    periods = sorted(filter(None, (history.period(address) for history in histories)))
    return any(a.is_first == b.is_first and b.since_s <= a.until_s for a, b in itertools.pairwise(periods))
