"""Prints the tables of the commands.

On a terminal, a table fits the terminal's width, and each update replaces the previous table. In a pipe, lines are not
wrapped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from rich.console import Console, RenderableType
from rich.live import Live

from tidegate.runtime.printable_console import PrintableConsole

PIPE_WIDTH: Final = 1000
"""The line width for output to a pipe or a file. It is large, so that lines are not wrapped."""


def create_console() -> Console:
    """Returns a rich `Console` that writes to standard output."""
    console = PrintableConsole()
    return console if console.is_terminal else PrintableConsole(width=PIPE_WIDTH)


@contextmanager
def refreshing(console: Console, page: RenderableType) -> Iterator[Callable[[RenderableType], None]]:
    """A context manager for output that is updated repeatedly. It prints `page`, and yields a function. Call that
    function with a new version of the page to print the new version.

    On a terminal, each update replaces the previous page. In a pipe or a file, each update is appended.
    """
    if console.is_terminal:
        with Live(page, console=console, auto_refresh=False) as live:
            yield lambda page: live.update(page, refresh=True)
    else:
        console.print(page)
        yield console.print
