"""Throttles repeated log lines. A new line is written at once. Its repeats are only counted, and the count is logged
once a minute.

This matters during an outage, when every retry logs the same few lines.

A line can have a subject, such as a broker, and then describes the state of that subject. A line that has a subject and
a level below WARNING is called a recovery. If a subject's last written line is a recovery, its next warning is written
at once, even if that warning is a repeat. Repeated recoveries are still only counted, so a flapping state writes only a
few lines a minute.
"""

import logging
from collections import Counter, OrderedDict
from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Final, Protocol

from tidegate.sidecar.core.exchanges.recent_words import client_name

log = logging.getLogger("tidegate.sidecar")

REPEAT_S: Final = 60.0
"""How often the number of repeats is logged."""
REMEMBERED_MAX: Final = 1000
"""The maximum number of different lines whose repeats are counted. The least recently logged line is evicted first."""
HOST_LINES_MAX: Final = 50
"""The maximum number of different lines about the clients of one host within `REPEAT_S`. Further lines count as
repeats.
"""
CLIENT_LINES_MAX: Final = 500
"""The maximum number of different lines about the clients of all hosts together within `REPEAT_S`."""
CHANGES_MAX: Final = 100
"""The maximum number of state changes that `log_change` writes immediately within `REPEAT_S`."""


@dataclass(slots=True)
class _Line:
    """A log line, and the number of its repeats that have not been reported in the log yet.

    Repeats may differ in details, and `text` is the text of the latest repeat.
    """

    logger: logging.Logger
    level: int
    text: str
    subject: str
    repeats: int = 0

    @property
    def is_recovery(self) -> bool:
        return bool(self.subject) and self.level < logging.WARNING


class Timer(Protocol):
    """A timer, such as `asyncio.TimerHandle`."""

    def cancel(self) -> None:
        """Cancels the timer, so that its callback is not called."""


class LogThrottle:
    """Writes log lines, and counts repeated lines instead of writing them again.

    Call `close` at the end, to log the remaining counts.

    Args:
        call_later: the event loop's `call_later` method.
    """

    def __init__(self, call_later: Callable[[float, Callable[[], None]], Timer]) -> None:
        self._call_later = call_later
        self._lines: OrderedDict[Hashable, _Line] = OrderedDict()
        self._timer: Timer | None = None
        self._changes = 0
        self._client_lines: Counter[str] = Counter()
        # The subjects whose last written line is a recovery.
        self._recovered: set[str] = set()

    def log(self, logger: logging.Logger, level: int, text: str, cause: Hashable = None, subject: str = "") -> None:
        """Writes a log line, or only counts it if it repeats a recent line.

        Args:
            cause: lines with an equal cause are repeats of each other, even if they differ in details such as a
                client's port. The default is the text.
            subject: the thing whose state the line describes. It also becomes an attribute of the log record, for
                filters.
        """
        if not logger.isEnabledFor(level):
            return
        cause = logger.name, text if cause is None else cause
        line = self._lines.pop(cause, None)
        if line is None:
            line = _Line(logger, level, text, subject)
            self._write(line)
        else:
            line.text = text
            if line.subject in self._recovered and not line.is_recovery:
                self._write(line)
            else:
                line.repeats += 1
        self._lines[cause] = line
        if len(self._lines) > REMEMBERED_MAX:
            _, evicted = self._lines.popitem(last=False)
            self._log_repeats(evicted)
            if evicted.is_recovery:
                self._log_repeats_of(evicted.subject)
        if self._timer is None:
            self._timer = self._call_later(REPEAT_S, self._flush_on_timer)

    def log_change(self, logger: logging.Logger, level: int, text: str, cause: Hashable, subject: str = "") -> None:
        """Writes a log line about a change of state immediately, even if the line is a repeat.

        This is done up to `CHANGES_MAX` times within `REPEAT_S`. After that, repeats are only counted. The pending
        repeat counts of the same ``subject`` are written first, so that no line says "down" after "up".
        """
        self._changes = min(self._changes + 1, CHANGES_MAX)
        cause = cause, self._changes
        if subject and (logger.name, cause) not in self._lines:
            self._log_repeats_of(subject)
        self.log(logger, level, text, cause, subject)

    def log_state(self, logger: logging.Logger, level: int, subject: str, state: str) -> None:
        """Logs that ``subject``, such as a broker, is in ``state``. If the same line was logged recently, it is only
        counted as a repeat.

        The subject's outstanding counts are written before a new state, so that its last line is never an older state.
        After a new warning was written, the recovery is written too, even if the recovery is a repeat.
        """
        text = f"{subject} {state}"
        if (logger.name, text) not in self._lines:
            self._log_repeats_of(subject)
            for cause, line in list(self._lines.items()):
                if line.subject == subject and line.level < level:
                    del self._lines[cause]
        self.log(logger, level, text, subject=subject)

    def warn(self, peer: str, text: str, client_id: str = "") -> None:
        """Logs a warning about a client's connection. The same warning about another connection from the same host
        counts as a repeat, whatever its client id.
        """
        host = host_of(peer)
        cause = host, text
        if (log.name, cause) not in self._lines:
            if self._client_lines[host] == HOST_LINES_MAX:
                cause = host, ""
            elif self._client_lines.total() == CLIENT_LINES_MAX:
                cause = "", ""
            else:
                self._client_lines[host] += 1
        self.log(log, logging.WARNING, f"{connection_name(peer, client_id)} {text}", cause)

    def close(self) -> None:
        """Stops the timer, and logs the repeat counts that have not been logged yet."""
        if self._timer is not None:
            self._timer.cancel()
        self._flush()

    def _write(self, line: _Line) -> None:
        if line.subject and not line.is_recovery:
            # Otherwise the count of an earlier recovery would be written after this warning.
            for earlier in self._lines.values():
                if earlier.subject == line.subject and earlier.is_recovery:
                    self._log_repeats(earlier)
        line.logger.log(line.level, "%s", line.text, extra={"subject": line.subject})
        self._note_written(line)

    def _log_repeats(self, line: _Line) -> None:
        if line.repeats:
            line.logger.log(line.level, "%s (%d more in the last minute)", line.text, line.repeats)
            line.repeats = 0
            self._note_written(line)

    def _note_written(self, line: _Line) -> None:
        if line.is_recovery:
            self._recovered.add(line.subject)
        else:
            self._recovered.discard(line.subject)

    def _log_repeats_of(self, subject: str) -> None:
        for line in self._lines.values():
            if line.subject == subject:
                self._log_repeats(line)

    def _flush_on_timer(self) -> None:
        self._flush()
        self._timer = self._call_later(REPEAT_S, self._flush_on_timer) if self._lines else None

    def _flush(self) -> None:
        """Logs the pending repeat counts, and forgets the lines that were not repeated.

        The most recent line is written last, so that the log ends with the current state.
        """
        self._changes = 0
        self._client_lines.clear()
        for cause, line in list(self._lines.items()):
            if line.repeats:
                self._log_repeats(line)
            else:
                del self._lines[cause]
        self._recovered &= {line.subject for line in self._lines.values()}


def connection_name(peer: str | None, client_id: str) -> str:
    """Returns the words with which a warning names a client. ``peer`` is None if the client has disconnected."""
    name = "a closed connection" if peer is None else f"connection from {peer}"
    return f"{name} (client {client_name(client_id)})" if client_id else name


def host_of(peer: str) -> str:
    """Returns the host part of ``HOST:PORT``.

    The port does not identify a client, because it changes each time that the client reconnects.
    """
    return peer.rpartition(":")[0]
