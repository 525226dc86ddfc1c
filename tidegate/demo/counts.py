"""The workload's counts for each path, direct and through each sidecar, and the results of the demo."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from statistics import median
from typing import Any, Final, final

from tidegate.demo.changes import ReadResult

LATENCIES: Final = 5000
"""The median covers this many of the latest reads, or writes."""


@final
@dataclass(slots=True, kw_only=True)
class ReadCounts:
    """The counts of one path.

    Attributes:
        reads: successful reads, fresh or stale.
        stale: reads that did not reflect the change.
        uses: requests to the leader of a new partition, served or refused.
        refused: uses whose leader did not know the partition yet.
        failed: requests without a response, or with another error; not included in `reads` or `uses`.
    """

    reads: int = 0
    stale: int = 0
    uses: int = 0
    refused: int = 0
    failed: int = 0
    _latencies_ms: deque[float] = field(default_factory=lambda: deque(maxlen=LATENCIES))
    _write_latencies_ms: deque[float] = field(default_factory=lambda: deque(maxlen=LATENCIES))

    def count(self, result: ReadResult, latency_ms: float) -> None:
        """Add a successful read."""
        self.reads += 1
        self.stale += result is ReadResult.STALE
        self._latencies_ms.append(latency_ms)

    def count_use(self, result: ReadResult) -> None:
        """Add a use that was served or refused."""
        self.uses += 1
        self.refused += result is ReadResult.STALE

    def count_write(self, latency_ms: float) -> None:
        """Add a successful write."""
        self._write_latencies_ms.append(latency_ms)

    @property
    def write_ms_p50(self) -> float | None:
        """The median latency of writes; None before the first."""
        return median(self._write_latencies_ms) if self._write_latencies_ms else None

    @property
    def read_ms_p50(self) -> float | None:
        """The median latency of reads; None before the first."""
        return median(self._latencies_ms) if self._latencies_ms else None

    @property
    def stale_percent(self) -> float | None:
        """The percentage of stale reads; None before the first read."""
        return 100 * self.stale / self.reads if self.reads else None

    @property
    def refused_percent(self) -> float | None:
        """The percentage of refused uses; None before the first use."""
        return 100 * self.refused / self.uses if self.uses else None


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Results:
    """The results at one moment.

    Attributes:
        sidecar: through the main sidecar, which holds writes.
        routing: through the sidecar without a write barrier.
        admin: `HOST:PORT` of the main sidecar's admin listener.
    """

    direct: ReadCounts
    sidecar: ReadCounts
    routing: ReadCounts
    seconds: float
    lag_ms: int
    admin: str

    def document(self) -> dict[str, Any]:
        """Return the JSON object that `--json` prints."""
        paths = {"direct": self.direct, "sidecar": self.sidecar, "routing": self.routing}
        return {
            **{path: _counts(counts) for path, counts in paths.items()},
            "seconds": round(self.seconds, 1),
            "lag_ms": self.lag_ms,
            "read_ms_p50": {path: _rounded(counts.read_ms_p50) for path, counts in paths.items()},
            "write_ms_p50": {path: _rounded(counts.write_ms_p50) for path, counts in paths.items()},
            "admin": self.admin,
        }


def _counts(counts: ReadCounts) -> dict[str, int]:
    return {
        "reads": counts.reads,
        "stale": counts.stale,
        "uses": counts.uses,
        "refused": counts.refused,
        "failed": counts.failed,
    }


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 2)
