"""Logs when the sidecar becomes ready, when it no longer is, and each change of its guarantee."""

import logging
from collections.abc import Callable
from typing import Final

from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.net.admin.reports import Readiness

log = logging.getLogger("tidegate.app")

UNKNOWN_REPORTS_MAX: Final = 40
"""For so many reports, ten seconds, it is no cause for a warning that the cluster's support is not known yet."""


class ReadinessLog:
    """Compares each report with the one before.

    Args:
        on_ready: called once, when the sidecar is ready for the first time.
    """

    def __init__(self, on_ready: Callable[[], None]) -> None:
        self._on_ready = on_ready
        self._last: Readiness | None = None
        self._logged: tuple[str, ClusterSupport] | None = "full", ClusterSupport.HEAD
        self._unknown_reports = 0

    def report(self, now: Readiness, support: ClusterSupport) -> None:
        """Logs what has changed."""
        if self._last is None:
            if not now.ready:
                if support is ClusterSupport.NOTHING and self._logged != (now.guarantee, support):
                    # Brokers respond, so nothing else has said why.
                    self._logged = now.guarantee, support
                    log.warning("not ready: %s", "; ".join(now.reasons))
                return
            self._on_ready()
        elif self._last.ready and not now.ready:
            log.warning("not ready: %s", "; ".join(now.reasons))
        elif now.ready and not self._last.ready:
            log.info("ready again")
            if self._logged != ("full", ClusterSupport.HEAD):
                # The same guarantee may have another cause by now.
                self._logged = None
        self._unknown_reports = self._unknown_reports + 1 if now.ready and support is ClusterSupport.UNKNOWN else 0
        is_early = 0 < self._unknown_reports <= UNKNOWN_REPORTS_MAX
        if now.ready and not is_early and (now.guarantee, support) != self._logged:
            self._logged = now.guarantee, support
            level = logging.INFO if now.guarantee == "full" else logging.WARNING
            reasons = f": {'; '.join(now.reasons)}" if now.reasons else ""
            log.log(level, "the guarantee is now %s%s", now.guarantee, reasons)
        self._last = now
