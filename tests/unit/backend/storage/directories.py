"""Storage in a real directory, for tests and the processes that they start."""

from pathlib import Path

from tests.unit.backend.storage.batches import batch
from tidegate.backend.raft.effects import ElectionState
from tidegate.backend.storage.files import FileStorage

BATCH_BYTES = len(batch(0).encoded)
ELECTION = ElectionState(leader_epoch=1, leader_id=1)


def opened(directory: Path) -> FileStorage:
    return FileStorage(directory, cluster_id="c", node_id=1, voters=(1,), segment_bytes=20 * BATCH_BYTES)
