"""Keeps the sessions. A session is a group of clients that never read older metadata than any of them has written or
read. Its `Bound` holds the offsets in Kafka's metadata log that a broker must reach to answer the session's reads. The
`Bound` holds a placeholder (a *promise*) for each offset that is not known yet. The *log head* is the last committed
offset. Times such as ``seq`` come from the sidecar's logical clock (`Seq`).
"""

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from enum import Enum

from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, NodeId, Seq
from tidegate.sidecar.core.cluster.known_log import KnownLog
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.sessions.bounds import GONE, Bound, WaitReason


class Scope(Enum):
    """A value of the setting ``consistency.scope``, which decides which client connections share a session."""

    CONNECTION = "connection"
    CLIENT_ID = "client_id"
    SERVICE = "service"


class Session:
    """A group of clients that share one `Bound`, so that each client sees the writes and reads of the others.

    Attributes:
        clients: the number of open client connections in the session.
    """

    __slots__ = (
        "_access_writes",
        "_config_writes",
        "_in_effect_on",
        "bound",
        "clients",
        "last_seen_ms",
        "name",
    )

    def __init__(self, name: str) -> None:
        self.name = name
        self.bound = Bound()
        self.clients = 0
        self.last_seen_ms = 0.0
        self._access_writes: set[Seq] = set()
        self._in_effect_on: dict[NodeId, int] = {}
        # The offset of the latest write of each broker's configs. The key None stands for the defaults of all brokers.
        self._config_writes: dict[NodeId | None, Bound] = {}

    def record_config_write(self, node_id: NodeId | None, seq: Seq) -> None:
        """Records that the session has altered the configs of a broker. A ``node_id`` of None means the default configs
        of all brokers.

        The write's offset is that of the first log head that is requested after the event ``seq``.
        """
        self._config_writes.setdefault(node_id, Bound()).after_head(seq, WaitReason.OWN_WRITE, effective=True)

    def has_config_write_missing_at(self, broker: Broker, log: KnownLog) -> bool:
        """Returns whether this broker possibly still lacks a config change that the session has made.

        The session's latest change of this broker's configs counts, and so does its latest change of the default
        configs of all brokers. The broker lacks a change until it is known to have applied the change.

        A write whose offset is not known yet counts as missing.
        """
        # `Broker.effective` is not enough, because it is forgotten whenever the broker misses a probe.
        applied = max(broker.effective, log.applied_offsets.get(broker.node_id, UNKNOWN_OFFSET))
        writes = (self._config_writes[key] for key in (broker.node_id, None) if key in self._config_writes)
        return any(not write.is_shown_by(broker) or applied < write.applied_for_all_reads for write in writes)

    def resolve_head(self, head: Head) -> None:
        """Replaces the session's placeholders for the log head by the offset of ``head``. A placeholder stays if it was
        added after the sidecar requested ``head``.
        """
        self.bound.resolve_head(head)
        for write in self._config_writes.values():
            write.resolve_head(head)

    def record_access_write(self, write: Seq, brokers: Iterable[Broker]) -> None:
        """Starts to track which brokers have applied a write of ACLs, SCRAM credentials or delegation tokens.

        Call this before the write is added to the session's `Bound`. ``write`` is the sequence number of the event with
        which the write's response arrived. Later, call `record_write_applied` in any case.
        """
        if not self._access_writes:
            self._in_effect_on = {b.node_id: b.incarnation for b in brokers if self.bound.is_effective_on(b)}
        self._access_writes.add(write)
        self.bound.end_exemptions()

    @property
    def can_prove_effect(self) -> bool:
        """Whether it is still useful to check if brokers have applied the session's recent writes of ACLs and
        credentials.

        It is useful while the session tracks such a write, and some broker can still be confirmed to have applied all
        the tracked writes.
        """
        return bool(self._access_writes and self._in_effect_on)

    def record_write_applied(self, write: Seq, brokers: Iterable[Broker]) -> bool:
        """Records that ``brokers`` have applied a write of ACLs or credentials. The session then stops tracking this
        write.

        ``write`` is the time at which the write's response arrived.

        A broker that has applied all tracked writes is allowed to answer the session's reads at once. Any other broker
        must first report a higher metadata offset than that of the writes.

        Returns:
            Whether held reads can continue, because no tracked write is left and some broker has applied them all.
        """
        if write not in self._access_writes:
            return False
        self._access_writes.remove(write)
        self._in_effect_on = {
            b.node_id: b.incarnation for b in brokers if self._in_effect_on.get(b.node_id) == b.incarnation
        }
        if not self._access_writes:
            self.bound.exempt_from_effect(self._in_effect_on)
        return not self._access_writes and bool(self._in_effect_on)

    def reset(self) -> None:
        """Discards all the offsets that the session requires, including the placeholders for unknown offsets."""
        self.bound = Bound()
        self._access_writes = set()
        self._config_writes.clear()


