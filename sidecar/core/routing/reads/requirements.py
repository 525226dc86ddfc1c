"""Maintains each session's `Bound`, which holds the offsets in the metadata log that a broker must reach to answer the
session's reads. A session is a group of clients that see each other's writes. Responses raise the offsets in the
session's `Bound`, and each read gets a copy of it.

A response is recorded before any client of its session can read again. A read copies the bound once, when it becomes
the first in its connection's queue (ARCHITECTURE.md, "Promises"), or earlier (`shared_bounds`).

The response to a write is recorded only when the write barrier releases it. Until then no client knows that the write
has succeeded, so only the reads behind it on the same connection have to include the write.
"""

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset, Seq
from tidegate.sidecar.core.cluster.view import Channel, Head
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.consistency_state import Rejection, stamp_of
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.messages.named import CHANGES_PARTITIONS
from tidegate.sidecar.core.messages.write_outcomes import WriteOutcome
from tidegate.sidecar.core.routing.purgatory import Purgatory
from tidegate.sidecar.core.routing.reads.config_writes import ConfigWriteProbes
from tidegate.sidecar.core.routing.reads.shared_bounds import SharedBounds
from tidegate.sidecar.core.routing.reads.unresolved_writes import UnresolvedWrites
from tidegate.sidecar.core.routing.writes.pending_writes import PendingWrites
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.core.sessions.bounds import GONE, AcknowledgedWrite, Bound, WaitReason
from tidegate.sidecar.core.sessions.levels import Level, required
from tidegate.sidecar.core.sessions.session import Session, Sessions


