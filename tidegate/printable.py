"""Keeps text from clients, brokers and files from controlling a terminal, or forging a line.

Two rules, for all packages:

- Every command writes through a `PrintableStream`, so nothing that it prints has a control character but the newline.
  Tables have styles, and take `printable_console` instead.
- A stream cannot tell a forged newline from a real one. So whatever has to be one line, such as a log record, a fault
  in a list or a cell, goes through `one_line`.

Escaping twice changes nothing. JSON passes as it is, because `json.dumps` writes only printable ASCII.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TextIO, cast, final


def one_line(text: str) -> str:
    """Returns the text with every character that is not printable escaped as in Python, also the newline."""
    if text.isprintable():
        return text
    return "".join(character if character.isprintable() else ascii(character)[1:-1] for character in text)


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
