"""What becomes of the frames that the relay cannot forward by itself: limits, logins, sessions and states."""

import asyncio
import re
import struct

import pytest

from tests.support.simulated_time import in_simulated_time, sleep_until
from tests.unit.sidecar.net.audit.auditing import auditing
from tests.unit.sidecar.net.brokers.network import ignore
from tests.unit.sidecar.net.clients.scene import (
    CLUSTER,
    HEARTBEAT,
    LOGIN,
    PEER,
    READ,
    VERSIONS,
    WRITE,
    connected,
    produce,
)
from tests.unit.sidecar.net.messages import STREAM_BYTES_MIN, TOKENS, payloads_of, raw_login, request, response_to
from tests.unit.sidecar.net.simulated_sidecar import PEER as SIMULATED_PEER
from tests.unit.sidecar.net.simulated_sidecar import instant, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import frame
from tidegate.codec.headers import response_state
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.codec.primitives import write_unsigned_varint
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.exchanges.head_of_line import is_blocked
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.net.admin.reports import held_rows

NO_LOGIN = (
    f"connection from {PEER} has not logged in, so broker 1 will close it; set up SASL in the client, "
    "or let the sidecar log in for it, with identity: sidecar in its entry of listeners"
)
MEBIBYTE = 1_048_576


def beginning(size, api_key=ApiKey.HEARTBEAT, api_version=4):
    """Returns the first bytes of a request of this size, without a client id."""
    return struct.pack(">ihhih", size, api_key, api_version, 1, -1)


@pytest.mark.parametrize(
    ("sent", "cause", "why"),
    [
        (beginning(8)[:12], None, None),
        (beginning(7)[:4], "malformed", "malformed request: it starts with 00 00 00 07"),
        (beginning(10, api_key=-1), "malformed", "malformed request: it starts with 00 00 00 0a ff ff 00 04"),
        (beginning(4096, api_key=-1), "malformed", "malformed request: it starts with 00 00 10 00 ff ff 00 04"),
        (beginning(10, ApiKey.PRODUCE, 9), "malformed", "malformed request: .+ at byte .+"),
        (beginning(10, ApiKey.METADATA, 12), "malformed", "malformed request: .+ at byte .+"),
        (beginning(4096), None, None),
        (beginning(4097), "oversized", r"a frame of 4097 bytes is above limits.frame_bytes \(4096\)"),
        (beginning(10, ApiKey.METADATA, 99), "unsupported_version", "Metadata v99 is not supported, .+"),
        (b"\x16\x03\x01\x02\x00\x01", "tls_hello", "TLS client on a port without TLS: .+"),
        (b"GET / HTTP/1.1\r\n\r\n", "http", "HTTP request on a Kafka port: .+"),
    ],
)
@pytest.mark.parametrize("ahead", [b"", VERSIONS], ids=["first", "second"])
@in_simulated_time
async def test_an_invalid_request_closes_its_connection_with_the_reason(caplog, ahead, sent, cause, why):
    with connected(limits=Limits(frame_bytes=4096)) as scene:
        scene.client.data_received(ahead + sent)
        await sleep_until(1)
        assert scene.causes == ({cause: 1} if cause else {})
        assert scene.forwarded == ahead + (b"" if cause else sent)
    assert [bool(re.fullmatch(f"connection from {PEER} closed: {why}", line)) for line in caplog.messages] == [
        True
    ] * bool(why)


@pytest.mark.parametrize(
    ("has_logged_in", "size", "is_refused"), [(False, 524_288, False), (False, 524_289, True), (True, 524_289, False)]
)
@in_simulated_time
async def test_before_the_login_a_request_is_limited_as_a_broker_limits_it(caplog, has_logged_in, size, is_refused):
    with connected(needs_login=True) as scene:
        await scene.asks(LOGIN if has_logged_in else VERSIONS)
        await scene.sends(beginning(size))
        assert scene.client.closing() is is_refused
    why = "a frame of 524289 bytes is above the limit before the login (524288)"
    otherwise = [] if has_logged_in else [NO_LOGIN]
    assert caplog.messages == ([f"connection from {PEER} closed: {why}"] if is_refused else otherwise)


