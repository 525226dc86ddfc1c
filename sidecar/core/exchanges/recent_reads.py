"""Stores the latest metadata reads for the `/recent` admin report. Each record says which offset the read required,
which offsets the brokers had, and where the read was sent.

Only the values behind a decision are stored. `sidecar.core.exchanges.recent_words` turns them into sentences on
request. Nearly every read takes the fast path, so such reads are stored as cheap tuples, and fewer of them are kept.
"""

from collections import deque
from collections.abc import Container, Mapping
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, NodeId, Offset
from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.sessions.bounds import AcknowledgedWrite, Bound, WaitReason, offset_of_promises

DECIDED_MAX: Final = 100
"""The number of records that are kept for reads that did not take the fast path, such as held reads."""
DIRECT_MAX: Final = 20
"""The number of records that are kept for reads that took the fast path."""


class Pin(Enum):
    """The reasons why the sidecar cannot reroute a read. Such a read must go to the broker that the client has
    connected to.
    """

    DATA = "it asks for that broker's own data"
    LOGIN = "the sidecar cannot log in as the client"
    REJECTED = "other brokers had closed the connection instead of answering it"
    EARLIER_WAIT = "another broker had not responded in time, or might have lacked recent metadata writes"


@dataclass(slots=True, kw_only=True)
class RecentRead:
    """The record of one routing decision for a metadata read. A read that is sent again gets another record.

    Attributes:
        decided_ms: the time at which the read was sent, or failed.
        waited_ms: how long the read had waited until then.
        held_why: what the read was held for, or None if it was not held.
        offset: the metadata offset that the read required, or -1 if it required none or the offset was not known
            yet.
        why: the reason why the read required that offset.
        write: the acknowledged write that ``why`` refers to, if any.
        brokers: the known state of all brokers at ``decided_ms``. A read on the fast path has only the broker that
            answered.
        decision: forward (to the client's broker), route (to another broker), unproven (to a broker that may be
            behind), error or close.
        node_id: the broker to which the read was sent, or None if the read was not sent.
        answered_ms: the time at which the broker responded, or None if it has not responded.
        own_node_id: the client's broker, or None for a read on the fast path.
        pin: the reason why no other broker was allowed to answer, or None if other brokers were allowed.
        caught_up: another broker that had the metadata which the client's broker lacked. This is set only for a
            read that failed or is unproven.
        lacks_head: the read was still waiting for the head of the metadata log.
        refused_token: the offset in the client's own ConsistencyState, if that state is invalid. It is -1 if the
            state belongs to another cluster.
    """

    api_key: int
    api_version: int
    client_id: str
    decided_ms: float
    waited_ms: float
    held_why: WaitReason | None
    offset: Offset
    why: WaitReason | None
    write: AcknowledgedWrite | None
    brokers: Mapping[NodeId, Broker]
    decision: str
    node_id: NodeId | None
    answered_ms: float | None = None
    own_node_id: NodeId | None = None
    pin: Pin | None = None
    caught_up: NodeId | None = None
    lacks_head: bool = False
    refused_token: Offset | None = None


def recent_read(
    exchange: Exchange,
    bound: Bound,
    brokers: Mapping[NodeId, Broker],
    now_ms: float,
    decision: str,
    channel: Channel | None,
    held_why: WaitReason | None,
) -> RecentRead:
    """Builds the record of a read that was sent on ``channel``. For a read that has failed, ``channel`` is None."""
    if channel is not None and (chosen := brokers.get(channel.node_id)) and chosen.visible < channel.position:
        # The offset that the broker has reported on this connection is newer than the probed offset.
        brokers = {**brokers, channel.node_id: replace(chosen, visible=channel.position)}
    request, is_promised = exchange.request, bound.head_promised
    why = bound.report.head_why if is_promised else bound.report.why
    offset = UNKNOWN_OFFSET if is_promised else bound.image_offset
    own_node_id = exchange.connection.node_id
    node_id = None if channel is None else channel.node_id
    is_proven = decision in ("forward", "route")
    return RecentRead(
        api_key=request.api_key,
        api_version=request.api_version,
        client_id=request.client_id,
        decided_ms=now_ms,
        waited_ms=now_ms - exchange.eligible_ms,
        held_why=held_why,
        offset=offset,
        why=why if is_promised or offset != UNKNOWN_OFFSET else None,
        write=bound.report.write if why is WaitReason.OWN_WRITE else None,
        brokers=brokers,
        decision=decision,
        node_id=node_id,
        own_node_id=own_node_id,
        pin=_pin_of(exchange),
        caught_up=None if is_proven else _untried_caught_up_broker(bound, brokers, (own_node_id, node_id)),
        lacks_head=bool(is_promised),
        refused_token=bound.client_token if bound.unreachable else None,
    )


