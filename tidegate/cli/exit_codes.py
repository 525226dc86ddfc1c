"""The exit codes of all commands, which are part of the public interface."""

from __future__ import annotations

from typing import Final

DONE: Final = 0
NO: Final = 1
"""The command ran, and the result is negative: `inspect` found malformed data, or the guarantee is too low."""
USAGE: Final = 2
"""Invalid usage or configuration."""
UNREACHABLE: Final = 3
"""The cluster or sidecar is unreachable."""
COMMAND_NOT_EXECUTABLE: Final = 126
COMMAND_NOT_FOUND: Final = 127
"""For `tidegate run -- COMMAND`, as in shells."""
OUTPUT_CLOSED: Final = 141
"""Nobody reads the output any more, as in `tidegate changes | head`. Shells report this code for a tool that SIGPIPE
ended; 0 would say that `tidegate wait` saw all brokers catch up."""
