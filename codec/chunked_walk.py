"""The structural walk over a response that arrives in chunks: bytes are forwarded at once, and few are buffered.

A Fetch response of many megabytes need not be buffered to learn whether a partition has moved. `ChunkedWalk` runs the
programs of `codec.skipping` over chunks of any size. It ends at the tail, the part that holds the new leaders'
addresses; the caller buffers the rest of the payload from there, which is small, and passes it back.

    feed(chunk) -> how many of its bytes precede the tail: they can be forwarded unchanged
    the others are buffered; finish(tail) -> Walk; replace_node_endpoints(tail, walk, ...) -> the new tail
    skip_unread(count), in place of feed, for bytes inside a skipped field: `unread_bytes` at most

Pure. It finds the same error codes and the same tail as `walk.node_endpoints`, wherever the chunks end.
"""

from typing import final

from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.skipper import Skipper
from tidegate.codec.walk import Walk, plan_of, walk_tail


@final
class ChunkedWalk:
    """A walk over the payload of one response, header included.

    The caller feeds every chunk of the payload in order, forwards as many of its bytes as `feed` returns, buffers the
    others up to a limit, and after the last chunk passes them to `finish`.
    """

    __slots__ = ("_api", "_fed", "_name", "_skipper", "_tail_start")

    def __init__(self, api_key: int, api_version: int, *, ahead: int = 0) -> None:
        """Start at the first byte of the response to a request of this API and version.

        Args:
            ahead: How many bytes before the payload are fed with it, such as the size of its frame.

        Raises:
            CodecError: This API cannot be walked, or the version is unknown.
        """
        plan = plan_of(api_key, api_version)
        self._api = (api_key, api_version)
        self._name = plan.name
        self._skipper = Skipper(plan.name)
        self._fed = -ahead
        self._tail_start = -1
        self._skipper.start(plan.header_and_before)

    @property
    def error_codes(self) -> frozenset[int]:
        """The error codes other than 0 of the partitions read so far."""
        return frozenset(self._skipper.error_codes)

    @property
    def tail_start(self) -> int:
        """Offset of the tail in the payload; -1 while unknown, and the end of the payload if there is no tail."""
        return self._tail_start

    @property
    def held_bytes(self) -> int:
        """How many bytes are buffered because they start a field that is incomplete: one run of fixed size at most."""
        return len(self._skipper.held)

    def feed(self, chunk: bytes) -> int:
        """Read the next bytes of the payload; returns how many of them precede the tail.

        Raises:
            CodecError: The response is malformed; `offset` counts from the start of the payload. The walk cannot be
                continued.
        """
        chunk_start = self._fed
        self._fed += len(chunk)
        if self._tail_start < 0:
            try:
                end = self._skipper.feed(chunk, min(len(chunk), max(0, -chunk_start)), len(chunk))
            except CodecError as error:
                raise CodecError(chunk_start + error.offset, error.field, error.reason) from None
            if end >= 0:
                self._tail_start = chunk_start + end
        if self._tail_start < 0:
            return len(chunk)
        return min(len(chunk), max(0, self._tail_start - chunk_start))

    @property
    def unread_bytes(self) -> int:
        """How many of the next bytes need not be fed, because they lie within a skipped field."""
        return self._skipper.unread if self._tail_start < 0 <= self._fed else 0

    def skip_unread(self, count: int) -> None:
        """Count the next bytes of the payload as read: `unread_bytes` at most."""
        self._fed += count
        if count and self._skipper.feed(b"", 0, count) >= 0:
            self._tail_start = self._fed

    def finish(self, tail: bytes) -> Walk:
        """The result of the whole walk; its `tail_start` counts from the start of `tail`.

        Raises:
            CodecError: The response ended before its tail, or the tail is malformed.
        """
        if not 0 <= self._tail_start <= self._fed:
            raise Truncated(self._fed, self._name, "the bytes end within it")
        return walk_tail(tail, *self._api, self.error_codes)
