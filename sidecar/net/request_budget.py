"""Limits the memory of the large Produce requests that the `OldLogGuard` buffers, for all clients together."""

from typing import Final, Protocol
from weakref import WeakKeyDictionary

BYTES_MAX: Final = 33_554_432


class RequestHolder(Protocol):
    """A client connection that can buffer a request."""

    def holds_request(self) -> bool:
        """Returns whether a request still uses memory, because it is incomplete or the broker has not read it."""


class RequestBudget:
    """Counts one large request for each client. A client's next request is read only after the broker has taken the
    previous request.
    """

    def __init__(self) -> None:
        self._sizes: WeakKeyDictionary[RequestHolder, int] = WeakKeyDictionary()

    def admits(self, client: RequestHolder, size: int) -> bool:
        """Reserves ``size`` bytes for the client's current request. Returns False if they do not fit."""
        for holder in [each for each in self._sizes if each is client or not each.holds_request()]:
            del self._sizes[holder]
        if sum(self._sizes.values()) + size > BYTES_MAX:
            return False
        self._sizes[client] = size
        return True