def session_name(scope: Scope, connection_id: int, client_id: str | None) -> str:
    """Returns the name of the session that a request belongs to."""
    match scope:
        case Scope.SERVICE:
            return "service"
        case Scope.CLIENT_ID:
            return f"client_id:{client_id or ''}"
        case Scope.CONNECTION:
            return f"connection:{connection_id}"


class Sessions:
    """Stores all sessions by name, and evicts the least recently used session when there are too many.

    Eviction is safe. If the clients return, their new session requires the head of the metadata log, which includes all
    that they had seen. Only one thing is lost: reads no longer wait until a broker has applied the old session's ACL
    changes. If every new session required that, its first read would wait for the next metadata record, which never
    comes on an idle cluster without NoOp records.

    Args:
        sessions_max: how many sessions are kept.
        idle_ms: how long a session without clients is kept.

    Attributes:
        promised: the brokers on which a promise was made or renewed since the caller last cleared this set.
    """

    def __init__(self, sessions_max: int, idle_ms: int) -> None:
        self._sessions: OrderedDict[str, Session] = OrderedDict()
        self._sessions_max = sessions_max
        self._idle_ms = idle_ms
        self._awaiting_head: set[Session] = set()
        self._awaiting_broker: dict[NodeId, set[Session]] = {}
        self.promised: set[NodeId] = set()

    def limit(self, sessions_max: int, idle_ms: int) -> None:
        """Sets the maximum number of sessions and their idle timeout, and evicts the sessions that exceed the new
        maximum.
        """
        self._sessions_max, self._idle_ms = sessions_max, idle_ms
        self._evict()

    def __len__(self) -> int:
        return len(self._sessions)

    def __iter__(self) -> Iterator[Session]:
        return iter(self._sessions.values())

    def find(self, name: str) -> Session | None:
        """Returns the session with this name, or None if there is none."""
        return self._sessions.get(name)

    def of(self, name: str, seq: Seq, now_ms: float) -> Session:
        """Returns the session with this name, and creates the session if necessary.

        A new session requires the head of the metadata log, because the sidecar does not know what its clients have
        seen before.
        """
        session = self._sessions.get(name)
        if session is None:
            session = self._sessions[name] = Session(name)
            self.require_head(session, seq, WaitReason.NEW_SESSION)
            self._evict()
        self.seen(session, now_ms)
        return session

    def seen(self, session: Session, now_ms: float) -> None:
        """Marks a session as the most recently used. The session must not have been evicted (see `is_current`)."""
        session.last_seen_ms = now_ms
        self._sessions.move_to_end(session.name)

    def is_current(self, session: Session) -> bool:
        """Returns whether this `Session` object is still stored. A session can be evicted while a client is still using
        it.
        """
        return self._sessions.get(session.name) is session

    def forget_idle(self, now_ms: float) -> None:
        """Removes the sessions without clients that have been idle for `idle_ms`."""
        idle = [s for s in self if not s.clients and now_ms - s.last_seen_ms > self._idle_ms]
        for session in idle:
            self._forget(session)

    def client_left(self, session: Session) -> None:
        """Records that a client connection has left a session. If the session belonged to this connection alone, the
        session is removed.
        """
        session.clients -= 1
        if not session.clients and session.name.startswith("connection:"):
            self._forget(session)

    def require_head(
        self,
        session: Session,
        seq: Seq,
        why: WaitReason,
        *,
        effective: bool = False,
        applied: bool = True,
        failed: bool = False,
    ) -> None:
        """Makes the session's reads wait for a broker that has reached the head of the metadata log.

        This adds a promise, which the first head that is requested after the event ``seq`` resolves. `Bound.after_head`
        explains the arguments.
        """
        session.bound.after_head(seq, why, effective=effective, applied=applied, failed=failed)
        self._awaiting_head.add(session)

    def require_broker(self, session: Session, broker: Broker, seq: Seq, *, from_effective: bool = False) -> None:
        """Makes the session's later reads include all the metadata that ``broker`` had at the time ``seq``.

        This adds a promise on the broker. With ``from_effective``, the promise is for the changes that the broker had
        applied, such as ACLs.
        """
        if from_effective:
            session.bound.after_effective(broker, seq)
        else:
            session.bound.after_broker(broker, seq)
        self._awaiting_broker.setdefault(broker.node_id, set()).add(session)
        self.promised.add(broker.node_id)
        if session.bound.head_promised:
            self._awaiting_head.add(session)

    def head_confirmed(self, head: Head) -> None:
        """Passes a new head of the metadata log to the sessions that are waiting to learn the head."""
        for session in list(self._awaiting_head):
            session.resolve_head(head)
            if not session.bound.head_promised:
                self._awaiting_head.discard(session)

    def broker_changed(self, before: Broker, broker: Broker) -> None:
        """Passes a broker's new metadata offset to the sessions that are waiting to learn this offset.

        If the broker has restarted, the promises on its former process become promises on the log head.
        """
        waiting = self._awaiting_broker.get(broker.node_id, set())
        for session in list(waiting):
            session.bound.broker_changed(before, broker)
            if session.bound.head_promised:
                self._awaiting_head.add(session)
            if broker.node_id in session.bound.brokers:
                self.promised.add(broker.node_id)
            elif broker.node_id not in session.bound.effective_brokers:
                waiting.discard(session)

    def broker_gone(self, node_id: NodeId) -> None:
        """Handles a broker that has left the cluster. Sessions that waited for this broker's metadata offset now wait
        for the head of the metadata log instead.
        """
        for session in self._awaiting_broker.pop(node_id, set()):
            session.bound.replace_broker_promises(node_id, GONE)
            if session.bound.head_promised:
                self._awaiting_head.add(session)

    def reset(self, seq: Seq) -> None:
        """Discards the offsets of all sessions, because the metadata log was replaced. Each session then requires the
        head of the new log.
        """
        self._awaiting_broker.clear()
        for session in self:
            former = session.bound
            session.reset()
            effective = former.all_reads_seq != NEVER or former.applied_for_all_reads != UNKNOWN_OFFSET
            self.require_head(session, seq, WaitReason.NEW_SESSION, effective=effective)

    @property
    def awaits_head(self) -> bool:
        """Whether any session is waiting to learn the head of the metadata log."""
        return bool(self._awaiting_head)

    def _evict(self) -> None:
        while len(self._sessions) > self._sessions_max:
            self._forget(next(iter(self)))

    def _forget(self, session: Session) -> None:
        if not self.is_current(session):
            return  # This session was evicted while in use, and a new session may have its name by now.
        del self._sessions[session.name]
        self._awaiting_head.discard(session)
        for waiting in self._awaiting_broker.values():
            waiting.discard(session)
