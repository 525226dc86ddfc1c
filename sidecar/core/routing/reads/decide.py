"""Chooses the broker for a gated read, or decides to hold it: a pure function of one view of the cluster."""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Broker, Channel, View
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.sessions.bounds import Bound, is_visible, satisfies


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidates:
    """An eligible read, and the connections that it may be sent on.

    Attributes:
        upstream: the connection to the client's own broker; None if it is not open, or must not be used.
        channels: the channels for routed reads that may be used.
        openable: brokers that could be used if a channel to them were open.
    """

    request: Request
    bound: Bound
    upstream: Channel | None
    channels: Sequence[Channel] = ()
    openable: Sequence[NodeId] = ()


@dataclass(frozen=True, slots=True)
class Forward:
    """Send it on ``channel``, whose broker satisfies the bound.

    Attributes:
        open_channel: a less loaded broker that has caught up too, to connect to for later reads.
    """

    channel: Channel
    open_channel: NodeId | None


@dataclass(frozen=True, slots=True)
class Hold:
    """Hold it: no broker is known to satisfy the bound.

    Attributes:
        open_channel: a broker that has caught up, but has no open channel.
        is_visible: a broker's image has all that is required, but it is not known to be effective there.
    """

    open_channel: NodeId | None
    is_visible: bool


Decision = Forward | Hold


def decide(candidates: Candidates, view: View, loads: Mapping[NodeId, Load], seq: Seq) -> Decision:
    """Chooses among the brokers that satisfy the bound and support the version.

    The order is: fewest requests in flight, then the client's own broker, then the smallest lag, then round-robin. The
    client's own broker comes second because a promise on it is satisfied there; elsewhere it costs a probe.

    Args:
        loads: the requests in flight to every broker.
        seq: the number of the event, for round-robin.
    """
    upstream, request = candidates.upstream, candidates.request
    if upstream is not None:
        broker = view.brokers.get(upstream.node_id)
        if broker is not None and upstream_may_answer(request, candidates.bound, broker, upstream, loads):
            return Forward(upstream, None)
    return _among_all(candidates, view, loads, seq)


def upstream_may_answer(
    request: Request, bound: Bound, broker: Broker, upstream: Channel, loads: Mapping[NodeId, Load]
) -> bool:
    """Returns whether the client's own broker satisfies the bound, and no broker has fewer requests in flight.

    In a healthy cluster that is true of nearly every read.
    """
    return (
        not has_less_loaded_broker(upstream, loads)
        and broker.supports(request.api_key, request.api_version)
        and is_fresh(request, bound, broker, upstream)
    )


def is_fresh(request: Request, bound: Bound, broker: Broker, channel: Channel) -> bool:
    """Returns whether the response to this read on ``channel`` is certain to satisfy ``bound``."""
    return satisfies(bound, broker, channel, effective=request.effective, is_local=not request.shows_shared_effects)


def has_less_loaded_broker(upstream: Channel, loads: Mapping[NodeId, Load]) -> bool:
    """Returns whether any broker, reachable or not, has fewer requests in flight than the client's own."""
    in_flight = upstream.load.in_flight
    if in_flight:
        for load in loads.values():
            if load.in_flight < in_flight:
                return True
    return False


def _among_all(candidates: Candidates, view: View, loads: Mapping[NodeId, Load], seq: Seq) -> Decision:
    bound, request = candidates.bound, candidates.request

    def rank(item: tuple[Broker, Channel]) -> tuple[int, bool, int, int]:
        broker, channel = item
        return (
            channel.load.in_flight,
            channel is not candidates.upstream,
            -broker.visible,
            (seq + channel.channel_id) % 64,
        )

    usable = sorted(_usable(candidates, view), key=rank)
    caught_up = [(broker, channel) for broker, channel in usable if is_fresh(request, bound, broker, channel)]
    if caught_up:
        channel = caught_up[0][1]
        return Forward(channel, _worth_opening(candidates, view, loads, below=channel.load.in_flight))
    if candidates.upstream is not None and _is_unsupported(candidates, view):
        # The client's own broker responds with UNSUPPORTED_VERSION at once; waiting would not change that.
        return Forward(candidates.upstream, None)
    return Hold(
        _worth_opening(candidates, view, loads, below=math.inf),
        any(is_visible(bound, broker, channel) for broker, channel in usable),
    )


def _usable(candidates: Candidates, view: View) -> Iterable[tuple[Broker, Channel]]:
    request = candidates.request
    for channel in (candidates.upstream, *candidates.channels) if candidates.upstream else candidates.channels:
        broker = view.brokers.get(channel.node_id)
        if broker is not None and broker.supports(request.api_key, request.api_version):
            yield broker, channel


def _is_unsupported(candidates: Candidates, view: View) -> bool:
    request, brokers = candidates.request, view.brokers.values()
    return bool(brokers) and not any(broker.supports(request.api_key, request.api_version) for broker in brokers)


def _worth_opening(candidates: Candidates, view: View, loads: Mapping[NodeId, Load], below: float) -> NodeId | None:
    """Returns a broker that has caught up and has less than ``below`` requests in flight, but no open channel."""
    bound, request = candidates.bound, candidates.request
    if bound.head_promised:
        return None
    ready = [
        node_id
        for node_id in candidates.openable
        if loads[node_id].in_flight < below
        and (broker := view.brokers.get(node_id)) is not None
        and broker.up
        and broker.supports(request.api_key, request.api_version)
        and broker.visible >= max(bound.visible, bound.effective)
        and bound.to_probe <= {node_id}
    ]
    return min(ready, key=lambda node_id: (loads[node_id].in_flight, node_id), default=None)
