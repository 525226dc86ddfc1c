"""A use waits for the pending writes that name it, and for no others.

A *use* is a request that a broker judges by its topics, ACLs or credentials: a login, offsets, a commit, joining a
group, a produce, a fetch. It waits until its own broker acts upon those writes, and is then forwarded. If that cannot
be proven in time, it is forwarded all the same. Two kinds of requests do not wait:

    what a running client has named before    unless the topic was made anew or extended: it goes on as it was
    produce and fetch on a connection that    the relay forwards them without the core. Their client's first Metadata
    had them before the write                 for the topic waits instead, for all brokers with such connections

Uses also tell a test suite from a bulk job (`write_series`). For that, a few produce and fetch requests are looked at
while a series is under way. Otherwise the relay passes on all requests of a kind after the first.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import replace
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NEVER, NodeId, Seq
from tidegate.sidecar.core.cluster.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.actions import Outcome, ResumeClient, WatchUses
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.exchanges.names import Name, Names, Resource, Use, any_of
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.named import ELEMENTS_MAX
from tidegate.sidecar.core.routing.purgatory import Awaited, DelayedOperation, Probes, Progress, Purgatory
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites
from tidegate.sidecar.core.routing.writes.write_series import WriteSeries
from tidegate.sidecar.core.sessions.apis import DATA, LOGINS, RECORDS, is_use
from tidegate.sidecar.core.sessions.bounds import WaitReason

SAMPLE_MS: Final = 1000
SAMPLES_MAX: Final = 512
SAMPLES_PER_CONNECTION: Final = 16
"""During a series, so many produce and fetch requests are looked at in `SAMPLE_MS`: a few percent of a core at most."""
TOPICS_MAX: Final = 100_000
"""How many pairs of client id and topic are remembered. One that is forgotten counts as new, which is safe."""


class Uses:
    """Decides which uses wait.

    Args:
        connections: those of all clients.
    """

    def __init__(
        self,
        purgatory: Purgatory,
        pending: PendingWrites,
        series: WriteSeries,
        known: KnownTopics,
        connections: Collection[ClientConnection],
    ) -> None:
        self.pending = pending
        self._purgatory = purgatory
        self.series = series
        self._known = known
        self._connections = connections
        self._asked_since: dict[int, Seq] = {}
        self._samples: Counter[int] = Counter()
        self._samples_left = 0
        self._sampled_ms = float("-inf")
        self._relay_may_skip = True
        self._watching_since = NEVER

    def by_name(self, names: Names) -> Names:
        """Returns the same with the names of topics in place of their ids. One that is not known may be any."""
        ids = {name for name in names.exact if name[0] is Resource.TOPIC_ID}
        if not ids:
            return names
        topics = {self._known.name_of(bytes.fromhex(topic_id)) for _, topic_id in ids}
        found = Names(names.exact - ids | {(Resource.TOPIC, topic) for topic in topics if topic}, names.prefixes)
        return found | any_of(Resource.TOPIC) if None in topics else found

    # Which requests are looked at

    def written(self) -> None:
        """The response to a write has left: has the relay show the next requests, if they matter."""
        turn = self._purgatory.turn
        is_sampled = self.series.is_under_way and turn.now_ms >= self._sampled_ms + SAMPLE_MS
        if is_sampled:
            self._sampled_ms, self._samples_left = turn.now_ms, SAMPLES_MAX
            self._samples.clear()
        if is_sampled or (self._relay_may_skip and self._is_watching):
            self._watching_since = turn.seq if self._relay_may_skip else self._watching_since
            self._relay_may_skip = False
            turn.add(WatchUses())

    @property
    def _is_watching(self) -> bool:
        return self.pending.is_waiting or self.series.is_under_way

    def watches(self, connection: ClientConnection, api_key: int) -> bool:
        """Returns whether the next request of this API has to be passed to `look_at`."""
        if not self._is_watching:
            self._relay_may_skip = True
            # Later commits of the same topics must not count as first ones.
            return api_key == ApiKey.OFFSET_COMMIT and not connection.has_committed
        if api_key in LOGINS:
            # A client that logs in again cannot tell beforehand when it will, and may be running on other connections.
            return connection.awaits_login
        if api_key not in RECORDS:
            return is_use(api_key)
        has_samples = self._samples_left > 0 and self._samples[connection.connection_id] < SAMPLES_PER_CONNECTION
        return self.may_delay_records(connection) or (has_samples and self.series.is_under_way)

    def may_delay_records(self, connection: ClientConnection) -> bool:
        """Returns whether a write is pending that is older than the first produce or fetch of a connection."""
        return self.pending.began_before(connection.records_since or self._purgatory.turn.seq)

    def look_at(self, connection: ClientConnection, api_key: int, names: Names) -> Use | None:
        """Takes a request that it `watches`; returns its use if that has to wait (`UseRequested`)."""
        now, names, has_records = self._purgatory.turn.seq, self.by_name(names), api_key in RECORDS
        if has_records:
            # Until then, all its requests have to be read.
            self.pending.end_soon(connection.records_since)
        if has_records and self._samples_left:
            self._samples_left -= 1
            self._samples[connection.connection_id] += 1
        # A consumer without a subscription sends nothing but commits to its coordinator.
        is_running = connection.is_running or api_key in DATA or api_key == ApiKey.OFFSET_COMMIT
        if is_running and len(connection.named_since) > 2 * ELEMENTS_MAX:
            connection.named_since.clear()
        named = connection.named_since if is_running else {}
        use = Use(
            since={name: named.setdefault(hash(name), now) for name in names.exact},
            unnamed=frozenset(kind for kind, _ in names.prefixes if has_records or not connection.is_running),
            before=(connection.records_since or now) if has_records else now,
            follows_partitions=True,
        )
        known = replace(use, since=self._with_earlier_topics(connection, use.since))
        self.series.used(known)
        if api_key == ApiKey.OFFSET_COMMIT:
            use = known
        broker = self._purgatory.cluster.view.brokers.get(connection.node_id)
        return use if broker is not None and self.pending.awaited_by(use, [broker]) else None

    def _with_earlier_topics(self, connection: ClientConnection, since: Mapping[Name, Seq]) -> Mapping[Name, Seq]:
        """What a running client used before requests were looked at shows only in its Metadata requests."""
        if connection.client_id is None:
            return since
        asked = {name: self._asked_since.get(hash((connection.client_id, name)), seq) for name, seq in since.items()}
        return {
            name: min(seq, asked[name]) if asked[name] < self._watching_since else seq for name, seq in since.items()
        }

    def hold(self, connection: ClientConnection, api_key: int, use: Use) -> None:
        """Holds a use, and all later requests of its connection, until `ResumeClient`."""
        held = HeldUse(self._purgatory, connection, api_key, AwaitedWrites(self.pending, use, [connection.node_id]))
        if not self._purgatory.add(held):
            self._purgatory.complete(held, Outcome.GIVEN_UP)

    # Metadata requests

    def look_at_metadata(self, connection: ClientConnection, request: Request) -> tuple[Use | None, bool]:
        """Takes a Metadata request that names its topics. Clients are told apart by their client id.

        Returns:
            Its use if a pending write delays that; and whether it only refreshes what a running client knows.
        """
        now, asked, since = self._purgatory.turn.seq, self._asked_since, dict[Name, Seq]()
        if len(asked) > TOPICS_MAX:
            asked.clear()
        knows_topics = self._purgatory.settings.write_barrier.awaits_effect
        names = self.by_name(request.names)
        is_refresh = connection.is_running and not names.prefixes
        for topic in names.exact:
            key = hash((request.client_id, topic))
            is_known = key in asked and (topic[1] in self._known or not knows_topics)
            # The producers of a topic that was only extended go on with it, so their refresh must not wait.
            is_refresh &= is_known and not self.series.is_created_and_unused(topic)
            # Whoever has asked for a topic that nobody has used yet was an admin client, perhaps with the same id.
            since[topic] = asked[key] = asked[key] if is_known and not self.series.is_unused(topic) else now
        use = Use(since=since, before=now)
        if connection.is_running:
            # On another connection, it may be an admin client that reads back what it has written.
            self.series.used(use)
        if self.pending.is_waiting and self.pending.awaited_by(use, self.pending.given_up.still_awaited):
            return use, False
        return None, is_refresh

    def awaited_by_metadata(self, exchange: Exchange) -> "AwaitedWrites | None":
        """Returns the writes that a Metadata response has to wait for, because a produce or fetch would not."""
        use, new = exchange.use, exchange.new_topics
        if not self.pending.is_waiting:
            return None
        if use is None and new is not None and exchange.request.names.prefixes and len(new.topics) <= ELEMENTS_MAX:
            topics = [(Resource.TOPIC, topic) for topic in new.topics]
            use = Use(since=dict.fromkeys(topics, exchange.arrived), before=exchange.arrived)
        if use is None:
            return None
        node_ids = {each.node_id for each in self._connections if each.records_since != NEVER}
        awaited = AwaitedWrites(self.pending, use, node_ids)
        return awaited if awaited.writes else None


class AwaitedWrites:
    """The pending writes that delay one use, and the brokers that have to act upon them.

    Attributes:
        writes: those that are left, the oldest first.
        is_proven: no broker was left out because it cannot be waited for.
    """

    def __init__(self, pending: PendingWrites, use: Use, node_ids: Iterable[NodeId]) -> None:
        self.pending = pending
        self.is_proven = True
        self._node_ids = frozenset(node_ids)
        self.writes = pending.awaited_by(use, self.brokers)

    @property
    def brokers(self) -> list[Broker]:
        """Those of its brokers that are still in the cluster."""
        return [broker for broker in map(self.pending.cluster.view.brokers.get, self._node_ids) if broker is not None]

    def next(self) -> Awaited | None:
        """Has brokers asked for one write, and returns what to wait for; None if nothing is left."""
        brokers, given_up = self.brokers, self.pending.given_up
        self.is_proven &= len(brokers) == len(self._node_ids)
        while self.writes:
            # The latest comes first: by the time that it is proven, the positions have proven most others.
            write = self.writes[-1]
            behind = [broker for broker in brokers if not write.is_at(broker)]
            node_ids = frozenset(b.node_id for b in behind if b.responds and b.node_id not in given_up)
            if node_ids and self.pending.is_possible:
                write.find_out(node_ids)
                return Awaited(Probes(brokers=node_ids), key=write)
            self.is_proven &= not behind
            self.writes.pop()
        return None

    def progress(self) -> Progress:
        """Returns the offset that the brokers have to act upon."""
        if not self.writes:
            return Progress()
        bound = self.writes[-1].bound
        return Progress(bound.offset, all(map(bound.is_shown_by, self.brokers)))


class HeldUse(DelayedOperation):
    """A use that waits for the client's own broker. Its bytes stay with the relay, so its exchange only names it."""

    exchange: Exchange

    def __init__(self, purgatory: Purgatory, connection: ClientConnection, api_key: int, awaited: AwaitedWrites):
        turn, settings = purgatory.turn, purgatory.settings
        exchange = Exchange(connection, plain_request(api_key, 0), 0, turn.seq, turn.now_ms)
        # Nothing is read behind it, so a produce or fetch may wait unseen.
        is_established = all(NEVER < connection.records_since <= each.acknowledged for each in awaited.writes)
        limit_ms = settings.timeout_ms_of(delays_records=is_established)
        self._delays_records = limit_ms < settings.wait_timeout_ms
        super().__init__(turn.now_ms, turn.now_ms + limit_ms, WaitReason.FIRST_USE, exchange)
        self._purgatory = purgatory
        self._awaited = awaited

    def try_complete(self, woken_by: View) -> None:
        """Lets the request go on once its broker acts upon the writes, or cannot be waited for."""
        if (awaited := self._awaited.next()) is not None:
            self._purgatory.watch(self, awaited)
        else:
            self._purgatory.complete(self, Outcome.PROVEN if self._awaited.is_proven else Outcome.GIVEN_UP)

    def on_expiration(self) -> None:
        """Lets the request go on, and gives up its broker if that has lagged for the whole timeout."""
        awaited = self._awaited
        self._purgatory.complete(self, Outcome.STALLED if self._delays_records else Outcome.GIVEN_UP)
        if awaited.writes and not self._delays_records:
            awaited.pending.given_up.add_lagging(awaited.brokers, awaited.writes[-1].bound)

    def on_complete(self, outcome: Outcome) -> None:
        """Lets the request go on, if its client is still there."""
        if outcome is not Outcome.CLIENT_LEFT:
            self._purgatory.turn.add(ResumeClient(self.exchange.connection))

    def on_reset(self) -> None:
        """Its writes require the head of the new log."""
        for write in self._awaited.writes:
            write.on_reset()

    def progress(self) -> Progress:
        """Returns the offset that its broker has to act upon."""
        return self._awaited.progress()
