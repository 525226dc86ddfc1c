"""Limits how often `tidegate verify` sends metadata writes and creates test topics.

Managed services limit how many partitions the whole cluster can create and delete in five minutes. A run must leave
most of that quota to the cluster's other clients.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections import deque
from typing import Final, final

from tidegate.codec.error_codes import ErrorCode
from tidegate.verify.findings import Findings
from tidegate.workload.changes import Body

WRITE_INTERVAL_S: Final = 0.5
WINDOW_S: Final = 300.0
MUTATIONS_MAX: Final = 100
"""The limit on created partitions plus deleted partitions, in any period of `WINDOW_S`."""
SPREAD_MAX: Final = 3
"""The maximum number of partitions of a test topic, and also its maximum replication factor."""
TOPICS_MAX: Final = 5
"""The maximum number of test topics that exist at the same time."""
CREATIONS_MAX: Final = (MUTATIONS_MAX // SPREAD_MAX - TOPICS_MAX) // 2
"""The maximum number of topics that are created in any period of `WINDOW_S`.

Each of these topics can also be deleted in that period, and so can the `TOPICS_MAX` topics that existed before the
period.
"""
_CREATIONS_PLANNED: Final = CREATIONS_MAX - 2
"""The number of topics that are scheduled for each period. It is below `CREATIONS_MAX`, so that a failed creation can
be repeated.
"""
_REST_FACTOR: Final = 1.5
_REST_S_MAX: Final = 5.5
"""The longest pause between two writes through the sidecar.

It is just over five seconds, because after five seconds without a write the sidecar considers a series of writes
finished.
"""

QUOTA_EXCEEDED: Final = (
    "the cluster refused a write with THROTTLING_QUOTA_EXCEEDED, because its quota for creating and deleting "
    "partitions was used up; it may have refused other clients too"
)
THROTTLED: Final = (
    "the cluster throttled requests (throttle_time_ms), so the run paused for that time; "
    "the measured times may include delays that a quota has caused"
)


def partitions_max(seconds: float) -> int:
    """Returns the maximum number of partitions that a run of `seconds` creates.

    The number includes the topic that `preflight` only validates, because a managed service might create that topic
    anyway.
    """
    return SPREAD_MAX * (1 + CREATIONS_MAX * math.ceil(seconds / WINDOW_S))


@final
class Pace:
    """The rate limits of one run. Writes that go directly to the brokers and writes that go through the sidecar share
    these limits.

    Args:
        seconds: the length of the run.
        stop_waiting: once this event is set, writes no longer wait for the cluster's throttle time.
    """

    def __init__(self, seconds: float, findings: Findings, stop_waiting: asyncio.Event) -> None:
        self._topic_interval_s = min(seconds, WINDOW_S) / _CREATIONS_PLANNED
        self._findings = findings
        self._stop_waiting = stop_waiting
        self._creations_s: deque[float] = deque(maxlen=CREATIONS_MAX)
        self._planned_topic_s = 0.0
        self._next_write_s = 0.0
        self._next_sidecar_write_s = 0.0
        self._throttled_until_s = 0.0

    @property
    def is_topic_due(self) -> bool:
        """Whether it is time to create the next topic."""
        now_s = time.monotonic()
        is_full = len(self._creations_s) == CREATIONS_MAX and now_s <= self._creations_s[0] + WINDOW_S
        return now_s >= self._planned_topic_s and not is_full

    @property
    def throttled_s(self) -> float:
        """The number of seconds that the next write must still wait because a broker has returned a `throttle_time_ms`.
        It is 0 if no such wait remains.
        """
        return max(0.0, self._throttled_until_s - time.monotonic())

    def record_creation(self) -> None:
        """Counts a topic that was created, or that might have been created."""
        self._creations_s.append(time.monotonic())

    def plan_next_topic(self) -> None:
        """Sets the earliest time for creating the next topic, so that the topics are spread evenly over the run."""
        self._planned_topic_s = time.monotonic() + self._topic_interval_s

    def record_sidecar_write(self, duration_s: float) -> None:
        """Sets the pause before the next write through the sidecar. `duration_s` is the time that the previous write
        through the sidecar took. A slower write causes a longer pause.

        Without the pause, the sidecar would warn of a bulk job. A series of writes becomes a bulk job when it has
        waited for ten seconds in all, and for more than half of its time. With `_REST_FACTOR`, only a write of over
        3.3 s can fulfil both conditions, and the pause after that write is long enough to end the series.
        """
        self._next_sidecar_write_s = time.monotonic() + min(_REST_FACTOR * duration_s, _REST_S_MAX)

    def record_response(self, body: Body) -> None:
        """Checks whether a broker's response has a `throttle_time_ms` above 0. If so, it delays the next write, and
        adds a warning for the user that a quota has throttled the run.
        """
        throttle_s = min(body.get("throttle_time_ms", 0) / 1000, WINDOW_S)
        self._throttled_until_s = max(self._throttled_until_s, time.monotonic() + throttle_s)
        results = body.get("topics") or body.get("responses") or ()
        if any(each.get("error_code") == ErrorCode.THROTTLING_QUOTA_EXCEEDED for each in results):
            self._findings.warn(QUOTA_EXCEEDED)
        elif throttle_s > 0:
            self._findings.warn(THROTTLED)

    def end_pause(self) -> None:
        """Cancels the wait that a broker has requested with `throttle_time_ms`. The next write is then not delayed by
        that throttle time.

        If the cluster refuses the next write, the response sets a new throttle time.
        """
        self._throttled_until_s = 0.0

    async def wait_to_write(self, *, through_sidecar: bool) -> None:
        """Waits until the rate limits allow the next write. The caller must then send that write at once."""
        due_s = max(self._next_write_s, self._next_sidecar_write_s if through_sidecar else 0.0)
        await asyncio.sleep(due_s - time.monotonic())
        if self.throttled_s:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._stop_waiting.wait(), self.throttled_s)
        self._next_write_s = time.monotonic() + WRITE_INTERVAL_S
