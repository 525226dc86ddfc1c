"""Builds the checks that `FinalWait` sends for a write, when the program has ended.

They differ from the checks of a held write (`broker_checks`) in two ways. They cover a write of any size, in parts. And
they leave out each object that the program has changed again, because no broker would show the older state. The checks
of the later write take their place, because a broker gets the changes of one object in order.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.codec.pausing import Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.sidecar.core.cluster.checks.older_objects import Subject
from tidegate.sidecar.core.cluster.checks.write_checks import Body, Check, CheckResult, Describe
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.cluster.ids import NEVER, Seq
from tidegate.sidecar.core.exchanges.actions import AskBroker
from tidegate.sidecar.core.exchanges.events import NoAnswer
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.routing.writes.broker_checks import IN_FLIGHT_MAX, BrokerVerifier

PART_ITEMS: Final = 200
"""The largest number of topics that one check asks for. So many objects are handled in one step."""
BATCH_MAX: Final = 640
QUICK_BATCH_MS: Final = 400
"""A write can have thousands of checks, which would take too many round trips. So a batch that a broker passes within
this time is followed by a batch of twice its size, up to `BATCH_MAX`. The probes wait behind each batch.
"""
_PERMISSIONS: Final[Mapping[int, str]] = {
    ApiKey.METADATA: "Describe on the changed topics",
    ApiKey.DESCRIBE_CONFIGS: "DescribeConfigs on the changed resources",
    ApiKey.DESCRIBE_CLIENT_QUOTAS: "DescribeConfigs on the cluster",
}
"""The permission that a check needs. The checks that are not listed need Describe on the cluster."""


class LatestWrites:
    """Remembers when each object was last written. `written_objects` explains the paths of objects.

    Attributes:
        count: the number of objects.
    """

    def __init__(self) -> None:
        self.count = 0
        self._by_parent: dict[Subject, dict[Any, Seq]] = {}

    def record(self, path: Subject, written: Seq) -> Seq:
        """Records that a write has replaced an object. Returns when the object was written before, or `NEVER`."""
        parts = self._by_parent.setdefault(path[:-1], {})
        before = parts.get(path[-1], NEVER)
        self.count += before == NEVER
        parts[path[-1]] = max(before, written)
        return before

    def is_replaced(self, path: Subject, after: Seq) -> bool:
        """Returns whether a later write has replaced the object, or an object that contains it."""
        return any(self._by_parent.get(path[:at], {}).get(path[at], NEVER) > after for at in range(len(path)))

    def replaced_parts(self, path: Subject, after: Seq) -> set[Any]:
        """Returns the parts of an object that later writes have replaced, such as the keys of a topic's configs."""
        return {part for part, written in self._by_parent.get(path, {}).items() if written > after}

    def clear(self) -> None:
        """Forgets all objects."""
        self.count = 0
        self._by_parent.clear()


class Recorded(NamedTuple):
    """What a write has changed.

    Attributes:
        replaced: the `FinalChecks.received` of the writes whose objects this write has replaced.
    """

    resources: set[Subject]
    replaced: set[Seq]


