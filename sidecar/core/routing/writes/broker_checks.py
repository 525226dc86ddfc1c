"""Puts checks to a broker until it has passed them: what is asked when, as whom, and what an answer proves.

A check is a request that changes nothing, with a judge for the response (`sidecar.core.cluster.write_checks`). The
driver only sends it (`AskBroker`) and reports what came back (`BrokerAnswered`).

The sidecar asks as its own principal. Where that is refused, it asks as the client, if it can repeat the client's
login.
"""

from collections.abc import Mapping, Sequence
from itertools import count, islice, takewhile
from typing import Final

from tidegate.codec import CodecError
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.codec.pausing import Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.cluster.write_checks import WRITES, BeginLogin, Check, CheckResult, Describe
from tidegate.sidecar.core.exchanges.actions import AskBroker
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.reads.channels import Channels

PAUSE_MS_MIN: Final = 5
PAUSE_MS_MAX: Final = 100
"""A broker that fails a check is asked again after a third of the time that it has taken, within these limits."""
IN_FLIGHT_MAX: Final = 20
"""The checks of one write that a broker is sent at once; probes wait behind them."""
CHECKS_MAX: Final = 200
_ASKED_BYTES_MAX: Final = 8192
"""Larger writes wait for the next record where they can: to ask for all that they name would take as long."""
_REQUEST_BYTES_MAX: Final = 131_072
_RESPONSE_BYTES_MAX: Final = 2_097_152
"""Longer writes are not read; the response to CreateTopics has all configs of each topic."""
_WITHOUT_ANSWER: Final = {
    NoAnswer.UNREACHABLE: CheckResult.NOT_YET,
    NoAnswer.LOGIN_REFUSED: CheckResult.REFUSED,
    NoAnswer.UNSUPPORTED: CheckResult.UNKNOWN,
}


class WriteChecks:
    """The checks of one write, which are read from its request and response only if they are needed.

    Attributes:
        shows_effect: a broker that passes them also acts upon the write.
    """

    def __init__(self, request: Request, response: bytes) -> None:
        self.checks: list[Check] = [None]
        self.shows_effect = False
        self._reading: Pausing[tuple[list[Check], bool]] | None = _read_checks(request, response)

    def read_on(self) -> bool:
        """Reads one more piece; returns whether the checks are complete."""
        if self._reading is not None:
            try:
                next(self._reading)
            except StopIteration as done:
                (self.checks, self.shows_effect), self._reading = done.value, None
        return self._reading is None


def _read_checks(request: Request, payload: bytes) -> Pausing[tuple[list[Check], bool]]:
    key, version = request.api_key, request.api_version
    if len(request.payload) > _REQUEST_BYTES_MAX or len(payload) > _RESPONSE_BYTES_MAX:
        return [None], False
    try:
        start = request_body_offset(request.payload)
        written, _ = yield from read_piecewise(request.payload, start, request_table(key), version)
        start = response_body_offset(payload, key, version)
        response, _ = yield from read_piecewise(payload, start, response_table(key), version)
    except CodecError:
        # Only the broker knows this version.
        return [None], False
    row = WRITES[key]
    checks = list(islice(row.checks(written, response), CHECKS_MAX + 1))
    if len(checks) > CHECKS_MAX:
        checks[-1] = None
    return checks, not checks or (row.shows_effect is not None and row.shows_effect(written))


