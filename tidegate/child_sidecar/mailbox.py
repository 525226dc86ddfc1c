"""Where a child sidecar leaves its reports if no thread of its parent may wake for them, as in uWSGI's master.

A pipe would not do: it fills up, and only one process gets each report. The mailbox holds one of the `datagrams`, with
the latest report of each kind, and the child replaces that datagram. The parent and its forks look at the datagram
without removing it. The parent empties the mailbox when the child has ended.
"""

import json
import logging
import mmap
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final, final

from tidegate.child_sidecar.datagrams import datagram_pair

log = logging.getLogger("tidegate.child_sidecar")

CONTENT_BYTES_MAX: Final = 131_072
_CLAIMED_KINDS: Final = ("rejected_login", "is_ready", "why_no_head")
"""The reports that one process has to act on, in the order in which the child makes them."""


@final
class Mailbox:
    """The program's side.

    Attributes:
        ends: the descriptors for the child's `MailboxWriter`.
    """

    def __init__(self) -> None:
        self.ends = datagram_pair(CONTENT_BYTES_MAX)
        self._sending, self._receiving = map(_nonblocking, self.ends)
        # One byte for each kind, in memory that forked processes share.
        self._is_claimed = mmap.mmap(-1, len(_CLAIMED_KINDS))

    def peek(self) -> dict[str, Any]:
        """Returns the fields of all reports of the present child."""
        # A daemon may close all that it has inherited, and the descriptor then belongs to another connection.
        with suppress(OSError, ValueError):
            content = json.loads(self._receiving.recv(CONTENT_BYTES_MAX, socket.MSG_PEEK))
            if isinstance(content, dict):
                return content
        return {}

    def claim(self, kinds: Sequence[str] = _CLAIMED_KINDS) -> list[dict[str, Any]]:
        """Returns the reports that no process has claimed yet. Two processes that ask at once may both get one."""
        content = self.peek()
        reports = []
        for kind in kinds:
            index = _CLAIMED_KINDS.index(kind)
            if kind in content and not self._is_claimed[index]:
                self._is_claimed[index] = 1
                reports.append({kind: content[kind]})
        return reports

    def drain(self) -> Iterator[dict[str, Any]]:
        """Yields what a child that has ended has left, and removes each content once the caller has noted it."""
        # A child that was killed within `post` leaves two datagrams.
        while content := self.peek():
            yield content
            with suppress(OSError):
                self._receiving.recv(CONTENT_BYTES_MAX)
        self._is_claimed[:] = bytes(len(_CLAIMED_KINDS))

    def close(self) -> None:
        """Closes both ends in this process."""
        self._sending.close()
        self._receiving.close()


@final
class MailboxWriter:
    """The child's side."""

    def __init__(self, ends: Sequence[int]) -> None:
        self._sending, self._receiving = map(_nonblocking, ends)
        self._content: dict[str, Any] = {}

    def post(self, **fields: Any) -> None:
        """Adds a report, which replaces the earlier one of its kind."""
        content = self._content | fields
        if "is_ready" in fields:
            content.pop("rejected_login", None)
        if not self._send(content):
            log.warning("the sidecar cannot leave its report %s for the program: it is too large", ", ".join(fields))
            return
        # The former datagram is removed last, so that the mailbox is never empty in between.
        if self._content:
            with suppress(BlockingIOError):
                self._receiving.recv(CONTENT_BYTES_MAX)
        self._content = content

    def close(self) -> None:
        """Closes both ends in this process. The reports stay in the mailbox."""
        self._sending.close()
        self._receiving.close()

    def _send(self, content: Mapping[str, Any]) -> bool:
        message = json.dumps(content).encode()
        with suppress(OSError):
            return len(message) <= CONTENT_BYTES_MAX and self._sending.send(message) > 0
        return False


def _nonblocking(descriptor: int) -> socket.socket:
    end = socket.socket(fileno=descriptor)
    end.setblocking(False)
    return end
