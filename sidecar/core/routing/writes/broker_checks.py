"""Sends checks to a broker, and retries them until they pass. A check is a request that changes nothing, and whose
response shows whether the broker has a metadata write.

`cluster.checks` defines each check's request, and the function that evaluates the response. The driver only sends the
request (`AskBroker`) and reports the response (`BrokerAnswered`).

Checks are sent as the sidecar's own principal. If the broker refuses a check, the check is retried as the client's
principal, provided that the sidecar can repeat the client's login.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import count, islice, takewhile
from typing import Final

from tidegate.codec import CodecError
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.codec.pausing import Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.sidecar.core.cluster.checks.older_objects import Records, Subject
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin, Check, CheckResult, Describe, FurtherChecks
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.actions import AskBroker
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, DelayedOperation, Purgatory
from tidegate.sidecar.core.routing.reads.channels import Channels

PAUSE_MS_MIN: Final = 5
PAUSE_MS_MAX: Final = 100
"""The longest pause before a failed check is retried.

The pause is a third of the time since the first check at that broker, but at least `PAUSE_MS_MIN`.
"""
IN_FLIGHT_MAX: Final = 20
"""How many checks for one write are sent to a broker at once.

The number is limited because the checks share a connection with the probes.
"""
DESCRIBERS_MAX: Final = 3
"""How many brokers at a time get a Metadata request whose response may describe the written topics.

Decoding a response from every broker would take time in proportion to brokers times partitions. The first response is
enough to build the ListOffsets checks for all other brokers.
"""
CHECKS_MAX: Final = 200
_REQUEST_BYTES_MAX: Final = 131_072
_RESPONSE_BYTES_MAX: Final = 2_097_152
"""No checks are built for a write whose response is larger than this.

This limit is much higher than the limit for requests, because CreateTopics returns all configs of each topic.
"""
_WITHOUT_ANSWER: Final = {
    NoAnswer.UNREACHABLE: CheckResult.NOT_YET,
    NoAnswer.LOGIN_REFUSED: CheckResult.REFUSED,
    NoAnswer.UNSUPPORTED: CheckResult.UNKNOWN,
}


class CheckReader:
    """Builds the checks for one write by decoding the write's request and response. The decoding is done in small
    steps, one for each call of `decode_next_part`.

    Attributes:
        checks: the checks. An entry of None stands for a part of the write that cannot be checked.
        shows_effect: a broker that passes the checks has also applied the write, unless an older object has passed.
        records: the records that the write has added to the metadata log. The decoding fills this dict in place.
    """

    def __init__(self, request: Request, response: bytes) -> None:
        self.api_key = request.api_key
        self.checks: list[Check] = [None]
        self.shows_effect = False
        self.records: dict[Subject, int] = {}
        self._reading: Pausing[tuple[list[Check], bool, Records]] | None = _read_checks(request, response)

    @property
    def describes_topics(self) -> bool:
        """Whether `checks` contains exactly one check, and that check is a Metadata request.

        One broker's Metadata response is then enough to build the follow-up checks for all brokers.
        """
        return len(self.checks) == 1 and isinstance(self.checks[0], Describe) and self.checks[0].in_effect is not None

    def decode_next_part(self) -> bool:
        """Decodes the next part of the write's request or response. Returns True once all checks have been built."""
        if self._reading is not None:
            try:
                next(self._reading)
            except StopIteration as done:
                self.checks, self.shows_effect, records = done.value
                self.records.update(records)
                self._reading = None
        return self._reading is None


def _read_checks(request: Request, payload: bytes) -> Pausing[tuple[list[Check], bool, Records]]:
    key = request.api_key
    version = request.api_version
    if len(request.payload) > _REQUEST_BYTES_MAX or len(payload) > _RESPONSE_BYTES_MAX:
        return [None], False, {}
    try:
        start = request_body_offset(request.payload)
        written, _ = yield from read_piecewise(request.payload, start, request_table(key), version)
        start = response_body_offset(payload, key, version)
        response, _ = yield from read_piecewise(payload, start, response_table(key), version)
    except CodecError:
        # The broker may support an API version that the sidecar cannot decode.
        return [None], False, {}
    row = WRITES[key]
    checks = list(islice(row.checks(written, response), CHECKS_MAX + 1))
    if len(checks) > CHECKS_MAX:
        checks[-1] = None
    shows_effect = not checks or row.shows_effect(written)
    return checks, shows_effect, {} if row.rule is None else row.rule.records(written, response)