class FinalChecks:
    """Keeps a write's request and response, and builds the checks from them in small steps.

    Attributes:
        checks: an entry of None stands for a part of the write that cannot be checked.
        shows_effect: a broker that passes the checks has also applied the write.
        is_readable: False if the request or the response could not be decoded.
        received: the sequence number of the write's response, which orders the writes.
        is_recorded: `record_next_part` has finished.
        checked: the resources for which checks have been built.
    """

    def __init__(
        self, request: Request, response: bytes, latest: LatestWrites, received: Seq, *, is_repeat: bool
    ) -> None:
        self.api_key = request.api_key
        self.size = len(request.payload) + len(response)
        self.is_readable = True
        self.is_recorded = False
        self._latest = latest
        self.received = received
        self._is_repeat = is_repeat
        self._messages = request.api_version, request.payload, response
        # The generators refer to this object. If they were created earlier, that cycle would keep the bytes of every
        # confirmed write until the next garbage collection.
        self._recording: Pausing[Recorded] | None = None
        self.discard()

    def discard(self) -> None:
        """Discards the checks, so that `build_next_part` builds them again."""
        self.checks: list[Check] = [None]
        self.shows_effect = False
        self.checked: set[Subject] = set()
        self._building: Pausing[None] | None = None

    def record_next_part(self) -> Recorded | None:
        """Does the next step of adding the write's objects to `LatestWrites`. Returns None unless it was the last."""
        self._recording = self._recording or self._record()
        try:
            next(self._recording)
        except StopIteration as done:
            self.is_recorded = True
            return Recorded(*done.value)
        return None

    def build_next_part(self) -> bool:
        """Does the next step of building `checks`. Returns True once they are complete."""
        self._building = self._building or self._build()
        return next(self._building, True) is True

    def _decode(self) -> Pausing[tuple[Body, Body] | None]:
        key = self.api_key
        version, request, response = self._messages
        try:
            written, _ = yield from read_piecewise(request, request_body_offset(request), request_table(key), version)
            start = response_body_offset(response, key, version)
            results, _ = yield from read_piecewise(response, start, response_table(key), version)
        except CodecError:
            self.is_readable = False
            return None
        return written, results

    def _record(self) -> Pausing[Recorded]:
        recorded = Recorded(set(), set())
        bodies = yield from self._decode()
        for number, each in enumerate(WRITES[self.api_key].objects(*bodies) if bodies else (), 1):
            if each.is_changed:
                recorded.replaced.add(self._latest.record(each.path, self.received))
                recorded.resources.add(each.path[:2])
            if number % PART_ITEMS == 0:
                yield
        return recorded

    def _build(self) -> Pausing[None]:
        if (bodies := (yield from self._decode())) is None:
            return
        row = WRITES[self.api_key]
        written, results = bodies
        is_replaced = yield from self._leave_out_replaced(written, results)
        checks: list[Check] = []
        for part in _parts(results, row.topic_results):
            for check in (row.final_checks or row.checks)(written, part):
                checks.append(check)
                if row.topic_results or len(checks) % PART_ITEMS == 0:
                    yield
        if self._is_repeat and not (checks or is_replaced):
            # The client relies on somebody else's change, and the response does not describe that change.
            return
        self.checks = checks
        self.shows_effect = not checks or row.shows_effect(written)

    def _leave_out_replaced(self, request: Body, response: Body) -> Pausing[bool]:
        """Edits the decoded write, so that its checks ignore what later writes have replaced. Returns whether they
        have replaced a whole object.
        """
        replaced = []
        for number, each in enumerate(WRITES[self.api_key].objects(request, response), 1):
            if self._latest.is_replaced(each.path, self.received):
                replaced.append(each)
            else:
                self.checked.add(each.path[:2])
                each.leave_out_parts(self._latest.replaced_parts(each.path, self.received))
            if number % PART_ITEMS == 0:
                yield
        # `objects` iterates over the lists that these calls shorten, so they come afterwards.
        for number, each in enumerate(replaced, 1):
            each.leave_out()
            if number % PART_ITEMS == 0:
                yield
        return bool(replaced)


def _parts(response: Body, field: str | None) -> list[Body]:
    if field is None:
        return [response]
    items = response[field]
    return [{**response, field: items[at : at + PART_ITEMS]} for at in range(0, len(items), PART_ITEMS)]


class FinalVerifier(BrokerVerifier):
    """A `BrokerVerifier` that retries after a refused login, and remembers a missing permission.

    If the response to a check is too long, the verifier sends the smaller checks of `Describe.narrower` instead.

    Attributes:
        denied: the permission for which the broker has refused a check; None if it has refused none.
    """

    denied: str | None = None

    def answered(self, place: int, request: AskBroker, answer: Mapping[str, object] | NoAnswer) -> None:
        """Evaluates the broker's response to one check."""
        check = request.check
        if answer is NoAnswer.LOGIN_REFUSED:
            # A late broker may not know the sidecar's user yet.
            answer = NoAnswer.UNREACHABLE
        if answer is NoAnswer.UNSUPPORTED and isinstance(check, Describe) and check.narrower:
            at = self._pending.index(check)
            self._pending = [*self._pending[:at], *check.narrower(), *self._pending[at + 1 :]]
            # A failed check is retried, so the narrower checks are sent next.
            answer = NoAnswer.UNREACHABLE
        if isinstance(check, Describe) and isinstance(answer, Mapping) and check.judge(answer) is CheckResult.REFUSED:
            if check.api_key == ApiKey.CREATE_TOPICS:
                # This check only asks whether a deleted topic's name is free again. The broker no longer lists the
                # topic, which confirms the deletion, so a job that cleans up does not need the permission Create.
                answer = {"topics": []}
            else:
                self.denied = _PERMISSIONS.get(check.api_key, "Describe on the cluster")
        super().answered(place, request, answer)

    def _next_batch_size(self, took_ms: float) -> int:
        size = 2 * self._at_once if took_ms < QUICK_BATCH_MS else self._at_once // 2
        return min(max(size, IN_FLIGHT_MAX), BATCH_MAX)
