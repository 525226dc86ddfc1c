"""Log formatting: one line per record, as text or JSON, with the time in UTC.

Control characters and line breaks are escaped, in tracebacks too: messages may contain data from a peer, which must not
be able to forge a second record.
"""

import json
import logging
from datetime import UTC, datetime
from typing import Final, Literal, TextIO

from tidegate.runtime.printable import one_line

LOGGER: Final = "tidegate"
"""The parent of all Tidegate's loggers."""


def configure(level: Literal["debug", "info", "warning", "error"], form: Literal["text", "json"], out: TextIO) -> None:
    """Logs to ``out``: Tidegate's records from ``level`` up, those of libraries from WARNING up."""
    handler = logging.StreamHandler(out)
    handler.setFormatter(JsonFormatter() if form == "json" else TextFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.WARNING)
    logging.getLogger(LOGGER).setLevel(level.upper())
    # If the log's reader is gone, logging would otherwise print a traceback for every record.
    logging.raiseExceptions = False


class TextFormatter(logging.Formatter):
    """`2026-03-01T12:00:00.123Z WARNING tidegate.client: message`."""

    def format(self, record: logging.LogRecord) -> str:
        """One line."""
        line = f"{utc_text(record.created)} {record.levelname} {record.name}: {one_line(record.getMessage())}"
        return f"{line} | {one_line(traceback)}" if (traceback := _traceback(self, record)) else line


class JsonFormatter(logging.Formatter):
    """`{"time": ..., "level": "warning", "logger": ..., "message": ...}`, and `traceback` if there is one."""

    def format(self, record: logging.LogRecord) -> str:
        """One line."""
        fields = {
            "time": utc_text(record.created),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": record.getMessage(),
        }
        if traceback := _traceback(self, record):
            fields["traceback"] = traceback
        return json.dumps(fields)


def utc_text(time_s: float) -> str:
    """Returns a time as in all logs, ``2026-03-01T12:00:00.123Z``."""
    return datetime.fromtimestamp(time_s, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _traceback(formatter: logging.Formatter, record: logging.LogRecord) -> str:
    return formatter.formatException(record.exc_info) if record.exc_info else ""
