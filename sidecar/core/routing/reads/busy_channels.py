"""Decides whether a metadata read should wait for a better broker connection (`Channel`), instead of queuing behind the
reads of other clients on a busy connection. In this module, ``chosen`` is the busy connection on which the read could
be sent now. The *client's own broker* is the broker that the client has connected to.

`decide` returns a busy channel only if no idle channel can be used. The read then waits until a channel becomes idle, a
new channel opens, or the client's own broker is allowed to answer. As in `slow_brokers`, the wait is optional. When
time runs out, the read takes the busy channel, unless `BusyChannels.channel_instead_of_queue` applies.

No read waits while the busy channels keep responding. Such waits would cause probes of the brokers' metadata offsets,
and these would send many clients back to their own brokers. The session would then have promises (see `Bound`) on
several brokers, and every read would be held. That cost is acceptable only while all brokers are slow (`saturation`).
"""

from typing import Final

from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.purgatory import NEVER_MS, Purgatory
from tidegate.sidecar.core.routing.reads.channels import Channels
from tidegate.sidecar.core.routing.reads.fallback import ROUND_TRIPS, Fallback
from tidegate.sidecar.core.routing.reads.held_reads import HeldRead
from tidegate.sidecar.core.routing.reads.slow_brokers import QuickerBrokers, optional_wait_end_ms
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

WAIT_MS_MAX: Final = 250
"""The usual limit on how long a read waits for a better connection.

A probe takes far less time, and so does a new connection with TLS and a login, unless the cluster is distant.
"""


class BusyChannels:
    """Decides whether a read waits for a better connection, and for how long."""

    def __init__(self, purgatory: Purgatory, channels: Channels, fallback: Fallback) -> None:
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._channels = channels
        self._fallback = fallback

    def worth_waiting_for(self, exchange: Exchange, bound: Bound, chosen: Channel) -> QuickerBrokers | None:
        """Returns a description of the wait if the read should wait for a better connection. Returns None if the read
        should be sent on the busy connection ``chosen``.
        """
        if (quicker := self.wait_in_saturation(exchange, chosen, is_pipelined=False)) is not None:
            return quicker
        if self._channels.is_responsive(chosen, self._purgatory.turn.now_ms):
            return None
        if self._channels.has_listing(chosen) and not exchange.request.lists_all_topics:
            # Requests for all topics are in flight on this channel. With this read behind them, the sidecar would have
            # to read their responses from the socket at once, however much memory they take.
            until_ms = optional_wait_end_ms(self._purgatory, exchange, NEVER_MS, until_deadline=True)
        else:
            until_ms = optional_wait_end_ms(self._purgatory, exchange, WAIT_MS_MAX)
        if until_ms is None:
            return None
        brokers = self._cluster.view.brokers
        own = brokers.get(exchange.connection.node_id)
        node_ids = frozenset([own.node_id] if own is not None and _lacks_only_a_probe(own, bound) else [])
        # A new channel needs a probe of its broker before the channel may answer.
        pool = self._channels.established.get((chosen.node_id, chosen.identity), ())
        awaits_probe = any(
            channel.established > brokers[chosen.node_id].probe_sent and not self._channels.is_busy(channel)
            for channel in pool
        )
        # If no further channel will come, only a large response is worth the wait for the client's own broker.
        avoids_large_response = bool(node_ids) and self._channels.is_congested(chosen)
        if awaits_probe:
            node_ids |= {chosen.node_id}
        elif not (avoids_large_response or self._channels.is_opening(chosen.node_id, chosen.identity)):
            return None
        return QuickerBrokers(node_ids, until_ms, WaitReason.CONNECTING)

    def wait_in_saturation(self, exchange: Exchange, chosen: Channel, *, is_pipelined: bool) -> QuickerBrokers | None:
        """Decides whether a read should wait for the client's own broker while all brokers are slow. Returns a
        description of the wait, or None if the read should be sent now.

        The read waits only if other clients have reads in flight on ``chosen``.

        The wait is long enough for the probes and for the other clients' reads. It ends early if a channel becomes
        idle.

        Args:
            is_pipelined: the read follows an earlier read on ``chosen``. After that read's response, it can choose
                another channel, but needs time for a new bound. So it waits only if `Fallback.extend_deadline` applies.
        """
        now_ms = self._purgatory.turn.now_ms
        if not self._channels.saturation.is_saturated(now_ms):
            return None
        own = self._cluster.view.brokers.get(exchange.connection.node_id)
        ahead = sum(read.connection is not exchange.connection for read in self._channels.reads_on(chosen))
        response_ms = self._cluster.response_times.response_ms(chosen.node_id, now_ms)
        if own is None or not ahead or response_ms is None:
            return None
        wait_ms = (ROUND_TRIPS + ahead) * response_ms
        busy_timeout_ms = None if exchange.connection.carries_data else self._fallback.busy_timeout_ms(exchange)
        if is_pipelined and busy_timeout_ms is None:
            return None
        until_ms = optional_wait_end_ms(self._purgatory, exchange, wait_ms, busy_timeout_ms, until_deadline=True)
        return None if until_ms is None else QuickerBrokers(frozenset([own.node_id]), until_ms)

    def channel_instead_of_queue(self, held: HeldRead, chosen: Channel) -> Channel | None:
        """Returns the connection to the client's own broker if a read has timed out and the queue on ``chosen`` is too
        long. Otherwise returns None.

        The queue is too long if the broker would need more than ``wait_timeout_ms`` to answer it.

        This applies only if the probes of the client's broker are slow, and the read's deadline cannot be extended. All
        reads then time out before their own brokers are known to have caught up. Without this rule they would all join
        the queues of a few channels, and take many times the timeout.
        """
        now_ms = self._purgatory.turn.now_ms
        if held.quicker is None or now_ms < held.deadline_ms or self._fallback.busy_timeout_ms(held.exchange):
            return None
        response_ms = self._cluster.response_times.response_ms(chosen.node_id, now_ms) or 0
        if len(self._channels.reads_on(chosen)) * response_ms <= self._purgatory.settings.wait_timeout_ms:
            return None
        return self._fallback.channel_if_probe_is_slow(held)


def _lacks_only_a_probe(broker: Broker, bound: Bound) -> bool:
    """Returns whether the broker is healthy, and its last known metadata offset is at least the offset that ``bound``
    requires.
    """
    return broker.responds and not broker.overloaded and broker.visible >= bound.image_offset