@pytest.mark.parametrize(
    "size", [MEBIBYTE, pytest.param(MEBIBYTE + 1, marks=pytest.mark.logs("its response may be stale"))]
)
@in_simulated_time
async def test_huge_read_is_unread(network, caplog, size):
    sent = beginning(size, ApiKey.METADATA, 7)
    is_unread = size > MEBIBYTE
    async with simulated(network) as sidecar:
        client = await sidecar.connect(first=None)
        await client.send(sent)
        assert client.upstream.written == sent * is_unread
        why = "sent a Metadata request of 1048577 bytes, more than 1048576: its response may be stale"
        # The broker cannot decode the request and closes the connection, which is logged too.
        warnings = [line for line in caplog.messages if not line.startswith("broker 1 closed a new connection")]
        assert warnings == [f"connection from {SIMULATED_PEER} {why}"] * is_unread


@pytest.mark.parametrize("size", [MEBIBYTE, MEBIBYTE + 1])
@in_simulated_time
async def test_huge_write_is_forwarded_as_it_arrives(network, tmp_path, caplog, size):
    sent = beginning(size, ApiKey.CREATE_TOPICS, 7) + b"\x7f" * 10_000
    is_streamed = size > MEBIBYTE
    async with simulated(network) as sidecar, auditing(sidecar.app.driver, tmp_path) as events:
        client = await sidecar.connect(first=None)
        await client.send(sent)
        assert client.upstream.written == sent * is_streamed
        assert not caplog.messages
        client.accepted().close("client_reset")
        await asyncio.sleep(10)
    writes = [(event["event"], event["api"], event["correlation_id"]) for event in events]
    assert writes == [("write", "CreateTopics", 1)] * is_streamed


@in_simulated_time
async def test_before_the_login_gated_requests_are_left_to_the_broker_to_refuse(caplog):
    with connected(needs_login=True) as scene:
        await scene.sends(READ + WRITE)
        assert (scene.forwarded, caplog.messages) == (READ + WRITE, [NO_LOGIN])


@in_simulated_time
async def test_a_newer_api_versions_request_is_answered_in_its_turn_without_the_broker():
    with connected() as scene:
        await scene.sends(HEARTBEAT + request(ApiKey.API_VERSIONS, 99, 9, None))
        scene.waits(250)
        await scene.responds()
        counters = scene.driver.counters
        assert (scene.forwarded, scene.responses) == (HEARTBEAT, [b"\0\0\0\2", b"\0\0\0\x09"])
        assert counters.requests == {(ApiKey.API_VERSIONS, "local"): 1}
        assert counters.head_of_line_seconds[ApiKey.API_VERSIONS].total == 0.25


@pytest.mark.parametrize("is_audited", [False, True])
@in_simulated_time
async def test_lent_identity_refuses_login(network, tmp_path, caplog, is_audited):
    async with (
        simulated(network, listener={"identity": "sidecar"}, **with_logins()) as sidecar,
        auditing(sidecar.app.driver, tmp_path, is_on=is_audited) as events,
    ):
        client = await sidecar.connect(first=None)
        own_login = client.upstream.written
        response = await client.ask(request(ApiKey.SASL_HANDSHAKE, 1, 5, {"mechanism": "PLAIN"}))
        assert response["error_code"]
        assert await client.ask(LOGIN)
        assert [payload[:4] for payload in client.responses] == [LOGIN[8:12]] * 2
        ignore(sidecar.brokers[1], ApiKey.CREATE_TOPICS)
        await client.send(WRITE)
        assert client.upstream.written == own_login + WRITE
        assert ["listener default has identity: sidecar" in line for line in caplog.messages] == [True]
    assert [(event["event"], event["error"]) for event in events] == [("login", "ILLEGAL_SASL_STATE")] * 2 * is_audited


@pytest.mark.parametrize("is_audited", [False, True])
@in_simulated_time
async def test_raw_login_is_audited(network, tmp_path, is_audited):
    async with (
        simulated(network, **with_logins()) as sidecar,
        auditing(sidecar.app.driver, tmp_path, is_on=is_audited) as events,
    ):
        sidecar.brokers[1].handlers[ApiKey.SASL_HANDSHAKE] = lambda handshake: {}
        client = await sidecar.connect(first=request(ApiKey.SASL_HANDSHAKE, 0, 1, {"mechanism": "SCRAM-SHA-256"}))
        # The test responds in the broker's place, so that it can split the tokens.
        client.upstream.peer.pause_reading()
        for token in (b"n,,n=alice,r=4f2a", b"c=biws,r=4f2a91,p=dHM="):
            assert client.accepted().connection.awaits_login
            await client.send(frame(token)[:6])
            await client.send(frame(token)[6:])
            client.upstream.comes(frame(TOKENS[token])[:-3])
            client.upstream.comes(frame(TOKENS[token])[-3:])
            await instant()
            assert client.responses[-1] == TOKENS[token]
        assert not client.accepted().connection.awaits_login
    logins = [(event["event"], event["principal"], event["error"]) for event in events]
    assert logins == [("login", "User:alice", "NONE")] * is_audited


