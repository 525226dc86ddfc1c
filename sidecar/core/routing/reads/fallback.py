"""Chooses a broker for a metadata read that cannot wait any longer, although the response might then be stale. Normally
a read is *held* (delayed) until a broker has *caught up*, which means that it has reached the metadata offset in the
read's `Bound`. A broker below this offset is *behind*. The sidecar learns the offsets from *probes*, which are its own
ApiVersions requests. The *client's own broker* is the broker that the client has connected to.

A read stops waiting for one of these reasons:

- Its deadline has passed (``on_timeout``).
- It delays produce or fetch.
- The sidecar cannot find out the metadata offset of the client's broker.
- It asks only about one broker, and that broker stays behind.
- The metadata log stands still, so no later record can confirm that a broker has applied a change.

`sender` sends the read, which is counted and logged as ``unproven``.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.guarantee import is_impaired
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.view import Broker, Channel
from tidegate.sidecar.core.exchanges.actions import Outcome
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.reads.channels import Channels
from tidegate.sidecar.core.routing.reads.decide import Candidates, is_fresh, may_answer
from tidegate.sidecar.core.routing.reads.held_reads import HeldRead
from tidegate.sidecar.core.routing.reads.requirements import Requirements
from tidegate.sidecar.core.routing.settings import OnTimeout
from tidegate.sidecar.core.sessions.bounds import Bound, is_visible, must_have_applied
from tidegate.sidecar.core.sessions.levels import Level

PROLONGED_BY_MS: Final = 250
"""The step by which a read's deadline is extended while the cluster is busy. After each step, the sidecar checks again
whether the brokers still answer probes.
"""
ROUND_TRIPS: Final = 4
"""How many consecutive round trips of the sidecar's own requests a read may have to wait for."""


