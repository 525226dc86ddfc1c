"""Whether a peer has what was written to it, and whether it still reads."""

import asyncio
import contextlib
import socket
from types import SimpleNamespace

import pytest

from tidegate.sidecar.net import closing


@contextlib.contextmanager
def connected():
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as ours:
        theirs, _ = server.accept()
        with theirs:
            yield ours, theirs


def test_bytes_that_only_our_kernel_has_are_unsent():
    with connected() as (ours, _):
        transport = SimpleNamespace(get_extra_info=lambda name: ours, get_write_buffer_size=int)
        assert closing.unsent_bytes(transport) == 0
        ours.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while ours.send(bytes(1 << 20)):
                pass
        assert closing.unsent_bytes(transport) > 0


@pytest.mark.parametrize(("read_bytes", "outcome"), [(1, "sent"), (0, "stalled")])
def test_a_peer_is_stalled_only_if_it_reads_nothing(monkeypatch, read_bytes, outcome):
    now_s, due, outcomes = 0.0, [], []
    loop = SimpleNamespace(time=lambda: now_s, call_later=lambda delay_s, call: due.append(call))
    monkeypatch.setattr(asyncio, "get_running_loop", lambda: loop)
    unsent_bytes = 10
    transport = SimpleNamespace(get_extra_info=lambda name: None, get_write_buffer_size=lambda: unsent_bytes)
    closing.SendWatch(transport, lambda: outcomes.append("stalled"), lambda: outcomes.append("sent"))
    while due:
        now_s += closing.STALLED_S / 2
        unsent_bytes -= read_bytes
        due.pop()()
    assert outcomes == [outcome]