@in_simulated_time
async def test_a_raw_token_of_an_impossible_size_closes_the_connection(caplog):
    with connected() as scene:
        await scene.asks(raw_login(1))
        await scene.sends(frame(b"\0alice\0alice-secret") + b"\xff" * 4)
    assert caplog.messages == [f"connection from {PEER} closed: malformed request: it starts with ff ff ff ff"]


@pytest.mark.parametrize("cut", [12, 15, 99])
@in_simulated_time
async def test_the_client_id_of_the_first_request_selects_the_session(cut):
    with connected(scope=Scope.CLIENT_ID) as scene:
        first, second = (request(ApiKey.HEARTBEAT, 4, 1, None, about=name) for name in ("first 0", "second 0"))
        for part in (first[:cut], first[cut:], request(ApiKey.API_VERSIONS, 0, 2, {}, about="second 0"), second):
            await scene.sends(part)
        assert (scene.client.connection.session_name, len(scene.requests)) == ("client_id:first 0", 3)


@in_simulated_time
async def test_a_first_request_that_is_too_short_for_its_client_id_is_not_waited_for():
    with connected(scope=Scope.CLIENT_ID) as scene:
        scene.client.data_received(sent := struct.pack(">ihhih", 10, ApiKey.HEARTBEAT, 4, 1, 5))
        assert scene.forwarded == sent


@pytest.mark.parametrize(
    ("api_key", "api_version", "client_id"),
    [(ApiKey.FETCH, 12, "first 0"), (ApiKey.OFFSET_COMMIT, 8, "first 0"), (ApiKey.API_VERSIONS, 0, None)],
)
@in_simulated_time
async def test_a_client_is_known_by_the_client_id_of_its_first_commit_or_request_for_data(
    api_key, api_version, client_id
):
    with connected() as scene:
        scene.client.data_received(request(api_key, api_version, 1, None, about="first 0"))
        scene.client.data_received(request(ApiKey.API_VERSIONS, 3, 2, {}, about="second 0"))
        assert scene.client.connection.client_id == client_id


@pytest.mark.parametrize(("acks", "carries_data"), [(0, False), (1, True)])
@in_simulated_time
async def test_only_a_producer_with_acks_has_responses_to_lose(acks, carries_data):
    with connected() as scene:
        await scene.sends(produce(acks) + VERSIONS)
        assert (scene.client.connection.carries_data, scene.client.sent_acks_zero) == (carries_data, not acks)


@in_simulated_time
async def test_a_raw_token_that_looks_like_an_earlier_request_has_no_response_to_wait_for():
    with connected() as scene:
        token = beginning(10, api_key=999)
        await scene.asks(token)
        await scene.asks(raw_login(1))
        scene.client.data_received(token)
        assert (scene.forwarded.count(token), scene.client.connection.in_flight) == (2, 0)


@pytest.mark.parametrize("cut", [20, -1])
@in_simulated_time
async def test_a_large_first_request_is_not_forwarded_before_its_client_id_is_complete(cut):
    with connected(scope=Scope.CLIENT_ID) as scene:
        sent = frame(struct.pack(">hhih", ApiKey.HEARTBEAT, 0, 1, 700) + b"c" * 700)
        scene.client.data_received(sent[:cut])
        assert scene.forwarded == b""
        scene.client.data_received(sent[cut:])
        assert scene.forwarded == sent
        assert scene.client.connection.session_name.startswith("client_id:ccc")


@pytest.mark.parametrize(
    "second",
    [produce(1), WRITE, produce(1, 2000), request(ApiKey.CREATE_TOPICS, 7, 1, {"topics": [{"name": "t" * 700}]})],
    ids=["plain", "gated", "large", "large and gated"],
)
@pytest.mark.parametrize("cut", [11, 13, -1])
@in_simulated_time
async def test_a_request_that_begins_behind_another_is_forwarded_with_its_last_byte(second, cut):
    with connected() as scene:
        for part in (VERSIONS + second[:cut], second[cut:]):
            scene.client.data_received(part)
        assert scene.forwarded == VERSIONS + second


