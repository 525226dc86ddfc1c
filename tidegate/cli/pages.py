"""Prints tables: as wide as the terminal and refreshed in place, or without wrapping into a pipe."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console, RenderableType
from rich.live import Live

from tidegate.runtime.printable_console import PrintableConsole

PIPE_WIDTH: Final = 1000
"""A pipe has no width, and lines must not be wrapped."""


def create_console() -> Console:
    """Return the console of standard output."""
    console = PrintableConsole()
    return console if console.is_terminal else PrintableConsole(width=PIPE_WIDTH)


@contextmanager
def refreshing(console: Console, page: RenderableType) -> Iterator[Callable[[RenderableType], None]]:
    """Show a page, and provide a function that shows the next in its place, or below it where there is no terminal."""
    if console.is_terminal:
        with Live(page, console=console, auto_refresh=False) as live:
            yield lambda page: live.update(page, refresh=True)
    else:
        console.print(page)
        yield console.print
