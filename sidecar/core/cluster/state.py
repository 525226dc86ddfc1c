"""The state of the cluster: brokers, their metadata positions, the head, and the probes that keep them current.

Owns the current `View`. Knows nothing of clients or sessions: `sidecar.core.sidecar` calls `want` with
what they wait for. The rules are elsewhere: `positions` reads the response to one probe, `evidence` compares several,
`probing` has their schedule, `head_tracker` requests the head, and `offer` says what all that amounts to.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace
from enum import Enum
from types import MappingProxyType
from typing import Final

from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster import head as heads
from tidegate.sidecar.core.cluster import obstacles, positions
from tidegate.sidecar.core.cluster.actions import ClusterTurn, LogMessage, Probe, Rediscover, Unwatch, Watch
from tidegate.sidecar.core.cluster.delays import Delays
from tidegate.sidecar.core.cluster.events import (
    Address,
    ClusterDescribed,
    HeadFailed,
    HeadReceived,
    LoginRefused,
    PositionReceived,
    ProbeDelayed,
)
from tidegate.sidecar.core.cluster.evidence import Evidence
from tidegate.sidecar.core.cluster.head_tracker import HeadTracker
from tidegate.sidecar.core.cluster.idling import Idling
from tidegate.sidecar.core.cluster.ids import (
    NEVER,
    UNKNOWN_OFFSET,
    Identity,
    NodeId,
    Offset,
    Seq,
    is_bootstrap,
    without_stand_ins,
)
from tidegate.sidecar.core.cluster.lag import Lag, Lags
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.offer import TRANSITIONS, Finding, Offer
from tidegate.sidecar.core.cluster.pace import Pace
from tidegate.sidecar.core.cluster.probing import PositionProbes
from tidegate.sidecar.core.cluster.roster import Roster, changes_roster
from tidegate.sidecar.core.cluster.tentative import witnesses
from tidegate.sidecar.core.cluster.view import Broker, Channel, Head, View

THROTTLE_MS_MIN: Final = 250
"""A read needs up to four probes, one after the other: with shorter delays they fit into a second."""
LINGER_MS: Final = 10_000
"""How long an obstacle counts that shows only now and then; a quota's window is about as long."""
RECENT_MS: Final = 1500
"""How old a response can be at the active pace."""


class Guarantee(Enum):
    """What the sidecar can guarantee now; the value is that of the metric `tidegate_guarantee`."""

    FULL = 1.0
    DEGRADED = 0.5
    NONE = 0.0