@pytest.mark.parametrize(("size", "is_streamed"), [(STREAM_BYTES_MIN - 1, False), (STREAM_BYTES_MIN, True)])
@in_simulated_time
async def test_requests_and_responses_are_streamed_from_the_same_size_on(size, is_streamed):
    with connected() as scene:
        sent, response = beginning(size), frame(struct.pack(">i", 1).ljust(size, b"\0"))
        scene.client.data_received(sent)
        assert scene.forwarded == sent * is_streamed
        scene.client.data_received(bytes(size - 10))
        scene.client.upstream.data_received(response[:-1])
        assert scene.transport.written == response[:-1] * is_streamed


@in_simulated_time
async def test_a_large_produce_is_streamed_soon_after_its_acks_even_if_those_come_late():
    with connected() as scene:
        body = {
            "transactional_id": "t" * 700,
            "acks": 1,
            "topic_data": [{"partition_data": [{"records": bytes(3000)}]}],
        }
        sent = request(ApiKey.PRODUCE, 9, 1, body)
        for part in (sent[:500], sent[500:1000]):
            scene.client.data_received(part)
        assert scene.forwarded == sent[:1000]


@in_simulated_time
async def test_a_large_produce_whose_acks_are_near_its_end_is_forwarded_with_its_last_byte():
    with connected() as scene:
        sent = request(ApiKey.PRODUCE, 9, 1, {"transactional_id": "t" * 700, "acks": 1})
        for part in (VERSIONS + sent[:500], sent[500:]):
            scene.client.data_received(part)
        assert scene.forwarded == VERSIONS + sent


@in_simulated_time
async def test_each_search_for_a_coordinator_is_kept_because_its_response_does_not_name_it():
    with connected() as scene:
        sent = [request(ApiKey.FIND_COORDINATOR, 2, 1, {"key": key}) for key in ("a", "b", "c" * 8179, "d" * 8180)]
        scene.client.data_received(VERSIONS + b"".join(sent))
        kept = [exchange.request.payload for exchange in scene.client.connection.track_all_exchanges()[1:]]
        assert len(sent[2]) == 4 + 8192
        assert kept == [each[4:] for each in sent[:3]] + [b""]


@pytest.mark.parametrize("may_create", [False, True])
@in_simulated_time
async def test_a_repeated_read_is_counted_and_sent_like_the_first(may_create):
    def read(may_create):
        return request(
            ApiKey.METADATA, 12, 3, {"topics": [{"name": "orders"}], "allow_auto_topic_creation": may_create}
        )

    with connected(limits=Limits(in_flight_per_connection=2)) as scene:
        await scene.sends(READ)
        await scene.catch_up()
        await scene.responds()
        scene.driver.counters.requests.clear()
        await scene.sends(read(may_create) * 3)
        assert scene.forwarded == READ + read(may_create) * 2
        assert scene.driver.counters.requests == {(ApiKey.METADATA, "forward"): 2}


@pytest.mark.parametrize(
    ("first", "sent", "is_deferred"),
    [(VERSIONS, READ, True), (produce(1), READ, False), (VERSIONS, WRITE, False)],
    ids=["read", "read of a producer", "write"],
)
@pytest.mark.parametrize("is_crowded", [False, True])
@in_simulated_time
async def test_in_a_crowd_only_reads_of_clients_without_records_wait_a_turn(is_crowded, first, sent, is_deferred):
    with connected() as scene:
        await scene.asks(first)
        while is_crowded and scene.driver.slow_reads.admits():
            pass
        scene.client.data_received(sent)
        assert scene.client.connection.in_flight == (not (is_crowded and is_deferred))
        await scene.settle()
        assert scene.client.connection.in_flight == 1


@pytest.mark.parametrize(
    ("expose_state", "client_id", "software", "gets_state"),
    [
        (False, "a 0", None, False),
        (True, "a 0", None, True),
        (True, "sarama", None, False),
        (True, "a 0", "sarama", False),
    ],
)
@in_simulated_time
async def test_the_state_is_exposed_only_on_request_and_not_to_libraries_that_fail_on_it(
    expose_state, client_id, software, gets_state
):
    with connected(expose_state=expose_state) as scene:
        scene.client.data_received(request(ApiKey.HEARTBEAT, 4, 1, None, about=client_id))
        if software:
            scene.client.data_received(request(ApiKey.API_VERSIONS, 3, 2, {"client_software_name": software}))
        scene.client.data_received(produce(1))
        assert scene.client.gets_state is gets_state


