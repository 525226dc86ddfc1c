"""The relay forwards what repeats without the core, and streams a response to the same result as reading it whole."""

import asyncio
import itertools
import sys
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.unit.codec.addressed import ADDRESSED
from tests.unit.sidecar.core.messages.sample_requests import PRODUCE_VERSIONS, metadata, produce
from tests.unit.sidecar.net.clients.scene import CLUSTER
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.wired import FETCH, OPAQUE, response, wired
from tidegate.builds import running_build
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import frame
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.core.exchanges.events import LeaderChanged
from tidegate.sidecar.net.clients.dispatcher import HEADER_BYTES_MAX
from tidegate.sidecar.net.relay import DECISIVE_BYTES_MAX, TAIL_BYTES_MAX, TEMPLATES_MAX

STATE = ConsistencyState(cluster_id=CLUSTER, consistency_token=10)


@pytest.fixture
async def wire():
    with wired() as found:
        yield found


def body_of(api, data):
    return decode_response(*api, data, 4 + response_body_offset(data[4:], *api))


# Requests


@pytest.mark.row("3.3")
@pytest.mark.parametrize("version", PRODUCE_VERSIONS)
async def test_produce_is_known_by_its_bytes_up_to_acks(wire, version):
    others = [produce(version, 2, acks=0), produce(version, 2, acks=-1), produce(version, 2, client_id="apt")]
    others += [produce(version, 2, transaction="t")] if version >= 3 else []
    for other in others:
        assert wire.is_new(produce(version, 1))
        assert not wire.is_new(produce(version, 2) + produce(version, 3))
        assert wire.is_new(other)
        assert not wire.is_new(other)
    assert wire.client.connection.in_flight == 5 * len(others) - 2, "with acks=0 no response is expected"


async def test_acks_behind_the_end_of_the_frame_do_not_count(wire):
    wire.is_new(produce(9, 1))
    assert wire.is_new((9).to_bytes(4) + produce(9, 2)[4:])
    assert wire.client.closing()


async def test_a_read_is_known_only_if_all_bytes_repeat(wire):
    for other in (metadata("order"), metadata("orders2"), metadata(None), metadata("orders") + b"more"):
        assert wire.is_new(frame(metadata("orders", correlation_id=7)))
        assert not wire.is_new(frame(metadata("orders", correlation_id=8)))
        assert wire.is_new(frame(other))
        # Only a few reads of a connection are handled in one iteration.
        await asyncio.sleep(0)


async def test_long_requests_are_not_remembered(wire):
    for long in (produce(9, 1, client_id="c" * 600), frame(metadata("o" * DECISIVE_BYTES_MAX))):
        assert [wire.is_new(long), wire.is_new(long)] == [True, True]


async def test_what_is_known_is_bounded(wire):
    requests = [request(999, version, 1, None) for version in range(TEMPLATES_MAX)]
    wire.is_new(b"".join(requests))
    assert [wire.is_new(each) for each in requests[-2:]] == [False, True]


async def test_a_producer_that_never_pauses_needs_no_exchanges_after_an_error(wire):
    api, connection = (ApiKey.PRODUCE, 12), wire.client.connection
    for _ in range(5):
        wire.ask(api)
    for error_code in (0, 6, 0, 7, 0):
        assert wire.answer(response(api, error_code=error_code)) == response(api, error_code=error_code)
        wire.ask(api)
        assert (connection.exchanges, connection.in_flight, connection.upstream.load.in_flight) == ([], 5, 5)
    assert connection.awaits_data


async def test_requests_stay_in_order_while_their_ring_grows(wire):
    asked, answered = itertools.count(), itertools.count()
    for more, fewer in ((3, 2), (4, 1), (9, 13), (20, 5)):
        wire.client.data_received(b"".join(request(*OPAQUE, next(asked), None) for _ in range(more)))
        responses = b"".join(frame(next(answered).to_bytes(4) + b"\0") for _ in range(fewer))
        assert wire.answer(responses) == responses
    assert wire.client.connection.upstream.load.in_flight == 15


