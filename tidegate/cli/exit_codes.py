"""Defines the exit codes of all commands. The codes are part of the public interface."""

from __future__ import annotations

from typing import Final

DONE: Final = 0
NO: Final = 1
"""The command ran, but its result is negative. For example, `inspect` found malformed data, or `wait` timed out."""
USAGE: Final = 2
"""The command line or the configuration is invalid."""
UNREACHABLE: Final = 3
"""The cluster or sidecar is unreachable."""
UNCONFIRMED: Final = 4
"""The COMMAND of `tidegate run -- COMMAND` has succeeded, but some brokers may lack its metadata changes."""
NOT_STARTED: Final = 125
"""`tidegate run -- COMMAND` has failed before it started COMMAND. `env`, `timeout` and `docker run` use the same code.

It replaces `NO` and `USAGE`, which a script would take for COMMAND's own result. For example,
`terraform plan -detailed-exitcode` exits with 2 if it has succeeded and found changes.
"""
COMMAND_NOT_EXECUTABLE: Final = 126
COMMAND_NOT_FOUND: Final = 127
"""`tidegate run -- COMMAND` did not find COMMAND. Shells use the same codes, 126 and 127."""
OUTPUT_CLOSED: Final = 141
"""The reader of standard output has closed the pipe, as in `tidegate changes | head`.

Shells report this code for a program that SIGPIPE has killed. The code must not be 0, because for `tidegate wait` 0
means that all brokers have caught up.
"""
