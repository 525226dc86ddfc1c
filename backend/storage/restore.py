"""Restores the data directories of the nodes that run in this process, by copying one existing metadata log into each
directory. Operators do this to restore a backup, or to change the set of voters. The cluster must be stopped.

Every node gets the same log, so whichever voter is elected has all records. The source is only read; its files are
recovered and checked in memory. The model is `etcdutl snapshot restore`.
"""

import fcntl
import shutil
from collections.abc import Collection
from pathlib import Path
from typing import Final, final

from tidegate.backend.raft.effects import ElectionState
from tidegate.backend.raft.history import last_committed_offset
from tidegate.backend.storage.data_dir import is_node_directory, node_directories, node_directory, staging_directory
from tidegate.backend.storage.disk import FileDisk, read_file, replace_file
from tidegate.backend.storage.errors import CorruptFile, DiskFailed, WrongDirectory
from tidegate.backend.storage.files import LOG_FOLDER
from tidegate.backend.storage.history import read_history
from tidegate.backend.storage.memory_disk import POSITION_MAX, MemoryDisk
from tidegate.backend.storage.meta_properties import claim, load_meta_properties
from tidegate.backend.storage.quorum_state import write_election_state
from tidegate.backend.storage.storage import DiskStorage

EPOCHS_SKIPPED: Final = 1000
"""The number that a restore adds to the epoch.

The old cluster may have had more elections after the backup. Skipping those epochs keeps the old and new logs
distinguishable.
"""


def restore(
    source: Path, data_dir: Path, *, cluster_id: str, voters: Collection[int], local: Collection[int]
) -> tuple[Path, int]:
    """Copy the metadata log from the backup `source` into a new directory in `data_dir` for each node id in `local`.
    Return the backup's directory from which the log was copied, and the last offset of that log.

    Args:
        source: The directory of any node, or a `data_dir`, whose most recent log is used.

    Raises:
        StorageError: A node has a directory already, or the source is in use, damaged or of another cluster.
    """
    try:
        for node_id in local:
            target = node_directory(data_dir, node_id)
            if target.exists():
                raise WrongDirectory(f"{target} exists already. Move it away, or set another data_dir.")
        latest = _latest_copy(source, cluster_id)
        _check_single_backup(source, data_dir)
        disk = latest.disk
        epoch = latest.storage.read_election_state().leader_epoch + EPOCHS_SKIPPED
        write_election_state(disk, ElectionState(leader_epoch=epoch), sorted(voters))
        # The directories are renamed last, so that no node starts from a partial log, or next to a node with an empty
        # log.
        for node_id in local:
            _write_node(disk, staging_directory(data_dir, node_id), cluster_id, node_id)
        for node_id in local:
            staging_directory(data_dir, node_id).rename(node_directory(data_dir, node_id))
        FileDisk(data_dir).sync()
    except OSError as error:
        raise DiskFailed(f"{error.filename}: {error.strerror}", error.errno) from error
    except CorruptFile as error:
        raise WrongDirectory(f"{error.path} is damaged: {error.reason}. Name another node's directory.") from error
    return latest.directory, latest.storage.log_end_offset - 1


@final
class _Copy:
    """An in-memory copy of one node's data directory. The constructor checks and repairs the copied files in the same
    way as a starting node does.
    """

    def __init__(self, directory: Path, cluster_id: str) -> None:
        _check_unused(directory)
        owner = load_meta_properties(_in_memory(directory))
        if owner is None:
            raise WrongDirectory(f"{directory} has no meta.properties. Copy the whole directory of a node.")
        if owner.cluster_id != cluster_id:
            raise WrongDirectory(f"{directory} belongs to cluster {owner.cluster_id}, but cluster_id is {cluster_id}.")
        self.directory = directory
        self.disk = _in_memory(directory / LOG_FOLDER)
        self.storage = DiskStorage(self.disk)
        self.history = read_history(self.storage)

    @property
    def recency(self) -> tuple[int, int]:
        """A sort key that is greater for a more recent log. It consists of the log's last epoch and the log's end
        offset, which are the values that a Raft election compares.
        """
        storage = self.storage
        snapshot_epoch = storage.latest_snapshot.epoch if storage.latest_snapshot else 0
        return storage.epochs[-1].epoch if storage.epochs else snapshot_epoch, storage.log_end_offset

    def lacks_commits_of(self, other: "_Copy") -> bool:
        """Return True if the copy `other` has a committed record that is missing from this copy. Return False if no
        record is missing, or if that cannot be determined.
        """
        end = other.storage.high_watermark
        if end > 0 and self._has_other_epoch_at(last_committed_offset(end), other):
            return True
        if end <= max(self.storage.log_start_offset, other.storage.log_start_offset):
            return end > self.storage.log_end_offset
        return self.storage.read(end - 1, end, 1) != other.storage.read(end - 1, end, 1)

    def _has_other_epoch_at(self, offset: int, other: "_Copy") -> bool:
        own_start = self.history.start_of(offset)
        return own_start is not None and other.history.start_of(offset) not in (None, own_start)


def _latest_copy(source: Path, cluster_id: str) -> _Copy:
    directories = [source] if is_node_directory(source) else node_directories(source)
    copies = [_Copy(directory, cluster_id) for directory in directories]
    if not any(copy.storage.log_end_offset for copy in copies):
        raise WrongDirectory(f"{source} has no log. Name a copy of a data_dir, or of one node's directory in it.")
    latest = max(copies, key=lambda copy: copy.recency)
    for copy in copies:
        if latest.lacks_commits_of(copy):
            raise WrongDirectory(
                f"{latest.directory} and {copy.directory} have different histories. Name the directory to keep."
            )
    return latest


def _check_single_backup(source: Path, data_dir: Path) -> None:
    """Raise `WrongDirectory` if the backup directory `source` has another backup nested inside it.

    A repeated `cp` or `mv` puts the new backup inside the old one, and the old one would then be restored unnoticed.
    """
    pattern = "node-*" if is_node_directory(source) else "*/node-*"
    for directory in sorted(filter(is_node_directory, source.glob(pattern))):
        inner = source / directory.relative_to(source).parts[0]
        if inner.resolve() != data_dir.resolve():
            raise WrongDirectory(
                f"{source} contains a second backup, {inner}, which may be newer. "
                f"Name that directory, or move it out of {source}."
            )


def _check_unused(directory: Path) -> None:
    lock = directory / ".lock"
    if lock.exists():
        with lock.open("rb") as file:
            try:
                fcntl.lockf(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except (BlockingIOError, PermissionError):
                raise WrongDirectory(f"{directory} is in use by another process. Stop that node first.") from None


def _in_memory(folder: Path) -> MemoryDisk:
    disk = MemoryDisk(str(folder))
    for path in filter(Path.is_file, folder.iterdir()):
        replace_file(disk, path.name, path.read_bytes())
    return disk


def _write_node(log: MemoryDisk, staging: Path, cluster_id: str, node_id: int) -> None:
    shutil.rmtree(staging, ignore_errors=True)
    claim(FileDisk(staging), cluster_id=cluster_id, node_id=node_id, is_new=True)
    target = FileDisk(staging / LOG_FOLDER)
    for name in log.names():
        replace_file(target, name, read_file(log, name, POSITION_MAX))
