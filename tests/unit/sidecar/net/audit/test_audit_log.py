"""The file of the audit log: rotation, a full disk, and a slow one."""

import asyncio
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.config.faults import ConfigError
from tidegate.sidecar.core.audit.audited_client import Event
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.audit import audit_log
from tidegate.sidecar.net.audit.audit_file import AuditFile
from tidegate.sidecar.net.audit.audit_log import LINE_MAX, AuditLog

WITH_A_HUNG_DISK = """
import asyncio, pathlib, sys, threading
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.audit import audit_file, audit_log

class Hung(audit_file.AuditFile):
    def write(self, lines):
        threading.Event().wait()

async def main():
    log = audit_log.AuditLog(Counters(), LogThrottle(asyncio.get_running_loop().call_later))
    log.use(Hung(pathlib.Path(sys.argv[1])))
    log.connection_refused("192.0.2.1:5", "default", "why")
    await log.close()

audit_log.CLOSE_TIMEOUT_S = 0.1
asyncio.run(main())
"""


def reasons(file: Path) -> list[str]:
    """Returns the reasons in the events of a file."""
    return [json.loads(line)["reason"] for line in file.read_text().splitlines()]


@pytest.fixture
async def log() -> AuditLog:
    return AuditLog(Counters(), LogThrottle(asyncio.get_running_loop().call_later))


def test_a_moved_file_is_replaced(tmp_path: Path) -> None:
    path, moved = tmp_path / "audit.log", tmp_path / "audit.log.1"
    file = AuditFile(path)
    file.write(b"first\n")
    path.rename(moved)
    file.write(b"second\n")
    path.unlink()
    file.write(b"third\n")
    file.close()
    assert (moved.read_text(), path.read_text()) == ("first\n", "third\n")
    assert path.stat().st_mode & 0o007 == 0, "others may not read it"


def test_lines_survive_if_no_new_file_can_be_opened(tmp_path: Path) -> None:
    folder = tmp_path / "logs"
    folder.mkdir()
    file = AuditFile(folder / "audit.log")
    folder.rename(tmp_path / "moved")
    with pytest.raises(FileNotFoundError):
        file.write(b"kept\n")
    file.close()
    assert (tmp_path / "moved" / "audit.log").read_text() == "kept\n"


@pytest.mark.parametrize("kind", ["folder", "pipe"])
def test_an_unusable_file_is_a_configuration_error(tmp_path: Path, kind: str) -> None:
    if kind == "pipe":
        # Opening it would otherwise wait for a reader.
        os.mkfifo(tmp_path / "pipe")
    with pytest.raises(ConfigError, match=r"cannot be opened for logging\.audit_file: "):
        AuditFile(tmp_path / "pipe" if kind == "pipe" else tmp_path)


@pytest.mark.skipif(not Path("/dev/full").exists(), reason="only Linux has /dev/full")
@pytest.mark.logs("events are missing in logging.audit_file")
async def test_a_full_disk_is_counted_and_logged_once(log: AuditLog, caplog: pytest.LogCaptureFixture) -> None:
    log.use(AuditFile(Path("/dev/full")))
    for _ in range(3):
        log.connection_refused("192.0.2.1:5", "default", "why")
    await log.close()
    assert log._counters.audit_events_lost == 3
    assert caplog.messages == ["events are missing in logging.audit_file: No space left on device"]


async def test_a_slow_disk_delays_nothing(
    log: AuditLog, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(audit_log, "WAITING_BYTES_MAX", 2500)
    path, free = tmp_path / "audit.log", threading.Event()

    class Slow(AuditFile):
        def write(self, lines: bytes) -> None:
            free.wait(PATIENCE_S)
            super().write(lines)

    log.use(Slow(path))
    for number in range(5):
        log.connection_refused("192.0.2.1:5", "default", str(number))
    assert log._counters.audit_events_lost == 2
    assert caplog.messages == ["events are missing in logging.audit_file: the file is too slow"]
    free.set()
    await until(lambda: log._waiting_bytes == 0)
    log.connection_refused("192.0.2.1:5", "default", "last")
    await log.close()
    assert reasons(path) == ["0", "1", "2", "last"]


@pytest.mark.ci
def test_a_hung_disk_does_not_keep_the_process(tmp_path: Path) -> None:
    command = [sys.executable, "-c", WITH_A_HUNG_DISK, str(tmp_path / "audit.log")]
    ended = subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE_S)
    assert ended.stderr == "events are missing in logging.audit_file: the file is too slow\n"


async def test_a_bug_does_not_end_the_log(log: AuditLog, tmp_path: Path) -> None:
    unexpected: list[Any] = []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: unexpected.append(context["exception"]))

    def broken() -> Iterator[Event]:
        nothing: dict[str, dict[str, Any]] = {}
        yield nothing["a bug"]

    log.use(AuditFile(tmp_path / "audit.log"))
    log._record(0, broken())
    log.connection_refused("192.0.2.1:5", "default", "next")
    await log.close()
    assert [type(error) for error in unexpected] == [KeyError]
    assert reasons(tmp_path / "audit.log") == ["next"]


async def test_another_file_is_used_for_later_events_only(log: AuditLog, tmp_path: Path) -> None:
    for path in (tmp_path / "a", tmp_path / "b"):
        log.use(AuditFile(path))
        log.connection_refused("192.0.2.1:5", "default", path.name)
        await until(lambda path=path: reasons(path) == [path.name])  # type: ignore[misc]  # bound now
    await log.close()
    assert reasons(tmp_path / "a") == ["a"]


