"""Where raw SASL tokens end, however the bytes are split."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.sidecar.core.messages.raw_tokens import (
    Passed,
    is_challenge,
    is_request,
    is_response,
    pass_tokens,
    takes_tokens,
)

TOKENS = st.lists(st.sampled_from([b"", b"\0a\0b", b"\0alice\0secret", b"n,,n=alice,r=1", b"c=biws,r=12"]), max_size=4)
REQUEST = encode_request_header(
    RequestHeader(api_key=ApiKey.API_VERSIONS, api_version=3, correlation_id=9, client_id="x")
)


def framed(*payloads: bytes) -> bytes:
    return b"".join(struct.pack(">i", len(payload)) + payload for payload in payloads)


@pytest.mark.row("5.2")
@given(TOKENS, st.data())
def test_tokens_end_with_the_first_request_at_any_split(tokens: list[bytes], data: st.DataObject) -> None:
    whole = framed(*tokens, REQUEST)
    end = len(framed(*tokens))
    assert pass_tokens(whole, 1000, is_request) == Passed(end, 0, over=True)
    cut = data.draw(st.integers(0, len(whole)))
    found = pass_tokens(whole[:cut], 1000, is_request)
    assert found.end <= min(cut, end)
    assert not found.over or found.end == end
    assert found.end + found.wanted <= len(whole)
    assert pass_tokens(whole[found.end :], 1000, is_request) == Passed(end - found.end, 0, over=True)


@pytest.mark.row("5.2")
@given(TOKENS, st.data())
def test_broker_tokens_end_with_the_oldest_requests_response(tokens: list[bytes], data: st.DataObject) -> None:
    whole = framed(*tokens, struct.pack(">i", 77) + b"answer")
    end = len(framed(*tokens))
    assert pass_tokens(whole, 1000, is_response(77)) == Passed(end, 0, over=True)
    assert pass_tokens(whole, 1000, is_response(None)) == Passed(len(whole), 0, over=False)
    cut = data.draw(st.integers(0, len(whole)))
    found = pass_tokens(whole[:cut], 1000, is_response(77))
    assert found.end <= min(cut, end)
    assert pass_tokens(whole[found.end :], 1000, is_response(77)) == Passed(end - found.end, 0, over=True)


@pytest.mark.parametrize("size", [-1, 1001])
def test_an_invalid_size_is_refused_with_its_offset(size: int) -> None:
    with pytest.raises(CodecError) as error:
        pass_tokens(framed(b"token") + struct.pack(">i", size), 1000, is_request)
    assert error.value.offset == 9


@pytest.mark.parametrize(
    ("data", "passed"),
    [
        (framed(b"token", b""), Passed(13, 0, over=False)),
        (framed(b"token", b"next")[:12], Passed(9, 0, over=False)),
        (framed(b"token", b"n,,n=alice,r=1")[:15], Passed(9, 0, over=False)),
        (framed(b"token", b"n,,n=alice,r=1")[:-1], Passed(9, 18, over=False)),
        (framed(b"token", b"x" * 1000), Passed(1013, 0, over=False)),
        (framed(b"token", REQUEST)[:24], Passed(9, 0, over=True)),
        (framed(b"token", REQUEST)[:23], Passed(9, 0, over=False)),
    ],
    ids=["empty", "in a size", "in doubt", "in a token", "at the limit", "behind a client id", "in a client id"],
)
def test_the_bytes_that_a_frame_needs_are_told_only_once_it_is_known_to_be_a_token(data, passed):
    assert pass_tokens(data, 1000, is_request) == passed


@pytest.mark.parametrize(
    ("api_key", "version", "expected"), [(3, 0, True), (3, 63, True), (3, 64, False), (3, -1, False), (999, 0, False)]
)
def test_a_request_begins_with_a_known_key_and_a_plausible_version(api_key, version, expected):
    assert is_request(struct.pack(">hh", api_key, version) + REQUEST[4:]) is expected


def test_a_frame_that_ends_within_a_header_is_a_token():
    assert (is_request(REQUEST[:10]), is_request(REQUEST[:10], False)) == (False, None)
    ends = is_response(77)
    assert [ends(b"\0\0\0", True), ends(b"\0\0\0", False), ends(b"\0\0\0M", False)] == [False, None, True]


def test_raw_tokens_follow_only_the_first_version_of_the_handshake():
    apis = (ApiKey.SASL_HANDSHAKE, 0), (ApiKey.SASL_HANDSHAKE, 1), (ApiKey.METADATA, 0)
    assert [takes_tokens(*api) for api in apis] == [True, False, False]


def test_a_login_goes_on_after_the_first_message_of_scram_and_the_error_of_oauthbearer():
    messages = b"r=4f2a91,s=QQ==,i=4096", b'{"status":"invalid_token"}', b"v=rmF9pq==", b""
    assert list(map(is_challenge, messages)) == [True, True, False, False]


def test_while_no_request_is_in_flight_all_frames_of_a_broker_are_tokens():
    assert pass_tokens(framed(bytes(8)), 1000, is_response(None)) == Passed(12, 0, over=False)
