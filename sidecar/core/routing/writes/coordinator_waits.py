"""While the internal topic of groups or transactions is new, FindCoordinator names only coordinators that act as such.

The first FindCoordinator creates that topic. Brokers name the leader of a partition as soon as their image has it, but
that one responds NOT_COORDINATOR until it has made the logs and loaded them, and many clients report that error.

So the response waits until the coordinator describes the group or the transactional id without such an error. Where it
may not be asked, the response waits until the topic is effective there. Share groups use the coordinator of groups.

A broker that is late finds no coordinator at all, and some clients retry only twice. So such a request is repeated, for
`REPEAT_MS_MAX` at most: the topic may never be made, as on a single broker with the default replication factor.

A topic counts as new for `NEW_MS` after a response without a coordinator. Another client may have got that one, so the
first response after the sidecar's start is checked too; if its coordinator is ready, no later one is. That happens once
for a cluster: later responses without a coordinator mean that a broker restarts, and no consumer may wait longer then.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from tidegate.codec import CodecError, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.codec.splice import replace_coordinators
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.cluster.write_checks import Check, CheckResult, Describe
from tidegate.sidecar.core.exchanges.actions import Outcome, Send
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.requests import request_body
from tidegate.sidecar.core.routing.held_responses import HeldResponse
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, NOTHING, Purgatory, awaited_at
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier, CheckRequests
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

NEW_MS: Final = 30_000
REPEAT_MS_MAX: Final = 3000
REPEAT_AFTER_MS: Final = 100
ASKING_MAX: Final = 64
"""Probes wait behind the checks, so further responses only wait until the topic is effective."""
_DESCRIBED_BY: Final = {
    0: (ApiKey.DESCRIBE_GROUPS, "groups", "groups"),
    1: (ApiKey.DESCRIBE_TRANSACTIONS, "transactional_ids", "transaction_states"),
}
"""By key type: the API that changes nothing, the field with the keys, and the one with the results."""
_NOT_YET: Final = frozenset(
    {ErrorCode.NOT_COORDINATOR, ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}
)
_REFUSED: Final = frozenset({ErrorCode.GROUP_AUTHORIZATION_FAILED, ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED})


@dataclass(slots=True)
class _InternalTopic:
    """What is known of the topic of one key type.

    Attributes:
        was_missing: a response had no coordinator, or one was not ready, before any was found ready.
        new_until_ms: until when responses are checked.
        repeats_until_ms: until when requests are repeated that find nobody; None before the first of them.
        bound: includes its creation; None until a coordinator is named after it was missing.
    """

    was_missing: bool = False
    new_until_ms: float = NEVER_MS
    repeats_until_ms: float | None = None
    bound: Bound | None = None


class CoordinatorWaits:
    """Decides which FindCoordinator responses are held."""

    def __init__(self, requests: CheckRequests, given_up: GivenUpBrokers) -> None:
        self.requests = requests
        self.given_up = given_up
        self._topics: dict[int, _InternalTopic] = {}

    def reset(self) -> None:
        """The cluster is another one."""
        self._topics.clear()

    def hold(self, exchange: Exchange, payload: bytes) -> bool:
        """Holds a response that has just arrived; returns False if it has to be delivered instead."""
        purgatory, request = self.requests.purgatory, exchange.request
        if not (purgatory.settings.write_barrier.awaits_effect and request.payload and len(payload) <= PAUSE_BYTES):
            return False
        try:
            asked = request_body(request)
            # Every other key type is that of the share coordinator, which only brokers look for.
            key_type = asked.get("key_type", 0) if asked.get("key_type", 0) in _DESCRIBED_BY else -1
            topic = self._topics.setdefault(key_type, _InternalTopic())
            if topic.new_until_ms <= purgatory.turn.now_ms:
                return False
            start = response_body_offset(payload, request.api_key, request.api_version)
            body = decode_response(request.api_key, request.api_version, payload, start)
        except CodecError:
            return False
        keys: dict[NodeId, list[str]] = {}
        is_missing = False
        for found in body["coordinators"] if "coordinators" in body else [{"key": asked["key"], **body}]:
            is_missing |= found["error_code"] == ErrorCode.COORDINATOR_NOT_AVAILABLE
            if not found["error_code"]:
                keys.setdefault(found["node_id"], []).append(found["key"])
        topic.was_missing |= is_missing
        if is_missing and key_type in _DESCRIBED_BY and self._repeats(exchange, payload, topic):
            return True
        if not keys:
            return False
        if topic.was_missing and topic.bound is None:
            topic.new_until_ms, topic.bound = purgatory.turn.now_ms + NEW_MS, Bound()
            topic.bound.after_head(purgatory.turn.seq, WaitReason.NEW_COORDINATOR, effective=True)
        may_ask = len(purgatory.of_kind(HeldCoordinators)) < ASKING_MAX
        if not may_ask and topic.bound is None:
            return False
        checks = {node_id: _check(key_type, its_keys) if may_ask else None for node_id, its_keys in keys.items()}
        return purgatory.add(HeldCoordinators(self, exchange, payload, topic, checks))

    def _repeats(self, exchange: Exchange, payload: bytes, topic: _InternalTopic) -> bool:
        purgatory = self.requests.purgatory
        if topic.repeats_until_ms is None:
            topic.repeats_until_ms = purgatory.turn.now_ms + NEW_MS
        end_ms = exchange.arrived_ms + min(REPEAT_MS_MAX, purgatory.settings.wait_timeout_ms)
        if exchange.stalled or purgatory.turn.now_ms + REPEAT_AFTER_MS > min(end_ms, topic.repeats_until_ms):
            return False
        return purgatory.add(MissingCoordinator(purgatory, exchange, payload), NOTHING)


class MissingCoordinator(HeldResponse):
    """A response that names no coordinator. It is dropped after a pause, and its request is sent again."""

    def __init__(self, purgatory: Purgatory, exchange: Exchange, payload: bytes) -> None:
        super().__init__(purgatory, WaitReason.NEW_COORDINATOR, exchange, payload)
        self.deadline_ms = self.since_ms + REPEAT_AFTER_MS

    def try_complete(self, woken_by: View) -> None:
        """Nothing but time ends it."""

    def on_expiration(self) -> None:
        """Sends the request again, or lets the response leave if that may not be."""
        exchange, turn = self.exchange, self._purgatory.turn
        upstream = exchange.connection.upstream
        if upstream is None or not exchange.connection.forward_again(exchange, turn.now_ms):
            super().on_expiration()
            return
        # Only the last response of a request is counted.
        self._purgatory.remove(self)
        exchange.held_or_upstream_ms += turn.now_ms - self.since_ms
        turn.add(Send(exchange, upstream))


class HeldCoordinators(HeldResponse):
    """A response that waits for the coordinators that it names."""

    def __init__(
        self,
        waits: CoordinatorWaits,
        exchange: Exchange,
        payload: bytes,
        topic: _InternalTopic,
        checks: Mapping[NodeId, Check],
    ) -> None:
        super().__init__(waits.requests.purgatory, WaitReason.NEW_COORDINATOR, exchange, payload)
        self._given_up = waits.given_up
        self._topic = topic
        brokers = self._purgatory.cluster.view.brokers
        self._asking = {
            node_id: BrokerVerifier(waits.requests, self, brokers[node_id], [check], exchange.connection)
            for node_id, check in checks.items()
            if node_id in brokers
        }

    def try_complete(self, woken_by: View) -> None:
        """Releases the response once each coordinator is ready, or cannot be waited for."""
        view, bound, retry_ms = self._purgatory.cluster.view, self._topic.bound, NEVER_MS
        if bound is not None:
            bound.resolve(view)
        silent: list[Broker] = []
        for node_id, check in list(self._asking.items()):
            broker = view.brokers.get(node_id)
            if broker is None or not broker.responds or self._given_up.includes(node_id):
                del self._asking[node_id]
                continue
            retry_ms = min(retry_ms, check.ask())
            self._topic.was_missing |= check.was_late
            has_position = node_id not in self._purgatory.cluster.without_position
            if check.result is CheckResult.UNKNOWN and has_position and bound and not bound.is_met_by(broker):
                silent.append(broker)
            elif check.result is not None:
                del self._asking[node_id]
        if self._asking:
            self._purgatory.watch(self, awaited_at(bound, silent) if bound and silent else NOTHING, retry_ms)
            return
        if not self._topic.was_missing:
            self._topic.new_until_ms = self._purgatory.turn.now_ms
        self._purgatory.complete(self, Outcome.PROVEN)

    def on_reset(self) -> None:
        """It no longer waits for an offset."""
        self._topic = _InternalTopic()

    def go_on(self, outcome: Outcome) -> None:
        """A coordinator that has said that it is none is left out, so that the client asks again as it did before."""
        payload, request = self.payload, self.exchange.request
        if denying := {node_id for node_id, check in self._asking.items() if check.was_late}:
            start = response_body_offset(payload, request.api_key, request.api_version)
            payload = finish(replace_coordinators(payload, request.api_version, start, partial(_without, denying)))
        # The checks refer back to this wait.
        self._asking.clear()
        self._purgatory.respond(self.exchange, payload)


def _without(node_ids: set[NodeId], coordinators: list[dict[str, Any]]) -> list[dict[str, Any]]:
    none = {"error_code": ErrorCode.COORDINATOR_NOT_AVAILABLE, "node_id": -1, "host": "", "port": -1}
    return [each | none if each["node_id"] in node_ids else each for each in coordinators]


def _check(key_type: int, keys: list[str]) -> Check:
    if key_type not in _DESCRIBED_BY:
        return None
    api_key, keys_field, results_field = _DESCRIBED_BY[key_type]

    def judge(response: Mapping[str, Any]) -> CheckResult:
        codes = {result["error_code"] for result in response[results_field]}
        return (
            CheckResult.REFUSED if codes & _REFUSED else CheckResult.NOT_YET if codes & _NOT_YET else CheckResult.SHOWN
        )

    return Describe(api_key, {keys_field: keys}, judge)
