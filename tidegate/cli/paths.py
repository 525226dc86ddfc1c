"""Defines `PATH`, the click parameter type of every option and argument that names a file or a folder."""

from __future__ import annotations

from typing import Any, Final

import click

from tidegate.config.home import expand_home
from tidegate.runtime.printable import one_line


class _Path(click.ParamType):  # type: ignore[type-arg]  # generic only from click 8.4
    """The click parameter type for a path. It replaces a leading `~/` with the user's home directory.

    Shells do not expand the tilde in `--config=~/FILE`. systemd and Docker never expand it.
    """

    name = "path"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Returns the path with `~/` expanded. It does not check that the file exists.

        The code that opens the file reports any errors.
        """
        try:
            return expand_home(value)
        except ValueError as error:
            self.fail(f"{one_line(value)} {error}", param, ctx)


PATH: Final = _Path()
