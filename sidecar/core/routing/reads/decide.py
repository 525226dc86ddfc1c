"""Chooses the broker connection (`Channel`) for a metadata read, or decides that the read must wait. A broker is
allowed to answer only if it has reached the metadata offsets that the read requires. The read's `Bound` holds these
offsets.

The decision is a pure function of one `View` of the cluster.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Broker, Channel, View
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.sessions.bounds import Bound, is_visible, offset_of_promises, satisfies

_GOLDEN_RATIO: Final = (1 + 5**0.5) / 2


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidates:
    """A read that is next in its client's queue, and the broker connections on which the read could be sent.

    Attributes:
        upstream: the connection to the client's own broker; None if it is not open, or must not be used.
        channels: the sidecar's own broker connections that the read may use.
        openable: the brokers that could be used if a channel to them were open. The first one wins a tie.
        backlogs: a score for each channel with reads in flight. A lower score means an earlier response.
    """

    request: Request
    bound: Bound
    upstream: Channel | None
    channels: Sequence[Channel] = ()
    openable: Sequence[NodeId] = ()
    backlogs: Mapping[Channel, float] = field(default_factory=dict)

    @property
    def connected(self) -> Sequence[Channel]:
        """All open connections that the read is allowed to use. The connection to the broker that the client has
        connected to comes first.
        """
        return self.channels if self.upstream is None else (self.upstream, *self.channels)


@dataclass(frozen=True, slots=True)
class Forward:
    """The decision to send the read on ``channel`` now.

    Attributes:
        open_channel: a less loaded broker that has caught up too. The sidecar should connect to it for later reads.
    """

    channel: Channel
    open_channel: NodeId | None


@dataclass(frozen=True, slots=True)
class Hold:
    """The decision to let the read wait, because no connected broker is known to have the required metadata.

    Attributes:
        open_channel: a broker that has caught up, but has no open channel.
        is_visible: some broker's image has all that is required, but that broker is not known to have applied it.
    """

    open_channel: NodeId | None
    is_visible: bool


Decision = Forward | Hold


def decide(candidates: Candidates, view: View, loads: Mapping[NodeId, Load], seq: Seq) -> Decision:
    """Returns `Forward` with the best connection to a broker that has the required metadata and supports the API
    version. Returns `Hold` if there is no such connection.

    Brokers that are overloaded or down come last. Otherwise the order of preference is: the client's own broker, an
    idle channel, the fewest metadata reads in flight, the smallest lag. Ties are spread evenly over the brokers. Among
    the channels to one broker, the smallest backlog wins, and then the oldest channel. If no broker supports the
    version, the read goes to the client's own broker, which refuses it.

    Reads stay with the client's own broker while it is healthy, because spreading them has a cost. After a response
    from one broker, no other broker may answer until the sidecar has asked the first broker for its metadata offset.

    Args:
        loads: the requests in flight to every broker.
        seq: the sequence number of the current event, which breaks ties.
    """
    upstream = candidates.upstream
    if upstream is not None:
        own = view.brokers.get(upstream.node_id)
        if own is not None and not own.is_avoided and may_answer(candidates.request, candidates.bound, own, upstream):
            return Forward(upstream, None)
    return _among_all(candidates, view, loads, seq)


def may_answer(request: Request, bound: Bound, broker: Broker, channel: Channel) -> bool:
    """Returns whether the broker is allowed to answer this read on ``channel``. The broker must support the read's API
    version, and must be certain to have all the metadata that ``bound`` requires.
    """
    return broker.supports(request.api_key, request.api_version) and is_fresh(request, bound, broker, channel)


def is_fresh(request: Request, bound: Bound, broker: Broker, channel: Channel) -> bool:
    """Returns whether the response to this read on ``channel`` is certain to include all the metadata that ``bound``
    requires.
    """
    return satisfies(
        bound,
        broker,
        channel,
        effective=request.effective,
        is_local=not request.shows_shared_effects,
        shows_logs=request.shows_logs,
    )


def _among_all(candidates: Candidates, view: View, loads: Mapping[NodeId, Load], seq: Seq) -> Decision:
    bound = candidates.bound

    def cost(broker: Broker, channel: Channel | None = None) -> tuple[bool, bool, bool, bool, int]:
        is_routed = channel is None or channel is not candidates.upstream
        is_busy = channel in candidates.backlogs
        return not broker.up, broker.overloaded, is_routed, is_busy, loads[broker.node_id].reads

    usable = list(_usable(candidates, view))
    fresh = [(broker, channel) for broker, channel in usable if is_fresh(candidates.request, bound, broker, channel)]
    unconnected = min(_fresh_without_channel(candidates, view), key=cost, default=None)
    if fresh:
        ranks = {channel: (cost(broker, channel), -broker.visible) for broker, channel in fresh}
        best = min(ranks.values())
        channel = _break_tie([each for each, rank in ranks.items() if rank == best], candidates.backlogs, seq)
        if unconnected is not None and cost(unconnected) < cost(view.brokers[channel.node_id], channel):
            return Forward(channel, unconnected.node_id)
        return Forward(channel, None)
    if candidates.upstream is not None and _is_unsupported(candidates, view):
        # The client's own broker responds with UNSUPPORTED_VERSION at once; waiting would not change that.
        return Forward(candidates.upstream, None)
    return Hold(
        None if unconnected is None else unconnected.node_id,
        any(is_visible(bound, broker, channel) for broker, channel in usable),
    )


def _break_tie(channels: Sequence[Channel], backlogs: Mapping[Channel, float], seq: Seq) -> Channel:
    """Chooses one of the brokers of ``channels``, and returns its channel with the smallest backlog."""
    node_ids = sorted({channel.node_id for channel in channels})
    # A remainder of `seq` would always give the same broker if each read took as many events as there are brokers.
    # Multiples of the golden ratio have evenly spread fractions, however many events lie between two reads.
    node_id = node_ids[int(seq * _GOLDEN_RATIO % 1 * len(node_ids))]
    return min((each for each in channels if each.node_id == node_id), key=lambda each: backlogs.get(each, 0))


def _usable(candidates: Candidates, view: View) -> Iterable[tuple[Broker, Channel]]:
    request = candidates.request
    for channel in candidates.connected:
        broker = view.brokers.get(channel.node_id)
        if broker is not None and broker.supports(request.api_key, request.api_version):
            yield broker, channel


def _is_unsupported(candidates: Candidates, view: View) -> bool:
    request, brokers = candidates.request, view.brokers.values()
    return bool(brokers) and not any(broker.supports(request.api_key, request.api_version) for broker in brokers)


def _fresh_without_channel(candidates: Candidates, view: View) -> Iterable[Broker]:
    """Yields the brokers that have the required metadata, but to which the read has no open connection."""
    bound = candidates.bound
    request = candidates.request
    if bound.head_promised:
        return
    promises = bound.promises
    for node_id in candidates.openable:
        broker = view.brokers.get(node_id)
        if broker is None or not broker.up or not broker.supports(request.api_key, request.api_version):
            continue
        elsewhere = offset_of_promises(promises, broker, covered=True)
        if elsewhere is not None and broker.visible >= max(bound.image_offset, elsewhere):
            yield broker
