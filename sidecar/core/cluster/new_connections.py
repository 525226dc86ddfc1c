"""When to try a new connection to a broker whose probe works, and how to report the trials that fail.

A probe keeps its connection, so a probe does not notice a wrong CA, a revoked password or a connection limit. A client
does, but the client itself may be at fault. So only a trial connection of the sidecar's own begins or ends a report:

    a client's connection fails    a trial, once the pause after the last trial is over
    a reload                       a trial at once
    a trial fails                  the report begins; the next trial follows after 1, 2, 4 ... 30 s
    its login fails                the same, but after 30 s, and the brokers take turns
    a trial succeeds               the report ends

Knows no clock and no socket: `net/health` makes the trials.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final, final

from tidegate.sidecar.core.cluster.guarantee import NO_SECOND_CONNECTION
from tidegate.sidecar.core.cluster.ids import NodeId, broker_names

PAUSE_S_MIN: Final = 1.0
PAUSE_S_MAX: Final = 30.0
"""Also the pause after a failed login: a burst of rejections may lock out the user."""
NAMED_MAX: Final = 10
"""More brokers are only counted in a report."""
CLOSED_EARLY: Final = (
    "the broker closed a new connection before its first response; a connection limit is probably reached, such as "
    "max.connections.per.ip, which counts the sidecar's own connections too"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """Why a trial has failed.

    Attributes:
        cause: the text without the broker's address, so that the faults of several brokers can be compared.
    """

    text: str
    cause: str
    is_login: bool = False


@final
class TrialSchedule:
    """The trials of one broker.

    Attributes:
        fault: that of the last trial with a result; None if that trial has succeeded.
        due_s: when the next trial begins; None if no trial is needed. Stays set while the trial runs.
    """

    def __init__(self) -> None:
        self.fault: Fault | None = None
        self.due_s: float | None = None
        self._pause_s = 0.0
        self._pause_ends_s = -math.inf

    def connection_failed(self, now_s: float) -> None:
        """Plans a trial unless one is planned, so that a client which keeps failing cannot load the broker."""
        if self.due_s is not None:
            return
        if now_s > self._pause_ends_s + PAUSE_S_MAX:
            self._pause_s = 0.0
        self.due_s = max(now_s, self._pause_ends_s)

    def reloaded(self, now_s: float) -> None:
        """Plans a trial at once, because the operator may have caused or corrected a fault."""
        self._pause_s = 0.0
        self.due_s = now_s

    def succeeded(self, now_s: float) -> None:
        """Ends the report and the trials."""
        self.fault = None
        self._begin_pause(now_s)
        self.due_s = None

    def failed(self, fault: Fault, now_s: float) -> None:
        """Begins or continues the report, and plans the next trial."""
        if fault.is_login:
            self._pause_s = PAUSE_S_MAX
        elif self.fault is None:
            self._pause_s = 0.0
        self.fault = fault
        self._begin_pause(now_s)
        self.due_s = self._pause_ends_s

    def inconclusive(self, now_s: float) -> None:
        """Repeats the trial much later: the probe did no better, so the broker is down or overloaded."""
        self.due_s = now_s + PAUSE_S_MAX

    def _begin_pause(self, now_s: float) -> None:
        self._pause_s = min(max(2 * self._pause_s, PAUSE_S_MIN), PAUSE_S_MAX)
        self._pause_ends_s = now_s + self._pause_s


def some_brokers(node_ids: Sequence[NodeId]) -> str:
    """Returns "brokers 1, 2", or "150 brokers" if there are too many to name."""
    return broker_names(node_ids) if len(node_ids) <= NAMED_MAX else f"{len(node_ids)} brokers"


def with_faults(reasons: Sequence[str], faults: Mapping[NodeId, Fault]) -> list[str]:
    """Returns the reasons, followed by each cause that they lack; the cause with the most brokers comes first."""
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
