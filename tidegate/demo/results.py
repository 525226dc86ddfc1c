"""The results of the demo."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any, final

from tidegate.workload.counts import ReadCounts, counts_document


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
        return {
            **counts_document({"direct": self.direct, "sidecar": self.sidecar, "routing": self.routing}),
            "seconds": round(self.seconds, 1),
            "lag_ms": self.lag_ms,
            "admin": self.admin,
        }
