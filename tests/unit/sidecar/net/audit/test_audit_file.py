"""The file of the audit log is opened once, for its owner and group, and loses no line to a slow reader."""

import os
import resource
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from tidegate.sidecar.net.audit.audit_file import AuditFile


def test_owner_and_group_can_read_a_new_file(tmp_path):
    umask = os.umask(0)
    try:
        AuditFile(tmp_path / "audit.log").close()
    finally:
        os.umask(umask)
    assert stat.filemode((tmp_path / "audit.log").stat().st_mode) == "-rw-r-----"


def test_a_file_that_stays_in_its_place_is_not_opened_again(tmp_path, monkeypatch):
    """That would fail once the process has no file descriptors left."""
    file = AuditFile(tmp_path / "audit.log")
    with monkeypatch.context() as patch:
        patch.delattr(os, "open")
        file.write(b"line\n")
    file.close()
    assert (tmp_path / "audit.log").read_text() == "line\n"


def test_a_pipe_that_is_full_is_waited_for(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    lines = b"line\n" * 100_000
    with (
        open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb", 0) as pipe,
        ThreadPoolExecutor() as threads,
    ):
        file = AuditFile(tmp_path / "pipe")
        os.set_blocking(pipe.fileno(), True)
        read = threads.submit(lambda: b"".join(iter(lambda: pipe.read(512), b"")))
        try:
            file.write(lines)
        finally:
            file.close()
    assert read.result() == lines


@contextmanager
def disk_is_full_at(size):
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)


@pytest.mark.parametrize(
    ("meanwhile", "expected"),
    [("nothing", "first\nsecond\nthird\n"), ("reload", "first\nsecond\nthird\n"), ("restart", "first\nsec\nthird\n")],
)
def test_the_event_after_a_full_disk_has_its_own_line(tmp_path, meanwhile, expected):
    path = tmp_path / "audit.log"
    former = AuditFile(path)
    with disk_is_full_at(9):
        with pytest.raises(OSError, match="File too large"):
            former.write(b"first\nsecond\n")
        if meanwhile == "restart":
            former.close()
    file = former if meanwhile == "nothing" else AuditFile(path)
    if meanwhile == "reload":
        former.close()
    file.write(b"third\n")
    file.close()
    assert path.read_text() == expected


def test_half_a_line_is_ended_in_a_file_that_has_replaced_the_open_one(tmp_path):
    path = tmp_path / "audit.log"
    file = AuditFile(path)
    file.write(b"first\n")
    path.rename(tmp_path / "audit.log.1")
    path.write_text("sec")
    file.write(b"third\n")
    file.write(b"fourth\n")
    file.close()
    assert path.read_text() == "sec\nthird\nfourth\n"
