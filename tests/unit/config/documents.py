"""Walks through a parsed configuration, and through the schema of one."""

import re
from collections.abc import Iterator

from pydantic import BaseModel

from tidegate.config.document import Plain
from tidegate.config.faults import KeyPath
from tidegate.config.keys import ANY, Pattern, format_pattern, key_at
from tidegate.config.schema import Schema


def children(value: Plain, path: KeyPath) -> Iterator[tuple[KeyPath, Plain]]:
    """Yields the entries of a mapping or list with their paths; nothing for a scalar."""
    match value:
        case dict():
            yield from (((*path, key), entry) for key, entry in value.items())
        case list():
            yield from (((*path, index), entry) for index, entry in enumerate(value))


def leaves(model: type[BaseModel], value: Plain, path: KeyPath = ()) -> Iterator[tuple[str, Plain]]:
    """Yields all values by dotted key, with `[*]` for list entries."""
    key = key_at(model, path)
    if key is not None and not key.is_section:
        yield str(key), value
        return
    for at, entry in children(value, path):
        yield from leaves(model, entry, at)


def schema_leaves(schema: Schema, at: Pattern = ()) -> Iterator[tuple[str, Schema]]:
    """Yields the schemas of all values by dotted key; sections must not allow additional keys."""
    if "properties" in schema:
        assert schema["additionalProperties"] is False
        for name, below in schema["properties"].items():
            yield from schema_leaves(below, (*at, name))
    elif "properties" in schema.get("items", {}):
        yield from schema_leaves(schema["items"], (*at, ANY))
    else:
        yield format_pattern(at), schema


def with_all_keys(example):
    """Returns the text of an example file, also with the keys that are comments because setting them has an effect."""
    return re.sub(r"(?m)^( +)# (\w+: \d+ +#)", r"\1\2", example.read_text())
