"""Whether a peer has what was written to it, and whether it still reads."""

import asyncio
import contextlib
import socket
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to, sleep_until
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.tcp_pair import connected, transport_of
from tidegate.sidecar.net import closing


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


def test_macos_is_asked_for_its_unsent_bytes_by_a_socket_option(monkeypatch):
    monkeypatch.setattr(closing, "sys", SimpleNamespace(platform="darwin"))
    so_nwrite = 0x1024  # sys/socket.h
    knows = SimpleNamespace(getsockopt=lambda *option: {(socket.SOL_SOCKET, so_nwrite): 30}[option])
    fails = Mock(**{"getsockopt.side_effect": OSError})
    transports = [transport_of(each, get_write_buffer_size=lambda: 5) for each in (knows, fails, None)]
    assert [closing.unsent_bytes(each) for each in transports] == [35, 5, 5]


@pytest.mark.parametrize(("methods", "unread"), [({}, 6), ({"get_read_buffer_size": lambda: 4}, 10)])
async def test_input_in_the_kernel_and_in_the_transport_is_counted_and_discarded(methods, unread):
    with connected() as (ours, theirs):
        transport = transport_of(ours, **methods)
        theirs.send(b"unread")
        await until(lambda: closing.unread_bytes(transport) == unread)
        assert closing.discard_input(transport) == unread
        assert closing.unread_bytes(transport) == closing.discard_input(transport) == unread - 6
    for gone in (transport_of(ours), transport_of(None)):
        assert closing.unread_bytes(gone) == closing.discard_input(gone) == 0


def test_input_still_arrives_after_the_output_is_shut_down():
    with connected() as (ours, theirs):
        theirs.settimeout(PATIENCE_S)
        closing.shut_down_output(transport_of(ours))
        assert theirs.recv(1) == b""
        theirs.send(b"x")
        assert ours.recv(1) == b"x"
    closing.shut_down_output(transport_of(ours))
    closing.shut_down_output(transport_of(None))


class Watched:
    """A transport with unsent bytes, and what its watch has reported."""

    def __init__(self, unsent, *, closes):
        self.unsent, self.reports = unsent, []
        transport = transport_of(None, get_write_buffer_size=lambda: self.unsent)
        self.watch = closing.SendWatch(transport, self._report("stalled"), self._report("sent") if closes else None)

    def _report(self, what):
        return lambda: self.reports.append((what, round(elapsed_s(), 6)))

    def leaves(self, unsent):
        self.unsent = unsent


@pytest.mark.parametrize(("sent_s", "noticed_s"), [(0.001, 0.005), (0.011, 0.015), (0.3, 0.315), (0.6, 0.815)])
@in_simulated_time
async def test_the_last_byte_is_looked_for_at_doubling_intervals_up_to_a_quarter_second(sent_s, noticed_s):
    watched = Watched(10, closes=True)
    at(sent_s, watched.leaves, 0)
    await sleep_until(2)
    assert watched.reports == [("sent", noticed_s)]


@in_simulated_time
async def test_a_transport_with_nothing_unsent_is_closed_at_once():
    assert Watched(0, closes=True).reports == [("sent", 0)]


@in_simulated_time
async def test_a_peer_is_stalled_120_s_after_it_last_read():
    watched = Watched(10, closes=False)
    assert watched.watch.unsent_bytes == -1
    at(0.9, watched.leaves, 9)
    await sleep_until(1.1)
    assert watched.watch.unsent_bytes == 9
    skip_to(120)
    await sleep_until(200)
    assert watched.reports == [("stalled", 121)]


@in_simulated_time
async def test_a_peer_with_nothing_to_read_is_not_stalled_and_new_output_is_soon_noticed():
    watched = Watched(0, closes=False)
    await sleep_until(0.3)
    skip_to(500)
    await sleep_until(500.001)
    watched.leaves(7)
    await sleep_until(500.006)
    assert (watched.reports, watched.watch.unsent_bytes) == ([], 7)


@pytest.mark.parametrize("cancelled_s", [0, 1])
@in_simulated_time
async def test_a_cancelled_watch_reports_nothing(cancelled_s):
    watched = Watched(10, closes=False)
    await sleep_until(cancelled_s)
    watched.watch.cancel()
    await sleep_until(200)
    assert watched.reports == []


async def test_a_sink_has_the_facts_of_its_transport_but_no_socket_and_reports_its_end_once():
    ends = []
    sink = closing.Sink(asyncio.Transport({"socket": 3, "peername": "peer"}), lambda: ends.append("closed"))
    assert [sink.get_extra_info(name, "none") for name in ("socket", "peername", "other")] == ["none", "peer", "none"]
    sink.write(b"discarded")
    assert (sink.get_write_buffer_size(), sink.is_closing()) == (0, True)
    sink.close()
    sink.abort()
    assert ends == []
    await asyncio.sleep(0)
    assert ends == ["closed"]
