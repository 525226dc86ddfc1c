"""Test support for the quorum: a replica with a virtual clock, and the requests and responses of other nodes."""

from collections.abc import Sequence
from typing import Final, TypeVar, final

from tidegate.backend.raft.batches import EpochEndOffset, EpochEntry, LogBatch, SnapshotId
from tidegate.backend.raft.effects import (
    Append,
    Effects,
    ElectionState,
    OutboundRequest,
    Persist,
    ReadConfirmed,
    ReadRefused,
    Reply,
)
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
from tidegate.backend.raft.replica import Replica
from tidegate.backend.raft.settings import QuorumSettings, RecoveredState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.log.batches import encode_batch, read_batch_header
from tidegate.codec.log.records import LogRecord

NODE: Final = 1
"""The replica under test. The other voters are 2, 3 and so on; observers have ids from 100."""

NO_EFFECTS: Final = Effects()

RequestT = TypeVar("RequestT", bound=Request)
ResponseT = TypeVar("ResponseT", bound=Response)


def settings(voters: int = 3, node_id: int = NODE, request_timeout_ms: int = 2000) -> QuorumSettings:
    """Settings with voters 1 to `voters`, and Kafka's default timeouts."""
    return QuorumSettings(node_id=node_id, voters=tuple(range(1, voters + 1)), request_timeout_ms=request_timeout_ms)


def recovered(
    *,
    epoch: int = 0,
    leader: int = -1,
    voted: int = -1,
    log: Sequence[int] = (),
    snapshot: SnapshotId | None = None,
    start: int = 0,
) -> RecoveredState:
    """The recovered state of a disk; `log` has the epoch of each record from offset `start` on."""
    starts = [
        EpochEntry(epoch=log[index], start_offset=start + index)
        for index in range(len(log))
        if index == 0 or log[index] != log[index - 1]
    ]
    return RecoveredState(
        election=ElectionState(leader_epoch=epoch, leader_id=leader, voted_id=voted),
        log_start_offset=start,
        log_end_offset=start + len(log),
        epochs=tuple(starts),
        latest_snapshot=snapshot,
    )