class BrokerChecks:
    """The questions that brokers have not answered yet."""

    def __init__(self, purgatory: Purgatory, channels: Channels) -> None:
        self.purgatory = purgatory
        self._channels = channels
        self._asked: dict[int, tuple[BrokerCheck, int, AskBroker]] = {}
        self._numbers = count(1)

    def ask(
        self, asker: "BrokerCheck", place: int, node_id: NodeId, check: Describe | BeginLogin, who: Identity
    ) -> None:
        """Orders a request; its answer goes to `BrokerCheck.answered`."""
        if who != OWN and (node_id, who) not in self._channels.established:
            self._channels.open(node_id, who)
        question = AskBroker(next(self._numbers), node_id, check, who, is_repeat=asker.has_asked(check))
        self._asked[question.number] = asker, place, question
        self.purgatory.turn.add(question)

    def answered(self, event: BrokerAnswered) -> None:
        """Takes the outcome of `AskBroker`."""
        if (asked := self._asked.pop(event.number, None)) is not None:
            asker, place, question = asked
            asker.answered(place, question, event.answer)

    def broker_gone(self, node_id: NodeId) -> None:
        """The driver reports nothing more of a broker that left."""
        for number in [number for number, (_, _, question) in self._asked.items() if question.node_id == node_id]:
            self.answered(BrokerAnswered(number, NoAnswer.UNREACHABLE))


class BrokerCheck:
    """Takes one incarnation of a broker through a list of checks, and wakes ``owner`` whenever it has answered.

    Args:
        client: whose identity is used if the sidecar's own may not look.
        finished: gets its node id once it has a result.
        in_effect: it is not enough that the broker shows the object (`Describe.in_effect`).

    Attributes:
        result: `SHOWN` if it has passed all, `UNKNOWN` if all that it can; None before.
        was_late: it has responded without the object.
        retry_ms: when `ask` has something to send; `NEVER_MS` while it has not.
    """

    def __init__(
        self,
        questions: BrokerChecks,
        owner: DelayedOperation,
        broker: Broker,
        checks: Sequence[Check],
        client: ClientConnection | None = None,
        finished: set[NodeId] | None = None,
        *,
        in_effect: bool = True,
    ) -> None:
        self.node_id, self.incarnation = broker.node_id, broker.incarnation
        self.result: CheckResult | None = None if checks else CheckResult.SHOWN
        self.was_late = False
        self.retry_ms = self._since_ms = questions.purgatory.turn.now_ms
        self._questions = questions
        self._owner = owner
        self._pending = checks
        self._client = client
        self._finished = set() if finished is None else finished
        if self.result is not None:
            self._finished.add(self.node_id)
        self._in_effect = in_effect
        self._as_client = False
        self._worst = CheckResult.SHOWN
        self._at_once = 1
        self._batch: list[CheckResult | None] = []
        self._logins: set[BeginLogin] = set()

    def ask(self) -> float:
        """Sends the next checks if they are due; returns when to call it again, unless an answer comes first."""
        while self.result is None and self.retry_ms <= self._questions.purgatory.turn.now_ms:
            self.retry_ms = NEVER_MS
            batch = self._pending[: self._at_once]
            self._batch = [None] * len(batch)
            for place, check in enumerate(batch):
                self._send(place, check)
        return self.retry_ms if self.result is None else NEVER_MS

    def has_asked(self, check: Describe | BeginLogin) -> bool:
        """Returns whether this login was begun before. Only repeats wait for the limit on new connections."""
        if not isinstance(check, BeginLogin):
            return False
        is_repeat = check in self._logins
        self._logins.add(check)
        return is_repeat

    def _send(self, place: int, check: Check) -> None:
        node_id, who = self.node_id, self._identity(check)
        if isinstance(check, Describe) and check.node_id is not None:
            node_id = check.node_id
        if check is None or who is None or node_id not in self._questions.purgatory.cluster.view.brokers:
            self._take(place, CheckResult.UNKNOWN)
        else:
            self._questions.ask(self, place, node_id, check, who)

    def _identity(self, check: Check) -> Identity | None:
        if not isinstance(check, Describe) or not (check.as_writer or self._as_client):
            return OWN
        client = self._client
        return None if client is None or (client.closed and client.identity != OWN) else client.identity

    def answered(self, place: int, question: AskBroker, answer: Mapping[str, object] | NoAnswer) -> None:
        """Judges the answer to one check of the batch in flight."""
        if not self._owner.is_waiting:
            return
        check, purgatory = question.check, self._questions.purgatory
        if isinstance(answer, NoAnswer):
            result = _WITHOUT_ANSWER[answer]
            if result is CheckResult.REFUSED and isinstance(check, BeginLogin):
                result = CheckResult.NOT_YET
        else:
            result = check.judge(answer)
            self.was_late |= result is CheckResult.NOT_YET and isinstance(check, Describe)
            broker = purgatory.cluster.view.brokers.get(question.node_id)
            if result is CheckResult.SHOWN and self._in_effect and isinstance(check, Describe) and check.in_effect:
                further = check.in_effect(broker, answer) if broker is not None else None
                if further is not None:
                    self._send(place, further)
                    purgatory.wake(self._owner)
                    return
        if result is CheckResult.REFUSED:
            if self._client is None or question.identity == self._client.identity:
                result = CheckResult.UNKNOWN
            self._as_client = True
        self._take(place, result)
        if None not in self._batch:
            purgatory.wake(self._owner)

    def _take(self, place: int, result: CheckResult) -> None:
        self._batch[place] = result
        if None in self._batch:
            return
        now_ms = self._questions.purgatory.turn.now_ms
        passed = list(takewhile(lambda each: each <= CheckResult.UNKNOWN, (r for r in self._batch if r is not None)))
        self._pending, self._worst = self._pending[len(passed) :], max([self._worst, *passed])
        # A user that may not be there yet is not logged in as: the broker would count a failed login.
        if not self._pending or (self._worst is CheckResult.UNKNOWN and isinstance(self._pending[0], BeginLogin)):
            self.result = self._worst
            self._finished.add(self.node_id)
        elif len(passed) == len(self._batch):
            self.retry_ms, self._at_once = now_ms, IN_FLIGHT_MAX
        else:
            # The items of a write arrive together, so one is enough to ask for while the broker is behind.
            pause_ms = min(max(PAUSE_MS_MIN, (now_ms - self._since_ms) / 3), PAUSE_MS_MAX)
            self.retry_ms, self._at_once = now_ms + pause_ms, 1


