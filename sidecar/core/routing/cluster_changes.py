"""What a change of the cluster means for everything that waits for one, and which probes that needs.

Sessions, held reads, held writes and requests for tokens have bounds: promises that a later probe turns into offsets,
and offsets that brokers have to reach. So whatever is learned of the cluster goes first to `Cluster`, then to all of
them, and then `Gate` sends the reads that need not wait any longer. In return, they say what has to be probed.
"""

from typing import Final

from tidegate.sidecar.core.cluster.actions import LogMessage, ResetProbe, Unwatch
from tidegate.sidecar.core.cluster.events import (
    BrokersSeen,
    ClusterDescribed,
    HeadFailed,
    HeadReceived,
    LoginRefused,
    PositionReceived,
)
from tidegate.sidecar.core.cluster.head import Verdict
from tidegate.sidecar.core.cluster.ids import NodeId, is_bootstrap
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.routing.candidates import is_pinned
from tidegate.sidecar.core.routing.channels import Channels
from tidegate.sidecar.core.routing.gate import Gate
from tidegate.sidecar.core.routing.holds import HeldRead
from tidegate.sidecar.core.sessions.bounds import GONE
from tidegate.sidecar.core.sessions.session import Sessions

PROBE_FANOUT: Final = 3
"""How many brokers are probed for a read that any broker may answer: those with the highest positions."""


