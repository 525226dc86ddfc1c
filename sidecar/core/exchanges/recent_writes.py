"""Stores the latest metadata writes for the `/recent` admin report. Each record says how long the sidecar held the
response back, and which brokers it waited for.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.exchanges.exchange import Exchange

WRITES_MAX: Final = 20
NAMED_MAX: Final = 5
"""The maximum number of brokers in `RecentWrite.waited_for`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RecentWrite:
    """The record of a finished metadata write. A write is finished once the sidecar has passed its response on to the
    client, or has discarded the response.

    Attributes:
        arrived: the sequence number of the event with which the request arrived. It identifies the write.
        decided_ms: the time at which the response was released or discarded.
        waited_ms: how long the response was held.
        outcome: how the hold ended, as in `actions.Released`, or None if the response was not held.
        changed_nothing: Kafka has refused the write, or has only validated it.
        is_client_limit: the hold ended early so that the client's other calls would not fail.
        offset: the metadata offset that the brokers had to reach, or None if it is not known.
        waited_for: the last brokers that the write waited for.
        brokers: the known state of all brokers at ``decided_ms``.
        node_id: the broker that responded.
    """

    api_key: int
    api_version: int
    client_id: str
    arrived: Seq
    decided_ms: float
    waited_ms: float
    outcome: str | None
    changed_nothing: bool = False
    is_client_limit: bool = False
    offset: Offset | None
    waited_for: tuple[NodeId, ...]
    brokers: Mapping[NodeId, Broker]
    node_id: NodeId


class RecentWrites:
    """The records of the latest `WRITES_MAX` metadata writes.

    Attributes:
        kept: the records, oldest first.
        unchanged: how many writes since the start have changed nothing (see `RecentWrite.changed_nothing`).
    """

    def __init__(self) -> None:
        self.kept: deque[RecentWrite] = deque(maxlen=WRITES_MAX)
        self.unchanged = 0

    def find(self, exchange: Exchange) -> RecentWrite | None:
        """Returns the record for ``exchange``, or None if the exchange is not a write or its record has been
        evicted.
        """
        return next((write for write in reversed(self.kept) if write.arrived == exchange.arrived), None)

    def add(
        self,
        exchange: Exchange,
        brokers: Mapping[NodeId, Broker],
        now_ms: float,
        *,
        waited_ms: float = 0.0,
        outcome: str | None = None,
        changed_nothing: bool = False,
        is_client_limit: bool = False,
        offset: Offset | None = None,
        waited_for: tuple[NodeId, ...] = (),
    ) -> None:
        """Adds the record of a write."""
        self.unchanged += changed_nothing
        self.kept.append(
            RecentWrite(
                api_key=exchange.request.api_key,
                api_version=exchange.request.api_version,
                client_id=exchange.request.client_id,
                arrived=exchange.arrived,
                decided_ms=now_ms,
                waited_ms=waited_ms,
                outcome=outcome,
                changed_nothing=changed_nothing,
                is_client_limit=is_client_limit,
                offset=offset,
                waited_for=waited_for,
                brokers=brokers,
                node_id=exchange.connection.node_id,
            )
        )