@pytest.mark.skipif(running_build() != "compiled", reason="needs the compiled build")
async def test_a_fetch_runs_no_interpreted_code_of_the_product(wire):
    asked, answered, files = request(*FETCH, 7, {}), response(FETCH), set()
    for profile in (None, lambda called, *_: files.add(called.f_globals["__name__"].partition(".")[0])):
        sys.setprofile(profile)
        try:
            wire.client.data_received(asked * 2)
            received = wire.answer(answered * 2, (100, 5000))
        finally:
            sys.setprofile(None)
    assert received == answered * 2
    assert "tidegate" not in files
    assert "tests" in files


# Streamed responses


@settings(max_examples=100, deadline=None)
@given(
    st.sampled_from(ADDRESSED),
    st.lists(st.text("abc.", min_size=1, max_size=30), max_size=2),
    st.sampled_from(("warm", "cold", "stamped")),
    st.sampled_from((0, 6)),
    st.data(),
)
def test_a_response_may_be_split_anywhere(api, hosts, start, error_code, data):
    state = STATE if start == "stamped" else None
    bare, sent = response(api, hosts, None, error_code), response(api, hosts, state, error_code)
    cuts = {len(sent) - cut for cut in data.draw(st.lists(st.integers(1, 40), min_size=1, max_size=2))}
    cuts |= data.draw(st.sets(st.integers(1, len(sent) - 1), max_size=6))

    async def relay():
        with wired(start == "warm") as wire, patch.object(wire.driver, "handle", wraps=wire.driver.handle) as handle:
            wire.ask(api)
            received = wire.answer(sent, cuts)
            assert wire.client.connection.in_flight == 0
            return received, [call.args[0] for call in handle.call_args_list]

    received, events = asyncio.run(relay())
    assert [event.state for event in events if isinstance(event, LeaderChanged)] == [state] * bool(error_code)
    assert int.from_bytes(received[:4]) + 4 == len(received) == len(bare)
    body = body_of(api, received)
    named = [(each["node_id"], each["host"], each["port"]) for each in body.get("node_endpoints", ())]
    assert named == [(node_id, "sidecar", 19999 + node_id) for node_id in range(1, len(named) + 1)]
    assert body["responses"] == body_of(api, bare)["responses"]


@pytest.mark.parametrize("api", [OPAQUE, (ApiKey.PRODUCE, 8), (ApiKey.FETCH, 8), *ADDRESSED])
async def test_responses_without_endpoints_are_unchanged(wire, api):
    sent = response(api) * 2
    for chunk_bytes in (1, 7, 1000, 10_000):
        wire.ask(api)
        wire.ask(api)
        assert wire.answer(sent, range(chunk_bytes, len(sent), chunk_bytes)) == sent


@pytest.mark.parametrize("api", [FETCH, OPAQUE])
async def test_every_chunk_is_sent_at_once_and_none_is_copied(wire, api):
    sent = response(api)
    wire.ask(api)
    with patch.object(wire.transport, "write") as write:
        wire.client.relay.client.open(wire.transport)
        for start in range(0, len(sent), 50):
            wire.answer(chunk := sent[start : start + 50])
            assert write.call_args.args[0] is chunk


async def test_a_header_that_never_ends_is_refused():
    with wired(warm=False) as wire:
        wire.ask(FETCH)
        assert not wire.answer((10**7).to_bytes(4) + (7).to_bytes(4) + b"\x01\x05\xff\xff\xff\x7f")
        for is_refused in (False, True):
            assert not wire.answer(bytes(HEADER_BYTES_MAX // 2))
            assert wire.client.closing() == is_refused


async def test_a_tail_that_never_ends_is_refused(wire, caplog):
    wire.ask(FETCH)
    wire.answer((10**7).to_bytes(4) + response(FETCH)[4:-1] + b"\x01\x05\xff\xff\xff\x7f")
    assert not wire.answer(bytes(TAIL_BYTES_MAX))
    assert wire.client.closing()
    assert "after the partitions" in caplog.text


@pytest.mark.parametrize("warm", [True, False])
@pytest.mark.parametrize("chunk_bytes", [9, 100_000])
async def test_a_response_that_ends_too_early_or_too_late_is_never_completed(warm, chunk_bytes):
    payload = response(FETCH)[4:]
    for sent in map(frame, (payload[:4], payload[:20], payload[:1000], payload[:-1], payload + b"\0")):
        with wired(warm) as wire:
            wire.ask(FETCH)
            assert len(wire.answer(sent + bytes(4000), range(chunk_bytes, len(sent), chunk_bytes))) < len(sent)
            assert wire.client.closing()