class CheckRequests:
    """Tracks the checks that are in flight to all brokers, and passes each response to the `BrokerVerifier` that sent
    the check.
    """

    def __init__(self, purgatory: Purgatory, channels: Channels) -> None:
        self.purgatory = purgatory
        self._channels = channels
        self._asked: dict[int, tuple[BrokerVerifier, int, AskBroker]] = {}
        self._numbers = count(1)

    def ask(
        self,
        verifier: "BrokerVerifier",
        place: int,
        node_id: NodeId,
        check: Describe | BeginLogin,
        who: Identity,
        *,
        is_repeat: bool,
    ) -> None:
        """Emits an `AskBroker` action, which sends a check to a broker. The response will be passed to
        ``verifier.answered``.
        """
        if who != OWN and (node_id, who) not in self._channels.established:
            self._channels.open(node_id, who)
        request = AskBroker(next(self._numbers), node_id, check, who, is_repeat=is_repeat)
        self._asked[request.number] = verifier, place, request
        self.purgatory.turn.add(request)

    def answered(self, event: BrokerAnswered) -> None:
        """Passes a broker's response to the `BrokerVerifier` that sent the check."""
        if (asked := self._asked.pop(event.number, None)) is not None:
            verifier, place, request = asked
            verifier.answered(place, request, event.answer)

    def broker_gone(self, node_id: NodeId) -> None:
        """Fails the checks that are in flight to a broker that has left the cluster.

        The driver will report no result for these checks.
        """
        for number in [number for number, (_, _, request) in self._asked.items() if request.node_id == node_id]:
            self.answered(BrokerAnswered(number, NoAnswer.UNREACHABLE))


