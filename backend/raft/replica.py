"""Implements one replica of the metadata log as a Raft state machine that does no I/O. Its caller (the driver) passes
in each input, such as a request or a timeout. The replica returns `Effects`, which are disk writes and messages that
the driver must execute.

    replica = Replica(settings, recovered, jitter=random, now_ms=now)
    effects = replica.start(now)                                       # execute as described in `backend.raft.effects`
    effects = replica.receive_request(handle, request, now)
    effects = replica.receive_response(correlation_id, response, now)
    effects = replica.request_failed(correlation_id, now)
    effects = replica.tick(now)                                        # at `deadline_ms`
    offset, effects = replica.propose(batches, now)
    effects = replica.read_index(handle, now)

Every input is processed in three steps: a handler changes the node, `_poll` executes what is due in the resulting
state, and the effects are returned. The rules are in other modules: `elections` and `voting`; `leading`, `replication`
and `reads`; `following`, `log_epochs`, `history` and `snapshots`; `transitions` between the states. This module adds
two:

    receive_response  ignores a response if the state has changed since the request
    monotonic         the time never decreases

Times are in milliseconds since 1970, because they appear in `describe` and in control records. Sources: KIP-595,
KIP-630, KIP-996; the design follows etcd's raft.
"""

from collections.abc import Callable, Sequence
from typing import assert_never, final

from tidegate.backend.raft import elections, following, leading, transitions
from tidegate.backend.raft.batches import SnapshotId
from tidegate.backend.raft.effects import Effects
from tidegate.backend.raft.history import History
from tidegate.backend.raft.interfaces import NotLeader, QuorumState, ReplicaState
from tidegate.backend.raft.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    Request,
    Response,
    VoteRequest,
    VoteResponse,
)
from tidegate.backend.raft.node import InFlight, Node
from tidegate.backend.raft.pending_peers import NEVER_MS
from tidegate.backend.raft.settings import QuorumSettings, RecoveredState
from tidegate.backend.raft.states import Candidate, Follower, Leader, Prospective, Resigned, Unattached
from tidegate.codec.error_codes import ErrorCode


