"""Parses YAML into dicts, lists and scalars, and records the line number of every key. Each error is recorded as a
`Fault` object. A path is a tuple that locates a key, such as `("listeners", 0, "bind")`.

The text must be one document of mappings, lists and scalars. Scalars follow the core schema of YAML 1.2, so `yes` and
`off` are text, and `010` is ten. Aliases, tags, duplicate keys and oversized documents are errors. The module
`variables` replaces `${NAME}` in a scalar, and the result is always text. Only PyYAML's parser is used, never its
constructors.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias, final

import yaml

from tidegate.config.faults import Fault, KeyPath, UnknownKeyReason, dotted, printable
from tidegate.config.files import DOCUMENT_BYTES_MAX
from tidegate.config.redaction import shown_key, shown_variable
from tidegate.config.syntax import explain
from tidegate.config.variables import NAME, substitute

DEPTH_MAX: Final = 16
NODES_MAX: Final = 20_000
SCALAR_LENGTH_MAX: Final = 4096

Plain: TypeAlias = "dict[str, Plain] | list[Plain] | str | int | bool | None"

_INTEGER = re.compile(r"[+-]?[0-9]{1,19}")
_WORDS: Final[Mapping[str, bool | None]] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL"), None),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
}
_SHELL_VARIABLE = re.compile(rf"\$({NAME})")


@dataclass(frozen=True, slots=True, kw_only=True)
class Document:
    """A parsed YAML document and its errors.

    Attributes:
        name: the file's name, for error messages.
        value: the parsed content. Parts that have an error are missing or None.
        lines: the line of every key and list entry, counted from 1.
        faults: the errors, in the order of the document.
        faulty: the paths of the values that have an error. The path () means that the whole document is unusable.
        unbraced: the variable's name for each value that begins with `$NAME`. Without braces, it is not replaced.
        blanks: the keys that have no value, or a text of only spaces and commas, for example from empty variables.
        tildes: the keys whose value is `~`, which YAML reads as null.
        suspects: the keys that might be secrets because of a typing mistake. An example is `bc` in
            `{password: a,bc}` and in `bc: password`.
    """

    name: str
    value: Plain
    lines: Mapping[KeyPath, int]
    faults: tuple[Fault, ...]
    faulty: frozenset[KeyPath]
    unbraced: Mapping[KeyPath, str] = field(default_factory=dict)
    blanks: frozenset[KeyPath] = frozenset()
    tildes: frozenset[KeyPath] = frozenset()
    suspects: frozenset[KeyPath] = frozenset()

    def line(self, path: KeyPath) -> int:
        """Return the line number of the key at `path`. If the document does not have this key, return the line number
        of the nearest section that would contain the key.
        """
        while path and path not in self.lines:
            path = path[:-1]
        return self.lines.get(path, 1)

    def is_faulty(self, path: KeyPath) -> bool:
        """Whether an error has already been recorded for the value at `path`, or for an enclosing section."""
        return any(path[:length] in self.faulty for length in range(len(path) + 1))

    def fault(self, path: KeyPath, reason: str) -> Fault:
        """Return a `Fault` for the key at `path`, with the file's name and the key's line number."""
        shown = _redacted_path(path, is_suspect=path in self.suspects and isinstance(reason, UnknownKeyReason))
        return Fault(name=self.name, line=self.line(path), path=shown, reason=reason)

    def invalid(self, path: KeyPath, reason: str) -> Fault:
        """Return a `Fault` (a configuration error) which says that the value at `path` is invalid. `reason` is the
        message for the user.

        If the value begins with `$NAME`, the message is not `reason`, but a hint to write `${NAME}`.
        """
        # The models split a comma-separated text into a list, so `path` might end with an index that the document does
        # not have.
        for at in (path, path[:-1]):
            if at in self.unbraced:
                name = shown_variable(self.unbraced[at], dotted(at))
                return self.fault(at, f"write `${{{name}}}`, with braces, for an environment variable")
        return self.fault(path, reason)


def read_document(text: str, name: str, environment: Mapping[str, str]) -> Document:
    """Parse one YAML document. Errors in the text are returned in `Document.faults`, and are never raised.

    Args:
        text: at most `DOCUMENT_BYTES_MAX` characters.
        name: the name to use in error messages, normally the file's name.
        environment: the variables for `${NAME}`.
    """
    reader = _Reader(name, environment)
    value: Plain = None
    if len(text) > DOCUMENT_BYTES_MAX:
        reader.add_fault((), 1, f"must be at most {DOCUMENT_BYTES_MAX} bytes")
    else:
        try:
            value = reader.document(yaml.parse(text, Loader=yaml.SafeLoader))
        except _UnreadableError:
            value = None
        except yaml.MarkedYAMLError as error:
            line, reason = explain(error, text)
            reader.add_fault((), line, f"not YAML: {reason}")
        except yaml.reader.ReaderError as error:
            line = text.count("\n", 0, error.position) + 1
            reader.add_fault((), line, f"not YAML: character U+{error.character:04X} is not allowed")
        except (ValueError, OverflowError):
            # PyYAML does not check the number in an escape.
            reader.add_fault((), max(reader.lines.values(), default=1), "not YAML: a number or a `\\U` is too large")
    return Document(
        name=name,
        value=value,
        lines=reader.lines,
        faults=tuple(reader.faults),
        faulty=frozenset(reader.faulty),
        unbraced=reader.unbraced,
        blanks=frozenset(reader.blanks),
        tildes=frozenset(reader.tildes),
        suspects=frozenset(reader.suspects),
    )


def _redacted_path(path: KeyPath, *, is_suspect: bool = False) -> str:
    """Format a key's path as text for an error message, such as `cluster.security.ssl`. If a part of the path might be
    a secret that the user has typed by mistake, that part is hidden.
    """
    return dotted(
        tuple(
            part if isinstance(part, int) else shown_key(part, has_value=not (is_suspect and depth == len(path)))
            for depth, part in enumerate(path, 1)
        )
    )


class _UnreadableError(Exception):
    """Raised to stop the parsing when the rest of the YAML document cannot be read. The error for the user is recorded
    as a `Fault` before this exception is raised.
    """


@final
@dataclass(slots=True)
class _Reader:
    """Converts PyYAML's parser events for one document to values, and collects line numbers and errors."""

    name: str
    environment: Mapping[str, str]
    lines: dict[KeyPath, int] = field(default_factory=dict)
    faults: list[Fault] = field(default_factory=list)
    faulty: set[KeyPath] = field(default_factory=set)
    unbraced: dict[KeyPath, str] = field(default_factory=dict)
    blanks: set[KeyPath] = field(default_factory=set)
    tildes: set[KeyPath] = field(default_factory=set)
    suspects: set[KeyPath] = field(default_factory=set)
    _nodes: int = 0

    def add_fault(self, path: KeyPath, line: int, reason: str) -> None:
        self.faults.append(Fault(name=self.name, line=line, path=_redacted_path(path), reason=reason))
        self.faulty.add(path)

    def document(self, events: Iterator[yaml.Event]) -> Plain:
        starts = (yaml.StreamStartEvent, yaml.DocumentStartEvent)
        first = next((event for event in events if not isinstance(event, starts)), None)
        if first is None or isinstance(first, yaml.StreamEndEvent):
            return {}
        value = self._node((), first, events)
        for event in events:
            if isinstance(event, yaml.DocumentStartEvent):
                self.add_fault((), _line(event), "must be a single document; remove the line `---` and all below it")
                break
        return value

    def _node(self, path: KeyPath, event: yaml.Event, events: Iterator[yaml.Event]) -> Plain:
        self._nodes += 1
        if self._nodes > NODES_MAX:
            self.add_fault((), _line(event), f"must have at most {NODES_MAX} keys and values")
            raise _UnreadableError
        if len(path) > DEPTH_MAX:
            self.add_fault((), _line(event), f"must not nest deeper than {DEPTH_MAX} levels")
            raise _UnreadableError
        if isinstance(event, yaml.AliasEvent):
            self.add_fault(path, _line(event), "aliases (`*name`) are not accepted; write the value out")
            return None
        if getattr(event, "tag", None) is not None:
            self.add_fault(path, _line(event), "tags (`!name`) are not accepted")
        match event:
            case yaml.MappingStartEvent():
                return self._mapping(path, events)
            case yaml.SequenceStartEvent():
                return self._sequence(path, events)
            case yaml.ScalarEvent():
                return self._scalar(path, event)
            case _:  # pragma: no cover - PyYAML yields no other event where a node is due
                raise AssertionError(event)

    def _mapping(self, path: KeyPath, events: Iterator[yaml.Event]) -> Plain:
        entries: dict[str, Plain] = {}
        for event in events:
            if isinstance(event, yaml.MappingEndEvent):
                break
            if not isinstance(event, yaml.ScalarEvent):
                self.add_fault(path, _line(event), "keys must be plain words")
                raise _UnreadableError
            key = event.value
            at = (*path, key)
            duplicate = key in entries
            if duplicate:
                self.add_fault(at, _line(event), f"duplicate key; it is already on line {self.lines[at]}")
            else:
                self.lines.setdefault(at, _line(event))
            value = self._node(at, next(events), events)
            if value is None or (isinstance(value, str) and value.endswith(("password", "secret", "token", "_file"))):
                self.suspects.add(at)
            if not duplicate:
                entries[key] = value
        return entries

    def _sequence(self, path: KeyPath, events: Iterator[yaml.Event]) -> Plain:
        entries: list[Plain] = []
        for event in events:
            if isinstance(event, yaml.SequenceEndEvent):
                break
            at = (*path, len(entries))
            self.lines.setdefault(at, _line(event))
            entries.append(self._node(at, event, events))
        return entries

    def _scalar(self, path: KeyPath, event: yaml.ScalarEvent) -> Plain:
        text: str = event.value
        if len(text) > SCALAR_LENGTH_MAX:
            self.add_fault(path, _line(event), f"must be at most {SCALAR_LENGTH_MAX} characters")
            return None
        if shell := _SHELL_VARIABLE.match(text):
            self.unbraced[path] = shell[1]
        has_variable = "${" in text
        if has_variable:
            text = self._substituted(path, event, text)
        if not text.replace(",", "").strip():
            self.blanks.add(path)
        if has_variable or not event.implicit[0]:
            return text
        if text == "~":
            self.tildes.add(path)
        if text in _WORDS:
            return _WORDS[text]
        return int(text) if _INTEGER.fullmatch(text) else text

    def _substituted(self, path: KeyPath, event: yaml.ScalarEvent, text: str) -> str:
        try:
            value, unset = substitute(text, self.environment)
        except ValueError as error:
            self.add_fault(path, _line(event), str(error))
            return ""
        for name in dict.fromkeys(shown_variable(name, dotted(path)) for name in unset):
            self.add_fault(path, _line(event), f"environment variable {printable(name)} is not set")
        return value


def _line(event: yaml.Event) -> int:
    return event.start_mark.line + 1 if event.start_mark else 1
