"""Bugs that delay producers, consumers and readers because of metadata, registered with those of `bugs`."""

import pytest

from tests.simulation.bugs import bug
from tests.simulation.scenario import Kind
from tidegate.sidecar.core.cluster import head as heads
from tidegate.sidecar.core.cluster.leadership import Leadership
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.exchanges import head_of_line
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.reads.fallback import Fallback
from tidegate.sidecar.core.routing.reads.stalls import Stalls
from tidegate.sidecar.core.routing.reads.timeouts import Timeouts


@bug("own", "produce and fetch wait as long as a read is held", Kind.LAG, "produce_and_fetch_wait_briefly")
def _stalls(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Stalls, "begin", lambda self, connection, now_ms: None)


@bug(
    "own",
    "a read that timed out closes a connection with Produce requests in flight",
    Kind.LAG,
    "no_produce_response_is_lost_for_a_read",
    first_seed=16113,
)
def _closes(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Fallback, "has_produce_or_fetch_in_flight", lambda self, exchange: False)


@bug("own", "a write follows a read that its broker may refuse", Kind.CALM, "sends_keep_the_order")
def _overtaken(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Exchange, "may_be_resent", property(lambda self: self.request.topics_end > 0))


@bug(
    "own",
    "the head is kept when the cluster is formatted again",
    Kind.MEMBERSHIP,
    "every_session_can_read",
    first_seed=638,
)
def _ended(patch: pytest.MonkeyPatch) -> None:
    def evaluate_alone(self, known, response, *, sent, **_):
        self.as_of = sent
        return heads.evaluate(known, response)

    patch.setattr(Leadership, "evaluate", evaluate_alone)


@bug(
    "own",
    "without a head, a vanished broker keeps its position in the former log",
    Kind.DEGRADED,
    "the_head_is_correct",
)
def _former_position(patch: pytest.MonkeyPatch) -> None:
    replace_log = Cluster._replace_log

    def keep_positions(self, head):
        brokers = self.view.brokers
        for node_id in replace_log(self, head):
            self._put(brokers[node_id])
        return []

    patch.setattr(Cluster, "_replace_log", keep_positions)


@bug("own", "each read ahead of a response gets the full stall limit", Kind.LAG, "produce_and_fetch_wait_briefly")
def _one_after_the_other(patch: pytest.MonkeyPatch) -> None:
    end_stall = Timeouts._end_stall

    def begin_anew(self: Timeouts, connection: ClientConnection) -> None:
        end_stall(self, connection)
        stalls, now_ms = self._stalls, self._turn.now_ms
        if stalls.is_over(connection, now_ms):
            stalls.end(connection)
            if head_of_line.is_blocked_by_read(connection):
                stalls.begin(connection, now_ms)

    patch.setattr(Timeouts, "_end_stall", begin_anew)


@bug(
    "own",
    "responses behind a held read are lost with their broker",
    Kind.RESTARTS,
    "no_response_is_lost_with_its_broker",
    first_seed=522,
)
def _lost(patch: pytest.MonkeyPatch) -> None:
    has_any = head_of_line.has_delayed_responses
    patch.setattr(head_of_line, "has_delayed_responses", lambda client: not client.end_cause and has_any(client))
