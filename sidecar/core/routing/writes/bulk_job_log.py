"""Counts the bulk jobs, and logs once for each job how it could be faster, and what protection that gives up.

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
_WITH_ON_USE: Final = (
    "It is also faster with consistency.write_barrier: on_use (--write-barrier on_use), but clients that bypass the "
    "sidecar may then miss a change"
)
_JAVA_QUEUE: Final = (
    "Java's admin client may have queued calls that would time out, so its next writes are acknowledged at once. A "
    "request through this sidecar that depends on one of them waits instead, but clients that bypass the sidecar may "
    "miss a change"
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
            has_pending_writes: the cluster supports pending writes, which ``on_use`` needs.
        """
        if job.is_reported:
            return
        job.is_reported = True
        self.count += 1
        if barrier in (Barrier.AUTO, Barrier.ON_USE) and not has_pending_writes:
            advice = f"{_FEWER_REQUESTS}. {_WITH_HEAD}"
        elif barrier is Barrier.AUTO:
            advice = _JAVA_QUEUE if has_queue else f"{_FEWER_REQUESTS}. {_WITH_ON_USE}"
            advice += (
                " while the command runs" if self.wraps_command else ". For them, run `tidegate wait` after the job"
            )
        else:
            # The operator may have chosen this barrier for clients that bypass the sidecar, so suggest no other.
            advice = _FEWER_REQUESTS
        waited_s = max(job.waited_ms, job.countdown.waited_ms) / 1000
        text = f"consecutive metadata writes of client {client_id!r} have waited {waited_s:.0f} s for brokers. {advice}"
        # A sidecar started by a client factory logs nothing below a warning.
        self._turn.add(LogMessage("warning", f"bulk job {self.count}: {text}", subject="bulk_job"))