@final
class Replica:
    """One replica of the metadata log, which is either a voter or an observer.

    Args:
        settings: voters and timeouts.
        recovered: the state on disk.
        jitter: returns a random number in [0, 1), so that the timeouts of the nodes differ.
        now_ms: the current time.

    Raises:
        ValueError: `recovered` is inconsistent.
    """

    def __init__(
        self, settings: QuorumSettings, recovered: RecoveredState, *, jitter: Callable[[], float], now_ms: int
    ) -> None:
        self._node = Node(settings, recovered, jitter, now_ms)
        self._now_ms = now_ms

    @property
    def state(self) -> str:
        """The name of the replica's current Raft state, such as "Follower" or "Leader". The names are the same as in
        Kafka.
        """
        return type(self._node.state).__name__

    @property
    def leader_epoch(self) -> int:
        """The latest leader epoch that this replica knows."""
        return self._node.epoch

    @property
    def leader_id(self) -> int:
        """The id of the leader in the latest epoch that this replica knows. It is -1 if the leader is unknown, or if
        this replica has resigned as the leader.
        """
        return self._node.known_leader_id

    @property
    def has_active_leader(self) -> bool:
        """Whether this replica knows an active leader. This is true if the replica is the leader itself, or if the
        leader has responded to a Fetch within the fetch timeout.
        """
        return elections.has_active_leader(self._node)

    @property
    def high_watermark(self) -> int:
        """The offset after the last record that this replica knows to be committed, or -1 if the replica knows no high
        watermark yet. The value never decreases.
        """
        return self._node.high_watermark

    @property
    def log_end_offset(self) -> int:
        """The end offset of the log, exclusive."""
        return self._node.log.end_offset

    @property
    def last_epoch(self) -> int:
        """The leader epoch of the last record in this replica's log."""
        return self._node.log.last_epoch

    @property
    def log_start_offset(self) -> int:
        """The first offset of the log."""
        return self._node.log.start_offset

    @property
    def history(self) -> History:
        """The offset and the time at which each leader epoch of the log began.

        A snapshot stores these values in its header.
        """
        return self._node.history

    @property
    def deadline_ms(self) -> int:
        """The time at which the replica's next timeout expires. The driver must call `tick` at that time.

        Any other input can change this value.
        """
        node = self._node
        in_flight_ms = next(iter(node.in_flight.values())).deadline_ms if node.in_flight else NEVER_MS
        match node.state:
            case Follower() as state:
                deadline_ms = min(state.fetch_deadline_ms, state.next_fetch_ms)
            case Leader() as state:
                deadline_ms = leading.deadline_ms(node, state)
            case Unattached() as state:
                deadline_ms = state.election_deadline_ms if node.settings.is_voter else state.next_fetch_ms
            case Candidate(is_backing_off=True) as state:
                deadline_ms = state.election_deadline_ms
            case Prospective() | Candidate() | Resigned() as state:
                deadline_ms = min(state.election_deadline_ms, state.pending.deadline_ms)
            case _ as unreachable:
                assert_never(unreachable)
        return min(deadline_ms, in_flight_ms)

    def leader_contact_ms(self, now_ms: int) -> int:
        """Return the time at which this replica last heard from the leader, or -1 if it never has. If this replica is
        the leader, return the time at which it last heard from a majority of the voters.
        """
        node = self._node
        if isinstance(node.state, Leader):
            # A single voter is its own majority, even if it has had no input for a long time.
            return max(node.leader_contact_ms, leading.majority_contact_ms(node, node.state, now_ms))
        return node.leader_contact_ms

    def start(self, now_ms: int) -> Effects:
        """Put the replica into its first Raft state, and return the resulting `Effects`. The driver must call this
        method before it passes in any other input.
        """
        now_ms = self._monotonic(now_ms)
        transitions.initialize(self._node, now_ms)
        return self._poll(now_ms)

    def tick(self, now_ms: int) -> Effects:
        """Handle all timeouts that have expired by `now_ms`, and return the resulting `Effects`."""
        now_ms = self._monotonic(now_ms)
        for correlation_id in self._node.expired_requests(now_ms):
            self._fail_request(correlation_id, now_ms)
        return self._poll(now_ms)

    def receive_request(self, handle: int, request: Request, now_ms: int) -> Effects:
        """Process a request from another node. `handle` is a number by which the caller identifies the request.

        The response is a `Reply` with the same `handle`. It is in the effects that this call or a later call returns.
        """
        now_ms = self._monotonic(now_ms)
        node = self._node
        match request:
            case FetchRequest():
                self._handle_fetch_request(handle, request, now_ms)
            case BeginQuorumEpochRequest():
                following.handle_begin_quorum_epoch_request(node, handle, request, now_ms)
            case VoteRequest():
                elections.handle_vote_request(node, handle, request, now_ms)
            case FetchSnapshotRequest():
                self._handle_fetch_snapshot_request(handle, request, now_ms)
            case EndQuorumEpochRequest():
                elections.handle_end_quorum_epoch_request(node, handle, request, now_ms)
            case _ as unreachable:
                assert_never(unreachable)
        return self._poll(now_ms)

    def receive_response(self, correlation_id: int, response: Response, now_ms: int) -> Effects:
        """Process the response to a request that this replica has sent, and return the resulting `Effects`. The
        response is ignored if the replica no longer waits for it, for example after a timeout.

        Raises:
            TruncationBelowHighWatermark: The leader's log differs from committed records of this one.
        """
        now_ms = self._monotonic(now_ms)
        node = self._node
        sent = node.in_flight.pop(correlation_id, None)
        if sent is not None:
            state_at_send = node.state
            transitions.maybe_transition(node, response.leader_epoch, response.leader_id, now_ms)
            if node.state is state_at_send:
                self._handle_response(sent, response, now_ms)
        return self._poll(now_ms)

    def request_failed(self, correlation_id: int, now_ms: int) -> Effects:
        """Handle the failure of a request that this replica has sent, and return the resulting `Effects`. A request
        fails, for example, if its connection breaks.
        """
        now_ms = self._monotonic(now_ms)
        self._fail_request(correlation_id, now_ms)
        return self._poll(now_ms)

    def propose(self, encoded: Sequence[tuple[bytes, int]], now_ms: int) -> tuple[int, Effects]:
        """Append record batches to the log. Return the offset of the last appended record, and the resulting `Effects`.
        This replica must be the leader.

        Args:
            encoded: at least one batch with base offset 0, each with its number of records.
            now_ms: the current time.

        Returns:
            The offset of the last record. The records are committed once the high watermark is above it in the same
            epoch; after a change of epoch they may be committed or lost.

        Raises:
            NotLeader: This node is not the leader; nothing was appended.
            ValueError: There are no batches, or empty ones.
        """
        now_ms = self._monotonic(now_ms)
        leader = self._node.state
        if not isinstance(leader, Leader):
            raise NotLeader(f"node {self._node.settings.node_id} is not the leader of epoch {self._node.epoch}")
        if not encoded or any(count < 1 for _, count in encoded):
            raise ValueError("a batch has at least one record")
        last_offset = leading.append_as_leader(self._node, leader, encoded)
        return last_offset, self._poll(now_ms)

    def read_index(self, handle: int, now_ms: int) -> Effects:
        """Start a linearizable read (Raft's ReadIndex). The read succeeds once a majority of the voters confirms that
        this replica is still the leader. `handle` is a number by which the driver identifies the read.

        The result is a `ReadConfirmed` or `ReadRefused`. It is in the returned effects, or in those of a later call.
        """
        now_ms = self._monotonic(now_ms)
        leader = self._node.state
        if isinstance(leader, Leader):
            leading.read_index(self._node, leader, handle)
        else:
            self._node.refuse_read(handle)
        return self._poll(now_ms)

    def snapshot_written(self, snapshot_id: SnapshotId, now_ms: int) -> Effects:
        """Record that the driver has written the new snapshot `snapshot_id`. If there is a previous snapshot, the
        returned `Effects` delete the log records below the end offset of that previous snapshot.

        Raises:
            ValueError: The snapshot contains uncommitted records, or its epoch differs from the log.
        """
        now_ms = self._monotonic(now_ms)
        node = self._node
        if snapshot_id.end_offset > node.high_watermark:
            raise ValueError(f"snapshot to {snapshot_id.end_offset}, but the high watermark is {node.high_watermark}")
        latest = node.snapshots.latest
        if latest is None or snapshot_id.end_offset > latest.end_offset:
            epoch = node.log.epoch_of(snapshot_id.end_offset - 1)
            if epoch != snapshot_id.epoch:
                raise ValueError(
                    f"snapshot to {snapshot_id.end_offset} has epoch {snapshot_id.epoch}, but the log has {epoch}"
                )
            node.trim(snapshot_id)
        return self._poll(now_ms)

    def resign(self, now_ms: int) -> Effects:
        """Give up the leadership, and return the resulting `Effects`. A replica that is not the leader ignores the
        request to resign.
        """
        now_ms = self._monotonic(now_ms)
        if isinstance(self._node.state, Leader):
            leading.resign(self._node, self._node.state, now_ms)
        return self._poll(now_ms)

    def describe(self, now_ms: int) -> QuorumState:
        """Return the state of the quorum, for a DescribeQuorum response. The result includes the replication progress
        of the other replicas only if this replica is the leader.
        """
        now_ms = self._monotonic(now_ms)
        node = self._node
        own = ReplicaState(
            replica_id=node.settings.node_id,
            log_end_offset=node.log.end_offset,
            last_fetch_timestamp_ms=now_ms,
            last_caught_up_timestamp_ms=now_ms,
        )
        state = node.state
        if isinstance(state, Leader):
            return leading.describe(node, state, own, now_ms)
        return QuorumState(
            leader_id=node.known_leader_id,
            leader_epoch=node.epoch,
            high_watermark=node.high_watermark,
            voters=(own,) if node.settings.is_voter else (),
            observers=() if node.settings.is_voter else (own,),
        )

    def _handle_fetch_request(self, handle: int, request: FetchRequest, now_ms: int) -> None:
        node = self._node
        error_code = leading.validate_leader_only_request(node, request.current_leader_epoch)
        if isinstance(node.state, Leader) and error_code == ErrorCode.NONE:
            leading.handle_fetch_request(node, node.state, handle, request, now_ms)
        else:
            node.reply(
                handle,
                FetchResponse(error_code=error_code, leader_id=node.known_leader_id, leader_epoch=node.epoch),
            )

    def _handle_fetch_snapshot_request(self, handle: int, request: FetchSnapshotRequest, now_ms: int) -> None:
        node = self._node
        error_code = leading.validate_leader_only_request(node, request.current_leader_epoch)
        if isinstance(node.state, Leader) and error_code == ErrorCode.NONE:
            leading.handle_fetch_snapshot_request(node, node.state, handle, request, now_ms)
        else:
            node.reply(
                handle,
                FetchSnapshotResponse(
                    error_code=error_code,
                    leader_id=node.known_leader_id,
                    leader_epoch=node.epoch,
                    snapshot_id=request.snapshot_id,
                ),
            )

    def _handle_response(self, sent: InFlight, response: Response, now_ms: int) -> None:
        node = self._node
        match node.state, response:
            case Follower() as state, FetchResponse():
                following.handle_fetch_response(node, state, response, now_ms)
            case Follower() as state, FetchSnapshotResponse():
                following.handle_fetch_snapshot_response(node, state, response, now_ms)
            case Leader() as state, BeginQuorumEpochResponse():
                leading.handle_begin_quorum_epoch_response(node, state, sent, response)
            case (Prospective() | Candidate()) as state, VoteResponse():
                elections.handle_vote_response(state, sent, response)
            case Resigned() as state, _:
                state.pending.remove(sent.to)
            case Unattached() as state, _:
                following.handle_request_failure(node, state, now_ms)
            case _:
                # The response has the wrong type.
                self._handle_request_failure(sent, now_ms)

    def _fail_request(self, correlation_id: int, now_ms: int) -> None:
        sent = self._node.in_flight.pop(correlation_id, None)
        if sent is not None:
            self._handle_request_failure(sent, now_ms)

    def _handle_request_failure(self, sent: InFlight, now_ms: int) -> None:
        node = self._node
        match node.state:
            case Follower() | Unattached() as state:
                following.handle_request_failure(node, state, now_ms)
            case Leader() as state:
                leading.handle_request_failure(node, state, sent, now_ms)
            case Prospective() | Candidate() | Resigned() as state:
                state.pending.delay_until(sent.to, now_ms + node.settings.retry_backoff_ms)
            case _ as unreachable:
                assert_never(unreachable)

    def _poll(self, now_ms: int) -> Effects:
        """Do the pending work of the replica's current Raft state, and return all queued `Effects`. For example, a
        follower sends its next Fetch.

        If that work changes the state, the work of the new state is done too.
        """
        node = self._node
        while True:
            before = node.state
            match before:
                case Follower():
                    following.poll(node, before, now_ms)
                case Leader():
                    leading.poll(node, before, now_ms)
                case Unattached() if not node.settings.is_voter:
                    following.poll_unattached_observer(node, before, now_ms)
                case Unattached() | Prospective() | Candidate():
                    elections.poll(node, before, now_ms)
                case Resigned():
                    elections.poll_resigned(node, before, now_ms)
                case _ as unreachable:
                    assert_never(unreachable)
            if node.state is before:
                return node.take_effects()

    def _monotonic(self, now_ms: int) -> int:
        self._now_ms = max(self._now_ms, now_ms)
        return self._now_ms
