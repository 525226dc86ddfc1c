"""The walk over Produce and Fetch responses; replacing endpoints changes only the tail."""

from collections.abc import Mapping
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tests.unit.codec.addressed import ADDRESSED, answer
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.codec.registry import known_versions, response_table
from tidegate.codec.skipper import Skipper
from tidegate.codec.walk import WALKED as WALKED_APIS
from tidegate.codec.walk import Walk, node_endpoints, plan_of, replace_node_endpoints, walk_tail

WALKED: Final = [(key, version) for key in sorted(WALKED_APIS) for version in known_versions(key) or ()]
ENDPOINT: Final = {"node_id": 1, "host": "127.0.0.1", "port": 9101, "rack": None}
MOVED: Final = {"node_id": 2, "host": "broker-2.internal", "port": 9092, "rack": "a"}


def walk(key: int, version: int, value: Mapping[str, Any]) -> tuple[bytes, Walk]:
    payload, body_offset = answer(key, version, value)
    return payload, node_endpoints(payload, key, version, body_offset)


def partitions(key: int, value: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    name = "partition_responses" if key == ApiKey.PRODUCE else "partitions"
    return [partition for topic in value["responses"] for partition in topic[name]]


def fetch(error_code: int, **more: Any) -> dict[str, Any]:
    partition = {"error_code": error_code, "records": b"r" * 300}
    return {"responses": [{"topic": "t", "partitions": [{"error_code": 0}, partition]}], **more}


def produce(error_code: int, **more: Any) -> dict[str, Any]:
    return {"responses": [{"name": "t", "partition_responses": [{"error_code": error_code}]}], **more}


@settings(max_examples=200, deadline=None)
@given(st.sampled_from(WALKED), st.data())
def test_walk_equals_decoding(api: tuple[ApiKey, int], data: st.DataObject) -> None:
    value = data.draw(values(response_table(api[0]), api[1]))
    _, found = walk(*api, value)
    codes = {p.get(name, 0) for p in partitions(api[0], value) for name in ("error_code", "acknowledge_error_code")}
    assert found.error_codes == codes - {0}
    assert found.endpoints == tuple(value.get("node_endpoints", ()))


@settings(max_examples=200, deadline=None)
@given(st.sampled_from(WALKED), st.data())
def test_plan_finds_the_same_tail_in_chunks(api: tuple[ApiKey, int], data: st.DataObject) -> None:
    value = data.draw(values(response_table(api[0]), api[1]))
    payload, found = walk(*api, value)
    without_tail = value | {"node_endpoints": [], "unknown_tags": {}}
    whole, _ = answer(*api, without_tail)
    plan, skipper = plan_of(*api), Skipper()
    skipper.start(plan.header_and_before)
    end = next(end for at in range(len(payload)) if (end := skipper.feed(payload, at, at + 1)) >= 0)
    assert whole[end:] == plan.empty_tail
    in_chunks = walk_tail(payload[end:], *api, frozenset(skipper.error_codes))
    assert (in_chunks.error_codes, in_chunks.endpoints) == (found.error_codes, found.endpoints)


@settings(max_examples=150, deadline=None)
@given(st.sampled_from(ADDRESSED), st.data())
def test_only_the_endpoints_change(api: tuple[ApiKey, int], data: st.DataObject) -> None:
    value = data.draw(values(response_table(api[0]), api[1]))
    wanted = data.draw(st.lists(st.sampled_from([ENDPOINT, MOVED]), max_size=2))
    payload, found = walk(*api, value)
    replaced = replace_node_endpoints(payload, found, wanted)
    body_offset = len(encode_response_header(ResponseHeader(correlation_id=7), *api))
    assert decode_response(*api, replaced, body_offset) == value | {"node_endpoints": wanted}
    assert replaced[: found.tail_start] == payload[: found.tail_start]


@pytest.mark.parametrize(("key", "version"), WALKED)
def test_response_of_the_wrong_length_is_refused(key: ApiKey, version: int) -> None:
    value = produce(6) if key == ApiKey.PRODUCE else fetch(6)
    payload, body_offset = answer(key, version, value | {"node_endpoints": [MOVED]})
    for length in range(body_offset, len(payload)):
        with pytest.raises(Truncated):
            node_endpoints(payload[:length], key, version, body_offset)
    with pytest.raises(CodecError, match="1 bytes left over"):
        node_endpoints(payload + b"\0", key, version, body_offset)


@pytest.mark.parametrize("code", [3, 5, 6, 9, 56, 72, 74, 75, 100, 103])
def test_leader_change_errors(code: int) -> None:
    for version in (0, 4, 11, 18):
        found = walk(ApiKey.FETCH, version, fetch(code))[1]
        assert (found.error_codes, found.leader_changed) == (frozenset({code}), True)
    for version in (0, 2, 5, 8, 9, 13):
        found = walk(ApiKey.PRODUCE, version, produce(code))[1]
        assert (found.error_codes, found.leader_changed) == (frozenset({code}), True)


@pytest.mark.parametrize("code", [0, 1, 7, 29, -1])
def test_other_errors(code: int) -> None:
    found = walk(ApiKey.FETCH, 16, fetch(code))[1]
    assert (found.error_codes, found.leader_changed) == (frozenset({code} - {0}), False)


@pytest.mark.parametrize("name", ["error_code", "acknowledge_error_code"])
def test_share_fetch_has_two_error_codes_per_partition(name: str) -> None:
    value = {"responses": [{"partitions": [{name: 6, "records": b"r"}]}]}
    for version in (0, 1, 2):
        found = walk(ApiKey.SHARE_FETCH, version, value)[1]
        assert (found.error_codes, found.leader_changed) == (frozenset({6}), True)


def test_endpoints_array_is_replaced() -> None:
    value = {"node_endpoints": [MOVED], "unknown_tags": {9: b"\xaa"}}
    payload, found = walk(ApiKey.SHARE_ACKNOWLEDGE, 1, value)
    assert found.endpoints == (MOVED,)
    tail = replace_node_endpoints(payload, found, [ENDPOINT])[found.tail_start :]
    assert tail.hex(" ") == "02 00 00 00 01 0a 31 32 37 2e 30 2e 30 2e 31 00 00 23 8d 00 00 01 09 01 aa"
    assert replace_node_endpoints(payload, found, [])[found.tail_start :].hex(" ") == "01 01 09 01 aa"


def test_top_level_error_of_fetch_is_ignored() -> None:
    assert walk(ApiKey.FETCH, 16, fetch(0) | {"error_code": 70})[1].error_codes == frozenset()


def test_replaced_tail_bytes() -> None:
    payload, found = walk(ApiKey.PRODUCE, 10, produce(6, node_endpoints=[MOVED], unknown_tags={9: b"\xaa"}))
    tail = replace_node_endpoints(payload, found, [ENDPOINT])[found.tail_start :]
    assert tail.hex(" ") == "02 00 15 02 00 00 00 01 0a 31 32 37 2e 30 2e 30 2e 31 00 00 23 8d 00 00 09 01 aa"


def test_endpoints_can_be_dropped_and_added() -> None:
    payload, found = walk(ApiKey.FETCH, 16, fetch(6, node_endpoints=[MOVED]))
    bare, without = walk(ApiKey.FETCH, 16, fetch(6))
    assert replace_node_endpoints(payload, found, []) == bare
    assert replace_node_endpoints(bare, without, [MOVED]) == payload
    assert replace_node_endpoints(bare, without, []) is bare


def test_version_without_endpoints_refuses_them() -> None:
    payload, found = walk(ApiKey.FETCH, 15, fetch(6))
    assert replace_node_endpoints(payload, found, []) is payload
    with pytest.raises(CodecError, match="version 15 has none"):
        replace_node_endpoints(payload, found, [ENDPOINT])


def test_invalid_endpoint_is_refused() -> None:
    payload, found = walk(ApiKey.FETCH, 16, fetch(6))
    with pytest.raises(CodecError):
        replace_node_endpoints(payload, found, [ENDPOINT | {"port": 2**31}])


def test_endpoints_must_fill_their_tagged_field() -> None:
    payload, found = walk(ApiKey.FETCH, 16, fetch(6))
    broken = payload[: found.tail_start] + bytes.fromhex("01 00 02 01 00")
    with pytest.raises(CodecError, match="node_endpoints"):
        node_endpoints(broken, ApiKey.FETCH, 16, 5)


def test_tag_0_is_unknown_in_older_versions() -> None:
    payload, found = walk(ApiKey.FETCH, 15, fetch(6))
    strange = payload[: found.tail_start] + bytes.fromhex("01 00 02 ffff")
    assert node_endpoints(strange, ApiKey.FETCH, 15, 5).endpoints == ()


@pytest.mark.parametrize(("key", "version"), [(ApiKey.FETCH, 19), (ApiKey.PRODUCE, 14), (ApiKey.METADATA, 12)])
def test_api_that_cannot_be_walked_is_refused(key: ApiKey, version: int) -> None:
    with pytest.raises(CodecError, match="no "):
        node_endpoints(bytes(10), key, version, 5)


@settings(max_examples=300, deadline=None)
@given(st.sampled_from(WALKED), st.binary(max_size=80))
def test_arbitrary_bytes_raise_only_codec_errors(api: tuple[ApiKey, int], payload: bytes) -> None:
    try:
        found = node_endpoints(payload, *api, 0)
    except CodecError:
        return
    assert replace_node_endpoints(payload, found, found.endpoints) is not None
