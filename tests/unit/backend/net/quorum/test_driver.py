"""The driver of a replica: persistence before responses, shared fsyncs, and shutdown."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.crashing_disk import CrashingDisk
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import NoOpRecord
from tidegate.backend.net.quorum import driver as driver_module
from tidegate.backend.net.quorum.async_storage import AsyncStorage
from tidegate.backend.net.quorum.driver import Driver, ReplicaStopped
from tidegate.backend.net.quorum.log_batches import encode_records, snapshot_pieces
from tidegate.backend.raft.batches import SnapshotId
from tidegate.backend.raft.effects import OutboundRequest
from tidegate.backend.raft.interfaces import NotLeader
from tidegate.backend.raft.messages import (
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    VoteRequest,
    VoteResponse,
)
from tidegate.backend.raft.settings import QuorumSettings
from tidegate.backend.storage.files import FileStorage
from tidegate.backend.storage.storage import DiskStorage
from tidegate.codec.error_codes import ErrorCode

BATCH: Final = encode_records([NoOpRecord()], timestamp_ms=0)
TIMEOUT_S: Final = 60


class RecordingStorage(DiskStorage):
    """Records its calls."""

    def __init__(self, events: list[str]) -> None:
        self.events = events
        self.is_full = False
        super().__init__(CrashingDisk())

    def append(self, batches: Any) -> None:
        self.events.append(f"append {len(batches)}")
        super().append(batches)

    def write_election_state(self, election: Any) -> None:
        self.events.append(f"vote {election.voted_id}" if election.voted_id >= 0 else "election")
        super().write_election_state(election)

    def sync(self) -> None:
        if self.is_full:
            raise OSError(28, "No space left on device")
        self.events.append("sync")
        super().sync()


class Voter:
    """A voter; the test plays its peers."""

    def __init__(self, *, voters: tuple[int, ...] = (1,)) -> None:
        self.events: list[str] = []
        self.sent: asyncio.Queue[OutboundRequest] = asyncio.Queue()
        self.settings = QuorumSettings(node_id=1, voters=voters)

    def send(self, outgoing: OutboundRequest, driver: Driver) -> None:
        self.events.append(f"send {type(outgoing.request).__name__}")
        self.sent.put_nowait(outgoing)

    async def start(self, storage: DiskStorage | None = None, *, elect_immediately: bool = True) -> Driver:
        self.storage = RecordingStorage(self.events)
        self.driver = await Driver.open(
            self.settings,
            AsyncStorage(storage or self.storage, blocks=False),
            self,
            elect_immediately=elect_immediately,
        )
        self.task = asyncio.create_task(self.driver.run())
        return self.driver

    async def lead(self, storage: DiskStorage | None = None) -> Driver:
        driver = await self.start(storage)
        async with asyncio.timeout(TIMEOUT_S):
            while driver.high_watermark < 1:
                await driver.wait_for_change()
        self.events.clear()
        return driver

    async def stop(self) -> None:
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)
        self.driver.stop()


async def test_vote_is_synced_before_the_response() -> None:
    voter = Voter(voters=(1, 2, 3))
    driver = await voter.start(elect_immediately=False)
    vote = VoteRequest(replica_epoch=3, replica_id=2, last_offset_epoch=0, last_offset=0, pre_vote=False)
    future = driver.receive(vote)
    future.add_done_callback(lambda _: voter.events.append("response"))
    response = await asyncio.wait_for(future, TIMEOUT_S)
    assert isinstance(response, VoteResponse)
    assert response.vote_granted
    await asyncio.sleep(0)
    assert voter.events.index("vote 2") < voter.events.index("sync") < voter.events.index("response")
    await voter.stop()


async def test_pending_proposals_share_one_sync() -> None:
    voter = Voter()
    driver = await voter.lead()
    done: list[int] = []
    first = driver.high_watermark
    for number in range(5):
        committed = driver.propose(BATCH, 1, leader_epoch=driver.leader.leader_epoch, base_offset=first + number)
        committed.add_done_callback(lambda _, number=number: done.append(number))  # type: ignore[misc]  # mypy infers no lambda with a default
    await asyncio.wait_for(committed, TIMEOUT_S)
    assert done == [0, 1, 2, 3, 4]
    assert [event for event in voter.events if event != "append 1"] == ["sync"]
    await voter.stop()


async def test_proposal_with_wrong_epoch_or_offset_is_rejected() -> None:
    voter = Voter()
    driver = await voter.lead()
    at, epoch = driver.high_watermark, driver.leader.leader_epoch
    for leader_epoch, base_offset in ((epoch - 1, at), (epoch, at + 1), (epoch + 1, at)):
        with pytest.raises(NotLeader):
            await driver.propose(BATCH, 1, leader_epoch=leader_epoch, base_offset=base_offset)
    assert voter.events == []
    await voter.stop()


async def test_leader_reads_batches_into_fetch_response() -> None:
    voter = Voter()
    driver = await voter.lead()

    def fetch(epoch: int) -> FetchRequest:
        return FetchRequest(
            replica_id=9, current_leader_epoch=epoch, fetch_offset=0, last_fetched_epoch=0, max_wait_ms=0
        )

    refused = await asyncio.wait_for(driver.receive(fetch(driver.leader.leader_epoch + 1)), TIMEOUT_S)
    assert isinstance(refused, FetchResponse)
    assert (refused.batches, refused.error_code.name) == ((), "UNKNOWN_LEADER_EPOCH")
    fetched = await asyncio.wait_for(driver.receive(fetch(driver.leader.leader_epoch)), TIMEOUT_S)
    assert isinstance(fetched, FetchResponse)
    assert [batch.base_offset for batch in fetched.batches] == [0]
    await voter.stop()


@pytest.mark.parametrize("position", [-(2**63), -1, 10_000, 2**63 - 1])
async def test_snapshot_position_out_of_range_is_rejected(position: int, tmp_path: Path) -> None:
    voter = Voter()
    storage = FileStorage(tmp_path / "node-1", cluster_id="cluster-a", node_id=1)
    driver = await voter.lead(storage)
    snapshot_id = SnapshotId(end_offset=1, epoch=driver.leader.leader_epoch)
    storage.write_snapshot(snapshot_id, list(snapshot_pieces(Image.empty("cluster-a"), snapshot_id, 0)))
    driver.snapshot_written(snapshot_id)

    async def fetch(position: int) -> FetchSnapshotResponse:
        request = FetchSnapshotRequest(
            replica_id=9,
            current_leader_epoch=snapshot_id.epoch,
            snapshot_id=snapshot_id,
            position=position,
            max_bytes=2**31 - 1,
        )
        response = await asyncio.wait_for(driver.receive(request), TIMEOUT_S)
        assert isinstance(response, FetchSnapshotResponse)
        return response

    assert (await fetch(position)).error_code is ErrorCode.POSITION_OUT_OF_RANGE
    assert len((await fetch(0)).unaligned_records) == storage.snapshot_size(snapshot_id)
    await voter.stop()
    storage.close()


@pytest.mark.ci
async def test_fetches_of_observers_read_few_batches_at_once() -> None:
    voter = Voter()
    driver = await voter.lead()
    epoch, at, count = driver.leader.leader_epoch, driver.high_watermark, 6000
    for offset in range(at, at + count):
        committed = driver.propose(BATCH, 1, leader_epoch=epoch, base_offset=offset)
    await asyncio.wait_for(committed, TIMEOUT_S)
    responses = [
        driver.receive(
            FetchRequest(
                replica_id=observer,
                current_leader_epoch=epoch,
                fetch_offset=0,
                last_fetched_epoch=0,
                max_wait_ms=0,
            )
        )
        for observer in (9, 10, 11)
    ]
    for response in await asyncio.gather(*responses):
        assert isinstance(response, FetchResponse)
        assert 1000 < len(response.batches) < count, "a follower waits for longer than its timeout otherwise"
    await voter.stop()


async def test_stopped_replica_fails_pending_calls() -> None:
    voter = Voter(voters=(1, 2, 3))
    driver = await voter.start(elect_immediately=False)
    read = driver.read_index()
    waiting = asyncio.ensure_future(driver.wait_for_change())
    held = driver.receive(VoteRequest(replica_epoch=0, replica_id=2, last_offset_epoch=0, last_offset=0, pre_vote=True))
    await voter.stop()
    with pytest.raises(NotLeader):
        await read
    with pytest.raises(ReplicaStopped):
        await waiting
    with pytest.raises(ReplicaStopped):
        await held
    with pytest.raises(ReplicaStopped):
        driver.receive(VoteRequest(replica_epoch=0, replica_id=2, last_offset_epoch=0, last_offset=0, pre_vote=True))
    with pytest.raises(ReplicaStopped):
        await driver.wait_for_change()
    assert not driver.leads


async def test_proposal_behind_a_sync_fails_when_the_replica_stops() -> None:
    voter = Voter()
    driver = await voter.lead()
    epoch, at = driver.leader.leader_epoch, driver.high_watermark
    queued = driver.propose(BATCH, 1, leader_epoch=epoch, base_offset=at)
    await voter.stop()
    late = driver.propose(BATCH, 1, leader_epoch=epoch, base_offset=at)
    for committed in (queued, late):
        with pytest.raises(NotLeader):
            await asyncio.wait_for(committed, TIMEOUT_S)


async def test_storage_failure_stops_the_replica() -> None:
    voter = Voter()
    driver = await voter.lead()

    voter.storage.is_full = True
    committed = driver.propose(BATCH, 1, leader_epoch=driver.leader.leader_epoch, base_offset=driver.high_watermark)
    with pytest.raises(OSError, match="No space left"):
        await asyncio.wait_for(voter.task, TIMEOUT_S)
    with pytest.raises(NotLeader):
        await committed


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Callable[[int], None]:
    """Advances the driver's clock by some ms, as if the process had been suspended."""
    skipped = [0]
    now_ms = driver_module._Clock.now_ms
    monkeypatch.setattr(driver_module._Clock, "now_ms", lambda self: now_ms(self) + skipped[0])

    def skip(ms: int) -> None:
        skipped[0] += ms

    return skip


async def test_messages_are_processed_before_an_overdue_tick(
    clock: Callable[[int], None],
) -> None:
    voter = Voter(voters=(1, 2, 3))
    driver = await voter.start(elect_immediately=False)
    await asyncio.sleep(0)
    clock(10_000)
    vote = VoteRequest(replica_epoch=7, replica_id=2, last_offset_epoch=0, last_offset=0, pre_vote=False)
    response = await asyncio.wait_for(driver.receive(vote), TIMEOUT_S)
    assert isinstance(response, VoteResponse)
    assert response.vote_granted, "it must not start an election first"
    await voter.stop()
