"""Writes the files of the chart that follow from the configuration's models: `python deploy/kubernetes/generate.py`.

`values.schema.json` refuses a `config` that would stop the next pod, and nothing that `tidegate check` accepts. So it
is more lenient than `tidegate schema`, which shows editors one spelling of today's keys. `keys.json` tells the
templates which keys are reloadable, which keys must not be null, and which values the chart has.
"""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any, Final, TypeAlias, get_origin

import yaml
from pydantic import TypeAdapter, ValidationError

from tidegate.config.blanks import mark_of
from tidegate.config.changes import is_reloadable
from tidegate.config.keys import ANY, Key, Pattern, keys_of
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.variables import VARIABLE

Schema: TypeAlias = dict[str, Any]

CHART: Final = Path(__file__).parent / "chart"
KEYS: Final = keys_of(SidecarConfig)
_TEXT: Final[Schema] = {"minLength": 1, "if": {"type": "integer"}, "then": {"type": "string"}}
"""For the types string and number: the sidecar reads `1.5` as text, but not `15`."""
_OTHER_WORDS: Final = {"logging.level": ("warn",)}
"""The words that are read as one of a key's choices."""


def files() -> dict[str, str]:
    """Returns the content of each generated file, by its name in the chart."""
    values = yaml.safe_load((CHART / "values.yaml").read_text())
    # Helm adds `global` to a dependency's values, and `enabled` is the usual condition of one.
    names = [*values, "global", "enabled"]
    schema = {
        # The latest draft that every Helm 3 knows.
        "$schema": "http://json-schema.org/draft-07/schema#",
        "$comment": "Written by deploy/kubernetes/generate.py. Other values get a warning from templates/NOTES.txt.",
        "type": "object",
        "required": ["config"],
        "properties": {"global": {}, "config": _section(())},
    }
    reloadable = (key.pattern for key in KEYS.values() if not key.is_section and is_reloadable(key.pattern))
    paths = ("".join(r"\.[0-9]+" if part == ANY else rf"\.{part}" for part in pattern) for pattern in reloadable)
    keys = {
        "reloadable": f"^({'|'.join(paths)})$",
        "blanks": list(_blanks()),
        "values": {"": names, **{name: list(values[name]) for name in ("serviceAccount", "networkPolicy")}},
    }
    return {"values.schema.json": _json(schema), "keys.json": _json(keys)}


def _blanks() -> Iterator[Schema]:
    """Yields a rule for each key that the chart refuses as null. `tidegate.refuseBlanks` explains the fields."""
    for key in KEYS.values():
        mark = None if key.is_section else mark_of(KEYS[key.pattern[:-1]].kind, key.pattern[-1])
        if mark is None or not mark.in_chart:
            continue
        # Helm cannot see the sidecar's variables, so a variable may have any value. The scheme of a URL is certain.
        patterns = {each.path_for(key.pattern): rf"(?i){each.pattern}|^[^:]*\$\{{" for each in mark.if_any}
        conditions = {".".join(map(str, path)): pattern for path, pattern in patterns.items() if path}
        if conditions or not mark.if_any:
            remedy = f"{mark.remedy}, or leave the key out {mark.effect}"
            yield {"key": ".".join(key.pattern), "ifAny": conditions, "remedy": remedy}


def _json(value: object) -> str:
    return json.dumps(value, indent=1) + "\n"


def _section(at: Pattern) -> Schema:
    properties = {name: _key(KEYS[(*at, name)]) for name in KEYS[at].entry_names}
    return {"type": ["object", "null"], "additionalProperties": False, "properties": properties}


def _key(key: Key) -> Schema:
    if (*key.pattern, ANY) in KEYS:
        return {"type": ["array", "null"], "minItems": 1, "items": _section((*key.pattern, ANY))}
    if key.is_section:
        return _section(key.pattern)
    return _value(key, _acceptor(key))


def _acceptor(key: Key) -> Callable[[object], bool]:
    """Returns whether the key's own type takes a value; its validators are functions, which can only be tried."""
    field = KEYS[key.pattern[:-1]].kind.model_fields[key.pattern[-1]]
    kind: Any = Annotated[field.annotation, field]
    adapter = TypeAdapter(kind)

    def accepts(value: object) -> bool:
        try:
            adapter.validate_python(value)
        except ValidationError:
            return False
        return True

    return accepts


def _value(key: Key, accepts: Callable[[object], bool]) -> Schema:
    null = ["null"] if accepts(None) else []
    if get_origin(key.kind) is tuple:
        as_text = ["string", "number"] if any(map(accepts, ("", "a"))) else []
        entries = {"items": {"type": ["string", "number"], **_TEXT}, "minItems": 0 if accepts([]) else 1}
        return {"type": ["array", *as_text, *null], **entries, **_TEXT, "minLength": 0 if accepts("") else 1}
    if key.choices:
        return {"type": ["string", *null], "pattern": _one_of((*key.choices, *_OTHER_WORDS.get(str(key), ())))}
    if key.kind is bool:
        return {"type": ["boolean", "string", *null], "pattern": _one_of(("true", "false"))}
    if key.bounds:
        bounds = dict(zip(("minimum", "maximum"), key.bounds, strict=True))
        return {"type": ["integer", "string", *null], **bounds, "pattern": rf"^\s*[+-]?[0-9]+\s*$|{VARIABLE}"}
    return {"type": ["string", "number", *null], **_TEXT}


def _one_of(words: tuple[str, ...]) -> str:
    """Returns a pattern for these words in any letter case, or a variable; Helm knows `(?i)`, but editors do not."""
    either = "|".join(word.replace(".", r"\.") for word in words)
    either = re.sub("[A-Za-z]", lambda letter: f"[{letter[0].upper()}{letter[0].lower()}]", either)
    return rf"^\s*({either})\s*$|{VARIABLE}"


if __name__ == "__main__":
    for file_name, content in files().items():
        (CHART / file_name).write_text(content)
