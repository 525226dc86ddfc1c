"""Output arrives whole and in order on real sockets: sent at once or in a burst, by the relay or by the transport."""

import asyncio
import fcntl
import socket
from contextlib import asynccontextmanager, suppress
from random import Random

import pytest
import uvloop

from tidegate.sidecar.net.side import Burst, Side
from tidegate.sidecar.net.traffic import Traffic


class Line(asyncio.Protocol):
    """A side, and the socket of its peer."""

    def __init__(self, peer):
        self.peer, self.counters = peer, Traffic()
        self.side = Side(self.counters, True)
        self.lost = asyncio.get_running_loop().create_future()
        self.paused = False

    def connection_made(self, transport):
        self.transport = transport
        self.side.open(transport)

    def connection_lost(self, exc):
        self.side.end()
        self.lost.set_result(exc)

    def pause_writing(self):
        self.paused = True

    def arrived(self):
        with suppress(BlockingIOError):
            return self.peer.recv(1 << 20)
        return b""

    def defer(self):
        """Writes ``x`` until one waits for a burst."""
        for _ in range(1000):
            self.side.write(b"x")
            if not self.arrived():
                return
        pytest.fail("nothing was deferred")


@asynccontextmanager
async def opened(count):
    burst, lines = Burst(), []
    for _ in range(count):
        ours, theirs = socket.socketpair()
        ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
        theirs.setblocking(False)
        lines.append(Line(theirs))
        await asyncio.get_running_loop().connect_accepted_socket(lambda: lines[-1], ours)
        lines[-1].side.settle(burst)
    try:
        yield lines
    finally:
        for line in lines:
            if not line.lost.done():
                line.transport.abort()
            await line.lost
            line.peer.close()


@pytest.fixture(params=[uvloop, asyncio], ids=["uvloop", "asyncio"])
def run(request):
    async def with_lines(count, steps):
        async with asyncio.timeout(30), opened(count) as lines:
            await steps(*lines)

    def run(count, steps):
        with asyncio.Runner(loop_factory=request.param.new_event_loop) as runner:
            runner.run(with_lines(count, steps))

    return run


async def next_turn():
    await asyncio.sleep(0)


@pytest.mark.parametrize("count", [1, 5, 50])
def test_slow_peers_get_every_byte_in_order(run, count):
    async def steps(*lines):
        random = Random(count)
        sent, received = ({line: bytearray() for line in lines} for _ in range(2))
        for _ in range(3000):
            line = random.choice(lines)
            data = random.randbytes(random.choices((1, 300, 9000, 70_000), (50, 50, 3, 1))[0])
            line.side.write(data)
            sent[line] += data
            if random.random() < 0.7:
                received[line] += line.arrived()
            if random.random() < 0.5 / count:
                await next_turn()
        for line in lines:
            line.side.end()
            line.transport.close()
            while data := await asyncio.get_running_loop().sock_recv(line.peer, 1 << 20):
                received[line] += data
            assert received[line] == sent[line]
            assert line.counters.client_bytes_out == len(sent[line])

    run(count, steps)


def test_a_burst_leaves_in_its_turn_and_a_short_one_is_not_repeated(run):
    async def steps(line):
        line.defer()
        await next_turn()
        assert line.arrived() == b"x"
        line.side.write(b"y")
        assert line.arrived() == b"y"

    run(1, steps)


def test_many_busy_sockets_keep_sending_in_bursts_of_bounded_length(run):
    async def steps(first, *lines):
        first.defer()
        for _ in range(3):
            for line in lines:
                line.side.write(b"y")
            waiting = [line for line in lines if not line.arrived()]
            assert 0 < len(waiting) < len(lines)
            await next_turn()
            assert {line.arrived() for line in waiting} == {b"y"}

    run(41, steps)


def test_deferred_output_is_sent_before_a_close(run):
    async def steps(line):
        line.defer()
        line.side.end()
        assert line.arrived() == b"x"

    run(1, steps)


def test_a_peer_that_reads_nothing_pauses_the_writer_within_a_turn(run):
    async def steps(line):
        for _ in range(2000):
            line.side.write(bytes(100))
        assert line.paused

    run(1, steps)


def test_a_failed_write_closes_its_connection_and_no_other(run):
    async def steps(broken, other):
        broken.transport.pause_reading()
        broken.defer()
        other.side.write(b"y")
        broken.peer.close()
        assert isinstance(await broken.lost, ConnectionError)
        assert other.arrived() == b"y"

    run(2, steps)


def test_nothing_is_written_to_the_next_owner_of_a_descriptor(run):
    async def steps(line):
        descriptor = line.transport.get_extra_info("socket").fileno()
        ours, theirs = socket.socketpair()
        line.transport.abort()
        await line.lost
        with ours, theirs, socket.socket(fileno=fcntl.fcntl(ours, fcntl.F_DUPFD, descriptor)) as owner:
            assert owner.fileno() == descriptor
            line.side.write(b"secret")
            ours.send(b"own")
            assert theirs.recv(100) == b"own"

    run(1, steps)