@final
class Script:
    """A replica with a virtual clock, and the effects of the last input.

    Args:
        disk: the recovered state at the start; empty by default.
        voters: the number of voters.
        node_id: the id of the replica; an observer if it is not a voter.
        jitter: the result of every call of the replica's random function.
        request_timeout_ms: the request timeout of the replica.
    """

    def __init__(
        self,
        disk: RecoveredState | None = None,
        *,
        voters: int = 3,
        node_id: int = NODE,
        jitter: float = 0.5,
        request_timeout_ms: int = 2000,
    ) -> None:
        self.now_ms = 0
        self.replica = Replica(
            settings(voters, node_id, request_timeout_ms),
            disk or recovered(),
            jitter=lambda: jitter,
            now_ms=self.now_ms,
        )
        self.effects = self.replica.start(self.now_ms)
        self.sent: dict[int, OutboundRequest] = {}
        self.handle = 0
        self._note()

    @property
    def state(self) -> tuple[str, int, int]:
        """The name of the state, the epoch and the leader."""
        return self.replica.state, self.replica.leader_epoch, self.replica.leader_id

    def advance_to(self, now_ms: int) -> Effects:
        """Advance the clock and call `tick` at each deadline; returns the joined effects."""
        effects = NO_EFFECTS
        while self.replica.deadline_ms < now_ms:
            self.now_ms = max(self.now_ms, self.replica.deadline_ms)
            effects = effects.then(self.replica.tick(self.now_ms))
        self.now_ms = now_ms
        return self._take(effects.then(self.replica.tick(now_ms)))

    def advance_to_deadline(self) -> Effects:
        """Advance the clock to the next deadline, and call `tick` once."""
        self.now_ms = self.replica.deadline_ms
        return self._take(self.replica.tick(self.now_ms))

    def receive(self, request: Request) -> Effects:
        """Receive a request; its handle is one more than the last."""
        self.handle += 1
        return self._take(self.replica.receive_request(self.handle, request, self.now_ms))

    def response_to(self, request: Request, kind: type[ResponseT]) -> ResponseT:
        """Receive a request that is answered immediately; returns the response."""
        self.receive(request)
        replies = [reply for reply in self.effects.replies if reply.handle == self.handle]
        assert len(replies) == 1
        response = replies[0].response
        assert isinstance(response, kind)
        return response

    def respond(self, outgoing: OutboundRequest, response: Response) -> Effects:
        """Receive the response to a request of the replica."""
        return self._take(self.replica.receive_response(outgoing.correlation_id, response, self.now_ms))

    def fail(self, outgoing: OutboundRequest) -> Effects:
        """Let a request of the replica fail."""
        return self._take(self.replica.request_failed(outgoing.correlation_id, self.now_ms))

    def propose(self, *counts: int) -> int:
        """Append batches with these numbers of records; returns the last offset."""
        offset, effects = self.replica.propose([(batch(count), count) for count in counts], self.now_ms)
        self._take(effects)
        return offset

    def read_index(self, handle: int) -> Effects:
        """Request a confirmed read."""
        return self._take(self.replica.read_index(handle, self.now_ms))

    def snapshot(self, end_offset: int, epoch: int) -> Effects:
        """Report that the replica's own snapshot is written."""
        return self._take(self.replica.snapshot_written(SnapshotId(end_offset=end_offset, epoch=epoch), self.now_ms))

    def resign(self) -> Effects:
        return self._take(self.replica.resign(self.now_ms))

    def requests(self, kind: type[RequestT]) -> list[tuple[int, RequestT]]:
        """The requests of this type in the last effects, with their receivers."""
        return [
            (outgoing.to, outgoing.request) for outgoing in self.effects.requests if isinstance(outgoing.request, kind)
        ]

    def begin_epoch_requests(self) -> list[tuple[int, BeginQuorumEpochRequest]]:
        """The BeginQuorumEpoch requests in the last effects, with their receivers."""
        return self.requests(BeginQuorumEpochRequest)

    def persisted(self) -> tuple[Persist, ...]:
        """The changes to the disk in the last effects."""
        return self.effects.persist

    def reads(self) -> tuple[ReadConfirmed | ReadRefused, ...]:
        """The completed reads in the last effects."""
        return self.effects.reads

    def last_request(self, peer: int) -> OutboundRequest:
        """The last request to a peer."""
        return self.sent[peer]

    def elected(self, *granting: int) -> "Script":
        """Let the replica be elected with the votes of these voters."""
        while self.replica.state in ("Unattached", "Follower", "Resigned"):
            self.advance_to_deadline()
        if self.replica.state == "Prospective":
            self._grant_votes(granting)
        self._grant_votes(granting)
        assert self.replica.state == "Leader"
        return self

    def acknowledge(self, peer: int, offset: int | None = None, high_watermark: int | None = None) -> Effects:
        """Receive a Fetch of a voter that does not wait, by default from the end of the log."""
        end_offset = self.replica.log_end_offset if offset is None else offset
        return self.receive(
            fetch_request(
                peer, self.replica.leader_epoch, end_offset, self.replica.leader_epoch, high_watermark, wait_ms=0
            )
        )

    def _grant_votes(self, granting: Sequence[int]) -> None:
        epoch = self.replica.leader_epoch
        for peer in granting:
            self.respond(self.last_request(peer), VoteResponse(leader_id=-1, leader_epoch=epoch, vote_granted=True))

    def _take(self, effects: Effects) -> Effects:
        self.effects = effects
        self._note()
        return effects

    def _note(self) -> None:
        for outgoing in self.effects.requests:
            self.sent[outgoing.to] = outgoing


def batch(count: int = 1) -> bytes:
    """A record batch with this number of records."""
    records = [LogRecord(key=None, value=b"record") for _ in range(count)]
    return encode_batch(records, base_offset=0, partition_leader_epoch=-1, timestamp_ms=0)


def log_batch(base_offset: int, epoch: int, count: int = 1) -> LogBatch:
    """A batch with its offset and epoch."""
    encoded = encode_batch(
        [LogRecord(key=None, value=b"record") for _ in range(count)],
        base_offset=base_offset,
        partition_leader_epoch=epoch,
        timestamp_ms=0,
    )
    return LogBatch(base_offset=base_offset, last_offset=base_offset + count - 1, leader_epoch=epoch, encoded=encoded)


