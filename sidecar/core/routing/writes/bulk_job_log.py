"""Counts the bulk jobs, and logs once for each job how it could be faster, or what protection it has lost.

This module decides nothing about the job's writes.
"""

from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.settings import Barrier
from tidegate.sidecar.core.routing.writes.bulk_jobs import WriteSeries

_FEWER_REQUESTS: Final = (
    "Bulk provisioning is faster with many changes in one request, because each request waits only once"
)
_WITH_HEAD: Final = (
    "It is also faster if the sidecar can read the head of the metadata log; run `tidegate lag` to see why it cannot"
)
_WITH_IDLE_INTERVAL: Final = (
    "If no broker is late, it is also faster with metadata.max.idle.interval.ms=50 on the controllers"
)
_WITH_WAIT: Final = (
    "If the job's steps do not depend on each other, run it without a sidecar, and then run `tidegate wait`"
)
_JAVA_QUEUE: Final = (
    "Java's admin client may have queued calls that would time out, so its next writes are acknowledged at once. "
    "Clients that bypass the sidecar, and producers and consumers that are already running, may miss a change"
)


class BulkJobLog:
    """Reports each bulk job once.

    Attributes:
        count: the number of bulk jobs so far.
        wraps_command: the sidecar runs for one command, and waits for the brokers when that command has ended.
    """

    def __init__(self, turn: Turn) -> None:
        self.count = 0
        self.wraps_command = False
        self._turn = turn

    def report(
        self, client_id: str, job: WriteSeries, barrier: Barrier, *, has_queue: bool, has_pending_writes: bool
    ) -> None:
        """Counts and logs a bulk job, unless it was reported before.

        Args:
            has_queue: the result of `JavaQueues.has_queue`.
            has_pending_writes: the cluster supports pending writes. It then reports the head of the metadata log, which
                `tidegate wait` needs.
        """
        if job.is_reported:
            return
        job.is_reported = True
        self.count += 1
        if not has_pending_writes:
            needs_head = barrier in (Barrier.AUTO, Barrier.ON_USE)
            advice = f"{_FEWER_REQUESTS}. {_WITH_HEAD}" if needs_head else _FEWER_REQUESTS
        elif barrier is not Barrier.AUTO:
            # The operator has chosen this barrier, so suggest nothing that gives up its protection.
            advice = f"{_FEWER_REQUESTS}. {_WITH_IDLE_INTERVAL}"
        elif has_queue:
            ending = (
                " while the command runs" if self.wraps_command else ". For them, run `tidegate wait` after the job"
            )
            advice = _JAVA_QUEUE + ending
        else:
            advice = f"{_FEWER_REQUESTS}. {_WITH_IDLE_INTERVAL}. {_WITH_WAIT}"
        waited_s = max(job.waited_ms, job.countdown.waited_ms) / 1000
        text = f"consecutive metadata writes of client {client_id!r} have waited {waited_s:.0f} s for brokers. {advice}"
        # A sidecar started by a client factory logs nothing below a warning.
        self._turn.add(LogMessage("warning", f"bulk job {self.count}: {text}", subject="bulk_job"))
