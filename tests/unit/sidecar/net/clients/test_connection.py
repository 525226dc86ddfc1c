"""A client's connection on fake sockets: when each side is read, and what is counted at the end."""

import struct

import pytest

from tests.unit.sidecar.net.clients.scene import connected
from tests.unit.sidecar.net.messages import expected_responses, payloads_of, request, response_to
from tests.unit.sidecar.net.string_socket import Socket, whole
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.lifecycle import Event, State
from tidegate.sidecar.net.backoff import BACKOFF_S_MIN
from tidegate.sidecar.net.clients.connection import Client


@pytest.fixture
async def scene():
    with connected(checks_bytes=True) as found:
        yield found
        found.leaves()


def produce(acks, size=0):
    return request(ApiKey.PRODUCE, 9, 1, {"acks": acks, "topic_data": [{"partition_data": [{"records": bytes(size)}]}]})


async def test_a_large_response_is_read_on_when_the_routed_read_ahead_of_it_has_left(scene):
    write, read = request(ApiKey.CREATE_TOPICS, 7, 1, {}), request(ApiKey.METADATA, 12, 2, {})
    fetch = request(ApiKey.FETCH, 16, 3, {}, about="2500")
    await scene.sends(write)
    scene.commits(2)
    await scene.responds()
    await scene.sends(read + fetch)
    await scene.catch_up()
    await scene.responds()
    assert scene.has_unread_response
    scene.relayed()
    await scene.settle()
    assert scene.responses == expected_responses(payloads_of(write + read + fetch))


@pytest.mark.parametrize("acks", [0, 1])
@pytest.mark.parametrize("cut", [12, 15, 17])
async def test_a_large_produce_may_be_cut_before_its_acks(scene, acks, cut):
    first, large = request(ApiKey.API_VERSIONS, 0, 0, {}), produce(acks, 2500)
    for part in (first, large[:cut], large[cut:]):
        await scene.sends(part)
    await scene.responds(2)
    assert scene.requests == payloads_of(first + large)
    assert scene.responses == expected_responses(scene.requests)
    assert scene.is_idle


@pytest.mark.parametrize(("acks", "dropped"), [(0, {"broker_closed": 30}), (1, {})])
async def test_what_a_closing_broker_has_not_got_is_lost_only_without_acks(scene, acks, dropped):
    await scene.sends(produce(acks))
    scene.client.upstream._transport.get_write_buffer_size = lambda: 30
    scene.broker_ends()
    assert scene.driver.counters.dropped_bytes == dropped


async def test_a_client_is_read_while_its_last_responses_are_flushed(scene):
    """Otherwise nobody would notice that it has left."""
    await scene.sends(produce(1))
    await scene.responds()
    transport = scene.client.transport
    transport.get_write_buffer_size = lambda: 30
    transport.pause_reading()
    scene.client.upstream.connection_lost(None)
    assert (scene.client.ending.state, transport.paused) == (State.FLUSHING, False)


async def test_a_slow_client_pauses_its_broker_only_until_that_connection_is_closed(scene):
    upstream = scene.client.upstream
    transport = upstream._transport
    for is_slow in (True, False):
        scene.client_slow(is_slow)
        assert transport.paused is is_slow
    upstream.close()
    scene.client_slow(True)
    assert not transport.paused


async def test_a_response_is_delivered_although_a_malformed_one_comes_in_the_same_read(scene):
    await scene.sends(produce(1) * 2)
    good = response_to(produce(1)[4:], offset=0, state=None)
    scene.broker_sends(good + struct.pack(">ii", -5, 1))
    await scene.settle()
    assert scene.client.closing()
    assert scene.responses == [good[4:8]]


async def test_a_client_that_gets_a_broker_ends_the_backoff_of_those_that_got_none(scene):
    driver = scene.driver
    client = Client(driver, driver.listeners[0], 1)
    no_broker = client.upstream.node_id
    assert driver.backoff.failed(no_broker) < driver.backoff.failed(no_broker)
    client.connection_made(Socket(whole))
    assert driver.backoff.failed(no_broker) == BACKOFF_S_MIN
    client.connection_lost(None)


async def test_records_without_acks_that_were_never_read_count_as_dropped(scene):
    await scene.sends(produce(0))
    scene.client.transport.get_read_buffer_size = lambda: 30
    scene.client.ending.handle(Event.CLIENT_STUCK, "client_closed")
    assert scene.driver.counters.dropped_bytes == {"client_closed": 30}


async def test_a_client_that_closes_within_a_request_has_ended_and_loses_no_record(scene):
    await scene.sends(produce(0) + produce(0)[:20])
    scene.client_ends()
    await scene.settle()
    assert scene.client.ending.has_ended
    assert not scene.driver.counters.dropped_bytes


async def test_a_client_is_closed_without_a_backoff_if_its_broker_had_responded(scene):
    await scene.sends(produce(1))
    await scene.responds()
    scene.broker_ends()
    assert scene.client.transport.closed


@pytest.mark.parametrize("sent", [produce(1), request(ApiKey.CREATE_TOPICS, 7, 1, {})], ids=["produce", "write"])
async def test_the_response_that_ends_a_half_closed_connection_is_still_sent(scene, sent):
    await scene.sends(sent)
    scene.client_ends()
    await scene.settle()
    await scene.responds()
    assert scene.client.closing()
    assert scene.responses == expected_responses(payloads_of(sent))