def appended(effects: Effects) -> list[tuple[int, int, int]]:
    """The base offset, last offset and epoch of the appended batches; checks their headers."""
    found = []
    for persist in effects.persist:
        for one in persist.batches if isinstance(persist, Append) else ():
            header = read_batch_header(one.encoded)
            assert (header.base_offset, header.last_offset) == (one.base_offset, one.last_offset)
            assert header.partition_leader_epoch == one.leader_epoch
            found.append((one.base_offset, one.last_offset, one.leader_epoch))
    return found


def appended_bytes(effects: Effects) -> list[bytes]:
    """The encoded batches that were appended."""
    return [one.encoded for persist in effects.persist if isinstance(persist, Append) for one in persist.batches]


def vote_request(
    candidate: int, epoch: int, *, last_epoch: int = 0, end: int = 0, pre_vote: bool = False
) -> VoteRequest:
    return VoteRequest(
        replica_epoch=epoch,
        replica_id=candidate,
        last_offset_epoch=last_epoch,
        last_offset=end,
        pre_vote=pre_vote,
    )


def vote_response(granted: bool, epoch: int, leader: int = -1, error: ErrorCode = ErrorCode.NONE) -> VoteResponse:
    return VoteResponse(error_code=error, leader_id=leader, leader_epoch=epoch, vote_granted=granted)


def begin_epoch_request(leader: int, epoch: int) -> BeginQuorumEpochRequest:
    return BeginQuorumEpochRequest(leader_id=leader, leader_epoch=epoch)


def begin_epoch_response(leader: int, epoch: int, error: ErrorCode = ErrorCode.NONE) -> BeginQuorumEpochResponse:
    return BeginQuorumEpochResponse(error_code=error, leader_id=leader, leader_epoch=epoch)


def end_epoch_request(leader: int, epoch: int, *successors: int) -> EndQuorumEpochRequest:
    return EndQuorumEpochRequest(leader_id=leader, leader_epoch=epoch, preferred_successors=successors)


def fetch_request(
    replica: int,
    epoch: int,
    offset: int,
    last_epoch: int,
    high_watermark: int | None = -1,
    *,
    wait_ms: int = 500,
) -> FetchRequest:
    return FetchRequest(
        replica_id=replica,
        current_leader_epoch=epoch,
        fetch_offset=offset,
        last_fetched_epoch=last_epoch,
        max_wait_ms=wait_ms,
        max_bytes=settings().fetch_max_bytes,
        high_watermark=high_watermark,
    )


def fetch_response(
    leader: int,
    epoch: int,
    *batches: LogBatch,
    high_watermark: int = -1,
    diverging: tuple[int, int] | None = None,
    snapshot: SnapshotId | None = None,
    error: ErrorCode = ErrorCode.NONE,
) -> FetchResponse:
    """A Fetch response; `diverging` is an epoch and its end offset."""
    return FetchResponse(
        error_code=error,
        leader_id=leader,
        leader_epoch=epoch,
        high_watermark=high_watermark,
        diverging_epoch=EpochEndOffset(epoch=diverging[0], end_offset=diverging[1]) if diverging else None,
        snapshot_id=snapshot,
        batches=batches,
    )


def snapshot_request(
    replica: int, epoch: int, snapshot: SnapshotId, position: int = 0, *, max_bytes: int = 4096
) -> FetchSnapshotRequest:
    return FetchSnapshotRequest(
        replica_id=replica, current_leader_epoch=epoch, snapshot_id=snapshot, position=position, max_bytes=max_bytes
    )


def snapshot_response(
    leader: int,
    epoch: int,
    snapshot: SnapshotId,
    position: int,
    data: bytes,
    size: int,
    error: ErrorCode = ErrorCode.NONE,
) -> FetchSnapshotResponse:
    return FetchSnapshotResponse(
        error_code=error,
        leader_id=leader,
        leader_epoch=epoch,
        snapshot_id=snapshot,
        size=size,
        position=position,
        unaligned_records=data,
    )


def reply_to(effects: Effects, handle: int) -> Reply:
    """The only reply to a request."""
    (reply,) = (reply for reply in effects.replies if reply.handle == handle)
    return reply
