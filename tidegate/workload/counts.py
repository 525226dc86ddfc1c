"""The workload's counts for each route."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from statistics import median
from typing import Any, Final, final

from tidegate.workload.changes import ReadResult

LATENCIES: Final = 5000
"""The median covers this many of the latest reads, or writes."""


@final
@dataclass(slots=True, kw_only=True)
class ReadCounts:
    """The counts of one route.

    Attributes:
        reads: successful reads, fresh or stale.
        stale: reads that did not reflect the change.
        uses: requests to the leader of a new partition, served or refused.
        refused: uses whose leader did not know the partition yet.
        failed: requests without a response, or with another error; not included in `reads` or `uses`.
        write_ms_max: the latency of the slowest successful write.
    """

    reads: int = 0
    stale: int = 0
    uses: int = 0
    refused: int = 0
    failed: int = 0
    write_ms_max: float = 0.0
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
        self.write_ms_max = max(self.write_ms_max, latency_ms)

    @property
    def faults(self) -> int:
        """The reads and uses that met stale metadata."""
        return self.stale + self.refused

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


def counts_document(routes: Mapping[str, ReadCounts]) -> dict[str, Any]:
    """Return the fields of `--json` for these routes, given their names."""
    return {
        **{name: _counts(counts) for name, counts in routes.items()},
        "read_ms_p50": {name: _rounded(counts.read_ms_p50) for name, counts in routes.items()},
        "write_ms_p50": {name: _rounded(counts.write_ms_p50) for name, counts in routes.items()},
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
