"""The report of a client, as described in `tests.support.steady_client`."""

import itertools
import json
import sys
import threading
from typing import Any, Final

REPORT_EVERY: Final = 100
PATIENCE_S: Final = 30.0
"""Timeout for producing the remaining records after the end of standard input."""
CATCH_UP_S: Final = 120.0
"""Timeout for consuming them. A member that could not leave its group keeps its partitions for its session timeout of
45 s, and the group then has to rebalance."""


class Tally:
    """Counts records, prints the progress, and watches for the end of standard input.

    Attributes:
        sent: the number of records passed to the producer; their values count from 0.
        acknowledged: the acknowledged records.
        seen: all records in the order in which they were consumed.
        errors: reported to the application.
        stop: set at the end of standard input.
    """

    def __init__(self) -> None:
        """Starts to wait for the end of standard input."""
        self.sent = 0
        self.acknowledged: set[int] = set()
        self.seen: list[int] = []
        self.errors: list[str] = []
        self.stop = threading.Event()
        threading.Thread(target=self._wait_for_end, daemon=True).start()

    def next(self) -> bytes:
        """Returns the value of the next record."""
        self.sent += 1
        return str(self.sent - 1).encode()

    def take(self, value: bytes | None) -> None:
        """Counts a consumed record."""
        self.seen.append(int(value or b"-1"))
        if len(self.seen) % REPORT_EVERY == 0:
            _say(f"progress {len(self.seen)}")

    @property
    def complete(self) -> bool:
        """Returns whether all acknowledged records were consumed."""
        return self.acknowledged <= set(self.seen)

    def report(self, **more: Any) -> None:
        """Prints the report."""
        different = set(self.seen)
        result = {
            "sent": self.sent,
            "acknowledged": len(self.acknowledged),
            "consumed": len(different),
            "repeated": len(self.seen) - len(different),
            "lost": len(self.acknowledged - different),
            "out_of_order": sum(after < before for before, after in itertools.pairwise(self.seen)),
            "errors": self.errors,
        }
        _say(json.dumps(result | more))

    def _wait_for_end(self) -> None:
        sys.stdin.read()
        self.stop.set()


def _say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()
