"""The state file: what was written is read back, and an unreadable file is kept."""

import json
import os
import threading
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.waiting import PATIENCE_S, until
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
    await file.flush(PATIENCE_S)
    assert list(tmp_path.iterdir()) == [path]
    assert path.stat() == before
    assert "cannot be used: it is not a regular file" in caplog.text


def test_the_lowest_and_the_highest_ids_and_ports_are_read_back(tmp_path: Path) -> None:
    assigned = {"default": {NodeId(0): 1, NodeId(2_147_483_647): 65_535}}
    state.write(tmp_path / "state.json", assigned, keep_backup=False)
    assert state.read(tmp_path / "state.json") == assigned


@pytest.fixture
def synced(monkeypatch):
    """The size of each file that was synced; the disk is spared."""
    sizes = []
    monkeypatch.setattr(os, "fsync", lambda descriptor: sizes.append(os.fstat(descriptor).st_size))
    return sizes


def test_the_file_has_the_documented_format_and_is_on_the_disk_before_it_replaces_the_old_one(tmp_path, synced):
    path = tmp_path / "state.json"
    state.write(path, {"default": {2: 19102, 1: 19101}}, keep_backup=True)
    assert json.loads(path.read_text()) == {"version": 1, "listeners": {"default": {"1": 19101, "2": 19102}}}
    assert synced == [path.stat().st_size]
    assert list(tmp_path.iterdir()) == [path]


def test_a_file_of_one_mebibyte_is_the_largest_that_is_read(tmp_path):
    path, text = tmp_path / "state.json", '{"version": 1, "listeners": {"a": {}}}'
    path.write_text(text.rjust(1_048_576))
    assert state.read(path) == {"a": {}}
    path.write_text(text.ljust(1_048_577))
    with pytest.raises(state.StateUnreadable, match="it is larger than 1048576 bytes"):
        state.read(path)


@pytest.mark.parametrize(
    "node", ["00000000001", "9" * 5000, "\N{ARABIC-INDIC DIGIT ONE}"], ids=["11", "5000", "arabic"]
)
def test_a_node_id_has_at_most_ten_ascii_digits(tmp_path, node):
    (tmp_path / "state.json").write_text(json.dumps({"version": 1, "listeners": {"a": {node: 19101}}}))
    with pytest.raises(state.StateUnreadable, match="invalid node id"):
        state.read(tmp_path / "state.json")


def test_a_failed_write_leaves_no_temporary_file(tmp_path, synced):
    (tmp_path / "folder").mkdir()
    with pytest.raises(IsADirectoryError):
        state.write(tmp_path / "folder", ASSIGNED, keep_backup=False)
    assert list(tmp_path.iterdir()) == [tmp_path / "folder"]


async def test_the_changes_of_one_event_are_written_once_and_former_listeners_keep_their_ports(tmp_path, synced):
    path = tmp_path / "state.json"
    path.write_text('{"version": 1, "listeners": {"gone": {"1": 5}, "a": {"1": 6}}}')
    file = state.StateFile(path)
    assert file.remembered == {"gone": {1: 5}, "a": {1: 6}}
    await file.flush(PATIENCE_S)
    for writes, port in enumerate((7, 8)):
        file.changed()
        file.changed()
        file.ports["a"] = SimpleNamespace(assigned={1: port})
        assert len(synced) == writes
        await file.flush(PATIENCE_S)
        assert state.read(path) == {"gone": {1: 5}, "a": {1: port}}
    assert (len(synced), list(tmp_path.iterdir())) == (2, [path])


async def test_without_a_path_nothing_is_remembered(synced):
    file = state.StateFile(None)
    file.changed()
    await file.flush(PATIENCE_S)
    assert (file.remembered, synced) == ({}, [])


async def test_the_copy_of_an_unreadable_file_survives_later_writes(tmp_path, synced, caplog):
    path = tmp_path / "state.json"
    path.write_text("precious")
    file = state.StateFile(path)
    for _ in range(2):
        file.changed()
        await file.flush(PATIENCE_S)
    assert (tmp_path / "state.json.unreadable").read_text() == "precious"
    assert caplog.messages == [
        f"state_file {path} cannot be used: it is not JSON; brokers may get new ports, "
        "and the file is kept as state.json.unreadable"
    ]


@pytest.mark.logs("cannot be written:")
async def test_a_file_that_cannot_be_written_is_only_logged(tmp_path, caplog):
    path = tmp_path / "nowhere" / "state.json"
    file = state.StateFile(path)
    file.changed()
    await file.flush(PATIENCE_S)
    assert caplog.messages == [
        f"state_file {path} cannot be written: No such file or directory; brokers may get other ports after a restart"
    ]


async def after_a_failed_write(path, caplog):
    """Returns a `StateFile` that could not write its file, but could now."""
    file = state.StateFile(path)
    file.ports["a"] = SimpleNamespace(assigned={1: 7})
    file.changed()
    await until(lambda: "cannot be written" in caplog.text)
    path.parent.mkdir()
    return file


async def test_a_failed_write_is_repeated_at_the_shutdown(tmp_path, caplog):
    path = tmp_path / "later" / "state.json"
    file = await after_a_failed_write(path, caplog)
    await file.flush(PATIENCE_S)
    assert state.read(path) == {"a": {1: 7}}


async def test_a_failed_write_is_repeated_without_a_further_change(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr(state, "RETRY_S", 0.001)
    path = tmp_path / "later" / "state.json"
    file = await after_a_failed_write(path, caplog)
    await until(path.exists)
    await file.flush(PATIENCE_S)
    assert state.read(path) == {"a": {1: 7}}
    assert caplog.text.count("cannot be written") == 1


async def test_slow_disk_blocks_nothing(tmp_path, monkeypatch):
    disk_responds = threading.Event()
    monkeypatch.setattr(os, "fsync", lambda _: disk_responds.wait(PATIENCE_S))
    path = tmp_path / "state.json"
    file = state.StateFile(path)
    for port in (7, 8):
        file.ports["a"] = SimpleNamespace(assigned={1: port})
        file.changed()
        await file.flush(0.01)
    assert not path.exists()
    disk_responds.set()
    await file.flush(PATIENCE_S)
    assert state.read(path) == {"a": {1: 8}}
