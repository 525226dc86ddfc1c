"""Rewriting one array of a response changes no other byte."""

from collections.abc import Mapping
from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions, response_table
from tidegate.codec.splice import Rewrite, replace_brokers, replace_coordinators

SPLICED: Final = [
    (key, version)
    for key in (ApiKey.METADATA, ApiKey.DESCRIBE_CLUSTER, ApiKey.FIND_COORDINATOR)
    for version in known_versions(key) or ()
]


def answer(key: int, version: int, value: Mapping[str, Any]) -> tuple[bytes, int]:
    header = encode_response_header(ResponseHeader(correlation_id=7), key, version)
    return header + encode_response(key, version, value), len(header)


def splice(key: int, version: int, payload: bytes, body_offset: int, rewrite: Rewrite) -> bytes:
    match key:
        case ApiKey.FIND_COORDINATOR:
            return finish(replace_coordinators(payload, version, body_offset, rewrite))
        case _:
            return replace_brokers(payload, key, version, body_offset, rewrite)


def elements_of(key: int, version: int, value: dict[str, Any]) -> list[dict[str, Any]]:
    """The elements that are rewritten: brokers, or coordinators without their keys."""
    if key == ApiKey.FIND_COORDINATOR:
        message = ("error_message",) if version >= 1 else ()
        fields = ("error_code", *message, "node_id", "host", "port")
        found = [value] if version < 4 else value["coordinators"]
        tags = ("unknown_tags",) if version >= 4 else ()
        return [{name: one[name] for name in (*fields, *tags) if name in one} for one in found]
    return list(value["brokers"])


