"""Refuses a key of a YAML file that has no value, if that would switch a protection off. An example is `ca_file:`.

A template leaves a key without a value if its variable is not set. So a user who wants the protection off has to write
`null`, or `[]` for a list. Each such key has the mark `NoBlank` in its definition. The sidecar, the backend and the
generator of the Helm chart all read that mark.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import reduce
from typing import Any

from pydantic import BaseModel

from tidegate.config.faults import KeyPath


@dataclass(frozen=True, slots=True)
class Matches:
    """The condition that another key has a value in which `pattern` is found, in any letter case.

    The condition is data and not a function, so that the Helm chart can evaluate it too.

    Attributes:
        key: the name of a key in the section of the blank key, or a dotted path from the top of the file.
        pattern: a regular expression that means the same in Python and in Go.
    """

    key: str
    pattern: str = "."

    def path_for(self, blank: KeyPath) -> KeyPath | None:
        """Return the path of the key to test for the blank key at `blank`.

        A dotted path applies only to the blank keys within its own section, and the result is None for other keys. So
        a key that several sections share can have a condition for one of them.
        """
        *section, name = self.key.split(".")
        if not section:
            return (*blank[:-1], name)
        return (*section, name) if blank[: len(section)] == tuple(section) else None

    def holds(self, config: BaseModel, blank: KeyPath) -> bool:
        """Return whether `config` meets the condition for the blank key at `blank`."""
        path = self.path_for(blank)
        value = None if path is None else _value_at(config, path)
        return value is not None and re.search(self.pattern, str(value), re.IGNORECASE) is not None


@dataclass(frozen=True, slots=True)
class NoBlank:
    """An annotation for a key that must not be blank where the blank would take effect.

    Attributes:
        remedy: what the user should write, for the error message.
        effect: what the protection's absence means. It completes the sentence "write `KEY: null` ...".
        if_any: the blank is refused only if one of these conditions holds. If there are none, it is always refused.
        only_if: a further condition, which gets the section of the key. The Helm chart cannot evaluate it.
        in_chart: the Helm chart refuses the key too. Helm cannot tell a blank from null, so the chart refuses both.
            Set this only if leaving the key out means the same as null.
    """

    remedy: str
    effect: str
    if_any: tuple[Matches, ...] = ()
    only_if: Callable[[Any], bool] = lambda section: True
    in_chart: bool = False


def mark_of(section: type[BaseModel], name: str) -> NoBlank | None:
    """Return the mark of the key `name` in a section, or None if the key may be blank."""
    return next((mark for mark in section.model_fields[name].metadata if isinstance(mark, NoBlank)), None)


def blank_faults(config: BaseModel, blanks: Iterable[KeyPath]) -> Iterator[tuple[KeyPath, str]]:
    """Yield the path and an error message for each key in `blanks` that must not be blank in the validated `config`."""
    for at in blanks:
        if not at or not isinstance(name := at[-1], str):
            continue
        section = _value_at(config, at[:-1])
        if (mark := mark_of(type(section), name)) is None or not mark.only_if(section):
            continue
        if not mark.if_any or any(condition.holds(config, at) for condition in mark.if_any):
            nothing = "[]" if isinstance(getattr(section, name), tuple) else "null"
            yield at, f"has no value; {mark.remedy}, or write `{name}: {nothing}` {mark.effect}"


def _value_at(config: BaseModel, path: KeyPath) -> Any:
    def below(value: Any, part: str | int) -> Any:
        return value[part] if isinstance(part, int) else getattr(value, part)

    return reduce(below, path, config)