class Requirements:
    """Adds each response to its session's `Bound`, and gives each read its copy of this `Bound`."""

    def __init__(
        self, purgatory: Purgatory, sessions: Sessions, pending: PendingWrites, unresolved: UnresolvedWrites
    ) -> None:
        self.pending = pending
        self.unresolved = unresolved
        self.shared = SharedBounds(purgatory)
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._turn = purgatory.turn
        self._sessions = sessions
        self._config_probes = ConfigWriteProbes(purgatory, sessions, pending.given_up)
        # The writes whose responses have arrived, but are not recorded in their sessions yet. Each write has the event
        # with which its response arrived, and its outcome.
        self.unacknowledged: dict[ClientConnection, dict[Exchange, tuple[Seq, WriteOutcome]]] = {}

    def join(self, connection: ClientConnection) -> Session:
        """Returns the session of a client connection, and registers the connection with the session if necessary."""
        session = self._sessions.of(connection.session_name, self._turn.seq, self._turn.now_ms)
        if connection.session is not session:
            if connection.session is not None:
                self._sessions.client_left(connection.session)
            connection.session = session
            session.clients += 1
        return session

    def capture(self, exchange: Exchange, follows: Channel | None = None, *, is_saturated: bool = False) -> Bound:
        """Returns the `Bound` of a read, updated with the latest known offsets of the cluster. The first call copies
        the bound from the read's session.

        Later calls keep this copy. If the copy rose with every response to the session, the reads of a busy service
        could wait forever.

        Args:
            follows: the channel of an earlier read that this read must also use, to keep the order. None allows any.
            is_saturated: all brokers are slow, so reads that could be routed use `SharedBounds` too.
        """
        shares = exchange.is_pinned or is_saturated
        bound = exchange.bound
        if bound is None:
            exchange.became_eligible(self._turn.now_ms)
            self.acknowledge_all(exchange.connection)
            session = self.join(exchange.connection)
            level = self._purgatory.settings.level
            if self._cluster.has_no_offsets:
                bound = Bound()
            else:
                if not exchange.is_pinned and not (is_saturated and follows is not None):
                    # This read may go to another broker, which must also have the metadata of the connection's earlier
                    # responses. A shared bound does not cover those responses.
                    self.shared.end(exchange.connection)
                bound = self.shared.copy_for(exchange) or required(level, session.bound, exchange.arrived)
            exchange.bound_captured(bound)
            self._add_client_token(exchange, bound)
            self._add_writes(exchange, bound)
        bound.resolve(self._cluster.view)
        if shares and len(exchange.connection.exchanges) > 1 and not self._cluster.has_no_offsets:
            self.shared.update(exchange, self.join(exchange.connection).bound)
        else:
            self.shared.end(exchange.connection)
        if self._cluster.head_tracker.unavailable:
            bound.fall_back_to_highest_offset(self._cluster.highest_position)
            if self._purgatory.is_outage:
                self._relax_for_outage(exchange, bound, follows)
        return bound

    def _relax_for_outage(self, exchange: Exchange, bound: Bound, follows: Channel | None) -> None:
        """Removes from a read's `Bound` the requirements that the sidecar cannot check while the controllers are down.

        These requirements stay for brokers that are still replaying the metadata log.
        """
        replaying = self._cluster.head_tracker.replaying
        has_one_broker = exchange.is_pinned or follows is not None
        node_id = exchange.connection.node_id if follows is None else follows.node_id
        if has_one_broker and node_id in replaying:
            # With a relaxed bound, the read would time out sooner, because another broker has caught up.
            return
        needs_effect = (
            exchange.request.effective or bound.all_reads_seq or bound.applied_for_all_reads != UNKNOWN_OFFSET
        )
        if needs_effect or bound.replaying:
            bound.require_replay(replaying)
        # Skip the checks if the read also awaits pending writes of other sessions. Such a write may be a merge of
        # several writes, or a topic's auto-creation, and then has no objects to look up.
        if exchange.session_bound is None:
            self.unresolved.relax(bound)
        bound.relax_for_outage(self._cluster.highest_position)

    def _add_writes(self, exchange: Exchange, bound: Bound) -> None:
        """Makes a read also wait for two kinds of writes that are not in its session's `Bound`. The first is the
        automatic creation of topics by this read. The second is a recent write of another session that some brokers
        possibly still lack.
        """
        if self._purgatory.settings.level is Level.EVENTUAL or self._cluster.has_no_offsets:
            return
        if (head := self._cluster.view.head) is not None:
            # Limit the offset to the head, because the log may have been replaced since the topics were created.
            bound.at_least(min(exchange.created_by, head.offset))
        concerns_pending_writes = exchange.use is not None or bool(exchange.request.names.prefixes)
        writes = self.pending.required_of_reads(exchange.connection, concerns_pending_writes=concerns_pending_writes)
        if writes is None:
            return
        if exchange.is_pinned and exchange.connection.node_id in self.pending.given_up:
            # The sidecar has stopped waiting for this broker, so the read does not wait for pending writes. Keep the
            # read at this broker even if the client's login becomes repeatable, because any other broker would need the
            # writes.
            exchange.other_brokers_ruled_out()
            return
        exchange.pending_writes_found(writes)

    def _add_client_token(self, exchange: Exchange, bound: Bound) -> None:
        """Makes this read require the metadata offset that the client has sent in the request header (its consistency
        token). The session's `Bound` does not change.
        """
        state, cluster = exchange.request.state, self._cluster
        if state is None or cluster.has_no_offsets:
            return
        if cluster.members.is_foreign(state):
            # Brokers without KIP-1243 ignore the cluster id; those with it refuse the request themselves.
            if self.broker_checks_state(exchange):
                bound.refuse_client_token(exchange.arrived)
        elif state.consistency_token >= 0:
            bound.require_client_token(state.consistency_token, exchange.arrived, cluster.view.head)

    def stamp(self, exchange: Exchange, bound: Bound, channel: Channel) -> ConsistencyState | None:
        """Returns the ConsistencyState to put into the header of this read, or None if the header needs none. This
        header field (KIP-1243) tells the broker which metadata offset the read requires.
        """
        if self._cluster.members.cluster_id_doubted or exchange.rejection is Rejection.FOREIGN:
            return None
        request, broker = exchange.request, self._cluster.view.brokers.get(channel.node_id)
        if self._cluster.members.is_foreign(request.state):
            # The broker has to see the client's own state, and refuse it.
            return None
        return stamp_of(request.api_key, request.api_version, bound, broker, self._cluster.members.cluster_id)

    def broker_checks_state(self, exchange: Exchange) -> bool:
        """Returns whether the broker that the client has connected to implements KIP-1243. Such a broker itself checks
        the required metadata offset in a request's header (ConsistencyState), and refuses a request that it cannot
        satisfy.
        """
        broker = self._cluster.view.brokers.get(exchange.connection.node_id)
        return broker is not None and broker.carries_state

    def write_answered(self, write: Exchange, response: bytes, outcome: WriteOutcome) -> None:
        """Records that the response to a metadata write has arrived. The write is not added to its session until the
        caller calls `acknowledge`.
        """
        self.unacknowledged.setdefault(write.connection, {})[write] = self._turn.seq, outcome
        if outcome.is_acknowledged:
            self._cluster.head_tracker.log_advanced()
            if not self._cluster.has_no_offsets:
                self.unresolved.add(write, response)
        if write.channel is not None and not self._cluster.has_no_offsets:
            self._cluster.head_tracker.prefer(write.channel.node_id, self._turn.seq)

    def acknowledge(self, write: Exchange, head: Head | None = None, offset: Offset = UNKNOWN_OFFSET) -> None:
        """Adds a write to its session's bound, so that later reads include the write. Does nothing if the write was
        already added.

        Args:
            head: the first log head that includes the write, if known. A later head would require more, and would make
                reads wait again.
            offset: the metadata offset from which a broker has the write, as derived from ``head``.
        """
        writes = self.unacknowledged.get(write.connection, {})
        if write not in writes:
            return
        received, outcome = writes.pop(write)
        self.shared.end(write.connection)
        if not writes:
            del self.unacknowledged[write.connection]
        if head is not None and outcome is WriteOutcome.ALREADY_SO and write.request.api_key == ApiKey.CREATE_TOPICS:
            self._record_existing_topics(write, offset)
        else:
            self.record(write, received, leader_changed=False, failed=not outcome.is_acknowledged)
        if outcome in (WriteOutcome.CHANGED, WriteOutcome.FAILED) and (session := write.connection.session) is not None:
            session.bound.note_change(received)
            self._record_config_write(session, write.request, received)
        if head is not None:
            self._sessions.head_confirmed(head)

    def _record_config_write(self, session: Session, write: Request, received: Seq) -> None:
        """If a write has altered broker configs, records in the session which brokers' configs it has altered."""
        if not write.altered_brokers or self._cluster.has_no_offsets:
            return
        # A name that is not the id of a listed broker counts as the defaults. So clients cannot make the session grow.
        listed = {str(node_id): node_id for node_id in self._cluster.view.brokers}
        for node_id in {listed.get(name) for name in write.altered_brokers}:
            session.record_config_write(node_id, received)
        self._config_probes.add(session)

    def _record_existing_topics(self, write: Exchange, offset: Offset) -> None:
        """Handles a CreateTopics request whose topics all existed already. The session's later reads then require the
        metadata offset ``offset``, at which a broker has these topics.

        After other writes, the session requires the head of the metadata log. This offset is below the head, which
        brokers of Kafka 3.9 reach only half a second later.
        """
        bound = self.join(write.connection).bound
        bound.at_least_own_write(max(offset, write.token))
        bound.note_write(AcknowledgedWrite(write.request.api_key, write.request.client_id, self._turn.now_ms))

    def acknowledge_all(self, connection: ClientConnection) -> None:
        """Adds to the session's `Bound` every write of this client connection that a broker has answered. This includes
        writes whose responses the sidecar has not delivered yet.
        """
        for write in list(self.unacknowledged.get(connection, ())):
            self.acknowledge(write)

    def record(self, exchange: Exchange, received: Seq, *, leader_changed: bool, failed: bool = False) -> None:
        """Raises the session's bound after a response, so that later reads never get older metadata than this response
        had.

        Args:
            received: the event with which the response arrived.
            leader_changed: the response is a produce or fetch response that names a new leader.
            failed: the response belongs to a write, and does not acknowledge the write.
        """
        request = exchange.request
        effect = SessionEffect.BROKER if leader_changed else request.session_effect
        channel = exchange.channel or exchange.connection.upstream
        if effect is SessionEffect.NONE or channel is None:
            return
        session = self.join(exchange.connection)
        is_upstream_read = exchange.kind is Kind.READ and channel is exchange.connection.upstream
        if not (is_upstream_read and effect is SessionEffect.BROKER):
            self.shared.end(exchange.connection)
        from_effective = exchange.kind is Kind.READ and request.shows_shared_effects
        if effect is SessionEffect.BROKER:
            if exchange.kind is Kind.READ and exchange.token != UNKNOWN_OFFSET and not from_effective:
                # The broker took its token after it had built the response, so no promise (see `Bound`) is needed.
                session.bound.at_least(exchange.token)
                return
            broker = self._cluster.view.brokers.get(channel.node_id)
            incarnation = channel.incarnation if exchange.channel is None else exchange.expected_incarnation
            if broker is None or broker.incarnation != incarnation:
                # The process that responded may be gone: only the head is certain to include what it had.
                self._sessions.require_head(session, received, WaitReason.LOST_BROKER)
                if from_effective:
                    session.bound.after_head_applied(received)
                if incarnation == GONE and broker is not None and broker.up and broker.positions:
                    # The connection was opened before the broker counted as up, so the same process may well be
                    # running. Without a head, only a later probe of that process can tell which offset the response
                    # had.
                    self._sessions.require_broker(session, broker, received)
            elif broker.positions:
                if from_effective:
                    self._sessions.require_broker(session, broker, received, from_effective=True)
                if request.mixed or not from_effective:
                    self._sessions.require_broker(session, broker, received)
        elif not self._cluster.has_no_offsets:
            effective = effect is SessionEffect.HEAD_EFFECTIVE
            if effective:
                session.record_access_write(received, self._cluster.view.brokers.values())
            # The token does not replace the promise below, because a broker may report only its own offset here.
            session.bound.at_least(exchange.token, effective=effective)
            # Other responses of the controller, such as DescribeQuorum, are not writes. So reads do not wait for their
            # head while the controllers are down.
            why = WaitReason.OWN_WRITE if exchange.kind is Kind.WRITE else WaitReason.EARLIER_READ
            self._sessions.require_head(
                session, received, why, effective=effective, applied=delays_broker_state_reads(request), failed=failed
            )
            if exchange.kind is Kind.WRITE:
                session.bound.note_write(AcknowledgedWrite(request.api_key, request.client_id, self._turn.now_ms))
            else:
                self._cluster.head_tracker.prefer(channel.node_id, received)


def delays_broker_state_reads(write: Request) -> bool:
    """Returns whether later reads such as DescribeAcls must wait until a broker is known to have applied this write.

    That is known only once the broker has the next metadata record. Writes of topics and partitions cause no such wait,
    because these reads do not report topics. Writes of ACLs and credentials raise `Bound.applied_for_all_reads`
    instead, where a direct check can end the wait sooner.
    """
    return write.api_key not in CHANGES_PARTITIONS and write.session_effect is not SessionEffect.HEAD_EFFECTIVE