class ClusterChanges:
    """Takes what is learned of the cluster."""

    def __init__(self, cluster: Cluster, sessions: Sessions, gate: Gate, channels: Channels, turn: Turn) -> None:
        self._cluster = cluster
        self._sessions = sessions
        self._gate = gate
        self._channels = channels
        self._turn = turn
        self._waiting_for: frozenset[NodeId] = frozenset()
        self._promised_nothing = False

    # Brokers

    def brokers_described(self, event: ClusterDescribed | BrokersSeen) -> None:
        """Discovery, or a Metadata response, lists the brokers."""
        gate, cluster = self._gate, self._cluster
        channels = list(cluster.channels.values())
        if isinstance(event, ClusterDescribed):
            is_another_cluster = cluster.described(event)
        else:
            is_another_cluster = False
            cluster.seen(event.brokers)
        gone = [action.node_id for action in self._turn.actions if isinstance(action, Unwatch)]
        for node_id in gone:
            self._broker_gone(node_id)
            if node_id not in cluster.addresses and not is_bootstrap(node_id):
                is_fenced = node_id in cluster.fenced
                why = "was fenced by the controllers" if is_fenced else "is no longer listed by the cluster"
                text = f"broker {node_id} {why}"
                self._turn.add(LogMessage("warning", text))
        if gone:
            gate.review()
        for channel in channels:
            if channel.node_id in gone:
                self._channels.lost(channel)
        if is_another_cluster:
            self._reset_sessions()

    def _broker_gone(self, node_id: NodeId) -> None:
        """A broker left or changed its address: promises on it become promises on the head."""
        gate = self._gate
        gate.opening.forget(node_id)
        gate.prevented.forget(node_id)
        self._sessions.broker_gone(node_id)
        gate.holds.give_up_broker(node_id, GONE)
        gate.barrier.broker_gone(node_id)
        self._do_without_head()
        gate.wanted_probes_changed = True

    def reset_overdue_probes(self) -> None:
        """Closes all connections to brokers that do not respond to a probe, except for those of clients."""
        for node_id in self._cluster.overdue():
            self._turn.add(ResetProbe(node_id))
            channels = self._cluster.channels
            closed = [channels.pop(key) for key in list(channels) if key[0] == node_id]
            self.invalidate(node_id, probe_closed=True)
            for channel in closed:
                self._channels.lost(channel)

    # Positions

    def position_received(self, event: PositionReceived) -> None:
        """A probe reports the position of its broker."""
        before = self._cluster.view.brokers.get(event.node_id)
        if before is None:
            return
        if self._cluster.is_another_log(event):
            self._turn.add(LogMessage("warning", f"{Verdict.REGRESSED.value}: all sessions start again"))
            self._reset_sessions()
        head = self._cluster.view.head
        after = self._cluster.probed(event)
        if after is None:
            return
        if not before.up:
            where = f" at metadata offset {after.visible}" if after.positions else ""
            self._turn.add(LogMessage("info", f"broker {event.node_id} is up{where}"))
        self._broker_changed(before, after)
        if self._cluster.view.head is not head:
            self._head_confirmed()

    def response_received(self, before: View, node_id: NodeId) -> None:
        """A response to a read may have reported the position of its broker.

        Args:
            before: what was known before it.
        """
        was, now = before.brokers.get(node_id), self._cluster.view.brokers.get(node_id)
        if was is None or now is None or was is now:
            return
        self._broker_changed(was, now)
        if self._cluster.view.head is not before.head:
            self._head_confirmed()

    def invalidate(self, node_id: NodeId, *, probe_closed: bool) -> None:
        """Discards the positions of a broker that may have restarted."""
        before = self._cluster.view.brokers.get(node_id)
        after = self._cluster.invalidate(node_id, probe_closed=probe_closed)
        if before is not None and after is not None:
            self._broker_changed(before, after)

    def login_refused(self, event: LoginRefused) -> None:
        """A broker can no longer be probed, but serves clients."""
        before = self._cluster.view.brokers.get(event.node_id)
        after = self._cluster.login_refused(event)
        if before is not None and after is not None:
            self._broker_changed(before, after)

    def check_offer(self) -> None:
        """Starts all sessions again when positions end or return: without them, nothing is recorded."""
        if self._cluster.promises_nothing != self._promised_nothing:
            self._promised_nothing = not self._promised_nothing
            self._reset_sessions()

    def _broker_changed(self, before: Broker, broker: Broker) -> None:
        """Resolves promises with a broker's new position, or turns them into promises on the head if it restarted."""
        gate = self._gate
        self._sessions.broker_changed(before, broker)
        gate.wanted_probes_changed = True
        gate.holds.give_up_broker(broker.node_id, broker.incarnation, before.visible)
        gate.holds.resolve_broker(broker)
        gate.prevented.broker_changed(broker)
        gate.barrier.broker_changed(broker)
        self._do_without_head()
        gate.position_known(broker)
        moved = (before.visible, before.effective, before.incarnation, before.up) != (
            broker.visible,
            broker.effective,
            broker.incarnation,
            broker.up,
        )
        if moved or broker.node_id in self._waiting_for:
            gate.review()

    # Head

    def head_received(self, event: HeadReceived) -> None:
        """A broker has responded to DescribeQuorum."""
        before = self._cluster.view.brokers
        verdict = self._cluster.head_received(event)
        above_head = [b for b in self._cluster.view.brokers.values() if b.positions != before[b.node_id].positions]
        for broker in above_head:
            self._broker_changed(before[broker.node_id], broker)
        if verdict is Verdict.REGRESSED or above_head:
            self._reset_sessions()
        if verdict in (Verdict.CONFIRMED, Verdict.REGRESSED):
            self._head_confirmed()

    def head_failed(self, event: HeadFailed) -> None:
        """DescribeQuorum failed; if it was refused, the highest position may replace the head from now on."""
        self._cluster.head_failed(event)
        if event.refused:
            self._head_confirmed()

    def _head_confirmed(self) -> None:
        """Resolves promises with a new head."""
        gate, head = self._gate, self._cluster.view.head
        if head is not None:
            self._sessions.head_confirmed(head)
            gate.holds.resolve_head(head)
            gate.barrier.resolve_head(head)
        gate.review()

    def check_head(self) -> None:
        """Once the head is unavailable, only reads of sessions that have written keep waiting for it."""
        if self._cluster.head_tracker.became_unavailable():
            self._do_without_head()
            self._gate.review()

    def _do_without_head(self) -> None:
        if self._cluster.head_tracker.unavailable:
            self._gate.holds.do_without_head(self._cluster.highest_position)

    def _reset_sessions(self) -> None:
        """Discards all offsets in sessions and holds, because they belong to another log."""
        gate = self._gate
        self._sessions.reset(self._turn.seq)
        gate.holds.reset_bounds()
        gate.barrier.reset_bounds()
        gate.token_requests.reset()
        gate.review()

    # Probes

    def want_probes(self) -> None:
        """Tells the cluster which probes anything waits for; called after every event."""
        gate = self._gate
        if not gate.wanted_probes_changed:
            return
        gate.wanted_probes_changed = False
        nodes: set[NodeId] = gate.position_waits.to_probe | gate.barrier.to_probe | gate.leader_waits.to_probe
        nodes |= gate.prevented.to_probe
        head = self._sessions.awaits_head or gate.barrier.awaits_head or gate.token_requests.awaits_head
        for held in gate.held.values():
            bound = held.bound
            head = head or bool(bound.head_promised)
            nodes.update(bound.to_probe)
            if not bound.head_promised:
                nodes.update(self._to_probe(held))
        self._waiting_for = frozenset(nodes)
        if self._cluster.promises_nothing:
            self._cluster.want(frozenset(), head=False)
        else:
            brokers = self._cluster.view.brokers
            self._cluster.want(frozenset(n for n in nodes if n in brokers and brokers[n].positions), head=head)

    def _to_probe(self, held: HeldRead) -> list[NodeId]:
        """Returns the brokers to probe for a held read: the only one allowed, or those with the highest positions."""
        own = held.exchange.connection.node_id
        if is_pinned(held.exchange):
            return [own]
        if held.follows is not None:
            return [held.follows.node_id]
        brokers = self._cluster.view.brokers
        ranked = sorted(self._cluster.live, key=lambda node_id: (-brokers[node_id].visible, node_id != own))
        return ranked[:PROBE_FANOUT]
