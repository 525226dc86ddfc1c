# cython: annotation_typing=False, boundscheck=True, nonecheck=True, overflowcheck=True, wraparound=False
"""Finds the end of a struct and the error codes in it, without decoding it, in bytes that may be cut anywhere.

Runs the programs that `codec.skipping` makes of the message tables, and knows no table itself. The cost depends on the
number of elements, never on the number of bytes: a megabyte of records is one addition. It accepts everything that
`codec.decoding` accepts and more, since it does not look into strings and tagged fields.

Cython compiles this file with the types in `skipper.pxd`. Offsets have 64 bits and cannot overflow: a number from the
wire has 32, and none is read while the offset is beyond the data.
"""

from collections.abc import Callable

from tidegate.codec.errors import CodecError

COMPILED = not __file__.endswith(".py")

# The private names are C integers in the compiled build.
ERROR_CODE = _ERROR_CODE = 0
"""Reads a number, and collects it unless it is 0."""
SIZED = 1
"""Reads a number, and skips as many times `unit` bytes."""
ARRAY = _ARRAY = 2
"""Reads a number, and runs `element` as many times."""
REPEAT = _REPEAT = 3
"""Ends an element: on with `element` if there is another."""
END = 4

VARINT = _VARINT = 0
COMPACT = _COMPACT = 1
"""A varint of the number plus one."""
INT16 = _INT16 = 2
INT32 = _INT32 = 3
PRESENCE = 4
"""The byte before a nullable struct, which counts as an array of one or none."""

_DEPTH_MAX = 8
"""Of arrays within arrays, which the tables decide, not the bytes."""

Bulk = Callable[[bytes, int, int, int], tuple[int, int]]
"""Takes data, offset, end and the number of elements left; returns offset and number some whole elements later."""


class Program:
    """A step, linked to those after it.

    Attributes:
        fixed_bytes: How many bytes of fixed fields to skip first.
        action: What to do then: `ERROR_CODE` to `END`.
        encoding: Of the number that the action reads: `VARINT` to `PRESENCE`. Negative lengths and counts mean null.
        usual: Tells that nothing is to do from the end of this step up to its action in the next element: pairs of an
            offset and the greatest value of the byte there. Only in the compiled build.
        usual_bytes: How far that is; 0 without `usual`.
        bulk: Called before the action, if more elements follow; only in the interpreted build.
    """

    __slots__ = ("action", "bulk", "element", "encoding", "fixed_bytes", "next", "unit", "usual", "usual_bytes")

    element: "Program"
    next: "Program"

    def __init__(self, action: int, encoding: int = 0, unit: int = 0) -> None:
        self.fixed_bytes = 0
        self.action = action
        self.encoding = encoding
        self.unit = unit
        self.usual, self.usual_bytes = b"", 0
        self.bulk: Bulk | None = None


def _count_usual(step: Program, data: bytes, at: int, end: int, count_max: int) -> int:
    """Returns how many times in a row the bytes are as `Program.usual` says."""
    length, pairs, count = step.usual_bytes, len(step.usual), 0
    if at < 0 or end > len(data):
        raise IndexError("outside the data")
    # Compiled, these two are pointers, whose indexes are not checked: no offset in `usual` is as high as `length`.
    usual, view = step.usual, data
    while count < count_max and at + length <= end:
        for index in range(0, pairs, 2):
            if view[at + usual[index]] > usual[index + 1]:
                return count
        at += length
        count += 1
    return count


class Skipper:
    """Skips one struct after another: `start`, then `feed` until that returns an offset.

    Attributes:
        error_codes: Those other than 0 since `start`.
        held: The start of a number that the last chunk cut: four bytes at most. Nothing else is buffered.
        unread: How many of the next bytes will be skipped without a look; a caller that drops some subtracts them.
    """

    __slots__ = ("_depth", "_field", "_left", "_outer", "_step", "error_codes", "held", "unread")

    def __init__(self, field: str = "response") -> None:
        """`field` names in errors what is skipped."""
        self._field = field
        self._outer = [0 for _ in range(_DEPTH_MAX)]
        self.error_codes: set[int] = set()

    def start(self, program: Program) -> None:
        """Begin a struct, whether or not the last one has ended."""
        self._step = program
        self.unread = program.fixed_bytes
        # The elements that follow in the innermost array; `_outer` has those of the arrays around it.
        self._left = self._depth = 0
        self.held = b""
        if self.error_codes:
            self.error_codes = set()

    def feed(self, data: bytes, start: int, end: int) -> int:
        """Read `data[start:end]`; returns the offset in `data` after the struct, or -1 if it needs more bytes.

        Raises:
            CodecError: A varint is too long. Its offset is in `data`, and before `start` if it began in another chunk.
        """
        origin = 0
        if self.held:
            origin = start - len(self.held)
            data = self.held + data[start:end]
            start, end = 0, len(data)
            self.held = b""
        step, left, depth = self._step, self._left, self._depth
        at = start + self.unread - step.fixed_bytes
        # Numbers are read in line, because a call takes the interpreter as long as a step.
        while True:
            at += step.fixed_bytes
            if left and step.bulk is not None:
                at, left = step.bulk(data, at, end, left)
            action = step.action
            if action >= _REPEAT:
                if action != _REPEAT:
                    if at > end:
                        break
                    return origin + at
                if left and step.usual_bytes:
                    number = _count_usual(step, data, at, end, left)
                    at += number * step.usual_bytes
                    left -= number
                if left:
                    left -= 1
                    step = step.element
                else:
                    depth -= 1
                    left = self._outer[depth]
                    step = step.next
                continue

            if at >= end:
                break
            number = data[at]
            encoding = step.encoding
            if encoding <= _COMPACT:
                if number > 0x7F:
                    last, shift, byte = at, 0, number
                    number -= 0x80
                    while byte > 0x7F and last + 1 < end:
                        last += 1
                        shift += 7
                        byte = data[last]
                        if shift == 28 and byte > 0x0F:
                            raise CodecError(origin + at, self._field, "a varint of more than 32 bits")
                        number += (byte & 0x7F) << shift
                    if byte > 0x7F:
                        break
                    at = last
                at += 1
                if encoding != _VARINT:
                    number -= 1
            elif encoding == _INT16:
                if at + 2 > end:
                    break
                number = (number - 256 if number > 0x7F else number) * 256 + data[at + 1]
                at += 2
            elif encoding == _INT32:
                if at + 4 > end:
                    break
                number = (
                    0 if number > 0x7F else ((number * 256 + data[at + 1]) * 256 + data[at + 2]) * 256 + data[at + 3]
                )
                at += 4
            else:
                number = 0 if number > 0x7F else 1
                at += 1

            if number:
                if action == _ERROR_CODE:
                    self.error_codes.add(number)
                elif number > 0:
                    if action == _ARRAY:
                        if depth == _DEPTH_MAX:
                            raise CodecError(origin + at, self._field, "arrays are nested too deeply")
                        self._outer[depth] = left
                        depth += 1
                        left = number - 1
                        step = step.element
                        continue
                    at += number * step.unit
            if left and step.usual_bytes and _count_usual(step, data, at, end, 1):
                at += step.usual_bytes - step.fixed_bytes
                left -= 1
                continue
            step = step.next

        if at < end:
            self.held = data[at:end]
            at = end
        self._step, self._left, self._depth = step, left, depth
        self.unread = at - end
        return -1
