"""What becomes of the frames that the relay cannot forward by itself: limits, logins, sessions and states."""

import struct
from unittest.mock import Mock

import pytest

from tests.support.simulated_time import in_simulated_time, sleep_until
from tests.unit.sidecar.net.clients.scene import HEARTBEAT, LOGIN, PEER, READ, VERSIONS, WRITE, connected, produce
from tests.unit.sidecar.net.messages import raw_login, request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.sessions.session import Scope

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
        (beginning(10, ApiKey.PRODUCE, 9), "malformed", "malformed request: "),
        (beginning(10, ApiKey.METADATA, 12), "malformed", "malformed request: "),
        (beginning(4096), None, None),
        (beginning(4097), "oversized", "a frame of 4097 bytes is above limits.frame_bytes (4096)"),
        (beginning(10, ApiKey.METADATA, 99), "unsupported_version", "Metadata v99 is not supported"),
        (b"\x16\x03\x01\x02\x00\x01", "tls_hello", "TLS client on a port without TLS"),
        (b"GET / HTTP/1.1\r\n\r\n", "http", "HTTP request on a Kafka port"),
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
    assert [line.startswith(f"connection from {PEER} closed: {why}") for line in caplog.messages] == [True] * bool(why)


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
    assert caplog.messages == [f"connection from {PEER} closed: {why}"] * is_refused


@pytest.mark.parametrize(("api_key", "name"), [(ApiKey.METADATA, "Metadata"), (ApiKey.CREATE_TOPICS, "CreateTopics")])
@pytest.mark.parametrize("size", [MEBIBYTE, MEBIBYTE + 1])
@in_simulated_time
async def test_a_gated_request_above_a_mebibyte_is_forwarded_unread_and_a_write_is_audited(caplog, api_key, name, size):
    with connected() as scene:
        scene.driver.audit = audit = Mock()
        sent, is_unread = beginning(size, api_key, 7), size > MEBIBYTE
        scene.client.data_received(sent)
        assert scene.forwarded == sent * is_unread
    why = f"sent a {name} request of 1048577 bytes, more than 1048576: its response may be stale"
    assert caplog.messages == [f"connection from {PEER} {why}"] * is_unread
    assert [call.args[1:] for call in audit.request.mock_calls] == [(sent[4:],)] * (is_unread and name != "Metadata")


@in_simulated_time
async def test_before_the_login_gated_requests_are_left_to_the_broker_to_refuse(caplog):
    with connected(needs_login=True) as scene:
        await scene.sends(READ + WRITE)
        assert (scene.forwarded, caplog.messages) == (READ + WRITE, [])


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
async def test_a_login_at_a_listener_with_the_sidecars_identity_is_refused_with_advice(caplog, is_audited):
    with connected() as scene:
        audit = Mock()
        scene.client.listener.lends_identity, scene.driver.audit = True, audit if is_audited else None
        await scene.sends(LOGIN)
        assert (scene.forwarded, scene.responses) == (b"", [LOGIN[8:12]])
        event = scene.client, LOGIN[4:], scene.transport.written[4:]
        assert [call.args for call in audit.request.mock_calls] == [event] * is_audited
        await scene.sends(WRITE)
        assert scene.forwarded == WRITE
    assert ["listener default has identity: sidecar" in line for line in caplog.messages] == [True]


@in_simulated_time
async def test_raw_tokens_of_both_sides_are_audited_and_the_last_one_ends_the_login():
    first, last = b"n,,n=alice,r=4f2a", b"c=biws,r=4f2a91,p=dHM="
    with connected(needs_login=True) as scene:
        scene.driver.audit = audit = Mock()
        await scene.asks(raw_login(1))
        for token in (first, last):
            assert scene.client.connection.awaits_login
            await scene.sends(frame(token)[:6])
            await scene.asks(frame(token)[6:])
        assert not scene.client.connection.awaits_login
    assert [(call.args[1][4:6], call.kwargs["from_broker"]) for call in audit.raw_tokens.mock_calls] == [
        (b"n,", False),
        (b"r=", True),
        (b"c=", False),
        (b"v=", True),
    ]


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
        assert (scene.client.connection.carries_data, scene.client.has_unacknowledged) == (carries_data, not acks)