class Cluster:
    """The brokers and the head of the metadata log, as last probed.

    Attributes:
        view: the current state, as an immutable value.
        roster: its brokers by condition.
        revision: counts the changes of brokers, see `changed_since`.
        offer: what can be found out about the metadata log.
        evidence: whether positions are offsets in that log.
        refused_logins: the brokers that do not let the sidecar in, with the reason.
        misdirected: the brokers whose address has led to another broker.
        cluster_id_doubted: a broker has reported another cluster id, and discovery has not run since.
        addresses: the advertised address of each broker.
        fenced: the same of those that the controllers have fenced. One that still responds to probes is in both.
        loads: the requests in flight to each broker.
        channels: open connections for routed reads, by broker and identity.
        head_tracker: how brokers respond to DescribeQuorum.
        idling: whether the sidecar is idle.
        delays: how long after the first broker each one shows a change.
        head_ms, probed_ms: when the head, and each broker's position, was last updated.
    """

    def __init__(self, turn: ClusterTurn, pace: Pace) -> None:
        self.view = View()
        self.roster = Roster({})
        self.revision = 0
        self.pace = pace
        self.offer = Offer.UNKNOWN
        self.evidence = Evidence()
        self.refused_logins: dict[NodeId, str] = {}
        self.misdirected: set[NodeId] = set()
        self.cluster_id: str | None = None
        self.controller_id = -1
        self.cluster_id_doubted = False
        self.addresses: dict[NodeId, Address] = {}
        self.fenced: dict[NodeId, Address] = {}
        self.loads: dict[NodeId, Load] = {}
        self.channels: dict[tuple[NodeId, Identity], Channel] = {}
        self.head_ms = float("-inf")
        self.probed_ms: dict[NodeId, float] = {}
        self.head_tracker = HeadTracker(turn, pace)
        self.idling = Idling(turn, pace)
        self.delays = Delays()
        self._turn = turn
        self._brokers: dict[NodeId, Broker] = {}
        self._revisions: dict[NodeId, int] = {}
        self._position_probes = PositionProbes(pace)
        self._false_positions: set[NodeId] = set()
        self._slow: set[NodeId] = set()
        self._throttled_until_ms: dict[NodeId, float] = {}
        self._other_address_until_ms: dict[NodeId, float] = {}
        self._lags = Lags()
        self._next_incarnation: dict[NodeId, int] = {}
        self._highest_offsets: dict[NodeId, Offset] = {}

    # Discovery

    def described(self, event: ClusterDescribed) -> bool:
        """Takes the brokers from discovery; returns whether it is another cluster, where known offsets mean nothing."""
        other = self.cluster_id is not None and event.cluster_id != self.cluster_id
        if other:
            self._log(
                "warning",
                f"the cluster id changed from {self.cluster_id} to {event.cluster_id}: all positions are discarded",
            )
            self._forget(list(self.addresses))
            self.view = View()
        self.cluster_id, self.controller_id = event.cluster_id, event.controller_id
        self.cluster_id_doubted = False
        present = {address.node_id for address in event.brokers}
        self.fenced = {address.node_id: address for address in event.fenced}
        # A fenced broker that responds to probes still serves its clients.
        absent = [n for n in self.addresses if n not in present and not is_bootstrap(n)]
        self._forget([n for n in absent if not self.view.brokers[n].up])
        self.seen(event.brokers)
        if not all(map(is_bootstrap, self.live)):
            self._forget([n for n in self.addresses if is_bootstrap(n)])
        return other

    def seen(self, brokers: tuple[Address, ...]) -> None:
        """Adds brokers that are new or have a new address."""
        for address in brokers:
            known = self.addresses.get(address.node_id)
            if known == address:
                continue
            if self.has_moved(address):
                self._forget([address.node_id])
                known = None
            self.addresses[address.node_id] = address
            if known is None:
                self.loads[address.node_id] = Load()
                incarnation = self._next_incarnation.get(address.node_id, 0)
                self._put(Broker(node_id=address.node_id, incarnation=incarnation))
                self._turn.add(Watch(address))

    def is_news(self, address: Address) -> bool:
        """Returns whether to take an address from a response to a client; discovery knows better, if it can log in."""
        if address.node_id not in self.addresses:
            return True
        return self.has_moved(address) and bool(self.live) and not self.logged_in

    def has_moved(self, address: Address) -> bool:
        """Returns whether a broker is known at another address."""
        known = self.addresses.get(address.node_id, address)
        return (known.host, known.port) != (address.host, address.port)

    def _forget(self, node_ids: list[NodeId]) -> None:
        brokers = dict(self._brokers)
        for node_id in node_ids:
            self._next_incarnation[node_id] = brokers[node_id].incarnation + 1
            self._position_probes.closed(node_id)
            self.head_tracker.forget(node_id)
            self._lags.forget(node_id)
            self.delays.forget(node_id)
            self.evidence.forget(node_id)
            self._false_positions.discard(node_id)
            self.misdirected.discard(node_id)
            self._slow.discard(node_id)
            for obstacle in (self.refused_logins, self._throttled_until_ms, self._other_address_until_ms):
                obstacle.pop(node_id, None)
            for known in (brokers, self.addresses, self.loads, self.probed_ms, self._highest_offsets, self._revisions):
                known.pop(node_id, None)
            self.remove_channels(node_id)
            self._turn.add(Unwatch(node_id))
        self._brokers, self.roster = brokers, Roster(brokers)
        self.view = replace(self.view, brokers=MappingProxyType(brokers))
        self._update_offer()

    def remove_channels(self, node_id: NodeId | None = None, identity: Identity | None = None) -> list[Channel]:
        """Removes and returns the channels to a broker, or those of an identity."""
        return [self.channels.pop(key) for key in list(self.channels) if node_id == key[0] or identity == key[1]]

    # Positions

    def probe_opened(self, node_id: NodeId, resolved_address: str, round_trip_ms: float = 0.0) -> None:
        """The probe connection opened; the next `probe` requests the position."""
        if node_id in self.addresses:
            if node_id in self.refused_logins and not self.logged_in:
                self._turn.add(Rediscover())
            self._position_probes.opened(node_id, round_trip_ms)
            self._put(replace(self.view.brokers[node_id], resolved_address=resolved_address))

    def login_refused(self, event: LoginRefused) -> None:
        """A broker serves clients, but cannot be probed."""
        if event.node_id not in self.addresses:
            return
        self._position_probes.closed(event.node_id)
        self.head_tracker.lost(event.node_id)
        self.refused_logins[event.node_id] = event.reason
        self._put(replace(positions.without_position(self.view.brokers[event.node_id]), throttled=False))

    def probe_delayed(self, event: ProbeDelayed) -> None:
        """A broker that mutes the probe connection is not down."""
        now_ms, broker = self._turn.now_ms, self.view.brokers.get(event.node_id)
        self._position_probes.mute(event.node_id, now_ms + event.delay_ms)
        if broker is not None and event.throttled and event.delay_ms >= THROTTLE_MS_MIN:
            self._throttled_until_ms[event.node_id] = now_ms + event.delay_ms + LINGER_MS
            self._put(replace(broker, throttled=True))

    def other_address_used(self, node_id: NodeId) -> None:
        """A read was forwarded on a connection that no probe covers."""
        self._other_address_until_ms[node_id] = self._turn.now_ms + LINGER_MS

    def probed(self, event: PositionReceived) -> Broker | None:
        """Takes a position; returns None if it does not belong to the probe in flight."""
        if not self._position_probes.answered(event.node_id, event.sent):
            return None
        self.probed_ms[event.node_id] = self._turn.now_ms
        self.refused_logins.pop(event.node_id, None)
        if not event.is_misdirected:
            self.misdirected.discard(event.node_id)
        elif event.node_id not in self.misdirected:
            self.misdirected.add(event.node_id)
            # The brokers may have moved, or another cluster may have replaced this one.
            self._turn.add(Rediscover())
        broker = positions.probed(
            self._with_delay(self.view.brokers[event.node_id]),
            sent=event.sent,
            offset=self._credible_position(event),
            versions=event.versions,
            carries_state=event.carries_state,
        )
        self._put(broker)
        self._position_probes.found(event.node_id, broker.visible)
        self._measure(event.node_id, self._position_probes.sent_ms(event.node_id))
        return broker

    def _measure(self, node_id: NodeId, sent_ms: float) -> None:
        broker = self.view.brokers[node_id]
        self.delays.position(broker, sent_ms, self._turn.now_ms)
        self._lags.position(broker, sent_ms)
        is_highest = broker.visible > self._lags.highest and self.pace.can_idle
        if is_highest and self.offer is Offer.HEAD and not self.evidence.awaits_head:
            self._lags.shown(broker.visible, self._turn.now_ms)
        self._prove_tentative_head()

    def _with_delay(self, broker: Broker) -> Broker:
        """Returns a broker that has answered a probe; a slow one counts as throttled, because reads cannot wait."""
        node_id, now_ms = broker.node_id, self._turn.now_ms
        if self._position_probes.was_slow(node_id, now_ms):
            self._slow.add(node_id)
            self._throttled_until_ms[node_id] = now_ms + LINGER_MS
            return replace(broker, throttled=True)
        if broker.throttled and now_ms < self._throttled_until_ms[node_id]:
            return broker
        self._slow.discard(node_id)
        self._position_probes.reset_timeout(node_id)
        return replace(broker, throttled=False) if broker.throttled else broker

    def _credible_position(self, event: PositionReceived) -> Offset | None:
        """Adds a probe to the evidence; returns its position unless that cannot be one."""
        node_id, epoch, evidence = event.node_id, event.offset, self.evidence
        self._false_positions.discard(node_id)
        if epoch is None or not positions.is_reported(epoch, event.versions or {}):
            return None
        evidence.epoch_received(node_id, epoch, self._turn.seq, is_promised=event.carries_state)
        # A broker serves no client before it has read its own registration, which is never the first record.
        if epoch == 0 or evidence.is_above_head(node_id):
            self._false_positions.add(node_id)
            return None
        is_awaited = self._position_probes.are_wanted
        evidence.check_standstill(self._turn.now_ms, has_head=not self.head_is_refused, is_awaited=is_awaited)
        return epoch

    def is_another_log(self, event: PositionReceived) -> bool:
        """Returns whether a position belongs to a recreated log, where DescribeQuorum is refused.

        A restarted broker serves no client before it has read its own registration, whose offset is higher than any
        position that it had before.
        """
        started = self.view.brokers[event.node_id].visible == UNKNOWN_OFFSET
        offset = UNKNOWN_OFFSET if event.offset is None else event.offset
        highest = self._highest_offsets.get(event.node_id, UNKNOWN_OFFSET)
        # While no broker is live, as after all were formatted, this one's earlier refusal counts.
        has_fallen = started and UNKNOWN_OFFSET < offset < highest
        if has_fallen and self.head_tracker.are_refused(self.live or [event.node_id]):
            self._highest_offsets.clear()
            self.view = replace(self.view, head=None)
            return True
        self._highest_offsets[event.node_id] = max(highest, offset)
        return False

    def is_foreign(self, state: ConsistencyState | None) -> bool:
        """Returns whether a ConsistencyState has another cluster id."""
        return (
            state is not None
            and None not in (state.cluster_id, self.cluster_id)
            and state.cluster_id != self.cluster_id
        )

    def accepts_state(self, state: ConsistencyState | None, channel: Channel) -> bool:
        """Returns whether the ConsistencyState of a response has an offset in the log of this cluster."""
        broker = self.view.brokers.get(channel.node_id)
        if state is None or broker is None or not broker.carries_state or self.cluster_id_doubted:
            return False
        return state.consistency_token >= 0 and not self.is_foreign(state)

    def position_reported(self, node_id: NodeId, *, process: int, sent: Seq, sent_ms: float, offset: Offset) -> None:
        """Takes the position in the response to a read, which counts as a probe that was sent with the read.

        Args:
            process: the incarnation that is known to have responded; the position is ignored for any other.
            sent, sent_ms: when the read was sent.
        """
        broker = self.view.brokers.get(node_id)
        if broker is None or broker.incarnation != process:
            return
        self.probed_ms[node_id] = self._turn.now_ms
        self._position_probes.position_reported(node_id, sent_ms)
        self._put(positions.reported(broker, sent=sent, learned=self._turn.seq, offset=offset))
        self._measure(node_id, sent_ms)

    def doubt_cluster_id(self) -> None:
        """A broker reported another cluster id: until discovery has run, no ConsistencyState is sent or accepted."""
        if self.cluster_id_doubted:
            return
        self.cluster_id_doubted = True
        self._log("warning", f"a broker reports a cluster id other than {self.cluster_id}: discovery runs at once")
        self._turn.add(Rediscover())

    def lists_no_brokers(self, node_id: NodeId) -> None:
        """The broker's Metadata response lists no broker; it counts as such until its position moves."""
        broker = self.view.brokers.get(node_id)
        if broker is not None:
            self._put(replace(broker, lists_no_brokers=True))

    def invalidate(self, node_id: NodeId, *, probe_closed: bool) -> None:
        """Discards the positions of a broker that may have restarted."""
        if probe_closed:
            self._position_probes.closed(node_id)
            self.head_tracker.lost(node_id)
            self.head_tracker.tentative.found_down(node_id, self._turn.now_ms)
            self.refused_logins.pop(node_id, None)
        if (broker := self.view.brokers.get(node_id)) is not None:
            self._put(replace(positions.incarnation_ended(broker), up=broker.up and not probe_closed))

    # Head

    def head_received(self, event: HeadReceived) -> heads.Verdict | None:
        """Takes a DescribeQuorum response if it counts; returns None if its request was lost before."""
        shown = (broker.visible for broker in witnesses(self.view) if broker.learned < event.sent)
        verdict = self.head_tracker.received(event, self.view.head, max(shown, default=UNKNOWN_OFFSET))
        if verdict is heads.Verdict.TENTATIVE:
            self._take_head(heads.advanced(self.view.head, event.response, NEVER), event.response, NEVER)
            self._prove_tentative_head()
        if verdict is heads.Verdict.CONFIRMED or verdict is heads.Verdict.REGRESSED:
            known = None if verdict is heads.Verdict.REGRESSED else self.view.head
            self._take_head(heads.advanced(known, event.response, event.sent), event.response, event.sent)
            if verdict is heads.Verdict.REGRESSED:
                self._log("warning", f"{verdict.value}: all sessions start again")
        return verdict

    def _take_head(self, head: Head, response: heads.QuorumDescription, sent: Seq) -> None:
        self.view = replace(self.view, head=head)
        self.head_ms = self._turn.now_ms
        self._lags.head(head, self.head_ms)
        self._compare_positions(response.high_watermark - 1, sent)

    def _prove_tentative_head(self) -> None:
        tracker = self.head_tracker
        if not tracker.needs_lease and (head := tracker.tentative.proven(self.view, self._turn.now_ms)) is not None:
            self.view = replace(self.view, head=head)

    def _compare_positions(self, head: Offset, sent: Seq) -> None:
        self.evidence.head_confirmed(head, sent, self._turn.seq)
        for node_id, broker in self.view.brokers.items():
            if broker.up and broker.positions and self.evidence.is_above_head(node_id):
                self._false_positions.add(node_id)
                self._put(positions.without_position(broker))
        self._update_offer()

    def head_failed(self, event: HeadFailed) -> None:
        """DescribeQuorum failed. Once all live brokers have refused it, their highest position replaces the head."""
        if self.head_tracker.failed(event) and self.head_is_refused:
            if self.head_tracker.refused_by_all():
                self.view = replace(self.view, head=None)
            self._update_head_from_brokers()
            self._update_offer()

    @property
    def head_is_refused(self) -> bool:
        """Whether all live brokers, or all brokers while none is live, refuse DescribeQuorum.

        Then their highest position replaces the head.
        """
        if not self.head_tracker.has_refusals:
            return False
        brokers = self._logged_in or self._brokers
        return bool(brokers) and self.head_tracker.are_refused(brokers)

    @property
    def lacks_head(self) -> bool:
        """Whether there are positions, but no head to compare them with."""
        return self.head_is_refused and not self.has_no_offsets

    @property
    def highest_position(self) -> Offset:
        """The highest position of any broker; -1 when unknown."""
        return max((broker.visible for broker in self.view.brokers.values()), default=UNKNOWN_OFFSET)

    def _update_head_from_brokers(self) -> None:
        if self.head_is_refused:
            head = heads.broker_max(self.view.brokers.values(), self.view.head)
            if head != self.view.head:
                self.view = replace(self.view, head=head)
                self.head_ms = self._turn.now_ms
        self._lags.head(self.view.head, self._turn.now_ms)

    # Probes

    def want(self, node_ids: frozenset[NodeId], *, head: bool) -> None:
        """Probes these brokers, and the head, as often as allowed until the next call."""
        if head and self.head_is_refused:
            node_ids |= self.roster.with_position.intersection(self.roster.live)
        tracker, head = self.head_tracker, head and not self.head_is_refused
        turn, is_tentative = self._turn, head and tracker.expects_tentative
        unprobed = tracker.tentative.to_probe(self.view, turn.seq, turn.now_ms, is_wanted=is_tentative)
        self._position_probes.want(node_ids | unprobed if unprobed else node_ids)
        tracker.want(head)
        if head or (node_ids and len(self.roster.live) < len(self._brokers)):
            self.idling.brokers_needed()

    def keep_up(self, given_up: Collection[NodeId]) -> None:
        """Selects the active or the idle pace.

        Args:
            given_up: the brokers that writes do not wait for. Only a recent head tells that one has caught up.
        """
        tracker = self.head_tracker
        tracker.is_active = self.idling.is_looked_at or any(node_id in self.roster.live for node_id in given_up)
        # A position shows a lag only if it is probed after the head.
        follows_head = tracker.is_active and self._has_recent_head
        # Without a head, sessions require the highest position, which must not be an old one.
        self._position_probes.keep_up(follows_head or tracker.is_overdue or self.offer is Offer.UNKNOWN)
        self.idling.update(is_busy=bool(given_up) or not self.roster.live)

    @property
    def _has_recent_head(self) -> bool:
        return self.head_is_refused or self._turn.now_ms < self.head_ms + RECENT_MS

    def was_just_probed(self, node_id: NodeId) -> bool:
        """Returns whether a broker has responded as lately as it would have at the active pace."""
        return self._turn.now_ms < self.probed_ms.get(node_id, float("-inf")) + RECENT_MS

    @property
    def is_catching_up(self) -> bool:
        """Whether a look has just ended idling, and the head or some positions are still old."""
        if not (self.pace.can_idle and self.idling.look_is_new and self._logged_in):
            return False
        return not (self._has_recent_head and all(map(self.was_just_probed, self._logged_in)))

    def check(self, node_id: NodeId) -> None:
        """Finds out soon whether a broker that a client depends on responds."""
        self._position_probes.request(node_id)
        if node_id in self._brokers and not self._brokers[node_id].up:
            self.idling.brokers_needed()

    def advance_probe(self, node_id: NodeId) -> None:
        """Probes a broker soon instead of later: the later a promise on it is resolved, the more it requires."""
        self._position_probes.advance(node_id, self._turn.now_ms)

    def overdue(self) -> list[NodeId]:
        """Returns the brokers whose probe has timed out."""
        return self._position_probes.overdue(self._turn.now_ms)

    def probe(self) -> None:
        """Sends the probes that are due."""
        turn = self._turn
        for node_id in self._position_probes.due(turn.now_ms, turn.seq):
            turn.add(Probe(node_id, turn.seq))
        self.head_tracker.probe(self._logged_in)

    def wakeup_ms(self) -> float:
        """Returns when `probe` next has something to send."""
        return min(self._position_probes.wakeup_ms(), self.head_tracker.wakeup_ms(self._logged_in))

    # Guarantee

    @property
    def live(self) -> list[NodeId]:
        """The brokers that respond, by ascending node id."""
        return list(self.roster.live)

    @property
    def live_by_position(self) -> list[NodeId]:
        """The same, the most up-to-date broker first."""
        return sorted(self.live, key=lambda node_id: -self.view.brokers[node_id].visible)

    @property
    def logged_in(self) -> list[NodeId]:
        """The live brokers whose probe connection is open, by ascending node id."""
        return list(self._logged_in)

    @property
    def _logged_in(self) -> tuple[NodeId, ...]:
        live = self.roster.live
        return tuple(node_id for node_id in live if node_id not in self.refused_logins) if self.refused_logins else live

    def changed_since(self, revision: int) -> Iterator[NodeId]:
        """Yields the brokers that have changed since `revision` had this value, without looking at the others."""
        for node_id, changed in reversed(self._revisions.items()):
            if changed <= revision:
                return
            yield node_id

    @property
    def has_no_offsets(self) -> bool:
        """Whether no live broker has a position, so that reads cannot be gated."""
        return self.offer is Offer.NOTHING

    @property
    def is_impaired(self) -> bool:
        """Whether the cluster claims to have a head and positions, but one of them is not to be had."""
        if self.offer is Offer.NOTHING:
            return bool(self.refused_logins or self._false_positions or self.misdirected or self.evidence.stands_still)
        return bool(self.head_tracker.faulty) and self.head_is_refused

    def obstacle(self, node_id: NodeId) -> str | None:
        """Returns why reads of a live broker may be forwarded without a proof; None if they are not."""
        broker, now_ms = self.view.brokers.get(node_id), self._turn.now_ms
        if broker is None or not broker.up:
            return None
        if node_id in self.refused_logins:
            return obstacles.no_login(self.refused_logins[node_id])
        if node_id in self.misdirected:
            return obstacles.MISDIRECTED
        if not broker.positions:
            return obstacles.NOT_AN_OFFSET if node_id in self._false_positions else obstacles.NO_POSITION
        if self.evidence.stands_still:
            return obstacles.STANDSTILL
        if broker.throttled:
            return obstacles.SLOW if node_id in self._slow else obstacles.THROTTLED
        return obstacles.OTHER_ADDRESS if now_ms < self._other_address_until_ms.get(node_id, now_ms) else None

    def guarantee(self) -> tuple[Guarantee, list[str]]:
        """Returns what the sidecar can guarantee now, and the reasons if that is not everything."""
        live = without_stand_ins(self.live)
        if not live:
            return Guarantee.NONE, ["no broker is reachable"]
        reasons = obstacles.by_cause({n: cause for n in live if (cause := self.obstacle(n))}, len(live))
        if self.offer is Offer.NOTHING:
            return Guarantee.NONE, reasons
        if self.offer is Offer.POSITIONS and self.head_tracker.refusals:
            reasons.append(obstacles.no_head(self.head_tracker.refusals.values()))
        elif self.head_tracker.problem:
            reasons.append(f"head not confirmed: {self.head_tracker.problem}")
        elif self.view.head is None:
            reasons.append("head not confirmed: no response to DescribeQuorum yet")
        elif self.offer is not Offer.HEAD:
            reasons.append(obstacles.NO_EVIDENCE)
        return (Guarantee.DEGRADED if reasons else Guarantee.FULL), reasons

    def lag(self, broker: Broker) -> Lag:
        """Returns how far a broker was behind the head when it was last probed."""
        return self._lags.of(broker, self.view.head)

    def _update_offer(self) -> None:
        self.offer = TRANSITIONS[self.offer][self._finding()]

    def _finding(self) -> Finding:
        live, head = self.roster.live, self.view.head
        if not live:
            return Finding.NO_BROKER
        if self.evidence.stands_still or len(self.roster.live_without_position) == len(live):
            return Finding.NO_POSITIONS
        if self.head_is_refused:
            return Finding.NO_HEAD
        is_proven = head is not None and head.leader_epoch >= 0 and self.evidence.follows_head
        return Finding.BOTH if is_proven else Finding.PENDING

    def _put(self, broker: Broker) -> None:
        known = self.view.brokers.get(broker.node_id)
        if known is not None and broker.visible > known.visible:
            self._position_probes.moved(broker.node_id)
        # A copy, because earlier views are still in use.
        self._brokers = self._brokers.copy()
        self._brokers[broker.node_id] = broker
        self.view = View(brokers=MappingProxyType(self._brokers), head=self.view.head)
        if changes_roster(known, broker):
            self.roster = Roster(self._brokers)
        # The latest change comes last.
        self.revision += 1
        self._revisions.pop(broker.node_id, None)
        self._revisions[broker.node_id] = self.revision
        self._update_head_from_brokers()
        self._update_offer()

    def _log(self, level: str, message: str) -> None:
        self._turn.add(LogMessage(level, message))
