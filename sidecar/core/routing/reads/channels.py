"""Manages the *channels*, which are the sidecar's own connections to brokers. A channel carries a client's metadata
read, usually to another broker than the *client's own broker* (the broker that the client has connected to). All
clients with the same *identity* (Kafka principal) share a pool of channels to each broker.

A broker answers the reads of a connection one after the other, so a large read delays the reads behind it. A pool
therefore has up to `CHANNELS_MAX` channels, which are opened one at a time while all others are busy. The oldest idle
channel is used first, so that the others stay idle and are closed.

A *listing* is a Metadata request for all topics. Listings leave one channel of a pool free for other requests. If
memory is short, the sidecar leaves the response to a listing unread in the socket. A short request behind the listing
would force the sidecar to read it all the same.

A single read can take long in normal operation, so a broker counts as hung only if a channel gets no response at all.
The time for which a response waits for the sidecar is not counted. `sidecar.core.routing.gate` reroutes the reads of a
channel that hangs or closes.
"""

from collections.abc import Collection, Hashable, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final

from tidegate.sidecar.core.cluster.actions import CloseChannel, OpenChannel
from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId, Offset
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.reads.decide import Candidates
from tidegate.sidecar.core.routing.reads.saturation import SLOW_MS, Saturation
from tidegate.sidecar.core.sessions.bounds import GONE, Bound

CHANNELS_MAX: Final = 4
REOPEN_MS: Final = 50
"""The delay before the sidecar retries a channel that could not be opened."""
REOPEN_EXTRA_MS: Final = 30_000
"""The delay before the sidecar retries a channel that could not be opened, while another channel of the same pool is
open. The delay is long, because the broker probably limits the number of connections.
"""
SUSPECT_MS: Final = 250
"""If a broker has reads in flight and sends no response for this long, the sidecar sends it ApiVersions to find out
whether the broker hangs.
"""
RESPONSIVE_MS: Final = 10
"""If a pool of channels has received a response within this time, its reads in flight are probably all small."""
QUEUED_MS: Final = 50
"""If a request is unanswered for this much longer than the broker's round-trip time, the request is assumed to be
waiting in a queue at the broker.
"""
_POSTPONE_MS: Final = 2
"""How long a channel's timeout is postponed, so that the event loop can poll the socket once more."""
_READ_MS: Final = 1.0
"""The estimated duration of a small read. Each read in flight adds this to the result of `Channels.backlog`."""
_LISTING_MS: Final = 1000.0
"""The estimated duration of a large Metadata request for all topics, for `Channels.backlog`. The response may have to
wait for many other large responses.
"""


@dataclass(eq=False, slots=True)
class _InFlight:
    """The reads that are in flight on one channel, and the times that reveal whether the channel hangs.

    Attributes:
        silent_since_ms: the time at which the core got the last response, or else at which the first read was sent.
        owed_since_ms: the start of the channel's timeout. It is infinite while there are `waiting_responses`.
        listings: how many of the reads ask for all topics.
        is_congested: a large response has begun since the channel was last idle.
        waiting_responses: the responses that wait for the sidecar, either unread in the socket until memory is free,
            or in memory until they are processed.
        is_receiving: a large response has begun, and is not complete.
        was_postponed: the timeout has already been postponed once (`Channels.postpone_timeouts`).
    """

    silent_since_ms: float
    owed_since_ms: float
    reads: dict[Exchange, None] = field(default_factory=dict)
    listings: int = 0
    is_congested: bool = False
    waiting_responses: set[Hashable] = field(default_factory=set)
    is_receiving: bool = False
    was_postponed: bool = False

    def restart_timeout(self, now_ms: float) -> None:
        self.owed_since_ms = inf if self.waiting_responses else now_ms
        self.was_postponed = False