def _pin_of(exchange: Exchange) -> Pin | None:
    if exchange.request.pinned:
        return Pin.DATA
    if exchange.needs_upstream:
        return Pin.REJECTED
    if exchange.connection.identity is None:
        return Pin.LOGIN
    return Pin.EARLIER_WAIT if exchange.pinned else None


def _untried_caught_up_broker(
    bound: Bound, brokers: Mapping[NodeId, Broker], tried: Container[NodeId | None]
) -> NodeId | None:
    """Returns a broker that is not in ``tried``, and has reached the metadata offsets that a read requires (``bound``).

    Returns None if no broker has reached the offsets, or if a broker in ``tried`` has reached them too.
    """
    caught_up = []
    for broker in brokers.values():
        promised = offset_of_promises(bound.promises, broker, covered=True)
        if broker.up and promised is not None and broker.visible >= max(bound.image_offset, promised):
            if broker.node_id in tried:
                return None
            caught_up.append(broker.node_id)
    return min(caught_up, default=None)


_FastPathRead = tuple[float, float, int, int, str, Offset, WaitReason, AcknowledgedWrite | None, Broker, str]
"""The record of a read on the fast path.

The fields are the times of sending and of the response, the API key and version, the client id, the offset that the
session required with its reason and its write, the broker, and the decision.
"""


class RecentReads:
    """The records of the latest metadata reads."""

    def __init__(self) -> None:
        self._decided: deque[RecentRead] = deque(maxlen=DECIDED_MAX)
        self._direct: deque[_FastPathRead] = deque(maxlen=DIRECT_MAX)

    def decided(
        self,
        exchange: Exchange,
        bound: Bound,
        brokers: Mapping[NodeId, Broker],
        now_ms: float,
        decision: str,
        channel: Channel | None,
        held_why: WaitReason | None,
    ) -> None:
        """Adds the record of a read that was sent on ``channel``. For a read that has failed, ``channel`` is None."""
        exchange.recent = recent_read(exchange, bound, brokers, now_ms, decision, channel, held_why)
        self._decided.append(exchange.recent)

    def answered(self, exchange: Exchange, session: Bound, broker: Broker, now_ms: float) -> None:
        """Records that a broker has answered a read.

        A read on the fast path has no record yet, and gets its record now.

        Args:
            session: the `Bound` of the read's session, which may have risen since the read was sent.
            broker: the broker that responded.
        """
        if exchange.recent is not None:
            exchange.recent.answered_ms = now_ms
            return
        request = exchange.request
        # Store single fields, because a reference to the request would keep its payload in memory.
        self._direct.append(
            (
                exchange.sent_ms,
                now_ms,
                request.api_key,
                request.api_version,
                request.client_id,
                session.visible,
                session.report.why,
                session.report.write,
                broker,
                "forward" if exchange.channel is exchange.connection.upstream else "route",
            )
        )

    def latest(self) -> list[RecentRead]:
        """Returns all stored records, newest first."""
        direct = [
            RecentRead(
                api_key=api_key,
                api_version=api_version,
                client_id=client_id,
                decided_ms=sent_ms,
                waited_ms=0.0,
                held_why=None,
                offset=offset,
                why=None if offset == UNKNOWN_OFFSET else why,
                write=write if why is WaitReason.OWN_WRITE else None,
                brokers={broker.node_id: broker},
                decision=kind,
                node_id=broker.node_id,
                answered_ms=answered_ms,
            )
            for sent_ms, answered_ms, api_key, api_version, client_id, offset, why, write, broker, kind in self._direct
        ]
        return sorted((*self._decided, *direct), key=lambda read: -read.decided_ms)