@pytest.mark.parametrize("api_key", [ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.LIST_PARTITION_REASSIGNMENTS])
@pytest.mark.parametrize("is_named", [False, True])
@in_simulated_time
async def test_reassignment_exposes_state_only_to_named_software(api_key, is_named):
    with connected(expose_state=True, carries_state=True) as scene:
        await scene.asks(request(ApiKey.API_VERSIONS, 3 if is_named else 2, 1, {}))
        await scene.asks(request(ApiKey.HEARTBEAT, 4, 2, None))
        await scene.asks(request(api_key, 0, 3, {}))
        _, heartbeat, reassignment = payloads_of(bytes(scene.transport.written))
        assert response_state(heartbeat, ApiKey.HEARTBEAT, 4) is not None
        assert (response_state(reassignment, api_key, 0) is not None) is is_named


@pytest.mark.parametrize(("version_bytes", "is_recognized"), [(PAUSE_BYTES - 100, True), (PAUSE_BYTES, False)])
@in_simulated_time
async def test_no_more_is_decoded_to_recognize_a_library_than_fits_in_one_turn(version_bytes, is_recognized):
    software = {"client_software_name": "sarama", "client_software_version": "1" * version_bytes}
    with connected(expose_state=True) as scene:
        scene.client.data_received(request(ApiKey.API_VERSIONS, 3, 1, software))
        assert scene.client.gets_state is not is_recognized


@pytest.mark.parametrize("expose_state", [False, True])
@pytest.mark.parametrize("cut", [9, 100])
@in_simulated_time
async def test_the_state_is_removed_from_the_header_of_a_streamed_response_unless_it_is_exposed(expose_state, cut):
    with connected(expose_state=expose_state) as scene:
        fetch = request(ApiKey.FETCH, 12, 1, {}, about="2000")
        state = ConsistencyState(cluster_id=CLUSTER, consistency_token=10)
        response, without = (response_to(fetch[4:], offset=0, state=each) for each in (state, None))
        for _ in range(2):
            scene.client.data_received(fetch)
            for part in (response[:cut], response[cut:500], response[500:]):
                scene.client.upstream.data_received(part)
        assert scene.transport.written == (response if expose_state else without) * 2


@pytest.mark.parametrize(("size", "causes"), [(4096, {}), (4097, {"broker_malformed": 1})])
@in_simulated_time
async def test_a_response_that_has_to_be_kept_is_limited_even_if_streamed_ones_are_not(size, causes):
    with connected(limits=Limits.model_construct(set(), frame_bytes=4096)) as scene:
        await scene.asks(VERSIONS)
        await scene.sends(WRITE)
        scene.client.upstream.data_received(struct.pack(">i", size) + WRITE[8:12])
        await sleep_until(1)
        assert scene.causes == causes


@pytest.mark.parametrize(("size", "is_left"), [(100, False), (2000, True)])
@in_simulated_time
async def test_a_large_response_behind_a_held_read_stays_with_its_broker_up_to_the_stall_limit(size, is_left):
    with connected(consistency={"stall_limit_ms": 100}) as scene:
        await scene.catch_up()
        await scene.sends(READ + request(ApiKey.FETCH, 12, 1, {}, about=str(size)))
        scene.broker_responds(1, cut=1)
        await scene.settle()
        assert is_blocked(scene.client.connection) is is_left
        scene.waits(150)
        assert len(scene.driver.core.gate.held) == (not is_left)
        await scene.responds(0)
        assert not scene.has_unread_response


@in_simulated_time
async def test_a_response_of_the_sidecar_follows_the_end_of_a_streamed_one():
    with connected() as scene:
        await scene.sends(request(ApiKey.FETCH, 12, 1, {}, about="2000") + request(ApiKey.API_VERSIONS, 99, 2, None))
        await scene.responds()
        assert scene.responses == [b"\0\0\0\1", b"\0\0\0\2"]


def offsets_of(topic):
    return request(ApiKey.LIST_OFFSETS, 7, 1, {"topics": [{"name": topic}]})


def records_for(topic, size):
    topics = [{"name": topic, "partition_data": [{"records": bytes(size)}]}]
    return request(ApiKey.PRODUCE, 9, 1, {"acks": 1, "topic_data": topics})