class BrokerVerifier:
    """Sends a list of checks to one broker in batches, and retries the checks that fail.

    A verifier is valid only until the broker restarts. After each batch of responses, it wakes ``owner``, the operation
    that waits for the result.

    Args:
        client: the writer's connection. Its principal is used if the sidecar's own principal lacks the permission.
        on_result: called when ``result`` has been set.
        in_effect: also send the follow-up checks (`Describe.in_effect`), which confirm that the broker has applied the
            write.
        at_once: how many checks the first batch has.

    Attributes:
        result: `SHOWN` if the broker has passed all checks, or `UNKNOWN` if some checks were impossible. None until
            then.
        was_late: at least one response of the broker did not include the change yet.
        further: returns the follow-up checks for a broker. It is built from the last response that included the
            change, and is None until then.
        retry_ms: the time at which `ask` has something to send; `NEVER_MS` while checks are in flight.
    """

    def __init__(
        self,
        requests: CheckRequests,
        owner: DelayedOperation,
        broker: Broker,
        checks: Sequence[Check],
        client: ClientConnection | None = None,
        on_result: Callable[["BrokerVerifier"], None] = lambda _: None,
        *,
        in_effect: bool = True,
        at_once: int = 1,
    ) -> None:
        self.node_id = broker.node_id
        self.incarnation = broker.incarnation
        self.result: CheckResult | None = None
        self.was_late = False
        self.further: FurtherChecks | None = None
        self.retry_ms = self._since_ms = self._batch_sent_ms = requests.purgatory.turn.now_ms
        self._requests = requests
        self._owner = owner
        self._pending = checks
        self._client = client
        self._on_result = on_result
        self._in_effect = in_effect
        self._as_client = False
        self._worst = CheckResult.SHOWN
        self._at_once = at_once
        # For each check of the batch, the worst result so far of that check and its follow-up checks.
        self._batch: list[CheckResult] = []
        self._unanswered = 0
        self._logins: set[BeginLogin] = set()

    def skip_description(self, broker: Broker, other: "BrokerVerifier") -> None:
        """Skips the first check, a Metadata request, because the verifier ``other`` already has a Metadata response
        from another broker.

        Only the follow-up checks, such as ListOffsets, are then sent to this broker. They are built from the response
        that ``other`` received.

        These checks are sent as the principal that worked for ``other``. Call this before `ask`, and only if the
        broker's metadata offset confirms that the write is visible at the broker.
        """
        self._pending = other._further_checks(broker)
        self.use_principal_of(other)
        self._at_once = IN_FLIGHT_MAX

    def use_principal_of(self, other: "BrokerVerifier") -> None:
        """Copies the choice of Kafka principal from ``other``, which has sent the same requests to another broker.

        If that broker has denied the sidecar's own principal, ``other`` has changed to the client's principal. Without
        this call, each broker would deny the sidecar's principal again, and log that denial. Call this before `ask`.
        """
        self._as_client = other._as_client

    def _further_checks(self, broker: Broker) -> list[Describe]:
        assert self.further is not None, "a response has shown the object"
        return self.further(broker, self._requests.purgatory.cluster.has_position(broker))

    def ask(self) -> float:
        """Sends the checks that are due, and returns the time at which to call this method again.

        Returns `NEVER_MS` if the verifier has finished or is waiting for responses.
        """
        while self.result is None and self.retry_ms <= self._requests.purgatory.turn.now_ms:
            self.retry_ms, self._batch_sent_ms = NEVER_MS, self._requests.purgatory.turn.now_ms
            batch = self._pending[: self._at_once]
            self._batch = [CheckResult.SHOWN] * len(batch)
            self._unanswered = len(batch)
            if not batch:
                self._end_batch()
            for place, check in enumerate(batch):
                self._send(place, check)
        return self.retry_ms if self.result is None else NEVER_MS

    def _send(self, place: int, check: Check) -> None:
        node_id = self.node_id
        who = self._identity(check)
        if isinstance(check, Describe) and check.node_id is not None:
            node_id = check.node_id
        if check is None or who is None or node_id not in self._requests.purgatory.cluster.view.brokers:
            self._record_result(place, CheckResult.UNKNOWN)
        else:
            # A login check opens a new connection. The first attempt connects at once, but retries are subject to the
            # rate limit for new connections.
            is_repeat = isinstance(check, BeginLogin) and check in self._logins
            self._requests.ask(self, place, node_id, check, who, is_repeat=is_repeat)
            if isinstance(check, BeginLogin):
                self._logins.add(check)

    def _identity(self, check: Check) -> Identity | None:
        if not isinstance(check, Describe) or not (check.as_writer or self._as_client):
            return OWN
        client = self._client
        return None if client is None or (client.closed and client.identity != OWN) else client.identity

    def answered(self, place: int, request: AskBroker, answer: Mapping[str, object] | NoAnswer) -> None:
        """Evaluates the broker's response to one check. ``place`` is the check's index in the current batch."""
        if not self._owner.is_waiting:
            return
        check = request.check
        purgatory = self._requests.purgatory
        if isinstance(answer, NoAnswer):
            result = _WITHOUT_ANSWER[answer]
            if result is CheckResult.REFUSED and isinstance(check, BeginLogin):
                result = CheckResult.NOT_YET
        else:
            result = check.judge(answer)
            self.was_late |= result is CheckResult.NOT_YET and isinstance(check, Describe)
            broker = purgatory.cluster.view.brokers.get(request.node_id)
            if result is CheckResult.SHOWN and self._in_effect and isinstance(check, Describe) and check.in_effect:
                self.further = check.in_effect(answer)
                for further in [] if broker is None else self._further_checks(broker):
                    self._unanswered += 1
                    self._send(place, further)
                purgatory.wake(self._owner)
        if result is CheckResult.REFUSED:
            if self._client is None or request.identity == self._client.identity:
                result = CheckResult.UNKNOWN
            self._as_client = True
        self._record_result(place, result)
        if not self._unanswered:
            purgatory.wake(self._owner)

    def _record_result(self, place: int, result: CheckResult) -> None:
        self._batch[place] = max(self._batch[place], result)
        self._unanswered -= 1
        if not self._unanswered:
            self._end_batch()

    def _next_batch_size(self, took_ms: float) -> int:
        """Returns how many checks to send after a batch that has passed within ``took_ms``."""
        return IN_FLIGHT_MAX

    def _end_batch(self) -> None:
        now_ms = self._requests.purgatory.turn.now_ms
        passed = list(takewhile(lambda each: each <= CheckResult.UNKNOWN, self._batch))
        self._pending = self._pending[len(passed) :]
        self._worst = max([self._worst, *passed])
        # Do not log in as a user that may not exist yet, because the broker would count a failed login.
        if not self._pending or (self._worst is CheckResult.UNKNOWN and isinstance(self._pending[0], BeginLogin)):
            self.result = self._worst
            self._on_result(self)
        elif len(passed) == len(self._batch):
            self.retry_ms = now_ms
            self._at_once = self._next_batch_size(now_ms - self._batch_sent_ms)
        else:
            # A broker gets all objects of a write together, so retry only the first failed check until it passes.
            pause_ms = min(max(PAUSE_MS_MIN, (now_ms - self._since_ms) / 3), PAUSE_MS_MAX)
            self.retry_ms = now_ms + pause_ms
            self._at_once = 1
