"""On a real disk, a write is acknowledged only after the system calls that make it durable."""

import fcntl
import os
import stat
from dataclasses import replace

import pytest

from tests.support.backend import steady
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.image.records import TopicRecord
from tidegate.backend.raft.effects import ElectionState
from tidegate.backend.storage.files import LOG_FOLDER, FileStorage


class Synced:
    """What each file and directory held when the operating system was last asked to sync it."""

    def __init__(self, monkeypatch, root):
        self._root = root
        self._by_inode = {}
        calls = [(fcntl, "fcntl")] if hasattr(fcntl, "F_FULLFSYNC") else [(os, "fsync"), (os, "fdatasync")]
        for module, name in calls:
            monkeypatch.setattr(module, name, self._recording(getattr(module, name)))

    def _recording(self, call):
        def record(descriptor, *arguments):
            status = os.fstat(descriptor)
            if stat.S_ISDIR(status.st_mode):
                held = {entry.name: entry.inode() for entry in os.scandir(descriptor)}
            else:
                held = os.pread(descriptor, status.st_size, 0)
            call(descriptor, *arguments)
            self._by_inode[status.st_ino] = held

        return record

    def content(self, path):
        """What a loss of power would leave of a file: nothing, unless each directory on its path was synced too."""
        inode = self._root.stat().st_ino
        for name in path.relative_to(self._root).parts:
            inode = self._by_inode.get(inode, {}).get(name)
        return self._by_inode.get(inode, b"")


@pytest.mark.parametrize("controllers", [1, 3])
async def test_majority_syncs_before_ack(controllers, tmp_path, monkeypatch):
    synced = Synced(monkeypatch, tmp_path)
    settings = steady(embedded(controllers=controllers, brokers=1))
    async with Backend(replace(settings, data_dir=tmp_path / "data")) as backend:
        segments = list(tmp_path.glob("data/node-300?/*/*.log"))
        await backend.controller.append([TopicRecord(name="orders", topic_id=bytes([1] * 16))])
        assert 2 * sum(b"orders" in synced.content(segment) for segment in segments) > controllers


def test_vote_is_synced(tmp_path, monkeypatch):
    synced = Synced(monkeypatch, tmp_path)
    storage = FileStorage(tmp_path / "node", cluster_id="c", node_id=1)
    storage.write_election_state(ElectionState(leader_epoch=1, voted_id=7))
    assert b'"votedId":7' in synced.content(tmp_path / "node" / LOG_FOLDER / "quorum-state")
    storage.close()