def distinct(elements: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The elements without duplicates."""
    return [element for at, element in enumerate(elements) if element not in elements[:at]]


def to_loopback(elements: list[dict[str, Any]]) -> list[dict[str, Any]]:
    for element in elements:
        element |= {"host": "127.0.0.1", "port": 9100}
    return elements


@settings(max_examples=200, deadline=None)
@given(st.sampled_from(SPLICED), st.data())
def test_only_the_array_changes(api: tuple[ApiKey, int], data: st.DataObject) -> None:
    value = data.draw(values(response_table(api[0]), api[1], (("endpoint_type", st.just(1)),)))
    payload, body_offset = answer(*api, value)
    seen: list[dict[str, Any]] = []

    def rewrite(elements: list[dict[str, Any]]) -> list[dict[str, Any]]:
        seen.extend(dict(element) for element in elements)
        return to_loopback(elements)

    spliced = splice(*api, payload, body_offset, rewrite)
    elements = elements_of(*api, value)
    if api[0] == ApiKey.FIND_COORDINATOR:
        # Tagged fields are copied, not decoded.
        elements = [{name: one[name] for name in one if name != "unknown_tags"} for one in distinct(elements)]
    assert seen == elements
    array = value.get("coordinators" if api[0] == ApiKey.FIND_COORDINATOR else "brokers")
    to_loopback([value] if array is None else array)
    assert spliced == answer(*api, value)[0]


@pytest.mark.parametrize(("key", "version"), SPLICED)
def test_unchanged_response_is_the_same_object(key: ApiKey, version: int) -> None:
    payload, body_offset = answer(key, version, {})
    assert splice(key, version, payload, body_offset, lambda elements: elements) is payload


def test_bytes_after_the_array_are_not_read() -> None:
    start, body_offset = answer(ApiKey.METADATA, 12, {"brokers": [{"node_id": 1, "host": "b", "port": 9092}]})
    cut = start[: start.index(b"b") + len("b") + 6]  # port, rack, and the broker's tagged fields
    payload = cut + b"\xff\xff anything at all"
    spliced = replace_brokers(payload, ApiKey.METADATA, 12, body_offset, to_loopback)
    assert spliced.endswith(b"\xff\xff anything at all")
    assert b"127.0.0.1" in spliced


def test_elements_can_be_dropped_and_added() -> None:
    brokers = [{"node_id": node_id, "host": "b", "port": 9092} for node_id in (0, 1, 78, 79)]
    payload, body_offset = answer(ApiKey.METADATA, 0, {"brokers": brokers})

    def ids(rewrite: Rewrite) -> list[int]:
        spliced = replace_brokers(payload, ApiKey.METADATA, 0, body_offset, rewrite)
        return [broker["node_id"] for broker in decode_response(ApiKey.METADATA, 0, spliced, body_offset)["brokers"]]

    assert ids(lambda brokers: [broker for broker in brokers if broker["node_id"] < 78]) == [0, 1]
    assert ids(lambda brokers: [*brokers, {"node_id": 3, "host": "", "port": 0}]) == [0, 1, 78, 79, 3]


@pytest.mark.parametrize("version", [1, 2])
def test_response_with_controllers_is_unchanged(version: int) -> None:
    brokers = [{"broker_id": 3001, "host": "controller", "port": 9093}]
    for endpoint_type, rewritten in ((1, True), (2, False)):
        value = {"endpoint_type": endpoint_type, "error_message": "m", "brokers": brokers}
        payload, body_offset = answer(ApiKey.DESCRIBE_CLUSTER, version, value)
        spliced = replace_brokers(payload, ApiKey.DESCRIBE_CLUSTER, version, body_offset, to_loopback)
        assert (spliced is payload) == (not rewritten)


def test_flat_response_has_exactly_one_coordinator() -> None:
    payload, body_offset = answer(ApiKey.FIND_COORDINATOR, 3, {"node_id": 1, "host": "b", "port": 9092})
    with pytest.raises(ValueError, match="unpack"):
        finish(replace_coordinators(payload, 3, body_offset, lambda coordinators: []))


def test_incomplete_array_is_truncated() -> None:
    value = {"brokers": [{"node_id": 1, "host": "broker", "port": 9092}], "cluster_id": "c"}
    payload, body_offset = answer(ApiKey.METADATA, 12, value)
    end = payload.index(b"broker") + len("broker") + 6
    for length in range(body_offset, end):
        with pytest.raises(Truncated):
            replace_brokers(payload[:length], ApiKey.METADATA, 12, body_offset, to_loopback)
    assert replace_brokers(payload[:end], ApiKey.METADATA, 12, body_offset, to_loopback) != payload[:end]


def test_version_without_a_table_is_refused() -> None:
    with pytest.raises(CodecError, match="no version 14"):
        replace_brokers(bytes(9), ApiKey.METADATA, 14, 5, to_loopback)
    with pytest.raises(CodecError, match="no version 3"):
        replace_brokers(bytes(9), ApiKey.DESCRIBE_CLUSTER, 3, 5, to_loopback)


@settings(max_examples=200, deadline=None)
@given(st.sampled_from(SPLICED), st.binary(max_size=60))
def test_arbitrary_bytes_raise_only_codec_errors(api: tuple[ApiKey, int], payload: bytes) -> None:
    try:
        assert isinstance(splice(*api, payload, 0, to_loopback), bytes)
    except CodecError:
        return


def test_remembered_brokers_never_replace_others() -> None:
    def listing(*ports: int) -> tuple[bytes, int]:
        brokers = [{"node_id": node_id, "host": "kafka", "port": port} for node_id, port in enumerate(ports)]
        return answer(ApiKey.METADATA, 12, {"brokers": brokers})

    def to_next_port(elements: list[dict[str, Any]]) -> list[dict[str, Any]]:
        for element in elements:
            element["port"] += 1
        return elements

    for ports in ((10, 20), (10, 20), (10, 30), (10,), (10, 20), ()):
        payload, start = listing(*ports)
        expected, _ = listing(*(port + 1 for port in ports))
        assert replace_brokers(payload, ApiKey.METADATA, 12, start, to_next_port) == expected
