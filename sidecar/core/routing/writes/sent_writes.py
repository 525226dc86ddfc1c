"""Remembers the latest writes that the sidecar has forwarded, and what the brokers had when each write was sent.

A check confirms a write only if no older object can pass it. `cluster.checks.older_objects` has the rule, and this
module collects the facts for the rule.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from tidegate.codec import CodecError
from tidegate.sidecar.core.cluster.checks.older_objects import OtherWrite, Records, Rule, rules_out_older
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names
from tidegate.sidecar.core.messages.named import CHANGES_PARTITIONS
from tidegate.sidecar.core.messages.requests import request_body
from tidegate.sidecar.core.routing.writes.absence import AbsenceLookup
from tidegate.sidecar.core.routing.writes.broker_checks import IN_FLIGHT_MAX, CheckReader, CheckRequests

WRITES_MAX: Final = 64
"""How many writes are remembered. The records of a forgotten write count as spare."""
LOOKUPS_MAX: Final = 16
"""The largest number of writes for which the brokers are asked at the same time."""
_CHECKED_REQUEST_BYTES_MAX: Final = 8192
"""The size of the largest write request for which checks are sent.

Checking a larger write would take as long as waiting for the next record of the metadata log.
"""


def _rule_of_api(api_key: int) -> Rule | None:
    return WRITES[api_key].rule if api_key in WRITES else None


def rule_of(request: Request) -> Rule | None:
    """Returns the `Rule` of a write that checks can confirm, or None if only offsets can confirm the write."""
    is_small = len(request.payload) <= _CHECKED_REQUEST_BYTES_MAX and not request.is_streamed
    return _rule_of_api(request.api_key) if is_small else None


class SentWrite:
    """What is known about one write that creates or deletes topics, partitions, ACLs or SCRAM credentials.

    Attributes:
        after: all records of the write lie above this offset.
        received: the sequence number of the event in which the response arrived; `NEVER` until then.
        writer: the client's connection, until the response arrives.
        records: the write's records. It is empty until the write has been decoded.
    """

    def __init__(self, exchange: Exchange, rule: Rule, after: Offset, now_ms: float) -> None:
        request = exchange.request
        self.rule = rule
        self.after = after
        self.sent_ms = now_ms
        self.received = NEVER
        self.records: Records = {}
        self.lookup: AbsenceLookup | None = None
        self.writer: ClientConnection | None = exchange.connection
        names = EVERYTHING if rule_of(request) is None else request.names
        self.changed_topics = names if request.api_key in CHANGES_PARTITIONS else Names()

    def forget_lookup(self) -> None:
        """Stops asking the brokers, and discards their answers."""
        if self.lookup is not None:
            self.lookup.end()
            self.lookup = None

    def certain_records(self) -> OtherWrite | None:
        """Returns the records that the write has certainly added, or None if it may have added none."""
        if not self.rule.only_if_absent:
            return OtherWrite(self.after, self.records)
        absent_from = None if self.lookup is None else self.lookup.latest
        # If another client has created the object first, its record lies above the offset at which it was absent.
        return None if absent_from is None else OtherWrite(min(self.after, absent_from), self.records)


class SentWrites:
    """The latest `WRITES_MAX` writes that have a `Rule`."""

    def __init__(self, requests: CheckRequests) -> None:
        self._requests = requests
        self._purgatory = requests.purgatory
        self._writes: dict[Seq, SentWrite] = {}

    def sent(self, exchange: Exchange) -> None:
        """Records that a write is being sent to its broker."""
        rule = _rule_of_api(exchange.request.api_key)
        if rule is None or exchange.request.validate_only:
            return
        cluster = self._purgatory.cluster
        after = max(cluster.highest_position, UNKNOWN_OFFSET if cluster.view.head is None else cluster.view.head.offset)
        self._writes[exchange.arrived] = SentWrite(exchange, rule, after, self._purgatory.turn.now_ms)
        if len(self._writes) > WRITES_MAX:
            self._writes.pop(next(iter(self._writes))).forget_lookup()

    def look_at_brokers(self, exchange: Exchange, brokers: Sequence[Broker]) -> None:
        """Probes the brokers, and asks them whether they lack the objects of a write that has just been sent.

        The less time lies between these requests and the write, the fewer spare records there are.
        """
        purgatory = self._purgatory
        rule = rule_of(exchange.request)
        write = self._writes.get(exchange.arrived)
        if write is None or rule is None or rule.to_replace is None:
            return
        node_ids = [broker.node_id for broker in brokers if broker.responds]
        for node_id in node_ids:
            purgatory.cluster.position_probes.measure(node_id, 0)
        purgatory.turn.wake_by(purgatory.turn.now_ms)
        if rule.lookups is None or len(purgatory.of_kind(AbsenceLookup)) >= LOOKUPS_MAX:
            return
        with suppress(CodecError):
            if 0 < len(lookups := rule.lookups(request_body(exchange.request))) <= IN_FLIGHT_MAX:
                write.lookup = AbsenceLookup(
                    self._requests, exchange.connection, lookups, node_ids, looks_at_image=rule.looks_at_image
                )
                purgatory.add(write.lookup)

    def answered(self, exchange: Exchange) -> SentWrite | None:
        """Records that the response to a write has arrived. Returns the write, unless it has been forgotten."""
        if (write := self._writes.get(exchange.arrived)) is not None:
            write.received = self._purgatory.turn.seq
            write.writer = None
            if write.lookup is not None:
                write.lookup.end()
        return write

    def reset(self) -> None:
        """Forgets all writes, because their offsets belong to a metadata log that was replaced."""
        while self._writes:
            self._writes.popitem()[1].forget_lookup()

    def has_unanswered(self, topics: Names) -> bool:
        """Returns whether a write that creates, extends or deletes one of these topics has not got its response.

        If the writer has disconnected, no response will come. Its write then counts for ``wait_timeout_ms``.
        """
        since_ms = self._purgatory.turn.now_ms - self._purgatory.settings.wait_timeout_ms
        return any(
            write.writer is not None
            and (not write.writer.closed or write.sent_ms > since_ms)
            and write.changed_topics.overlaps(topics)
            for write in self._writes.values()
        )

    def without_older_object(
        self, brokers: Sequence[Broker], reader: CheckReader, own: SentWrite | None, first: Head
    ) -> list[Broker]:
        """Returns those of ``brokers`` at which only the written objects can pass the checks of a write.

        Args:
            first: the first log head that includes the write. The latest head is tried too. It has more records, but
                also includes more of the sidecar's other writes with certainty.
        """
        rule, records = WRITES[reader.api_key].rule, reader.records
        assert rule is not None, "checks confirm only a write that has a rule"
        latest = self._purgatory.cluster.view.head or first
        heads = [first, latest] if latest.is_confirmed and latest.probe_sent > first.probe_sent else [first]
        others = {head.offset: list(self._included_in(head, own)) for head in heads}
        verdicts: dict[tuple[Offset, Offset | None], bool] = {}

        def has_none(broker: Broker) -> bool:
            absent_from = None if own is None or own.lookup is None else own.lookup.absent_from(broker)
            # Most brokers of a large cluster have the same offsets.
            if (key := (broker.effective, absent_from)) not in verdicts:
                verdicts[key] = any(
                    rules_out_older(rule, records, writes, head=head, applied=broker.effective, absent_from=absent_from)
                    for head, writes in others.items()
                )
            return verdicts[key]

        return list(filter(has_none, brokers))

    def _included_in(self, head: Head, own: SentWrite | None) -> Iterator[OtherWrite]:
        # A tentative head may lack a write that went through another broker.
        for write in self._writes.values() if head.is_confirmed else ():
            is_included = write is not own and NEVER < write.received < head.probe_sent
            if is_included and (other := write.certain_records()) is not None:
                yield other