class Channels:
    """Opens and closes the channels, and tracks the reads that are in flight on each channel.

    Attributes:
        established: the open channels by broker and identity, the oldest first. No list is empty.
    """

    def __init__(self, cluster: Cluster, turn: Turn) -> None:
        self.established: dict[tuple[NodeId, Identity], list[Channel]] = {}
        self.saturation = Saturation(cluster)
        self._cluster = cluster
        self._turn = turn
        self._not_before_ms: dict[tuple[NodeId, Identity], float] = {}
        self._failed: set[tuple[NodeId, Identity]] = set()
        # The channel that has been silent for longest comes first.
        self._in_flight: dict[Channel, _InFlight] = {}
        # The sum of `_InFlight.listings` over all channels, so that the fast path need not check each channel.
        self._listings = 0

    # Opening and closing

    def open(self, node_id: NodeId, identity: Identity) -> None:
        """Asks the I/O layer to open a channel to this broker for this identity, if `may_open` allows it."""
        if self.may_open(node_id, identity, self._turn.now_ms):
            self._not_before_ms[node_id, identity] = inf
            self._turn.add(OpenChannel(node_id, identity))

    def may_open(self, node_id: NodeId, identity: Identity, now_ms: float) -> bool:
        """Returns whether the sidecar is allowed to open another channel to this broker for this identity.

        The result is False while a channel is being opened, shortly after a failed attempt, and if the pool is full.
        """
        key = node_id, identity
        return self._not_before_ms.get(key, now_ms) <= now_ms and len(self.established.get(key, ())) < CHANNELS_MAX

    def is_opening(self, node_id: NodeId, identity: Identity) -> bool:
        """Returns whether the sidecar is now opening a channel to this broker for this identity. The result is False if
        this is a retry after a failed attempt.
        """
        return self._not_before_ms.get((node_id, identity)) == inf and not self.has_failed(node_id, identity)

    def opened(self, event: ChannelOpened) -> None:
        """Adds a newly opened channel to its pool, and clears the pool's retry delay."""
        node_id, identity = event.node_id, event.identity
        channel = self.connected(node_id, event.channel_id, event.position, event.resolved_address, identity)
        if channel is not None:
            if (node_id, identity) in self.established:
                # A new channel may be used only after its broker has been probed again. Request the probe here, because
                # there may be no held read that would request it.
                self._cluster.position_probes.measure(node_id, 0)
            self.established.setdefault((node_id, identity), []).append(channel)
            self._not_before_ms.pop((node_id, identity), None)
            self._failed.discard((node_id, identity))

    def has_failed(self, node_id: NodeId, identity: Identity | None) -> bool:
        """Returns whether the last attempt to open a channel to this broker for this identity has failed."""
        return (node_id, identity) in self._failed

    def connected(
        self, node_id: NodeId, channel_id: int, position: Offset, resolved_address: str, identity: Identity = OWN
    ) -> Channel | None:
        """Creates the `Channel` object for a broker connection that has just opened. Returns None if the broker has
        left the cluster.

        This is also used for the connection between a client and its own broker. The channel is not added to a pool.
        """
        broker = self._cluster.view.brokers.get(node_id)
        if broker is None:
            return None
        return Channel(
            channel_id=channel_id,
            node_id=node_id,
            established=self._turn.seq,
            incarnation=broker.incarnation if broker.up else GONE,
            position=position,
            load=self._cluster.loads[node_id],
            identity=identity,
            resolved_address=resolved_address,
        )

    def closed(self, event: ChannelClosed) -> Channel | None:
        """Removes a closed channel from its pool, and returns the channel. Returns None if the channel had never
        opened, or was already removed.

        If the channel had never opened, the next attempt is delayed.
        """
        key = event.node_id, event.identity
        # If the broker or the identity is gone, `forget` has removed the key, and no retry is planned.
        if event.channel_id is None and key in self._not_before_ms:
            self._not_before_ms[key] = self._turn.now_ms + (REOPEN_EXTRA_MS if key in self.established else REOPEN_MS)
            self._failed.add(key)
        channel = self.find(*key, event.channel_id)
        if channel is not None:
            self._discard(channel)
        return channel

    def find(self, node_id: NodeId, identity: Identity, channel_id: int | None) -> Channel | None:
        """Returns the open channel with this id, or None."""
        channels = self.established.get((node_id, identity), ())
        return next((channel for channel in channels if channel.channel_id == channel_id), None)

    def close(self, channel: Channel) -> None:
        """Removes a channel from its pool, and asks the I/O layer to close it. Does nothing if the channel was already
        removed.
        """
        if channel in self.established.get((channel.node_id, channel.identity), ()):
            self._discard(channel)
            self._turn.add(CloseChannel(channel.node_id, channel.channel_id))

    def _discard(self, channel: Channel) -> None:
        key = channel.node_id, channel.identity
        self.established[key].remove(channel)
        if not self.established[key]:
            del self.established[key]
            if self._not_before_ms.get(key, inf) != inf:
                # Reads depend on the next channel, so the long delay after a refused extra channel ends.
                self._not_before_ms[key] = self._turn.now_ms

    def remove(self, node_ids: Collection[NodeId] = (), identity: Identity | None = None) -> list[Channel]:
        """Removes and returns all channels that lead to one of these brokers or belong to this identity.

        This does not close the channels, because they are being closed anyway.
        """
        keys = [key for key in self.established if key[0] in node_ids or key[1] == identity]
        channels = [channel for key in keys for channel in self.established[key]]
        for channel in channels:
            self._discard(channel)
        return channels

    def forget(self, node_id: NodeId | None = None, identity: Identity | None = None) -> None:
        """Discards the retry delays and recorded connection failures of a broker or an identity that no longer
        exists.
        """
        for key in [key for key in self._not_before_ms if node_id == key[0] or identity == key[1]]:
            del self._not_before_ms[key]
            self._failed.discard(key)

    # Reads

    def candidates(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Candidates:
        """Returns the connections on which a read could be sent, without checking whether their brokers have caught up.

        The choice is limited by the client's identity, by the kind of read, and by the client's earlier reads.

        Args:
            follows: the channel of an earlier read that this read must also use, to keep the order. None allows any.
        """
        connection, identity = exchange.connection, exchange.connection.identity
        upstream = self.channel_to_own_broker(exchange, follows)
        channels: list[Channel] = []
        openable: list[NodeId] = []
        if follows is not None:
            fits = follows is not upstream and follows.identity == identity and not exchange.is_pinned
            channels = [follows] if fits else []
        elif identity is not None and not exchange.is_pinned:
            own = None if connection.upstream is None else connection.node_id
            known = self.established
            channels = [each for (n, who), pool in known.items() if who == identity and n != own for each in pool]
            if exchange.request.lists_all_topics:
                channels = [channel for channel in channels if not self._is_reserved(channel)]
            openable = [n for n in self._cluster.loads if (n, identity) not in known and n != own]
            openable.sort(key=lambda node_id: (self.has_failed(node_id, identity), node_id))
        backlogs = {channel: self.backlog(channel) for channel in channels if channel in self._in_flight}
        return Candidates(
            request=exchange.request,
            bound=bound,
            upstream=upstream,
            channels=channels,
            openable=openable,
            backlogs=backlogs,
        )

    def channel_to_own_broker(self, exchange: Exchange, follows: Channel | None) -> Channel | None:
        """Returns the connection on which a read can be sent to the client's own broker now, or None if there is none.

        That is normally the client's upstream connection. But a read that is sent again may have been overtaken there
        by a backlog of produce or fetch requests. Behind that backlog, the read would withhold all acknowledgements,
        and a producer that timed out would repeat every record. So the read then takes a channel to the same broker,
        and waits for `open_if_overtaken` if there is none.

        Args:
            follows: the channel of an earlier read that this read must also use, to keep the order. None allows any.
        """
        connection = exchange.connection
        upstream = connection.upstream
        node_id = connection.node_id
        identity = connection.identity
        if upstream is None or follows is upstream:
            return upstream
        if follows is not None:
            is_own = (follows.node_id, follows.identity) == (node_id, identity)
            return follows if is_own and not exchange.needs_upstream else None
        if identity is None or not self._is_overtaken_by_backlog(exchange):
            return upstream
        if pool := self.established.get((node_id, identity)):
            return min(pool, key=self.backlog)
        return upstream if self.has_failed(node_id, identity) else None

    def open_if_overtaken(self, exchange: Exchange) -> None:
        """Opens a channel to the client's own broker if this read would otherwise wait behind many of the client's
        later produce or fetch requests.

        `channel_to_own_broker` explains why the read needs the channel.
        """
        node_id = exchange.connection.node_id
        identity = exchange.connection.identity
        if identity is None or (node_id, identity) in self.established:
            return
        if self._is_overtaken_by_backlog(exchange):
            self.open(node_id, identity)

    def _is_overtaken_by_backlog(self, exchange: Exchange) -> bool:
        """Returns whether this read would wait behind many of the client's later produce or fetch requests if it used
        the client's own connection. If so, the read must use a channel.
        """
        connection = exchange.connection
        if exchange.needs_upstream or (since_ms := connection.backlog_since_ms(exchange)) is None:
            return False
        now_ms = self._turn.now_ms
        round_trip_ms = self._cluster.response_times.response_ms(connection.node_id, now_ms) or 0.0
        return now_ms - since_ms > round_trip_ms + QUEUED_MS

    def _is_reserved(self, channel: Channel) -> bool:
        """Returns whether this channel is kept free for small requests, so that a Metadata request for all topics must
        not use it.

        A channel is kept free when every other channel of its pool already has a request for all topics in flight.

        No channel is reserved while another one can still be opened, unless responses are already waiting for the
        sidecar.
        """
        if not self._listings:
            return False
        pool = self.established[channel.node_id, channel.identity]
        if len(pool) == 1 or [each for each in pool if not self.has_listing(each)] != [channel]:
            return False
        others = (self._in_flight[each] for each in pool if each is not channel)
        return len(pool) == CHANNELS_MAX or any(each.waiting_responses for each in others)

    def has_listing(self, channel: Channel) -> bool:
        """Returns whether a Metadata request for all topics is in flight on the channel."""
        return channel in self._in_flight and self._in_flight[channel].listings > 0

    def is_busy(self, channel: Channel) -> bool:
        """Returns whether a read is in flight on the channel."""
        return channel in self._in_flight

    def backlog(self, channel: Channel) -> float:
        """Returns a score for comparing channels. The channel with the lowest score will probably respond first, and an
        idle channel has the lowest possible score.

        Counting the reads would not be enough, because one large read takes longer than several small reads.
        """
        in_flight = self._in_flight.get(channel)
        if in_flight is None:
            return -inf
        listings_ms = in_flight.listings * _LISTING_MS if in_flight.is_congested else 0.0
        return len(in_flight.reads) * _READ_MS + listings_ms - in_flight.silent_since_ms

    def choose_without_wait(self, pool: Sequence[Channel], now_ms: float) -> Channel | None:
        """Returns the channel of this pool that will probably respond first. Returns None if the choice is not obvious,
        so that the full routing logic (`Gate`) must choose.

        `FastPath` calls this method.

        `Gate` has to choose if all channels are busy, and it might open another channel or hold the read
        (`busy_channels`). It also has to choose if the best channel is reserved (`_is_reserved`), because only `Gate`
        checks whether the read asks for all topics.
        """
        for channel in pool:
            if channel not in self._in_flight:
                return None if self._is_reserved(channel) else channel
        channel = min(pool, key=self.backlog)
        node_id, identity = channel.node_id, channel.identity
        if len(pool) < CHANNELS_MAX and self.may_open(node_id, identity, now_ms):
            return None
        if self.is_congested(channel) or self._is_reserved(channel) or self.saturation.is_saturated(now_ms):
            return None
        return None if self.is_opening(node_id, identity) and not self.is_responsive(channel, now_ms) else channel

    def is_responsive(self, channel: Channel, now_ms: float) -> bool:
        """Returns whether a read on this channel will probably be answered quickly.

        That is so if two conditions hold. The channel is not delayed by a large response, and some channel of its pool
        has received a response within `RESPONSIVE_MS`.
        """
        pool = self.established.get((channel.node_id, channel.identity), ())
        return not self.is_congested(channel) and any(now_ms - each.responded_ms < RESPONSIVE_MS for each in pool)

    def mark_congested(self, channel: Channel) -> None:
        """Records that a large response has begun to arrive on a channel. The channel counts as congested until it has
        no read in flight.

        Another channel is opened if the response has to wait for memory, and every channel of the pool has a request
        for all topics in flight.
        """
        if (in_flight := self._in_flight.get(channel)) is None:
            return
        in_flight.is_congested = True
        pool = self.established.get((channel.node_id, channel.identity), ())
        if in_flight.waiting_responses and pool and all(map(self.has_listing, pool)):
            self.open(channel.node_id, channel.identity)

    def is_congested(self, channel: Channel) -> bool:
        """Returns whether a large response delays the reads on this channel."""
        return channel in self._in_flight and self._in_flight[channel].is_congested

    def add_read(self, exchange: Exchange, channel: Channel) -> None:
        """Records that a read was sent on a channel."""
        if channel not in self._in_flight:
            self._in_flight[channel] = _InFlight(exchange.sent_ms, exchange.sent_ms)
            self._turn.wake_by(exchange.sent_ms + SUSPECT_MS)
        in_flight = self._in_flight[channel]
        in_flight.reads[exchange] = None
        in_flight.listings += exchange.request.lists_all_topics
        self._listings += exchange.request.lists_all_topics

    def remove_read(self, exchange: Exchange) -> None:
        """Records that a read is no longer in flight, because its response has arrived or is no longer expected."""
        channel = exchange.channel
        if channel is not None and (in_flight := self._in_flight.get(channel)) and exchange in in_flight.reads:
            del in_flight.reads[exchange]
            in_flight.listings -= exchange.request.lists_all_topics
            self._listings -= exchange.request.lists_all_topics
            if not in_flight.reads:
                del self._in_flight[channel]

    def response_received(self, channel: Channel, now_ms: float) -> None:
        """Records that a response has arrived on a channel, and restarts the channel's timeout.

        The call is ignored for the connection between a client and its own broker.
        """
        if (in_flight := self._in_flight.pop(channel, None)) is not None:
            if now_ms - in_flight.silent_since_ms > SLOW_MS:
                self.saturation.slow_response(next(iter(in_flight.reads)).sent_ms, channel.responded_ms, now_ms)
            in_flight.silent_since_ms = now_ms
            in_flight.is_receiving = False
            in_flight.restart_timeout(now_ms)
            channel.responded_ms = now_ms
            self._in_flight[channel] = in_flight

    def is_routed(self, exchange: Exchange) -> bool:
        """Returns whether the read is in flight on one of the sidecar's channels, and not on the client's own
        connection to its broker.
        """
        return exchange.channel in self._in_flight and exchange in self._in_flight[exchange.channel].reads

    def reads_on(self, channel: Channel) -> list[Exchange]:
        """Returns the reads in flight on a channel, the oldest first."""
        return list(self._in_flight[channel].reads) if channel in self._in_flight else []

    def silent_for(self, timeout_ms: float, now_ms: float) -> list[Channel]:
        """Returns the channels that have reads in flight, but have received no response for at least ``timeout_ms``."""
        return [channel for channel, each in self._in_flight.items() if each.silent_since_ms + timeout_ms <= now_ms]

    # Detecting channels that hang. The I/O layer reports the progress of responses by direct calls, without events.

    def data_received(self, channel: Channel, now_ms: float) -> None:
        """Records that another part of a large response has arrived, and restarts the channel's timeout."""
        if (in_flight := self._in_flight.get(channel)) is not None:
            in_flight.is_receiving = True
            in_flight.restart_timeout(now_ms)

    def response_waits(self, channel: Channel, response: Hashable) -> None:
        """Suspends a channel's timeout, because a response is waiting for the sidecar to read or process it.

        Call `response_wait_ended` when the wait has ended.
        """
        if (in_flight := self._in_flight.get(channel)) is not None:
            in_flight.waiting_responses.add(response)
            in_flight.owed_since_ms = inf

    def response_wait_ended(self, channel: Channel, response: Hashable, now_ms: float) -> None:
        """Records that a response no longer waits for the sidecar. The channel's timeout restarts unless another
        response is still waiting.
        """
        if (in_flight := self._in_flight.get(channel)) is not None and response in in_flight.waiting_responses:
            in_flight.waiting_responses.remove(response)
            in_flight.restart_timeout(now_ms)
            # Cause a timer event, which computes the channel's new deadline.
            self._turn.wake_by(now_ms + SUSPECT_MS)

    def is_arriving(self, exchange: Exchange, since_ms: float) -> bool:
        """Returns whether the broker has begun to send the response to this read.

        That is so if the response is already waiting for the sidecar, or if a part of it has arrived after the time
        ``since_ms``.
        """
        in_flight = None if exchange.channel is None else self._in_flight.get(exchange.channel)
        if in_flight is None:
            return False
        if exchange in in_flight.waiting_responses:
            return True
        return in_flight.is_receiving and next(iter(in_flight.reads)) is exchange and in_flight.owed_since_ms > since_ms

    def hanging(self, timeout_ms: float, now_ms: float) -> list[Channel]:
        """Returns the channels on which the sidecar has been waiting for data from the broker for at least
        ``timeout_ms``.
        """
        return [channel for channel, each in self._in_flight.items() if each.owed_since_ms + timeout_ms <= now_ms]

    def postpone_timeouts(self, timeout_ms: float, now_ms: float) -> None:
        """Gives each channel that has just timed out a little more time. The event loop can then check whether a
        response is already in the socket.

        A channel's timeout is postponed only once, until data arrives again.
        """
        for channel in self.hanging(timeout_ms, now_ms):
            in_flight = self._in_flight[channel]
            if not in_flight.was_postponed:
                in_flight.was_postponed = True
                in_flight.owed_since_ms = now_ms + _POSTPONE_MS - timeout_ms

    @property
    def owed_since_ms(self) -> float:
        """The time at which the longest current wait for a broker's data began, among all channels. It is infinite if
        no channel is waiting for data.
        """
        return min((in_flight.owed_since_ms for in_flight in self._in_flight.values()), default=inf)

    @property
    def silent_since_ms(self) -> float:
        """The time at which the longest current wait for a response began, among all channels. It is infinite if no
        read is in flight.
        """
        return next((in_flight.silent_since_ms for in_flight in self._in_flight.values()), inf)
