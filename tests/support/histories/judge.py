"""Finds stale reads and failed uses in what clients have recorded. Pure; it knows no cluster, sidecar or offset.

Every register has one writer, which waits for each acknowledgement, so the order of its values is known. Then no search
is needed: a read is assigned the oldest value that it can have seen, and later reads must not see an older one. A
history is linearizable exactly if every read can be assigned a value; the tests compare that with porcupine.
"""

import math
from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

ABSENT: Final = 0
"""The value of every register before its first write."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Operation:
    """A read or write, as its client recorded it.

    Attributes:
        session: whose client did it.
        register: that was read or written.
        is_write: False for a read.
        value: written or read.
        called_s: when the client sent it, on a clock that all clients share.
        returned_s: when it had the response; infinite for a write without one, the last of its register.
    """

    session: str
    register: str
    is_write: bool
    value: int
    called_s: float
    returned_s: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Use:
    """What a writer found when it used its change at once.

    Attributes:
        write: which was acknowledged.
        has_worked: brokers acted on the value that was written.
        returned_s: when the use had its response.
    """

    write: Operation
    has_worked: bool
    returned_s: float


def promised_uses(uses: Iterable[Use], calm: Sequence[tuple[float, float]]) -> list[Use]:
    """Returns the uses that have to work: those that lie, with their write, within one of the periods in `calm`."""
    return [use for use in uses if any(since <= use.write.called_s and use.returned_s <= end for since, end in calm)]


class Guarantee(Enum):
    """What the reads of a session must not be older than, if it was done before they were called."""

    READ_YOUR_WRITES = "read your writes"
    """The writes of the session."""
    MONOTONIC_READS = "monotonic reads"
    """The reads of the session."""
    LINEARIZABILITY = "linearizability"
    """All writes, and the reads of the session."""

    def covers(self, operation: Operation, session: str) -> bool:
        """Returns whether later reads of the session must be as new as this operation, a write or a read of its own."""
        match self:
            case Guarantee.READ_YOUR_WRITES:
                return operation.is_write and operation.session == session
            case Guarantee.MONOTONIC_READS:
                return not operation.is_write
            case Guarantee.LINEARIZABILITY:
                return True


def stale_reads(history: Iterable[Operation], session: str, guarantee: Guarantee) -> Iterator[Operation]:
    """Yields the reads of a session that break a guarantee.

    Args:
        history: of any sessions and registers, in any order.
        session: whose reads are checked.
        guarantee: that it was given.
    """
    registers: dict[str, list[Operation]] = defaultdict(list)
    for operation in history:
        if operation.is_write or operation.session == session:
            registers[operation.register].append(operation)
    for operations in registers.values():
        yield from _stale_reads_of_one(operations, lambda each: guarantee.covers(each, session))


def _stale_reads_of_one(operations: Sequence[Operation], known: Callable[[Operation], bool]) -> Iterator[Operation]:
    writes = sorted((each for each in operations if each.is_write), key=lambda each: each.called_s)
    written_s = [each.called_s for each in writes]
    values = [ABSENT, *(each.value for each in writes)]
    # What was known from when on: versions, which are indexes of `values`, never decrease.
    since_s, versions = [-math.inf], [0]
    for operation in sorted(operations, key=lambda each: each.returned_s):
        if operation.is_write:
            version = bisect_left(written_s, operation.called_s) + 1
        else:
            oldest = versions[bisect_left(since_s, operation.called_s) - 1]
            newest = bisect_right(written_s, operation.returned_s)
            possible = (version for version in range(oldest, newest + 1) if values[version] == operation.value)
            found = next(possible, None)
            if found is None:
                yield operation
                continue
            version = found
        if known(operation):
            since_s.append(operation.returned_s)
            versions.append(max(version, versions[-1]))
