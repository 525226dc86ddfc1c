"""Implements `tidegate wait`, which polls the cluster until all live brokers have caught up with the metadata log. The
*guarantee level*, such as ``full`` or ``degraded``, says how reliably this can be checked. It depends on the cluster's
features and on the user's permissions.

Each poll gives a `Survey`. The rules that evaluate it are in `sidecar.core.cluster.catching_up`. `topic_waiter` checks
the topics.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.config.origin import Interface
from tidegate.runtime.printable import one_line
from tidegate.runtime.required_guarantee import GuaranteeTooLow, shortfall, why_unmet
from tidegate.runtime.unpatched import time
from tidegate.sidecar.core.cluster.catching_up import STILL_LOG, Applying, CatchingUp, without_offsets
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.ids import NodeId, Offset, broker_names
from tidegate.sidecar.core.cluster.probes.head_tracker import SUSPECTS
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.core.cluster.survey import NoHead, Survey
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.commands.cluster_client import ClusterClient
from tidegate.sidecar.net.brokers.commands.topic_waiter import TopicWaiter
from tidegate.sidecar.net.brokers.discovery.discovery import ClusterUnreachable

PAUSE_S: Final = 0.01
"""The pause between two surveys. It is a tenth of the time that a busy broker takes to apply a change."""
RECONNECT_PAUSE_S: Final = 0.25
"""The pause after the cluster was unreachable. Each attempt opens a connection, and may add a line to a server's
log.
"""
STARTING_PAUSE_S: Final = 0.1
"""The pause while too few brokers are live, or the required guarantee is not reached. This may last for minutes."""
FOLLOWERS_S_MAX: Final = 3.0
"""The longest wait for a follower that neither answers ListOffsets for its replicas nor reports a higher metadata
offset.
"""
HEAD_FAULT_S_MAX: Final = 5.0
"""How long to retry DescribeQuorum after an unexpected error. A restarted controller sends one while it loads ACLs."""
_CLAUSES_MAX: Final = 10
_OPTIONS: Final = {
    "topics": "--topic NAME",
    "brokers": "--brokers N",
    "degraded": "--require-guarantee degraded",
    "effective": "--effective",
}
_ARGUMENTS: Final = {
    "topics": "topics=[NAME]",
    "brokers": "brokers=N",
    "degraded": 'require_guarantee="degraded"',
    "effective": "effective=True",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class CaughtUp:
    """The result of a successful wait: all live brokers have caught up with the metadata log.

    Attributes:
        offset: the metadata offset that all these brokers have reached, or -1 if they do not report their offsets.
        brokers: the node ids of the brokers.
        waited_ms: how long the wait took.
        unproven: a message for each fact that could not be confirmed, for example for lack of a permission.
        is_complete: whether all committed changes were checked. That takes the log head and every broker's offset.
    """

    offset: int
    brokers: tuple[int, ...]
    waited_ms: int
    unproven: tuple[str, ...]
    is_complete: bool = True


class NotCaughtUp(TimeoutError):
    """The wait timed out before all live brokers had caught up. ``missing`` has a message for each unmet condition."""

    def __init__(self, missing: Sequence[str], timeout_s: float) -> None:
        self.missing = tuple(missing)
        self._timeout_s = timeout_s
        more = len(missing) - _CLAUSES_MAX
        clauses = [*missing[:_CLAUSES_MAX], *([f"{more} more"] if more > 0 else [])]
        super().__init__(f"not caught up within {timeout_s:g} s: {'; '.join(clauses)}")

    def __reduce__(self) -> tuple[Any, ...]:
        """Makes the error picklable. By default, pickle would call the constructor with only the message."""
        return type(self), (self.missing, self._timeout_s), vars(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Goal:
    """What the user waits for. See `wait_caught_up`."""

    topics: tuple[str, ...]
    effective: bool | None
    brokers: int | None
    required: str | None
    interface: Interface

    @property
    def needs_offsets(self) -> bool:
        """Whether the goal cannot be confirmed unless every live broker reports its metadata offset."""
        is_bare = not (self.topics or self.brokers or self.required)
        return is_bare or bool(self.effective) or self.required == "full"

    @property
    def needs_head(self) -> bool:
        """Whether the goal cannot be confirmed without the log head."""
        return self.needs_offsets and self.required != "degraded"

    def refusal(self, cause: str, *, has_offsets: bool) -> GuaranteeTooLow:
        """Returns the error for a goal that this cluster cannot confirm, with the goals that it can confirm."""
        names = _ARGUMENTS if self.interface == "python" else _OPTIONS
        what = "applied" if self.effective else "received"
        leave_out = f"leave out {names['effective']} and " if self.effective else ""
        lines = [
            f"cannot confirm that the brokers have {what} all changes: {one_line(cause)}",
            f"to wait only for topics or for live brokers, {leave_out}pass {names['topics']} or {names['brokers']}",
        ]
        if has_offsets:
            lines.append(f"to wait only for the changes that some broker already has, pass {names['degraded']}")
        return GuaranteeTooLow("\n".join(lines))


async def wait_caught_up(
    client: ClusterClient,
    *,
    topics: Sequence[str],
    effective: bool | None,
    timeout_s: float,
    brokers: int | None = None,
    require_guarantee: str | None = None,
    interface: Interface = "options",
) -> CaughtUp:
    """Waits until every live broker has all metadata changes that were committed before the call.

    That can be confirmed only with the log head and every broker's offset. Without them, the function succeeds only if
    ``topics``, ``brokers`` or ``require_guarantee`` names something else that can be checked.

    Args:
        topics: these topics must also exist, and the leaders must serve all their partitions.
        effective: whether the brokers must also have applied the changes, for example enforce a new ACL. With None,
            they must wherever that can be confirmed.
        brokers: at least this many brokers must be live.
        require_guarantee: a sidecar with the same credentials must get at least this guarantee level.
        interface: selects whether a remedy names options or Python arguments.

    Raises:
        ClusterUnreachable: the brokers or the controllers were still unreachable at the timeout, or retrying cannot
            help.
        GuaranteeTooLow: the cluster denies these credentials something that the confirmation needs.
        NotCaughtUp: any other condition was still unmet at the timeout.
    """
    goal = _Goal(
        topics=tuple(dict.fromkeys(topics)),
        effective=effective,
        brokers=brokers,
        required=require_guarantee,
        interface=interface,
    )
    waiter = _Waiter(client, goal)
    started_s = time.monotonic()
    try:
        async with asyncio.timeout(timeout_s):
            await waiter.run()
    except TimeoutError:
        if not waiter.has_result:
            raise ClusterUnreachable(no_response(client)) from None
        raise waiter.fault or NotCaughtUp(waiter.missing, timeout_s) from None
    if topics:
        await waiter.check_for_consumers(min(FOLLOWERS_S_MAX, started_s + timeout_s - time.monotonic()))
    return CaughtUp(
        offset=waiter.rules.target,
        brokers=waiter.node_ids,
        waited_ms=round((time.monotonic() - started_s) * 1000),
        unproven=waiter.unproven,
        is_complete=not waiter.rules.unproven,
    )


def no_response(client: ClusterClient) -> str:
    """Returns the error message for the case that the wait has timed out during its first poll of the cluster.

    The message says what the client was waiting for, with a line for each server.
    """
    if client.awaited:
        return f"no broker has responded in time: {client.awaited}"
    unreached = "\n".join(client.unreached()[:_CLAUSES_MAX])
    return unreached or f"the brokers respond, but the head of the metadata log was not found in time: {SUSPECTS}"


def _unreachable_controllers(survey: Survey) -> ClusterUnreachable | None:
    """Returns an error if the survey lacks the log head because no controller has responded, and otherwise None.

    If no broker has reported a metadata offset, the controllers are not to blame. The brokers are then unreachable
    themselves, or the cluster has no metadata log.
    """
    has_offsets = any(broker.offset is not None for broker in survey.brokers)
    if not isinstance(survey.head, NoHead) or survey.head.refused or not has_offsets:
        return None
    unreached = [broker.fault() for broker in survey.brokers if not broker.answered]
    lines = [f"the head of the metadata log is unknown: {survey.head.reason}", *unreached[:_CLAUSES_MAX]]
    return ClusterUnreachable("\n".join(map(one_line, lines)))


def _is_support_final(survey: Survey) -> bool:
    """Returns whether the guarantee level cannot improve with more waiting. That is the case if the cluster lacks a
    necessary feature, or denies a necessary permission.
    """
    is_head_denied = isinstance(survey.head, NoHead) and survey.head.refused and not survey.head.is_fault
    return survey.offer is ClusterSupport.NOTHING or (survey.offer is ClusterSupport.POSITIONS and is_head_denied)


class _Waiter:
    """Polls the cluster until the brokers have caught up, and remembers which conditions were unmet at the last poll.

    Attributes:
        fault: the error, if the brokers or the controllers were unreachable at the last poll.
        missing: the unmet conditions, if the cluster was reachable.
        node_ids: the live brokers.
    """

    def __init__(self, client: ClusterClient, goal: _Goal) -> None:
        self.rules = CatchingUp()
        self.fault: ClusterUnreachable | None = None
        self.missing = [f"no broker has said yet whether topic {topic} is served" for topic in goal.topics]
        self.node_ids: tuple[NodeId, ...] = ()
        self._client = client
        self._goal = goal
        self._topics = TopicWaiter(client, goal.topics)
        self._unmet_guarantee = goal.required
        self._head_fault_since_s: float | None = None
        self._applying = Applying()
        # The brokers and the topics that were visible when `_applying` was created.
        self._seen: object = None
        self._is_log_still = False
        self._with_position: set[NodeId] = set()
        self._unproven_for_consumers: list[str] = []

    @property
    def unproven(self) -> tuple[str, ...]:
        """A message for each fact that could not be confirmed."""
        still = [STILL_LOG] if self._is_log_still else []
        return (*self.rules.unproven, *still, *self._topics.unproven, *self._unproven_for_consumers)

    @property
    def has_result(self) -> bool:
        """Whether at least one poll of the cluster has finished, with a list of brokers or with an error."""
        return self.fault is not None or bool(self.node_ids)

    async def run(self) -> None:
        """Polls the cluster until all conditions are met."""
        while True:
            try:
                pause_s = await self._poll()
            except ClusterUnreachable as error:
                if error.is_lasting:
                    raise
                self.fault = error
                self._start_applying()
                pause_s = RECONNECT_PAUSE_S
            if pause_s is None:
                return
            await asyncio.sleep(pause_s)

    async def _poll(self) -> float | None:
        """Checks the conditions once. Returns the pause before the next poll, or None if all conditions are met."""
        survey = await self._client.survey(self.rules.head)
        self.fault = _unreachable_controllers(survey)
        self.node_ids = tuple(broker.node_id for broker in survey.brokers)
        if len(self.node_ids) < (wanted := self._goal.brokers or 1):
            # `rules` gets no survey yet. The head that it takes later then includes all registrations, so each broker
            # will know all the others.
            live = ", ".join(map(str, self.node_ids))
            self.missing = [f"only {len(self.node_ids)} of {wanted} brokers live (node ids: {live})"]
            return STARTING_PAUSE_S
        # `rules` gets no survey yet in these cases, or it might accept a weaker confirmation without the log head.
        if not await self._has_guarantee(survey):
            return STARTING_PAUSE_S
        if not self._can_confirm(survey):
            return RECONNECT_PAUSE_S
        if missing := self.rules.missing(survey):
            # A broker that does not respond may be restarting.
            self._start_applying()
        # The leaders are asked last. Until a broker has applied a recreated topic, the old log answers ListOffsets.
        self.missing = (
            missing
            or await self._topics.unlisted(self.node_ids)
            or await self._unapplied(survey)
            or await self._topics.unserved(self.node_ids)
        )
        self._with_position = {broker.node_id for broker in survey.brokers if broker.offset is not None}
        return PAUSE_S if self.missing else None

    def _can_confirm(self, survey: Survey) -> bool:
        """Returns whether the cluster reports the offsets that the goal needs, or may still report them. Returns False
        while an unexpected error of DescribeQuorum is retried.

        Raises:
            GuaranteeTooLow: waiting would not help.
        """
        goal, head = self._goal, survey.head
        if goal.needs_offsets and (lacking := without_offsets(survey)):
            cause = f"no metadata offset is reported by {broker_names(lacking)}; only Apache Kafka with KRaft has one"
            raise goal.refusal(cause, has_offsets=False)
        if not (goal.needs_head and isinstance(head, NoHead) and head.refused):
            return True
        if self._head_fault_since_s is None:
            self._head_fault_since_s = time.monotonic()
        if not head.is_fault or time.monotonic() - self._head_fault_since_s >= HEAD_FAULT_S_MAX:
            raise goal.refusal(head.reason, has_offsets=True)
        self.missing = [f"the head of the metadata log is unknown: {head.reason}"]
        self._client.forget_head_faults()
        return False

    def _start_applying(self) -> None:
        self._applying, self._is_log_still = Applying(), False

    async def _unapplied(self, survey: Survey) -> list[str]:
        """Returns a message for each broker that may not have applied the changes and the topics that are visible at
        it.
        """
        goal = self._goal
        if goal.effective is False:
            return []
        if goal.topics and (seen := (self.node_ids, self._topics.readiness.shapes)) != self._seen:
            # The offsets in `survey` were read before the topics were seen, so they may not include the topics.
            self._seen = seen
            self._start_applying()
            return Applying().missing(survey, time.monotonic())
        missing = self._applying.missing(survey, time.monotonic())
        if not missing:
            self._is_log_still = False
        elif goal.effective is None and (offset := self._applying.take_standstill(time.monotonic())) is not None:
            self._is_log_still = await self._log_ends_at(offset)
        return [] if self._is_log_still else missing

    async def _log_ends_at(self, offset: Offset) -> bool:
        """Returns whether the log has no record after ``offset``. Without the log head, that is assumed."""
        if isinstance(self.rules.head, NoHead):
            return True
        head = (await self._client.survey(None)).head
        return not isinstance(head, NoHead) and head.offset <= offset

    async def _has_guarantee(self, survey: Survey) -> bool:
        """Returns whether the guarantee level that the user requires is available with the user's credentials. If the
        level is too low, an error message is stored in the attribute `missing`.

        Raises:
            GuaranteeTooLow: waiting would not help.
        """
        client = self._client
        if (required := self._unmet_guarantee) is None:
            return True
        # Set the message now, in case the wait times out while `conclude` is still validating the brokers' metadata
        # offsets.
        self.missing = [f"guarantee {required} is required, but it is not confirmed yet", *survey.weaknesses]
        concluded = await client.conclude(survey)
        unmet = why_unmet(client.guarantee, required, concluded.weaknesses, client.doubt)
        if concluded.offer is not ClusterSupport.UNKNOWN and not unmet:
            self._unmet_guarantee = None
            # A survey from before DescribeQuorum was permitted has no head, and would confirm less than the guarantee
            # requires.
            return not (concluded.offer is ClusterSupport.HEAD and isinstance(survey.head, NoHead))
        if unmet:
            self.missing = [shortfall(client.guarantee, required, unmet)]
            # A late broker may not know the login's credential yet.
            if _is_support_final(concluded) and not client.is_login_refused:
                raise GuaranteeTooLow(self.missing[0])
        return False

    async def check_for_consumers(self, timeout_s: float) -> None:
        """Checks what only consumer groups need, and adds what is lacking to `unproven`. Call this after `run`.

        The followers of the topics must have created their replicas. A follower is ready when it answers ListOffsets
        for its replicas, or reports a higher metadata offset. Followers that report no metadata offset are skipped.
        """
        requests = topic_checks.follower_requests(self._topics.readiness.partitions)
        awaited = self._with_position.intersection(requests) - self._applying.confirmed
        # Compare only offsets that are read from now on, because the topics may be newer than the last survey.
        applying = Applying()

        async def check(node_id: NodeId) -> None:
            with suppress(BrokerUnavailable):
                response = await self._client.call(node_id, ApiKey.LIST_OFFSETS, requests[node_id])
                if not any(topic_checks.without_offsets(node_id, response)):
                    awaited.remove(node_id)

        with suppress(TimeoutError, ClusterUnreachable):
            async with asyncio.timeout(timeout_s):
                self._unproven_for_consumers = await self._topics.without_groups(self.node_ids)
                await asyncio.gather(*map(check, sorted(awaited)))
                while awaited:
                    applying.missing(await self._client.survey(self.rules.head), time.monotonic())
                    awaited -= applying.confirmed
                    await asyncio.sleep(PAUSE_S)
                    await asyncio.gather(*map(check, sorted(awaited)))
        self._unproven_for_consumers += [f"that broker {n} has created its follower replicas" for n in sorted(awaited)]
