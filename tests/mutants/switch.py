"""Says which mutant is on, and notes which ones are reached. The mutated copy imports this, also in a child process."""

import os
from typing import Final

ON: Final = "TIDEGATE_MUTANT"
NOTES: Final = "TIDEGATE_MUTANTS_REACHED"

_on = os.environ.get(ON)
_notes: int | None = None
_reached: set[str] = set()


def is_on(name: str) -> bool:
    """Returns whether this mutant replaces the original code."""
    return note(name) or name == _on


def note(name: str) -> bool:
    """Notes that the running test can notice this mutant; returns False."""
    if name not in _reached:
        _reached.add(name)
        if _notes is not None:
            os.write(_notes, f"{name}\n".encode())
    return False


def turn_on(name: str) -> None:
    """Turns on one mutant, or none for an empty name, in this process and those that it starts."""
    global _on
    _on = os.environ[ON] = name


def note_in(file: str) -> None:
    """Makes this process and those that it starts list in this file what they reach from now on; in none if empty."""
    global _notes
    if _notes is not None:
        os.close(_notes)
    # It stays open, because some tests leave no file descriptor free.
    _notes = os.open(file, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o644) if file else None
    os.environ[NOTES] = file
    _reached.clear()


if NOTES in os.environ:
    note_in(os.environ[NOTES])
