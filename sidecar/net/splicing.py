"""Moves bytes from one socket to another within the kernel, without a copy. Only Linux can."""

import fcntl
import os
import sys
from contextlib import suppress
from typing import Final

PIPE_BYTES: Final = 262_144
"""As much as the event loop reads at once, so that no more is buffered for a slow peer than otherwise."""
ROUNDS_MAX: Final = 4
"""Then other connections have their turn."""

_empty_pipes: list[tuple[int, int]] = []
"""A pipe returns only once it is empty, so that one client's bytes cannot reach another."""


def splice(source: int, target: int, bytes_max: int) -> tuple[int, bytes]:
    """Moves what has arrived at ``source``, without waiting.

    A failure only ends it: a broken connection shows again when its transport reads or writes.

    Returns:
        How many bytes were taken, and the last of them if ``target`` did not accept all.
    """
    taken, sent, rest = 0, 0, b""
    if sys.platform == "linux":
        try:
            outlet, inlet = _empty_pipes.pop()
        except IndexError:
            open_pipe()
            return taken, rest
        with suppress(OSError):
            for _ in range(ROUNDS_MAX):
                count = os.splice(source, inlet, min(bytes_max - taken, PIPE_BYTES), flags=os.SPLICE_F_NONBLOCK)
                taken += count
                sent += os.splice(outlet, target, count, flags=os.SPLICE_F_NONBLOCK)
                if sent < taken or taken == bytes_max or not count:
                    break
        while sent + len(rest) < taken:
            rest += os.read(outlet, taken - sent)
        _empty_pipes.append((outlet, inlet))
    return taken, rest


def open_pipe() -> None:
    """Opens a pipe for `splice`, if the system allows. One serves all connections of an event loop."""
    if sys.platform == "linux" and hasattr(os, "splice"):
        with suppress(OSError):
            outlet, inlet = os.pipe()
            _empty_pipes.append((outlet, inlet))
            fcntl.fcntl(inlet, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
