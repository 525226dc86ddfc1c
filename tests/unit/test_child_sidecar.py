"""What happens when the process of a factory's sidecar ends."""

import json
import subprocess
import threading
from typing import Any, Final

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.child_sidecar import ChildSidecar

READY: Final = {
    "bootstrap": "127.0.0.1:1",
    "admin": "127.0.0.1:2",
    "brokers": [],
    "fingerprints": {},
    "why_no_head": None,
}
REPORT: Final = f"read settings; echo '{json.dumps(READY)}'"
"""A sidecar that is ready, and ends at once."""


def test_another_process_is_tried_again_when_memory_is_short(monkeypatch: pytest.MonkeyPatch) -> None:
    started = threading.Event()
    starts = []

    def start(_command: list[str], **options: Any) -> "subprocess.Popen[bytes]":
        starts.append(options)
        if len(starts) == 2:
            raise OSError(12, "Cannot allocate memory")
        if len(starts) == 3:
            started.set()
        return popen(["/bin/sh", "-c", REPORT], **options)

    popen = subprocess.Popen
    monkeypatch.setattr("tidegate.child_sidecar.subprocess.Popen", start)
    monkeypatch.setattr("tidegate.child_sidecar.RESTART_INTERVAL_S", 0.001)
    sidecar = ChildSidecar("127.0.0.1:9")
    try:
        assert started.wait(PATIENCE_S)
    finally:
        sidecar.close()
