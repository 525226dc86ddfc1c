"""Keeps text from clients, brokers and files from controlling a terminal, or forging a line.

Two rules, for all packages:

- Every command writes through a `PrintableStream`, so nothing that it prints has a control character but the newline.
  Tables have styles, and take `printable_console` instead.
- A stream cannot tell a forged newline from a real one. So whatever has to be one line, such as a log record, a fault
  in a list or a cell, goes through `one_line`.

Escaping twice changes nothing. JSON passes as it is, because `json.dumps` writes only printable ASCII.
"""

import sys
import unicodedata
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, TextIO, cast, final

_JOINERS: Final = "\u200c\u200d"


def one_line(text: str) -> str:
    """Returns the text with the newline and other characters that are not printable escaped as in Python."""
    if text.isprintable():
        return text
    return "".join(character if _is_harmless(character) else ascii(character)[1:-1] for character in text)


def _is_harmless(character: str) -> bool:
    """Python calls wide spaces and joiners unprintable, but ordinary names in Japanese or Persian have them."""
    return character.isprintable() or character in _JOINERS or unicodedata.category(character) == "Zs"


def printable_lines(text: str) -> str:
    """Like `one_line`, but keeps newlines."""
    return "\n".join(map(one_line, text.split("\n")))


@final
class PrintableStream:
    """A text stream that escapes what is written to it. It has no `buffer`, through which click would bypass it."""

    def __init__(self, stream: TextIO) -> None:
        self.unescaped = stream
        self.encoding = stream.encoding
        self.errors = stream.errors
        self.flush = stream.flush
        self.fileno = stream.fileno
        self.isatty = stream.isatty

    def write(self, text: str) -> int:
        """Writes the escaped text."""
        self.unescaped.write(printable_lines(text))
        return len(text)


@contextmanager
def printable_streams() -> Iterator[None]:
    """Escapes what is written to `sys.stdout` and `sys.stderr`. Child processes write to the descriptors as before."""
    former = sys.stdout, sys.stderr
    # Python sets a stream to None if its descriptor is closed.
    sys.stdout, sys.stderr = (stream and cast(TextIO, PrintableStream(stream)) for stream in former)
    try:
        yield
    finally:
        sys.stdout, sys.stderr = former
