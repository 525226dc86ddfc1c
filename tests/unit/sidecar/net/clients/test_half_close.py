"""After we have closed our side, input is forwarded until none can be on its way any more."""

import socket
from contextlib import ExitStack
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to, sleep_until
from tidegate.sidecar.net.clients.half_close import HalfClose


class Client:
    """A client with its transport and its relay.

    Attributes:
        peer: the other end of its socket.
        timed_out_s: when it was given up.
    """

    half_read = has_waiting_input = waits_for_broker = ended = False
    unsent_bytes = forwarded_bytes = 0

    def __init__(self, stack):
        self._socket, self.peer = map(stack.enter_context, socket.socketpair())
        self.peer.setblocking(False)
        self.transport = self
        self.relay = SimpleNamespace(from_client=self._forward, broker=self)
        self.timed_out_s = []

    def half_close(self):
        return HalfClose(self, lambda: self.timed_out_s.append(elapsed_s()))

    def pass_input_to(self, receive):
        self.sends = receive

    def get_write_buffer_size(self):
        return self.unsent_bytes

    def get_extra_info(self, name):
        return self._socket

    def _forward(self, data):
        self.forwarded_bytes += len(data)

    async def is_given_up_at(self, time_s):
        skip_to(time_s - 0.01)
        await sleep_until(time_s + 0.01)
        return self.timed_out_s == [pytest.approx(time_s, abs=0.003)]


@pytest.fixture
def client():
    with ExitStack() as stack:
        yield Client(stack)


@in_simulated_time
async def test_a_client_has_a_second_to_notice_the_close_from_when_its_responses_are_sent(client):
    client.unsent_bytes = 1
    client.half_close()
    skip_to(0.5)
    await sleep_until(0.51)
    with pytest.raises(BlockingIOError):
        client.peer.recv(1)
    client.unsent_bytes = 0
    await sleep_until(0.52)
    assert client.peer.recv(1) == b""
    assert await client.is_given_up_at(1.511)


@pytest.mark.parametrize("where", ["half_read", "has_waiting_input", "socket"])
@in_simulated_time
async def test_input_that_is_under_way_is_waited_for_until_five_seconds_after_the_last_data(client, where):
    if where == "socket":
        client.peer.send(b"request")
    else:
        setattr(client, where, True)
    client.half_close()
    await sleep_until(0.01)
    skip_to(3)
    client.sends(b"part")
    assert await client.is_given_up_at(8)
    assert client.forwarded_bytes == 4


@pytest.mark.parametrize(("has_ended", "ends_s"), [(False, 9), (True, 5)])
@in_simulated_time
async def test_silence_does_not_count_while_a_slow_broker_is_its_cause(client, has_ended, ends_s):
    client.half_read, client.waits_for_broker, client.ended = True, True, has_ended
    client.half_close()
    skip_to(3.99)
    await sleep_until(4)
    client.waits_for_broker = False
    assert await client.is_given_up_at(ends_s)


@in_simulated_time
async def test_a_client_that_sends_more_than_32_mib_is_not_about_to_stop(client):
    client.half_close()
    mebibyte = bytes(1_048_576)
    for _ in range(32):
        client.sends(mebibyte)
    at(0.01, client.sends, b"x")
    await sleep_until(0.02)
    assert client.timed_out_s == [pytest.approx(0.011, abs=0.002)]


@in_simulated_time
async def test_nothing_is_given_up_once_the_client_has_closed_too(client):
    at(0.01, client.half_close().cancel)
    await sleep_until(10)
    assert client.timed_out_s == []


@pytest.mark.parametrize(("is_half_read", "limit_s"), [(False, 1), (True, 5)])
@in_simulated_time
async def test_a_client_that_sends_nothing_more_is_given_up_at_its_limit(client, is_half_read, limit_s):
    client.half_read = is_half_read
    client.half_close()
    at(0.01, skip_to, limit_s)
    await sleep_until(10)
    assert client.timed_out_s == [limit_s]
