"""Reads Kafka requests and responses (frames) from text, for `tidegate inspect`. Each line has the form `request HEX`
or `response KEY VERSION HEX`. HEX is the frame in hexadecimal digits, and KEY and VERSION are the API key and API
version.

HEX includes the frame's four-byte size. Empty lines and comments after `#` are skipped, and a line of any other form is
an error. Invalid bytes within a frame are reported in the output for that frame.
"""

import codecs
import re
from collections.abc import Iterable, Iterator
from typing import Final

from tidegate.codec.inspect.frame import Api, request_section, response_section
from tidegate.codec.inspect.model import Section, UnreadableInput

LINE_BYTES_MAX: Final = 1 << 28
_LINE: Final = re.compile(rb"([^\r\n]*)(?:\r\n?|\n|\Z)")
_FORMS: Final = "a line must be `request HEX` or `response KEY VERSION HEX`"
_INT16_MAX: Final = 0x7FFF
# Invisible characters come with text that was pasted.
_INVISIBLE_CHARACTERS: Final = str.maketrans("\t\xa0\u202f", "   ", "\u200b\x1a")
_BINARY: Final = re.compile(r"[\0-\x08\x0e-\x19]")


def is_text(start: bytes) -> bool:
    """Returns whether a file that starts with these bytes is a text file.

    Raises:
        UnreadableInput: The file is text, but it is UTF-16, or its first word is neither `request` nor `response`.
    """
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise UnreadableInput("is UTF-16 text; save the file as UTF-8")
    lines = list(lines_of(start))
    if any(map(_BINARY.search, lines)):
        return False
    for number, line in enumerate(lines, 1):
        if words := _content(line).split():
            # `start` may end in the middle of the first word, so a prefix of the word is accepted.
            if not ("request".startswith(words[0]) or "response".startswith(words[0])):
                raise UnreadableInput(f"line {number}: {_FORMS}")
            break
    return True


def lines_of(buffer: bytes) -> Iterator[str]:
    """Yields the lines of the buffer, decoded as UTF-8.

    Invalid characters are replaced, so comments may be in any other encoding.
    """
    start = 0
    # An unfinished `finditer` would prevent a memory-mapped file from being closed.
    while start < len(buffer) and (line := _LINE.match(buffer, start)):
        if line.end(1) - start > LINE_BYTES_MAX:
            raise UnreadableInput(f"a line of more than {LINE_BYTES_MAX} bytes")
        yield line[1].decode("utf-8-sig", "replace")
        start = line.end()


def text_sections(lines: Iterable[str]) -> Iterator[Section]:
    """Decodes the request or response on each line, and yields a `Section` (a block of output) that shows its fields.

    Raises:
        UnreadableInput: While iterating, if a line is invalid. The message gives the line number.
    """
    found = False
    for number, line in enumerate(lines, 1):
        match _content(line).split(maxsplit=3):
            case []:
                continue
            case ["request", *digits] if digits:
                yield request_section(_bytes(digits, number), where=f"line {number}: ")
            case ["response", key, version, *digits] if digits:
                api = Api(_number(key, "KEY", number), _number(version, "VERSION", number))
                yield response_section(_bytes(digits, number), api, where=f"line {number}: ")
            case _:
                raise UnreadableInput(f"line {number}: {_FORMS}")
        found = True
    if not found:
        yield Section(title="no Kafka frames: the text has only comments and empty lines")


def _content(line: str) -> str:
    return line.partition("#")[0].translate(_INVISIBLE_CHARACTERS).lower()


def _number(text: str, what: str, line: int) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= 5 and int(text) <= _INT16_MAX):
        raise UnreadableInput(f"line {line}: {what} must be a number from 0 to {_INT16_MAX}; {_FORMS}")
    return int(text)


def _bytes(digits: list[str], line: int) -> bytes:
    try:
        return bytes.fromhex("".join(digits).removeprefix("0x").replace(" ", "").replace(":", " "))
    except ValueError:
        raise UnreadableInput(f"line {line}: HEX must have two hexadecimal digits per byte") from None