class EffectChecks:
    """Asks the brokers that show a write by their positions whether they act upon it, before the log's next record."""

    def __init__(self, questions: BrokerChecks, write: Exchange, checks: WriteChecks) -> None:
        request = write.request
        self._fits = WRITES[request.api_key].shows_effect is not None and len(request.payload) <= _ASKED_BYTES_MAX
        self._questions = questions
        self._client = write.connection
        self._checks = checks
        self._asking: dict[NodeId, BrokerCheck] = {}
        self._finished: set[NodeId] = set()

    def ask(self, owner: DelayedOperation, showing: Sequence[Broker]) -> float | None:
        """Sends what is due; returns when to call it again, or None if the write is long, and still being read."""
        checks, retry_ms, now_ms = self._checks, NEVER_MS, self._questions.purgatory.turn.now_ms
        if not (showing and self._fits):
            return retry_ms
        if not checks.read_on():
            return None
        for broker in showing if checks.shows_effect and len(checks.checks) <= IN_FLIGHT_MAX else ():
            check = self._asking.get(broker.node_id)
            if check is None or check.incarnation != broker.incarnation:
                check = BrokerCheck(self._questions, owner, broker, checks.checks, self._client, self._finished)
                self._asking[broker.node_id] = check
            # Most checks wait for an answer, or for their next attempt.
            at_ms = check.ask() if check.retry_ms <= now_ms else check.retry_ms
            if at_ms < retry_ms:
                retry_ms = at_ms
        return retry_ms

    def take_finished(self) -> list[NodeId]:
        """Returns the brokers whose checks have ended since the last call; `has_passed` tells how."""
        finished = list(self._finished)
        self._finished.clear()
        return finished

    def has_passed(self, broker: Broker) -> bool:
        """Returns whether this process of a broker acts upon the write."""
        check = self._asking.get(broker.node_id)
        return check is not None and check.incarnation == broker.incarnation and check.result is CheckResult.SHOWN

    def clear(self) -> None:
        """Forgets all answers. The checks refer to their owner, and only the garbage collector frees such a cycle."""
        self._asking.clear()