async def test_a_line_is_never_long(log: AuditLog, tmp_path: Path) -> None:
    log.use(AuditFile(tmp_path / "audit.log"))
    entity = {f"{number}\n": "x" * 1000 for number in range(1000)}
    log._record(0, [{"entity": entity, "certificate": ["y"] * 1000, "error": None}, {"reason": "z" * 1000}])
    await log.close()
    long, short = (tmp_path / "audit.log").read_text().splitlines()
    assert len(long) < 3 * LINE_MAX
    assert json.loads(long).keys() == {"time", "entity", "certificate"}
    assert json.loads(long)["entity"]["0\n"].endswith("xx...")
    assert json.loads(short)["reason"] == "z" * 1000


class MemoryFile:
    """Keeps what each write has got, and the thread that wrote it."""

    def __init__(self):
        self.writes, self.free = [], threading.Event()
        self.free.set()

    def write(self, lines):
        self.thread = threading.current_thread()
        self.free.wait(PATIENCE_S)
        self.writes.append(lines)

    def close(self): ...

    @property
    def events(self):
        return [json.loads(line) for line in b"".join(self.writes).splitlines()]


class Client:
    """A client with a certificate, and its connection."""

    peer, listener, unanswered_writes = "192.0.2.1:5", SimpleNamespace(name="default"), ()

    def __init__(self):
        self.connection = self
        self.certificate = {"subject": [[("commonName", "alice")]]}


@pytest.fixture
def file(log):
    file = MemoryFile()
    log.use(file)
    return file


def creation(*names):
    return request(ApiKey.CREATE_TOPICS, 7, 1, {"topics": [{"name": name} for name in names]})[4:]


@pytest.mark.parametrize("was_off", [False, True])
async def test_a_login_that_ends_with_its_connection_is_recorded_unless_the_log_was_off_since(log, file, was_off):
    client = Client()
    log.request(client, request(ApiKey.SASL_HANDSHAKE, 1, 1, {"mechanism": "PLAIN"})[4:])
    if was_off:
        log.use(None)
        log.use(file)
    log.client_closed(client, ())
    await log.close()
    login = {
        "event": "login",
        "client": client.peer,
        "listener": "default",
        "certificate": ["alice"],
        "mechanism": "PLAIN",
    }
    assert [event | {"time": None} for event in file.events] == [login | {"time": None}] * (not was_off)


async def test_a_request_with_many_resources_is_written_in_pieces_between_which_others_have_their_turn(log, file):
    names = [f"topic-{number}" for number in range(100)]
    log.request(Client(), creation(*names))
    log.connection_refused("192.0.2.1:5", "default", "why")
    await log.close()
    written = [event.get("resource_name") for event in file.events]
    assert 1 < written.index(None) < len(names)
    assert [name for name in written if name] == names
    assert max(map(len, file.writes)) < PAUSE_BYTES + LINE_MAX


async def test_requests_responses_and_unwritten_lines_all_count_towards_the_limit(log, file, monkeypatch):
    monkeypatch.setattr(audit_log, "WAITING_BYTES_MAX", 5000)
    file.free.clear()
    log.request(Client(), creation("t" * 3000), bytes(3000))
    log.connection_refused("192.0.2.1:5", "default", "lost behind the request")
    for reason in ("r" * 3000, "lost behind the lines"):
        await asyncio.sleep(0)
        log.connection_refused("192.0.2.1:5", "default", reason)
    file.free.set()
    await log.close()
    assert [event.get("reason") for event in file.events] == [None, "r" * 3000]


async def test_in_lines_above_4000_characters_texts_are_cut_after_200(log, file):
    log.connection_refused("p" * 200, "l" * 201, "")
    await until(lambda: bool(file.writes))
    room = 4000 - len(file.writes[0].strip())
    for size in (room, room + 1):
        log.connection_refused("p" * 200, "l" * 201, "r" * size)
    await log.close()
    assert [(event["client"], event["listener"], event["reason"]) for event in file.events[1:]] == [
        ("p" * 200, "l" * 201, "r" * room),
        ("p" * 200, "l" * 200 + "...", "r" * 200 + "..."),
    ]
    await asyncio.to_thread(file.thread.join, PATIENCE_S)
    assert not file.thread.is_alive(), "the thread ends with the log"


async def test_an_unexpected_error_of_the_file_is_not_hidden(log, file):
    unexpected = []
    asyncio.get_running_loop().set_exception_handler(lambda loop, context: unexpected.append(context["exception"]))
    file.write = int
    log.connection_refused("192.0.2.1:5", "default", "why")
    await log.close()
    assert [type(error) for error in unexpected] == [ValueError]


@in_simulated_time
async def test_the_end_waits_five_seconds_for_a_file_that_hangs():
    counters, file, others = Counters(), MemoryFile(), set(threading.enumerate())
    file.close = lambda: file.free.wait(PATIENCE_S)
    file.free.clear()
    log = AuditLog(counters, LogThrottle(asyncio.get_running_loop().call_later))
    log.use(file)
    await log.close()
    file.free.set()
    for thread in set(threading.enumerate()) - others:
        thread.join(PATIENCE_S)
    assert (elapsed_s(), counters.audit_events_lost) == (5, 1)
