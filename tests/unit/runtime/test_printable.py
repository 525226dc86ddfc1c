"""Text from clients, brokers and files is escaped, and cannot add a line."""

import io
import json
import sys

import pytest
from rich.table import Table
from rich.text import Text

from tidegate.runtime.printable import one_line, printable_lines, printable_streams
from tidegate.runtime.printable_console import PrintableConsole


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("Bücher 注文 C:\\new", "Bücher 注文 C:\\new"),
        ("ü\x1b]0;title\x07", r"ü\x1b]0;title\x07"),
        ("a\r\nb\tc\x7f", r"a\r\nb\tc\x7f"),
        ("\x9b2J\x85", r"\x9b2J\x85"),
        ("a\u202eb\u2028", r"a\u202eb\u2028"),
        ("a\u3000b\xa0c\u200cd\u200d\t", "a\u3000b\xa0c\u200cd\u200d\\t"),
        ("\udcff", r"\udcff"),
    ],
)
def test_one_line(text, shown):
    assert one_line(text) == shown
    assert one_line(shown) == shown


def test_json_passes_unchanged():
    document = json.dumps({"name": "".join(map(chr, range(0x2100)))}, indent=2)
    assert printable_lines(document) == document


def test_streams_are_restored(capsys):
    with printable_streams():
        sys.stdout.write("a\x1b\n")
        sys.stderr.write("b\r\n")
    sys.stdout.write("\x1b")
    assert capsys.readouterr() == ("a\\x1b\n\x1b", "b\\r\n")


def test_closed_stream_stays_closed(monkeypatch):
    monkeypatch.setattr(sys, "stdout", None)
    with printable_streams():
        assert sys.stdout is None


def test_console_keeps_only_its_own_styles(monkeypatch):
    terminal = io.StringIO()
    terminal.isatty = lambda: True
    monkeypatch.setattr(sys, "stdout", terminal)
    monkeypatch.setenv("TERM", "xterm")
    table = Table.grid()
    table.add_column(width=20)
    table.add_row("b\x9b2J")
    with printable_streams():
        PrintableConsole().print(Text("a\x1b[2J", style="bold"), table)
    assert terminal.getvalue().split() == ["\x1b[1ma\\x1b[2J\x1b[0m", "b\\x9b2J"]