class Fallback:
    """Chooses a connection for a read that cannot wait for a broker to catch up. Also decides whether a read's deadline
    is extended.
    """

    def __init__(self, purgatory: Purgatory, channels: Channels, requirements: Requirements) -> None:
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._channels = channels
        self._requirements = requirements
        self._busy_ms = float("-inf")

    def channel_after_stall(
        self, exchange: Exchange, bound: Bound, follows: Channel | None, *, stall_is_over: bool
    ) -> Channel | None:
        """Returns the connection for a read that must be sent now because it delays produce or fetch. Prefers the
        broker with the highest metadata offset.

        Once ``stall_limit_ms`` has passed (``stall_is_over``), the client's own broker is preferred instead, because
        another broker could delay produce and fetch further.
        """
        own = self.own(exchange, follows) if stall_is_over else None
        return own or self.freshest(exchange, bound, follows)

    def channel_for_refresh(self, held: HeldRead) -> Channel | None:
        """Chooses the connection for a producer's or consumer's metadata refresh (a Metadata request for topics that it
        has asked for before). Call this when the refresh has been held for the short timeout ``stall_limit_ms``.

        The broker with the highest metadata offset is chosen, unless it is overloaded or down. The client's own broker
        is only the second choice, because it might be behind, and would then deny a topic that the client already uses.
        """
        channel = self.freshest(held.exchange, held.bound, held.follows)
        if channel is None or self._cluster.view.brokers[channel.node_id].is_avoided:
            return self.channel_after_stall(held.exchange, held.bound, held.follows, stall_is_over=True)
        return channel

    @property
    def withholds_reads(self) -> bool:
        """Whether the sidecar must hold all reads. That happens at the consistency level ``linearizable``, while the
        sidecar cannot learn the metadata offsets that it needs.

        These are the brokers' metadata offsets and the head of the metadata log.

        At the other levels, reads are served with a weaker guarantee in this situation.
        """
        return self._purgatory.settings.level is Level.LINEARIZABLE and is_impaired(self._cluster)

    def channel_if_offset_unknown(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Channel | None:
        """Returns the connection to the client's own broker if the sidecar cannot learn the metadata offset of any
        suitable broker. Waiting is useless in that case. Otherwise returns None.
        """
        own = self._own_channel_if_allowed(exchange, bound, follows)
        if own is None:
            return None
        brokers = self._cluster.view.brokers
        broker = brokers[own.node_id]
        if _reports_offset(broker):
            if broker.is_probed_at(own.resolved_address):
                return None
            # The client's connection uses another IP address than the probes, but very likely leads to the same
            # process. So the read waits as if that were certain, and is then counted as unproven.
            as_probed = replace(own, resolved_address=broker.resolved_address)
            if not is_fresh(exchange.request, bound, broker, as_probed):
                return None
        elif _is_behind(bound, broker, NEVER):
            return None
        found = self._channels.candidates(exchange, bound, follows)
        if any(
            _reports_offset(brokers[n]) for n in (*found.openable, *(channel.node_id for channel in found.channels))
        ):
            return None
        if _reports_offset(broker):
            self._cluster.obstacles.record_unprobed_address(own.node_id)
        return own

    def channel_to_late_broker(self, held: HeldRead) -> Channel | None:
        """Returns the connection to the client's own broker if a timed-out read asks for this broker's own data, as
        DescribeLogDirs does. Returns None for other reads, or if the broker is not behind.

        No other broker can answer such a read, and the response is the truth about this broker. This method also
        records where the broker stands, for `channel_to_stuck_broker`. Writes still wait for the broker.
        """
        own = self._own_if_about_late_broker(held.exchange, held.bound, held.follows)
        if own is not None:
            self._cluster.log.timed_out_at[own.node_id] = self._cluster.view.brokers[own.node_id].learned
        return own

    def channel_to_stuck_broker(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Channel | None:
        """Returns the connection to the client's own broker, or None. The connection is returned only if this broker's
        metadata offset is stuck, and the read asks for this broker's own data, such as its log directories.

        A broker is stuck if an earlier read about it has timed out, and its metadata offset has not changed since.
        """
        own = self._own_if_about_late_broker(exchange, bound, follows)
        if own is None:
            return None
        learned = self._cluster.view.brokers[own.node_id].learned
        return own if self._cluster.log.timed_out_at.get(own.node_id) == learned else None

    def _own_if_about_late_broker(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Channel | None:
        """Returns the connection to the client's own broker, or None. The connection is returned only if this broker is
        behind, and the read asks for this broker's own data, such as its log directories.

        DescribeConfigs is excluded while the broker lacks the session's own write of the configs that it describes. The
        client would otherwise read the old value after its write, without an error.
        """
        request = exchange.request
        if not request.is_about_one_broker or self._purgatory.settings.on_timeout is OnTimeout.CLOSE:
            return None
        own = self._own_channel_if_allowed(exchange, bound, follows)
        if own is None:
            return None
        broker = self._cluster.view.brokers[own.node_id]
        if broker.visible == UNKNOWN_OFFSET:
            return None
        session = exchange.connection.session
        if (
            request.describes_broker_configs
            and session
            and session.has_config_write_missing_at(broker, self._cluster.log)
        ):
            return None
        if broker.visible < bound.image_offset:
            return own
        # A broker that has stopped at the required offset is behind too. Only the next record would confirm that the
        # broker has applied this offset.
        lacks_effect = not bound.head_promised and not _has_caught_up(request, bound, broker)
        head = self._cluster.view.head
        log_end = max(self._cluster.highest_position, UNKNOWN_OFFSET if head is None else head.offset)
        return own if lacks_effect and broker.visible < log_end else None

    def channel_at_still_head(self, exchange: Exchange, candidates: Candidates) -> Channel | None:
        """Returns a connection to a broker that has probably caught up, if the metadata log has stopped growing.
        Otherwise returns None.

        The broker has the required metadata, but only a later record could confirm that the broker has applied it.
        Level ``linearizable`` requires this confirmation, so the result is then always None.
        """
        if self._purgatory.settings.level is Level.LINEARIZABLE or exchange.rejection:
            return None
        return self._channel_presumed_caught_up(candidates)

    def lacks_only_next_record(self, held: HeldRead) -> bool:
        """Returns whether a held read needs nothing but one more record in the metadata log. That record would prove
        that a broker has applied the earlier records.

        In this situation some broker has the required metadata, but the log has stopped growing.
        """
        return (
            self._channel_presumed_caught_up(self._channels.candidates(held.exchange, held.bound, held.follows))
            is not None
        )

    def _channel_presumed_caught_up(self, candidates: Candidates) -> Channel | None:
        """Returns a connection to a broker that has probably caught up, or None. The method assumes that a broker has
        applied all its metadata records once the metadata log has stopped growing.

        The client's own broker is preferred. Brokers that are overloaded or down come last.
        """
        brokers = self._cluster.view.brokers
        channels = [
            channel
            for channel in candidates.connected
            if (broker := brokers.get(channel.node_id)) is not None
            and broker.is_at_still_head
            and may_answer(candidates.request, candidates.bound, broker.presumed, channel)
        ]
        return min(channels, key=lambda channel: brokers[channel.node_id].is_avoided, default=None)

    def _channel_after_probe_failure(self, held: HeldRead) -> Channel | None:
        """Returns the connection to the client's own broker if failed or slow probes have caused the read's timeout.
        Otherwise returns None.

        The result is also None if the client's broker is known to be behind.
        """
        own = self._own_channel_if_allowed(held.exchange, held.bound, held.follows)
        if own is None:
            return None
        brokers = self._cluster.view.brokers
        broker = brokers[own.node_id]
        is_hindered = (
            not broker.positions
            or (not broker.is_probed_at(own.resolved_address) and not held.bound.head_promised)
            or any(other.up and other.throttled for other in brokers.values())
            or (self._cluster.position_probes.stays_slow(own.node_id) and self.busy_timeout_ms(held.exchange) is None)
        )
        return own if is_hindered and not _is_behind(held.bound, broker, held.exchange.arrived) else None

    def channel_if_probe_is_slow(self, held: HeldRead) -> Channel | None:
        """Returns the connection to the client's own broker if the latest probe of this broker was slow. Otherwise
        returns None.

        Slow means longer than `cluster.probe.timeout_ms`. A broker that is known to be behind does not get the read.
        """
        own = self._own_channel_if_allowed(held.exchange, held.bound, held.follows)
        cluster = self._cluster
        if own is None or _is_behind(held.bound, cluster.view.brokers[own.node_id], held.exchange.arrived):
            return None
        response_ms = cluster.response_times.response_ms(own.node_id, self._purgatory.turn.now_ms) or 0
        return own if response_ms > cluster.probe_settings.timeout_ms else None

    def _own_channel_if_allowed(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Channel | None:
        """Returns the connection to the client's own broker if the sidecar is allowed to risk a stale response for this
        read. Otherwise returns None.

        The broker must be up, and the order of the client's reads must allow the connection. The risk is not taken at
        level ``linearizable``, for a read with an invalid consistency token, or for a read whose earlier response was
        rejected.
        """
        if self._purgatory.settings.level is Level.LINEARIZABLE or bound.unreachable or exchange.rejection:
            return None
        own = self.own(exchange, follows)
        if own is None:
            return None
        broker = self._cluster.view.brokers.get(own.node_id)
        return own if broker is not None and broker.up else None

    def freshest(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> Channel | None:
        """Returns the connection to the broker with the highest metadata offset. Only the connections that the read is
        allowed to use are compared. Returns None if there are none.

        A broker whose image is known to have all that ``bound`` requires comes first. The client's own broker wins a
        tie.
        """
        candidates = self._channels.candidates(exchange, bound, follows)
        brokers = self._cluster.view.brokers

        def rank(channel: Channel) -> tuple[bool, Offset, bool]:
            broker = brokers[channel.node_id]
            return is_visible(bound, broker, channel), broker.visible, channel is candidates.upstream

        usable = [
            c for c in (candidates.upstream, *candidates.channels) if c is not None and self._can_serve(exchange, c)
        ]
        return max(usable, key=rank, default=None)

    def own(self, exchange: Exchange, follows: Channel | None = None) -> Channel | None:
        """Returns the connection to the client's own broker. Returns None if there is no usable connection, or if the
        broker cannot give a useful response to this read.
        """
        upstream = self._channels.channel_to_own_broker(exchange, follows)
        if upstream is None:
            return None
        if upstream.node_id not in self._cluster.view.brokers:
            # A fenced broker keeps its clients, although the cluster may not list it.
            return None if exchange.rejection is Rejection.NO_BROKERS else upstream
        return upstream if self._can_serve(exchange, upstream) else None

    def has_produce_or_fetch_in_flight(self, exchange: Exchange) -> bool:
        """Returns whether the client is waiting for a produce or fetch response.

        The result is always False if ``stall_limit_ms`` is turned off, because reads are then allowed to delay these
        responses.

        If the result is True, a stale response to the read is better than closing the connection, which would lose
        Produce responses.
        """
        return self._purgatory.settings.stall_limit_ms is not None and exchange.connection.awaits_data

    def extend_deadline(self, held: HeldRead, now_ms: float) -> bool:
        """Gives a timed-out read more time if the cluster is busy, and returns whether the read keeps waiting. Failing
        the read would not help, because the client's retry would have to wait too.

        The cluster counts as busy while it responds but no broker has caught up, while DescribeQuorum is queued behind
        clients' writes, while the controllers might be electing a leader, or while the brokers are slow.

        When the cluster is no longer busy, all reads get one more ``wait_timeout_ms``. Some reads need a second broker
        or were queued behind another read, and busy brokers miss a probe now and then.
        """
        exchange, bound, settings = held.exchange, held.bound, self._purgatory.settings
        busy_timeout_ms = self.busy_timeout_ms(exchange)
        if busy_timeout_ms is None:
            return False
        connection = exchange.connection
        end_ms = exchange.eligible_ms + busy_timeout_ms
        brokers = [broker for broker in self._cluster.view.brokers.values() if _reports_offset(broker)]
        eligible = [each for each in brokers if each.node_id == connection.node_id or not exchange.is_pinned]
        if bound.unreachable or self.withholds_reads:
            return False
        tracker = self._cluster.head_tracker
        # The time for an election is measured from when the head went missing. If it were measured for each read, every
        # read would hang throughout an outage.
        may_be_election = tracker.missing_ms < busy_timeout_ms
        is_queued = tracker.is_queued and not tracker.is_outage
        if bound.head_promised:
            is_busy = is_queued or (may_be_election and not self._cluster.head_is_refused)
        else:
            has_caught_up = any(_has_caught_up(exchange.request, bound, each.presumed) for each in brokers)
            # Another broker is of no use to a read that must go to the client's broker. If only the next record is
            # missing, the read can be sent once the election has ended, or once the failure counts as an outage.
            awaits_controllers = tracker.unavailable and any(map(bound.is_shown_by, eligible))
            is_busy = (awaits_controllers or not has_caught_up) and (is_queued or may_be_election)
        if (eligible and is_busy) or self._awaits_slow_brokers(held):
            self._busy_ms = now_ms
            held.deadline_ms = min(end_ms, now_ms + PROLONGED_BY_MS)
        else:
            busy_ms = self._busy_ms
            if any(each.visible >= tracker.offset_before_return for each in eligible):
                # The controllers may have returned just before the read's first deadline, so no read was prolonged.
                busy_ms = max(busy_ms, tracker.returned_ms)
            held.deadline_ms = max(held.deadline_ms, min(end_ms, busy_ms + settings.wait_timeout_ms))
        return held.deadline_ms > now_ms

    def busy_timeout_ms(self, exchange: Exchange) -> int | None:
        """Returns the longer timeout that this read gets while the cluster is busy. Returns None if the read gets no
        longer timeout, or has already used it up.

        The reads of producers and consumers get no extension. An error is better for them, because they keep the
        metadata that they have.
        """
        settings = self._purgatory.settings
        if settings.busy_timeout_ms is None or settings.on_timeout not in (OnTimeout.ERROR, OnTimeout.CLOSE):
            return None
        if exchange.connection.is_running or exchange.connection.end_cause or exchange.rejection:
            return None
        has_time = self._purgatory.turn.now_ms < exchange.eligible_ms + settings.busy_timeout_ms
        return settings.busy_timeout_ms if has_time else None

    def _awaits_slow_brokers(self, held: HeldRead) -> bool:
        """Returns whether the read is still waiting because brokers respond slowly.

        That is so if all the brokers that could answer are slow, or if the read needs the metadata offset of a slow
        broker.

        A broker that is down counts as slow while its probe may still be answered.
        """
        if not held.exchange.is_pinned and self._channels.saturation.is_saturated(self._purgatory.turn.now_ms):
            # `BusyChannels.wait_in_saturation` may hold a read for longer than `wait_timeout_ms`. That wait must not
            # make the read fail, nor the reads that are pipelined behind it, whose timeouts run meanwhile.
            return True
        cluster = self._cluster
        limit_ms = min(cluster.probe_settings.timeout_ms, self._purgatory.settings.wait_timeout_ms / ROUND_TRIPS)

        def response_times(node_ids: Iterable[NodeId]) -> list[float]:
            times_ms = (cluster.position_probes.response_ms(each, self._purgatory.turn.now_ms) for each in node_ids)
            return [time_ms for time_ms in times_ms if time_ms is not None]

        eligible = [held.exchange.connection.node_id] if held.exchange.is_pinned else cluster.view.brokers
        quickest_ms = min(response_times(eligible), default=0.0)
        return max([quickest_ms, *response_times(held.bound.to_probe)]) > limit_ms

    def after_timeout(self, held: HeldRead) -> tuple[Channel | None, Outcome]:
        """Returns the connection on which to send a read that has timed out, and the `Outcome` for the metrics.

        The connection is None if the read should fail instead, with an error response or by closing the client's
        connection.
        """
        exchange, on_timeout = held.exchange, self._purgatory.settings.on_timeout
        upstream = exchange.connection.upstream
        if held.bound.unreachable and self._requirements.broker_checks_state(exchange) and upstream is not None:
            return upstream, Outcome.ERROR
        if (channel := self._channel_after_probe_failure(held)) is not None:
            return channel, Outcome.STALE
        if on_timeout is OnTimeout.STALE:
            channel = self.own(exchange)
        elif on_timeout is OnTimeout.FRESHEST:
            channel = self.freshest(exchange, held.bound, held.follows)
        if channel is None and self.has_produce_or_fetch_in_flight(exchange):
            # The client's own broker is the last resort, even if that breaks the order of the client's reads. The
            # guarantee no longer applies to this response.
            return self.freshest(exchange, held.bound, held.follows) or self.own(exchange), Outcome.STALLED
        return channel, Outcome(on_timeout.value)

    def _can_serve(self, exchange: Exchange, channel: Channel) -> bool:
        """Returns whether the broker of this connection supports the read's API version. For a Metadata request, the
        result is also False if the broker would respond with an empty list of brokers.
        """
        broker, request = self._cluster.view.brokers.get(channel.node_id), exchange.request
        if broker is None or not broker.supports(request.api_key, request.api_version):
            return False
        return not (broker.lists_no_brokers and request.api_key == ApiKey.METADATA)


def _reports_offset(broker: Broker) -> bool:
    """Returns whether the broker answers probes promptly, and reports its metadata offset in the responses."""
    return broker.responds and broker.positions


def _has_caught_up(request: Request, bound: Bound, broker: Broker) -> bool:
    """Returns whether the broker's last known metadata offsets are high enough for this read.

    Even so, the sidecar might need another probe or a new connection before it can send the read.
    """
    applied = UNKNOWN_OFFSET
    if request.effective:
        is_local = not request.shows_shared_effects
        applied = must_have_applied(bound, broker, covered=True, is_local=is_local, shows_logs=request.shows_logs)
    return bound.is_met_by(broker) and broker.effective >= applied


def _is_behind(bound: Bound, broker: Broker, since: Seq) -> bool:
    """Returns whether the broker is known to be below the metadata offset that ``bound`` requires. Only a probe that
    was sent after ``since``, a time on the sidecar's logical clock, counts as evidence.
    """
    return not bound.head_promised and broker.probe_sent > since and bound.image_offset > broker.visible
