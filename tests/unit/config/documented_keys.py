"""Generates the tables of keys in docs/configuration.md from the models.

Run `python -m tests.unit.config.documented_keys` after a key has changed.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Final, get_args, get_origin

from pydantic import BaseModel

from tidegate.config.backend import BackendConfig
from tidegate.config.files import Source
from tidegate.config.keys import Key, keys_of
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort, PortRange

PAGE: Final = Path(__file__).parents[3] / "docs/configuration.md"
MODELS: Final[dict[str, type[BaseModel]]] = {"keys": SidecarConfig, "backend keys": BackendConfig}
"""The models by the markers of their tables."""
_KINDS: Final = {
    bool: "`true`, `false`",
    HostPort: "`HOST:PORT`",
    PortRange: "`FIRST-LAST`",
    Path: "file name",
    Source: "file name",
    str: "text",
    int: "numbers",
}


def table(mark: str) -> str:
    """Returns the tables, one for each top-level section."""
    lines: list[str] = []
    group = None
    for pattern, key in keys_of(MODELS[mark]).items():
        if key.is_section:
            continue
        top = pattern[0] if len(pattern) > 1 else "others"
        if top != group:
            group = top
            lines += ["", f"### {top}", "", "| Key | Default | Unit | Accepts | Meaning |", "|---|---|---|---|---|"]
        lines.append(f"| {' | '.join((f'`{key}`', _default(key), key.unit, _accepts(key), key.description))} |")
    return "\n".join(lines).lstrip("\n") + "\n"


def documented_table(page: str, mark: str) -> str:
    """Returns the tables in the page."""
    return page.partition(_begin(mark))[2].partition(_end(mark))[0]


def _begin(mark: str) -> str:
    return f"<!-- {mark}: begin -->\n"


def _end(mark: str) -> str:
    return f"<!-- {mark}: end -->\n"


def _default(key: Key) -> str:
    return "required" if key.required else f"`{_yaml(key.default)}`"


def _yaml(value: object) -> str:
    match value:
        case None:
            return "null"
        case bool():
            return str(value).lower()
        case _:
            return str(value)


def _accepts(key: Key) -> str:
    if key.choices:
        return ", ".join(f"`{choice}`" for choice in key.choices)
    if key.bounds:
        return f"{key.bounds[0]} to {key.bounds[1]}"
    if get_origin(key.kind) is not tuple:
        return _KINDS[key.kind]
    entry = get_args(key.kind)[0]
    return f"list of {_KINDS[get_args(entry)[0] if get_origin(entry) is Annotated else entry]}"


def main() -> None:
    page = PAGE.read_text()
    for mark in MODELS:
        before, _, rest = page.partition(_begin(mark))
        after = rest.partition(_end(mark))[2]
        page = before + _begin(mark) + table(mark) + _end(mark) + after
    PAGE.write_text(page)


if __name__ == "__main__":
    main()
