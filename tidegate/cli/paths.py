"""The type of every option and argument that names a file or a folder."""

from __future__ import annotations

from typing import Any, Final

import click

from tidegate.config.home import expand_home
from tidegate.runtime.printable import one_line


class _Path(click.ParamType):  # type: ignore[type-arg]  # generic only from click 8.4
    """A path that may begin with `~/`. Shells leave that in `--config=~/FILE`, and systemd and Docker everywhere."""

    name = "path"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the path to use; whoever opens the file reports its errors."""
        path, warning = expand_home(value)
        if warning:
            click.echo(f"{one_line(path)}: {warning}", err=True)
        return path


PATH: Final = _Path()
