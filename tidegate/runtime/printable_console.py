"""The console for tables: its own styles reach the terminal, but no control character in what it shows."""

import sys
from collections.abc import Iterable

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment

from tidegate.runtime.printable import PrintableStream, printable_lines


class PrintableConsole(Console):
    """Escapes the text that it renders, and writes past the `PrintableStream`, which would escape the styles too."""

    def __init__(self, *, stderr: bool = False, width: int | None = None) -> None:
        stream: object = sys.stderr if stderr else sys.stdout
        file = stream.unescaped if isinstance(stream, PrintableStream) else None
        super().__init__(file=file, stderr=stderr, width=width, highlight=False)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        """Yields the segments with their text escaped."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else segment._replace(text=printable_lines(segment.text))
