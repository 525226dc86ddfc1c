"""Headers: decoding, encoding, and replacing only the ConsistencyState."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    client_id_of,
    encode_request_header,
    encode_response_header,
    peek_correlation_id,
    peek_request,
    read_request_header,
    read_response_header,
    request_body_offset,
    request_state,
    response_body_offset,
    response_state,
    stamp_request,
    strip_response,
    with_request_correlation_id,
    with_response_correlation_id,
)

BODY = b"\x00\xffbody"
STATE = ConsistencyState(cluster_id="cluster", consistency_token=2**40)
CONTROLLED_SHUTDOWN_V0 = bytes.fromhex("0007 0000 00000009")
METADATA_V8 = bytes.fromhex("0003 0008 00000009 0003 617070")
METADATA_V12 = bytes.fromhex("0003 000c 00000009 0003 617070 00")
METADATA_V12_NULL = bytes.fromhex("0003 000c fffffff7 ffff 00")
METADATA_V12_TAGS = bytes.fromhex("0003 000c 00000009 0003 617070 02 05 01 aa c801 00")

HEADERS = [CONTROLLED_SHUTDOWN_V0, METADATA_V8, METADATA_V12, METADATA_V12_NULL, METADATA_V12_TAGS]

states = st.builds(
    ConsistencyState,
    cluster_id=st.none() | st.text(max_size=30),
    consistency_token=st.integers(-(2**63), 2**63 - 1),
)
unknown_tags = st.dictionaries(st.integers(1, 2**32 - 1), st.binary(max_size=4), max_size=3)
versions = st.sampled_from([(ApiKey.METADATA, 8), (ApiKey.METADATA, 12), (ApiKey.PRODUCE, 9), (777, 3)])


def test_peek_request_and_correlation_id() -> None:
    assert peek_request(METADATA_V12_NULL + BODY) == (3, 12, -9)
    assert peek_correlation_id(bytes.fromhex("00000007") + BODY) == 7
    with pytest.raises(Truncated, match="8 bytes wanted, 7 there"):
        peek_request(METADATA_V8[:7])
    with pytest.raises(Truncated, match="4 bytes wanted, 3 there"):
        peek_correlation_id(bytes(3))


@pytest.mark.parametrize(
    ("payload", "client_id"),
    [(CONTROLLED_SHUTDOWN_V0, None), (METADATA_V8, "app"), (METADATA_V12, "app"), (METADATA_V12_NULL, None)],
)
def test_client_id_of(payload: bytes, client_id: str | None) -> None:
    assert client_id_of(payload + BODY) == client_id


@pytest.mark.parametrize("header", HEADERS)
def test_request_body_offset(header: bytes) -> None:
    assert request_body_offset(header + BODY) == len(header)
    assert read_request_header(header + BODY)[1] == len(header)


@pytest.mark.parametrize("header", HEADERS)
def test_read_request_header(header: bytes) -> None:
    assert encode_request_header(read_request_header(header)[0]) == header


@pytest.mark.parametrize("header", HEADERS)
def test_incomplete_request_header_is_truncated(header: bytes) -> None:
    for length in range(len(header)):
        with pytest.raises(Truncated):
            request_body_offset(header[:length])
        with pytest.raises(Truncated):
            read_request_header(header[:length])


def test_invalid_client_id_is_refused_only_when_decoded() -> None:
    payload = bytes.fromhex("0003 000c 00000009 0001 ff 00")
    assert request_body_offset(payload) == len(payload)
    with pytest.raises(CodecError, match="UTF-8"):
        client_id_of(payload)


def test_response_body_offset() -> None:
    tagged = bytes.fromhex("00000007 01 05 01 aa")
    assert response_body_offset(bytes.fromhex("00000007 00") + BODY, ApiKey.METADATA, 12) == 5
    assert response_body_offset(tagged + BODY, ApiKey.METADATA, 12) == len(tagged)
    assert response_body_offset(bytes(4) + BODY, ApiKey.METADATA, 8) == 4
    assert response_body_offset(bytes(4) + BODY, ApiKey.API_VERSIONS, 4) == 4
    for length in range(len(tagged)):
        with pytest.raises(Truncated):
            response_body_offset(tagged[:length], ApiKey.METADATA, 12)
    with pytest.raises(Truncated):
        response_body_offset(bytes(3), ApiKey.METADATA, 8)


def test_with_request_correlation_id() -> None:
    request = METADATA_V12 + BODY
    assert with_request_correlation_id(request, -1) == request[:4] + b"\xff" * 4 + request[8:]
    with pytest.raises(CodecError) as too_large:
        with_request_correlation_id(request, 2**31)
    assert too_large.value.field == "request_header.correlation_id"


def test_with_response_correlation_id() -> None:
    assert with_response_correlation_id(bytes(4) + BODY, 258) == bytes.fromhex("00000102") + BODY
    with pytest.raises(CodecError):
        with_response_correlation_id(bytes(4), 2**31)


@given(states)
def test_stamping_changes_only_the_state(state: ConsistencyState) -> None:
    for header in (METADATA_V12, METADATA_V12_NULL, METADATA_V12_TAGS):
        stamped = stamp_request(header + BODY, state)
        assert request_state(stamped) == state
        expected = replace(read_request_header(header)[0], consistency_state=state)
        assert stamped == encode_request_header(expected) + BODY
        assert request_state(header + BODY) is None


@given(states, states)
def test_stamping_replaces_the_state(first: ConsistencyState, second: ConsistencyState) -> None:
    once = stamp_request(METADATA_V12_TAGS + BODY, second)
    assert stamp_request(stamp_request(METADATA_V12_TAGS + BODY, first), second) == once


def test_header_without_tagged_fields_is_unchanged() -> None:
    for header in (CONTROLLED_SHUTDOWN_V0, METADATA_V8):
        payload = header + BODY
        assert stamp_request(payload, STATE) is payload
        assert request_state(payload) is None
    answer = bytes(4) + BODY
    for key, version in ((ApiKey.METADATA, 8), (ApiKey.API_VERSIONS, 4)):
        assert strip_response(answer, key, version) is answer
        assert response_state(answer, key, version) is None


@given(states)
def test_stripping_a_response_removes_only_the_state(state: ConsistencyState) -> None:
    header = ResponseHeader(correlation_id=7, unknown_tags={5: b"\xaa"})
    answer = encode_response_header(header, ApiKey.METADATA, 12) + BODY
    stamped = encode_response_header(replace(header, consistency_state=state), ApiKey.METADATA, 12) + BODY
    assert response_state(stamped, ApiKey.METADATA, 12) == state
    assert strip_response(stamped, ApiKey.METADATA, 12) == answer


def test_client_instance_id_is_not_taken_for_state() -> None:
    instance = bytes(range(16))
    request = bytes.fromhex("0003 0063 00000009 0003 617070 02 00 10") + instance + bytes.fromhex("05 01 aa") + BODY
    header, end = read_request_header(request)
    assert (header.client_id, header.consistency_state) == ("app", None)
    assert header.unknown_tags == {0: instance, 5: b"\xaa"}
    assert encode_request_header(header) == request[:end]
    assert (request[end:], request_body_offset(request)) == (BODY, end)
    assert request_state(request) is None
    assert stamp_request(request, STATE) is request


@given(versions, st.none() | st.text(max_size=20), st.none() | states, unknown_tags)
def test_request_header_round_trip(
    api: tuple[int, int], client_id: str | None, state: ConsistencyState | None, tags: dict[int, bytes]
) -> None:
    flexible = api != (ApiKey.METADATA, 8)
    header = RequestHeader(
        api_key=api[0],
        api_version=api[1],
        correlation_id=5,
        client_id=client_id,
        consistency_state=state if flexible and api[0] != 777 else None,
        unknown_tags=tags if flexible else {},
    )
    encoded = encode_request_header(header)
    assert read_request_header(encoded + BODY) == (header, len(encoded))


@given(versions, st.none() | states, unknown_tags)
def test_response_header_round_trip(
    api: tuple[int, int], state: ConsistencyState | None, tags: dict[int, bytes]
) -> None:
    flexible = api != (ApiKey.METADATA, 8)
    header = ResponseHeader(
        correlation_id=-5, consistency_state=state if flexible else None, unknown_tags=tags if flexible else {}
    )
    encoded = encode_response_header(header, *api)
    assert read_response_header(encoded + BODY, *api) == (header, len(encoded))


def test_invalid_header_values_are_refused() -> None:
    with pytest.raises(CodecError):
        encode_request_header(RequestHeader(api_key=2**15, api_version=0, correlation_id=0))
    with pytest.raises(CodecError):
        encode_request_header(RequestHeader(api_key=3, api_version=0, correlation_id=0, client_id="x" * 40000))
    with pytest.raises(CodecError, match="not an unknown tag"):
        encode_request_header(RequestHeader(api_key=3, api_version=12, correlation_id=0, unknown_tags={0: b""}))
    with pytest.raises(CodecError):
        encode_response_header(ResponseHeader(correlation_id=2**31), 3, 12)
    with pytest.raises(CodecError):
        stamp_request(METADATA_V12, ConsistencyState(consistency_token=2**63))


@given(st.binary(max_size=40))
def test_arbitrary_bytes_raise_only_codec_errors(payload: bytes) -> None:
    for read in (request_body_offset, client_id_of, request_state, read_request_header):
        try:
            read(payload)
        except CodecError:
            continue
    for key, version in ((3, 12), (3, 8), (18, 3)):
        for answer in (response_body_offset, response_state, strip_response, read_response_header):
            try:
                answer(payload, key, version)
            except CodecError:
                continue
