"""The history of a log, and what a follower concludes where either side knows only part of it."""

from dataclasses import replace

import pytest

from tests.unit.backend.raft import kit
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.net.quorum.log_batches import snapshot_pieces
from tidegate.backend.raft.batches import EpochStart, SnapshotId
from tidegate.backend.raft.history import EPOCHS_MAX, SNAPSHOT_HEAD_BYTES, History
from tidegate.backend.raft.messages import FetchSnapshotRequest
from tidegate.backend.raft.node import TruncationBelowHighWatermark

LEADER = 2
OFFERED = SnapshotId(end_offset=100, epoch=3)


def start(epoch, offset, timestamp_ms=0):
    return EpochStart(epoch=epoch, start_offset=offset, timestamp_ms=timestamp_ms)


def restarted(*starts):
    """A follower whose trimmed log has the committed offsets 10 and 11 of epoch 2, written at time 0."""
    disk = kit.recovered(epoch=3, leader=LEADER, log=[2, 2], start=10, snapshot=SnapshotId(end_offset=10, epoch=2))
    return kit.Script(replace(disk, last_committed=kit.log_batch(11, 2), history=History(starts)))


def respond(script, epoch_start, *batches, snapshot=None):
    response = kit.fetch_response(LEADER, 3, *batches, snapshot=snapshot)
    script.respond(script.last_request(LEADER), replace(response, epoch_start=epoch_start))


@pytest.mark.parametrize(
    ("own", "leaders"),
    [([start(2, 5, 7)], start(2, 5, 7)), ([start(2, 5)], None), ([], start(2, 5)), ([], None)],
    ids=["both know", "older leader", "older directory", "neither knows"],
)
def test_own_snapshot_is_fetched(own, leaders):
    script = restarted(*own)
    for _ in range(2):
        respond(script, leaders, snapshot=OFFERED)
    assert script.requests(FetchSnapshotRequest)


@pytest.mark.parametrize(
    ("own", "leaders"),
    [
        ([start(2, 5, -9)], start(2, 5, -8)),
        ([start(2, 5)], start(2, 6)),
        ([], start(3, 5)),
        ([], start(2, 5, 1)),
    ],
    ids=["other time", "other offset", "other epoch", "began after the batch"],
)
def test_other_snapshot_is_refused(own, leaders):
    with pytest.raises(TruncationBelowHighWatermark, match="committed offset 11"):
        respond(restarted(*own), leaders, snapshot=OFFERED)


def test_other_batch_is_refused_without_a_history():
    with pytest.raises(TruncationBelowHighWatermark):
        respond(restarted(start(2, 5)), None, kit.log_batch(11, 2, count=2))


def test_equal_batch_outweighs_the_clock():
    script = restarted()
    respond(script, start(2, 5, 1), kit.log_batch(11, 2))
    respond(script, start(2, 5, 1), kit.log_batch(12, 2))
    assert script.replica.log_end_offset == 13


def test_first_epoch_counts_without_a_high_watermark():
    disk = replace(kit.recovered(epoch=3, leader=LEADER, log=[1, 1]), history=History((start(1, 0),)))
    respond(kit.Script(disk), start(2, 0, 9))
    with pytest.raises(TruncationBelowHighWatermark):
        respond(kit.Script(disk), start(1, 0, 9))


def test_longest_history_fits_a_snapshot_head():
    full = History(tuple(start(number, number) for number in range(EPOCHS_MAX)))
    history = full.with_epoch(kit.log_batch(EPOCHS_MAX, EPOCHS_MAX))
    assert history.starts == (*full.starts[1:], start(EPOCHS_MAX, EPOCHS_MAX))
    snapshot_id = SnapshotId(end_offset=EPOCHS_MAX + 1, epoch=EPOCHS_MAX)
    snapshot = b"".join(snapshot_pieces(Image.empty("c"), snapshot_id, 0, history))
    assert History.of_snapshot(snapshot[:SNAPSHOT_HEAD_BYTES]) == history
