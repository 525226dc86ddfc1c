"""Schedules test connections, called trials, that check whether new connections to a broker still work. Failed trials
are reported in the sidecar's health status.

The sidecar's probes reuse an open connection, so they do not notice a wrong CA, a revoked password or a connection
limit. A client's connection does fail in these cases, but the client itself may be at fault. So only a trial begins or
ends the report of a failure:

    event                           result
    a client's connection fails     a trial follows, once the backoff after the last trial is over
    the configuration is reloaded   a trial follows at once
    a trial fails                   the failure is reported, and the next trial follows after 1, 2, 4 ... 30 s
    a trial's login fails           the failure is reported, and the next trial follows after 30 s
    a trial succeeds                the failure is no longer reported

This module has no clock and no socket. `net/health` makes the trials.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, final

from tidegate.sidecar.core.cluster.guarantee import NO_SECOND_CONNECTION
from tidegate.sidecar.core.cluster.ids import NodeId, broker_names

PAUSE_S_MIN: Final = 1.0
PAUSE_S_MAX: Final = 30.0
"""The longest backoff between two trials.

It always applies after a failed login, which may also have failed at the issuer of an OAuth token or at the KDC.
"""
NAMED_MAX: Final = 10
"""A report lists the ids of at most this many brokers. With more brokers, it gives only their number."""
CLOSED_EARLY: Final = (
    "the broker closed a new connection before its first response; a connection limit is probably reached, such as "
    "max.connections.per.ip, which counts the sidecar's own connections too"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """The reason why a test connection to a broker has failed.

    Attributes:
        cause: the text without the broker's address, so that the faults of several brokers can be compared.
    """

    text: str
    cause: str
    is_login: bool = False


@final
class TrialSchedule:
    """Decides when to make the next test connection to one broker, and stores the last failure.

    Attributes:
        fault: why the last conclusive trial has failed. It is None if that trial has succeeded.
        due_s: the time at which the next trial begins, or None if no trial is needed. It stays set while the trial
            runs.
    """

    def __init__(self) -> None:
        self.fault: Fault | None = None
        self.due_s: float | None = None
        self._pause_s = 0.0
        self._pause_ends_s = -math.inf

    def connection_failed(self, now_s: float) -> None:
        """Schedules a trial because a client's connection has failed, unless a trial is already scheduled.

        The trial waits for the backoff, so that a client which keeps failing cannot overload the broker.
        """
        if self.due_s is not None:
            return
        if now_s > self._pause_ends_s + PAUSE_S_MAX:
            self._pause_s = 0.0
        self.due_s = max(now_s, self._pause_ends_s)

    def reloaded(self, now_s: float) -> None:
        """Schedules an immediate trial after the configuration was reloaded. New connections can behave differently
        with the new configuration.
        """
        self._pause_s = 0.0
        self.due_s = now_s

    def succeeded(self, now_s: float) -> None:
        """Records that a trial has succeeded. This clears the fault, and no further trial is scheduled."""
        self.fault = None
        self._begin_pause(now_s)
        self.due_s = None

    def failed(self, fault: Fault, now_s: float) -> None:
        """Records that a trial has failed, and schedules the next trial with exponential backoff."""
        if fault.is_login:
            self._pause_s = PAUSE_S_MAX
        elif self.fault is None:
            self._pause_s = 0.0
        self.fault = fault
        self._begin_pause(now_s)
        self.due_s = self._pause_ends_s

    def inconclusive(self, now_s: float) -> None:
        """Records that a trial has failed while the broker was down or overloaded. Such a failure is not reported, and
        the next trial follows after `PAUSE_S_MAX`.

        The broker's probe did no better than the trial, so the failure says nothing about new connections.
        """
        self.due_s = now_s + PAUSE_S_MAX

    def _begin_pause(self, now_s: float) -> None:
        self._pause_s = min(max(2 * self._pause_s, PAUSE_S_MIN), PAUSE_S_MAX)
        self._pause_ends_s = now_s + self._pause_s


def some_brokers(node_ids: Sequence[NodeId]) -> str:
    """Returns a text such as "brokers 1, 2", or "150 brokers" if there are more than `NAMED_MAX`."""
    return broker_names(node_ids) if len(node_ids) <= NAMED_MAX else f"{len(node_ids)} brokers"


def with_faults(reasons: Sequence[str], faults: Mapping[NodeId, Fault]) -> list[str]:
    """Returns the messages in ``reasons``, plus a message for each cause of failed test connections.

    The cause that affects the most brokers is added first. If a message in ``reasons`` already has the cause, that
    message is extended instead.
    """
    by_cause: dict[str, list[NodeId]] = {}
    for node_id in sorted(faults):
        by_cause.setdefault(faults[node_id].cause, []).append(node_id)
    extended = list(reasons)
    for node_ids in sorted(by_cause.values(), key=len, reverse=True):
        text = faults[node_ids[0]].text
        failure = f"new connections to {some_brokers(node_ids)} fail"
        wording = NO_SECOND_CONNECTION if text == CLOSED_EARLY else text
        index = next((index for index, reason in enumerate(reasons) if wording in reason), None)
        if index is None:
            extended.append(f"{failure}: {text}")
        else:
            extended[index] += f"; {failure} for the same reason"
    return extended
