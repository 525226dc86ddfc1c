"""When to probe all brokers in quick succession, so that `delays` has samples although nothing waits.

The controller appends a record twice a second even to an idle log. A burst is long enough to see one arrive at the
first broker, and at another that is up to 250 ms later. With longer delays, it depends on when the record comes.
"""

from bisect import bisect_right
from typing import Final
from zlib import crc32

PERIOD_MS: Final = 600_000
BURSTS: Final = 3
ROUNDS: Final = 16
ROUND_MS: Final = 50
QUIET_MS: Final = 60_000
"""No burst comes this soon after the start, when an application opens its connections."""
BROKERS_MAX: Final = 30
"""With more, the rounds would keep the event loop so busy that produce and fetch would notice."""


class Bursts:
    """The times of the rounds. They repeat, so that any ten minutes have the same number.

    Args:
        seed: any number; sidecars with different ones have their bursts at different moments.
        started_ms: when the first probe was sent.
    """

    def __init__(self, seed: int, started_ms: float) -> None:
        part_ms = (PERIOD_MS - QUIET_MS) // BURSTS
        begins_ms = [
            QUIET_MS + burst * part_ms + crc32(f"{seed} {burst}".encode()) % (part_ms - ROUNDS * ROUND_MS)
            for burst in range(BURSTS)
        ]
        self._rounds_ms = [begin_ms + number * ROUND_MS for begin_ms in begins_ms for number in range(ROUNDS)]
        self._rounds_ms.append(PERIOD_MS + self._rounds_ms[0])
        self._started_ms = started_ms

    def next_round_ms(self, sent_ms: float) -> float:
        """Returns the time of the first round after a probe."""
        # The millisecond keeps a rounding error from returning the round that this probe was sent for.
        periods, within_ms = divmod(max(0.0, sent_ms + 1 - self._started_ms), PERIOD_MS)
        return self._started_ms + periods * PERIOD_MS + self._rounds_ms[bisect_right(self._rounds_ms, within_ms)]
