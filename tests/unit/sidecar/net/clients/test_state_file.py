"""The state file: what was written is read back, and an unreadable file is kept."""

import os
from pathlib import Path

import pytest

from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.clients import state_file as state

ASSIGNED = {"default": {NodeId(1): 19101, NodeId(12): 19102}, "other": {}}


def test_written_ports_are_read_back(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    state.write(path, ASSIGNED, keep_backup=False)
    assert state.read(path) == ASSIGNED
    assert [entry.name for entry in tmp_path.iterdir()] == ["state.json"]


def test_no_file_is_no_fault(tmp_path: Path) -> None:
    assert state.read(tmp_path / "state.json") == {}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("", "not JSON"),
        ('{"version": 1, "listeners": {"default": {"1": 19101', "not JSON"),
        ("\x00\xff", "not JSON"),
        ("[" * 100_000, "not JSON"),
        ("[]", "not a state file"),
        ('{"version": 2, "listeners": {}}', "not a state file"),
        ('{"version": 1, "listeners": []}', "not a state file"),
        ('{"version": 1, "listeners": {"default": []}}', "no table of ports"),
        ('{"version": 1, "listeners": {"default": {"one": 19101}}}', "node id"),
        ('{"version": 1, "listeners": {"default": {"-1": 19101}}}', "node id"),
        ('{"version": 1, "listeners": {"default": {"2147483648": 19101}}}', "node id"),
        ('{"version": 1, "listeners": {"default": {"1": 0}}}', "port"),
        ('{"version": 1, "listeners": {"default": {"1": 65536}}}', "port"),
        ('{"version": 1, "listeners": {"default": {"1": true}}}', "port"),
        ('{"version": 1, "listeners": {"default": {"1": "19101"}}}', "port"),
        ('{"version": 1, "listeners": {"default": {"1": 19101, "2": 19101}}}', "two brokers"),
        (" " * (state.STATE_BYTES_MAX + 1), "larger than"),
    ],
)
def test_a_malformed_file_is_explained(tmp_path: Path, text: str, reason: str) -> None:
    path = tmp_path / "state.json"
    path.write_bytes(text.encode("latin-1"))
    with pytest.raises(state.StateUnreadable, match=reason):
        state.read(path)


def test_a_directory_at_the_path_is_explained(tmp_path: Path) -> None:
    with pytest.raises(state.StateUnreadable, match="Is a directory"):
        state.read(tmp_path)


def test_an_unreadable_file_is_put_aside(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    path.write_text("precious")
    state.write(path, ASSIGNED, keep_backup=True)
    assert state.read(path) == ASSIGNED
    assert (tmp_path / "state.json.unreadable").read_text() == "precious"


def test_a_failed_write_keeps_the_old_file(tmp_path: Path) -> None:
    path = tmp_path / "state.json"
    state.write(path, ASSIGNED, keep_backup=False)
    blocked = tmp_path / "nowhere" / "state.json"
    with pytest.raises(OSError, match="No such file"):
        state.write(blocked, ASSIGNED, keep_backup=False)
    assert state.read(path) == ASSIGNED


@pytest.mark.parametrize("make", [os.mkdir, os.mkfifo])
async def test_what_is_not_a_regular_file_is_left_alone(tmp_path, caplog, make):
    path = tmp_path / "state"
    make(path)
    before = path.stat()
    file = state.StateFile(path)
    file.changed()
    file.flush()
    assert list(tmp_path.iterdir()) == [path]
    assert path.stat() == before
    assert "cannot be used: it is not a regular file" in caplog.text


def test_the_lowest_and_the_highest_ids_and_ports_are_read_back(tmp_path: Path) -> None:
    assigned = {"default": {NodeId(0): 1, NodeId(2_147_483_647): 65_535}}
    state.write(tmp_path / "state.json", assigned, keep_backup=False)
    assert state.read(tmp_path / "state.json") == assigned