@pytest.mark.parametrize(
    ("use", "waits"),
    [
        (offsets_of("new"), True),
        (offsets_of("old"), False),
        (records_for("new", 2000), True),
        (records_for("old", 2000), False),
    ],
    ids=["offsets", "other offsets", "large produce", "other large produce"],
)
@in_simulated_time
async def test_a_use_of_a_new_topic_waits_until_its_broker_has_that_or_the_timeout(use, waits):
    with connected(consistency={"write_barrier": "on_use", "wait_timeout_ms": 1000}) as scene:
        await scene.catch_up()
        await scene.asks(offsets_of("older"))
        await scene.creates("new")
        await scene.sends(VERSIONS + use)
        assert scene.forwarded.endswith(use) is not waits
        for _ in range(2):
            scene.waits(1000)
            await scene.settle()
        assert scene.forwarded.endswith(use)


@pytest.mark.parametrize(("size", "wanted"), [(MEBIBYTE, True), (MEBIBYTE + 1, False)])
@in_simulated_time
async def test_a_produce_above_a_mebibyte_is_not_buffered_to_see_what_it_names(size, wanted):
    with connected(consistency={"write_barrier": "on_use"}) as scene:
        await scene.catch_up()
        await scene.creates("new")
        scene.client.data_received(VERSIONS + struct.pack(">i", size) + records_for("old", 2000)[4:500])
        assert [row["api"] for row in held_rows(scene.driver.core, 0)] == ["Produce"] * (not wanted)


@in_simulated_time
async def test_a_use_that_is_resumed_passes_whatever_is_pending_by_then():
    with connected(consistency={"write_barrier": "on_use"}) as scene:
        await scene.catch_up()
        await scene.creates("new")
        await scene.sends(offsets_of("new") * 2)
        scene.client.resume_use()
        await scene.settle()
        assert scene.requests[1:] == [offsets_of("new")[4:]]


@in_simulated_time
async def test_a_client_may_log_in_with_raw_tokens_a_second_time():
    with connected() as scene:
        sent = raw_login(1, b"\0alice\0alice-secret") + HEARTBEAT
        for _ in range(2):
            await scene.sends(sent)
            await scene.responds(3)
        assert (scene.forwarded, len(scene.responses)) == (sent * 2, 6)


@pytest.mark.parametrize("size", [0, 2000], ids=["whole", "streamed"])
@in_simulated_time
async def test_a_response_whose_version_has_no_state_does_not_end_the_removal_of_states(size):
    with connected(carries_state=True) as scene:
        old, new = (request(ApiKey.FETCH, version, 1, {}, about=str(size)) for version in (4, 12))
        await scene.asks(old + request(ApiKey.API_VERSIONS, 99, 2, None))
        await scene.asks(new)
        assert scene.transport.written.endswith(response_to(new[4:], offset=0, state=None))


@pytest.mark.parametrize(("arrived", "causes"), [(65_536, {}), (65_537, {"broker_malformed": 1})])
@in_simulated_time
async def test_at_most_64_kib_of_the_header_of_a_streamed_response_are_buffered(arrived, causes):
    with connected() as scene:
        await scene.sends(request(ApiKey.FETCH, 12, 1, {}))
        one_long_tag = b"\1\x7f" + write_unsigned_varint(100_000)
        scene.client.upstream.data_received((struct.pack(">ii", 200_000, 1) + one_long_tag).ljust(arrived, b"\0"))
        await sleep_until(1)
        assert (scene.causes, scene.transport.written) == (causes, b"")


@in_simulated_time
async def test_by_default_a_response_of_any_size_that_kafka_allows_is_streamed():
    with connected() as scene:
        await scene.sends(beginning(10, api_key=999))
        scene.client.upstream.data_received(begun := struct.pack(">iib", 2**31 - 1, 1, 0))
        assert scene.transport.written == begun


@in_simulated_time
async def test_a_response_to_no_request_closes_both_connections(caplog):
    with connected() as scene:
        await scene.sends(HEARTBEAT)
        scene.client.upstream.data_received(frame(b"\x7f" * 9))
        await sleep_until(1)
        assert (scene.causes, scene.broker_transport.closed) == ({"broker_malformed": 1}, True)
    why = "correlation_id at byte 0: a response to no request"
    assert caplog.messages == [f"client {PEER}: malformed response from broker 1: {why}"]
