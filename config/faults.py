"""Describes errors in a configuration. A `Fault` is one error with its file, line and key.

All errors of a file are reported together. An error message never contains a configured value, because the value might
be a misplaced secret.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, TypeAlias

from tidegate.runtime.printable import one_line

SHOWN_MAX: Final = 20
UNKNOWN_KEY: Final = "unknown key"

KeyPath: TypeAlias = tuple[str | int, ...]
"""The path to a key in a document, such as `("listeners", 0, "bind")`."""


class UnknownKeyReason(str):
    """A `str` subclass for the error message about an unknown key. Callers recognise this type and then hide the key's
    name, because the name might be a secret that the user has typed in the wrong place.
    """

    __slots__ = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """One error in a configuration.

    Attributes:
        name: the file or command line option.
        line: counted from 1; None for a command line option.
        path: the dotted key such as `listeners[0].bind`; empty for the whole file.
        reason: what is wrong and what to do about it, in one line and without the value.
        example: further lines that show what to write instead. `ConfigError` prints them after all errors.
    """

    name: str
    reason: str
    line: int | None = None
    path: str = ""
    example: str = ""

    def __str__(self) -> str:
        """The line that `tidegate check` prints: `FILE:LINE: key.path: reason`."""
        place = self.name if self.line is None else f"{self.name}:{self.line}"
        return one_line(": ".join(part for part in (place, self.path, self.reason) if part))


class ConfigError(Exception):
    """Raised if a configuration is invalid. The attribute `faults` lists the errors, sorted by line, and is never
    empty.

    The exception's message has the first `SHOWN_MAX` errors.
    """

    def __init__(self, faults: Iterable[Fault]) -> None:
        self.faults = sorted(faults, key=lambda fault: fault.line or 0)
        lines = [str(fault) for fault in self.faults[:SHOWN_MAX]]
        if others := self.faults[SHOWN_MAX:]:
            lines.append(f"{one_line(others[0].name)}: and {len(others)} more")
        lines += dict.fromkeys(fault.example for fault in self.faults if fault.example)
        super().__init__("\n".join(lines))

    def __reduce__(self) -> tuple[object, ...]:
        """Makes the error picklable. By default, pickle would call the constructor with only the message."""
        return type(self), (self.faults,), vars(self)


def dotted(path: KeyPath) -> str:
    """Format the path of a configuration key as text for an error message. For example, `("listeners", 0, "bind")`
    becomes `listeners[0].bind`.

    A name that contains dots is put in quotes, and control characters are escaped.
    """
    text = ""
    for part in path:
        if isinstance(part, int):
            text += f"[{part}]"
        else:
            name = printable(part)
            text += ("." if text else "") + (f'"{name}"' if "." in name.rstrip(".") else name)
    return text


def printable(text: str) -> str:
    """Return `text` truncated to 80 characters, with control characters escaped."""
    shown = text if len(text) <= 80 else text[:77] + "..."
    return one_line(shown)
