"""The file of the audit log is opened once, for its owner and group, and loses no line to a slow reader."""

import os
import stat
from concurrent.futures import ThreadPoolExecutor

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
