"""Says which mutant is on, and notes which ones are reached. The mutated copy imports this, also in a child process."""

import os
from typing import Final

ON: Final = "TIDEGATE_MUTANT"
NOTES: Final = "TIDEGATE_MUTANTS_REACHED"

_on = os.environ.get(ON)
_notes = os.environ.get(NOTES)
_reached: set[str] = set()


def is_on(name: str) -> bool:
    """Returns whether this mutant replaces the original code."""
    return note(name) or name == _on


def note(name: str) -> bool:
    """Notes that the running test can notice this mutant; returns False."""
    if name not in _reached:
        _reached.add(name)
        if _notes:
            with open(_notes, "a", encoding="utf-8") as file:
                file.write(name + "\n")
    return False


def turn_on(name: str) -> None:
    """Turns on one mutant, or none for an empty name, in this process and those that it starts."""
    global _on
    _on = os.environ[ON] = name


def note_in(file: str) -> None:
    """Makes this process and those that it starts list in this file what they reach from now on; in none if empty."""
    global _notes
    _notes = os.environ[NOTES] = file
    _reached.clear()
