"""Warns of the APIs that clients use and `sidecar.core.sessions.apis` does not know, such as those of a newer Kafka.

Their requests are forwarded like any plain request. So a new metadata write is not held, and a new read is not gated.
"""

import logging
from typing import Final, final

log: Final = logging.getLogger("tidegate.sidecar")

API_KEYS_MAX: Final = 100
"""More APIs than Kafka 4.4 has in all. Only a client that sends garbage reaches this limit."""


@final
class UnknownApis:
    """The unknown API keys that have been logged."""

    def __init__(self) -> None:
        self._api_keys: set[int] = set()

    def warn_once(self, peer: str, api_key: int) -> None:
        """Logs the first request of an unknown API, whichever client sends it."""
        if api_key in self._api_keys or len(self._api_keys) == API_KEYS_MAX:
            return
        self._api_keys.add(api_key)
        # Not throttled, because a line that was only counted as a repeat would never be written.
        log.warning(
            "connection from %s uses API key %d, which this version of Tidegate does not know: such requests are "
            "forwarded without a guarantee; upgrade Tidegate if they read or change metadata",
            peer,
            api_key,
        )
        if len(self._api_keys) == API_KEYS_MAX:
            log.warning("clients have used %d unknown API keys; further keys are not logged", API_KEYS_MAX)
