"""Clients are offered the API versions of the broker that the sidecar can read; all other bytes are unchanged."""

from typing import Any, Final

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tests.support.steps import steps_of
from tests.unit.sidecar.core.messages.sample_responses import KEY, offered
from tidegate.codec import CodecError, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import (
    RequestHeader,
    ResponseHeader,
    encode_request_header,
    encode_response_header,
    response_body_offset,
)
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions, request_header_version, response_table
from tidegate.sidecar.core.messages import versions
from tidegate.sidecar.core.messages.disposition import Disposition, UnsupportedVersion, classify
from tidegate.sidecar.core.messages.requests import read_request
from tidegate.sidecar.core.messages.versions import (
    LIMITED,
    READ_HERE,
    REMEMBERED_MAX,
    is_newer_api_versions,
    is_unreadable,
    narrow_api_versions,
    read_api_versions,
    unsupported_api_versions,
)
from tidegate.sidecar.core.sessions.apis import GATED_READS
from tidegate.sidecar.net.credentials.identities import LOGIN_KEYS

UNSUPPORTED: Final = int(ErrorCode.UNSUPPORTED_VERSION)


def narrowed(versions: dict[int, tuple[int, int]], api_version: int = 3) -> dict[int, tuple[int, int]]:
    payload = narrow_api_versions(offered(versions, api_version), api_version, 4)
    body = decode_response(KEY, api_version, payload, 4)
    return {api["api_key"]: (api["min_version"], api["max_version"]) for api in body["api_keys"]}


def newest(key: int) -> int:
    versions = known_versions(key)
    assert versions is not None
    return versions[-1]


@pytest.mark.row("4.1")
def test_a_broker_of_today_is_passed_on_whole() -> None:
    today = {int(key): (found[0], found[-1]) for key in ApiKey if (found := known_versions(key))}
    payload = offered(today)
    assert narrow_api_versions(payload, 3, 4) is payload
    assert today[ApiKey.FETCH][1] >= 13
    assert today[ApiKey.METADATA][1] >= 10, "topics by id, which Fetch from v13 on needs"
    assert today[ApiKey.PRODUCE][1] >= 12, "transactions of Kafka 4"


@pytest.mark.row("4.1")
@pytest.mark.row("4.2")
def test_only_apis_that_are_read_here_are_limited() -> None:
    tomorrow = {int(key): (0, 99) for key in ApiKey} | {12345: (0, 7)}
    found = narrowed(tomorrow)
    assert found.keys() == tomorrow.keys()
    for key, (low, high) in found.items():
        assert low == 0, "clients judge by the lowest version too"
        assert high == (newest(key) if key in READ_HERE | GATED_READS | LOGIN_KEYS else tomorrow[key][1])
        assert not is_unreadable(key, high)
    assert found[ApiKey.METADATA][1] >= 10 or found[ApiKey.FETCH][1] < 13


def disposition(key: int, version: int) -> Disposition:
    """What becomes of such a request, and that whatever must read it can."""
    described = version in (known_versions(key) or ())
    header = RequestHeader(api_key=key, api_version=version, correlation_id=7, client_id="new")
    payload = encode_request_header(header) + (encode_request(key, version, {"acks": 1}) if described else b"")
    found = classify(payload, 0, len(payload), key, version)
    if found is Disposition.GATED:
        finish(read_request(payload))
    return found


@pytest.mark.row("4.1")
@pytest.mark.parametrize("key", list(ApiKey))
def test_offered_versions_are_accepted_and_others_refused(key: ApiKey) -> None:
    offered_now = narrowed({key: (0, 99)})[key][1]
    for version in range(offered_now + 1):
        assert disposition(key, version) is not Disposition.LOCAL
    if key == ApiKey.API_VERSIONS:
        assert disposition(key, offered_now + 1) is Disposition.LOCAL
    elif offered_now < 99:
        with pytest.raises(UnsupportedVersion):
            disposition(key, offered_now + 1)


@pytest.mark.parametrize("key", sorted(GATED_READS))
def test_routed_reads_never_name_their_client(key: int) -> None:
    """Reads of many clients share a connection, and a broker refuses a second client instance id there (KIP-1313)."""
    assert all(request_header_version(key, version) <= 2 for version in LIMITED[key])


@pytest.mark.row("4.1")
def test_an_api_without_a_common_version_is_not_offered() -> None:
    assert narrowed({ApiKey.FETCH: (newest(ApiKey.FETCH) + 1, 99), ApiKey.HEARTBEAT: (90, 99)}) == {12: (90, 99)}


@pytest.mark.row("4.3")
@pytest.mark.parametrize("asked", [0, 3, 4])
def test_the_error_is_read_before_a_version_0_body(asked: int) -> None:
    header = encode_response_header(ResponseHeader(correlation_id=7), KEY, asked)
    body = {"error_code": UNSUPPORTED, "api_keys": [{"api_key": KEY, "min_version": 0, "max_version": 3}]}
    payload = header + encode_response(KEY, 0, body)
    assert response_body_offset(payload, KEY, asked) == 4, "its header has no tagged fields in any version"
    assert narrow_api_versions(payload, asked, 4) is payload


def test_the_refusal_of_librdkafkas_mock_cluster_is_read_and_passed_on():
    payload = bytes.fromhex("00000001 0023 01 0012 0000 0002 00000000")
    found = read_api_versions(payload, 3, 4)
    assert (found.error_code, found.versions, found.throttle_time_ms) == (UNSUPPORTED, {}, 0)
    assert narrow_api_versions(payload, 3, 4) is payload
    with pytest.raises(CodecError):
        read_api_versions(payload[:9], 3, 4)


@pytest.mark.parametrize("version", range(4))
def test_bytes_may_follow_the_body_but_none_may_be_missing(version):
    payload = offered({KEY: (0, 3)}, version)
    assert read_api_versions(payload + b"more", version, 4) == read_api_versions(payload, version, 4)
    with pytest.raises(CodecError):
        read_api_versions(payload[:-1], version, 4)


@pytest.mark.row("4.3")
def test_a_newer_client_learns_the_supported_api_versions() -> None:
    assert is_newer_api_versions(KEY, newest(KEY) + 1)
    assert not is_newer_api_versions(KEY, newest(KEY))
    payload = unsupported_api_versions(9)
    assert payload[:4] == b"\0\0\0\t"
    body = decode_response(KEY, 0, payload, 4)
    assert body["error_code"] == UNSUPPORTED
    assert [(a["api_key"], a["max_version"]) for a in body["api_keys"]] == [(KEY, newest(KEY))]


@pytest.mark.row("4.4")
def test_absent_tagged_fields_stay_absent() -> None:
    tomorrow = {int(ApiKey.FETCH): (4, 99), int(ApiKey.HEARTBEAT): (0, 4)}
    payload = narrow_api_versions(offered(tomorrow), 3, 4)
    assert len(payload) == len(offered(tomorrow))
    assert payload[-1:] == b"\0", "no tagged field at the end, and so no explicit default"


@pytest.mark.row("4.7")
def test_unknown_tagged_fields_are_kept() -> None:
    tomorrow = {int(ApiKey.FETCH): (4, 99), int(ApiKey.HEARTBEAT): (0, 4)}
    payload = narrow_api_versions(offered(tomorrow, unknown_tags={77: b"new"}), 3, 4)
    assert decode_response(KEY, 3, payload, 4)["unknown_tags"] == {77: b"new"}


@pytest.mark.row("4.7")
def test_explicit_defaults_stay_when_the_offer_is_cut() -> None:
    """A broker may write a default that Kafka would leave out; clients have seen it so far, so they go on seeing it."""
    body = bytes.fromhex("0000 02 0003 0000 0063 00 00000000 02 01 08 ffffffffffffffff 63 01 aa")
    narrowed_body = body.replace(b"\x00\x63", bytes((0, newest(ApiKey.METADATA))))
    assert narrow_api_versions(bytes(4) + body, 3, 4) == bytes(4) + narrowed_body


OFFERS: Final = st.integers(0, 5).flatmap(
    lambda version: st.tuples(
        st.just(version),
        # Keys that are narrowed, and others.
        values(response_table(KEY), version, (("api_key", st.integers(0, 80)), ("error_code", st.just(0)))),
    )
)


@settings(max_examples=200, deadline=None)
@given(OFFERS)
def test_reading_an_offer_equals_decoding_it(offer: tuple[int, dict[str, Any]]) -> None:
    version, body = offer
    payload = bytes(4) + encode_response(KEY, version, body)
    found = read_api_versions(payload, version, 4)
    assert found.position == body.get("finalized_features_epoch")
    assert found.versions == {api["api_key"]: (api["min_version"], api["max_version"]) for api in body["api_keys"]}
    cut = []
    for api in body["api_keys"]:
        highest = min(api["max_version"], newest(api["api_key"])) if api["api_key"] in LIMITED else api["max_version"]
        if api["api_key"] not in LIMITED or highest >= api["min_version"]:
            cut.append({**api, "max_version": highest})
    assert narrow_api_versions(payload, version, 4) == bytes(4) + encode_response(
        KEY, version, {**body, "api_keys": cut}
    )


@settings(max_examples=300, deadline=None)
@given(OFFERS, st.data())
def test_a_damaged_offer_raises_nothing_but_codec_errors(
    offer: tuple[int, dict[str, Any]], data: st.DataObject
) -> None:
    version, body = offer
    payload = bytearray(bytes(4) + encode_response(KEY, version, body))
    payload[data.draw(st.integers(4, len(payload) - 1))] = data.draw(st.integers(0, 255))
    damaged = bytes(payload[: data.draw(st.integers(4, len(payload)))])
    try:
        expected = decode_response(KEY, version, damaged, 4)
    except CodecError:
        expected = None
    try:
        found = read_api_versions(damaged, version, 4)
        narrow_api_versions(damaged, version, 4)
    except CodecError:
        assert expected is None or expected["error_code"] == UNSUPPORTED, "what can be decoded can be read"
    else:
        assert expected is None or found.position == expected.get("finalized_features_epoch")


def test_equal_version_lists_are_read_once() -> None:
    today = {int(key): (found[0], found[-1]) for key in ApiKey if (found := known_versions(key))}
    versions._read_list.cache_clear()
    for epoch in range(1000):
        payload = offered(today, finalized_features_epoch=epoch)
        assert read_api_versions(payload, 3, 4).position == epoch
        assert narrow_api_versions(payload, 3, 4) is payload
    assert versions._read_list.cache_info().misses == 1


def test_lists_of_versions_are_not_remembered_without_end() -> None:
    for highest in range(2 * REMEMBERED_MAX):
        read_api_versions(offered({ApiKey.HEARTBEAT: (0, highest)}), 3, 4)
    assert versions._read_list.cache_info().currsize == REMEMBERED_MAX


@pytest.mark.parametrize(("version", "throttle_time_ms"), [(0, 0), (1, 300), (3, 300), (3, -1)])
def test_the_throttle_time_is_read_from_version_1(version, throttle_time_ms):
    payload = offered({KEY: (0, 3)}, version, throttle_time_ms=throttle_time_ms) + b"more"
    assert read_api_versions(payload, version, 4).throttle_time_ms == throttle_time_ms


def test_the_refusal_of_a_version_has_the_range_from_0_and_no_position():
    assert unsupported_api_versions(9) == bytes.fromhex("00000009 0023 00000001 0012 0000") + bytes((0, newest(KEY)))
    found = read_api_versions(unsupported_api_versions(9), 3, 4)
    assert (found.error_code, found.versions, found.position) == (UNSUPPORTED, {KEY: (0, newest(KEY))}, None)


def test_an_error_code_is_signed():
    assert read_api_versions(offered({}, error_code=-1), 3, 4).error_code == ErrorCode.UNKNOWN_SERVER_ERROR


@pytest.mark.parametrize(
    ("body", "field"),
    [("00", "error_code"), ("0000", "api_keys"), ("0000 01 00000000 01 01 04 00000007", "finalized_features_epoch")],
)
def test_a_malformed_offer_is_refused_with_its_field(body, field):
    with pytest.raises(CodecError, match=field):
        read_api_versions(bytes(4) + bytes.fromhex(body), 3, 4)


def test_an_api_whose_oldest_version_is_the_newest_known_one_is_offered():
    version = newest(ApiKey.FETCH)
    assert narrowed({ApiKey.FETCH: (version, 99)}) == {ApiKey.FETCH: (version, version)}


@pytest.mark.parametrize("version", [0, 3])
def test_a_list_that_is_known_is_not_decoded_again(version):
    def steps(count):
        payload = offered(dict.fromkeys(range(count), (0, 1)), version)
        read_api_versions(payload, version, 4)
        return steps_of(lambda: read_api_versions(payload, version, 4))

    assert steps(50) == steps(5)


def test_a_position_is_signed_and_minus_one_without_its_field():
    assert read_api_versions(offered({}), 3, 4).position == -1
    assert read_api_versions(offered({}, finalized_features_epoch=-2), 3, 4).position == -2


def test_entries_may_have_tagged_fields():
    entries = [{"api_key": ApiKey.FETCH, "min_version": 4, "max_version": 99, "unknown_tags": {0: b"new"}}]
    payload = offered({}, api_keys=entries, finalized_features_epoch=41)
    found = read_api_versions(narrow_api_versions(payload, 3, 4), 3, 4)
    assert (found.versions, found.position) == ({ApiKey.FETCH: (4, newest(ApiKey.FETCH))}, 41)


def test_a_count_that_is_written_in_more_bytes_than_it_needs_is_read():
    payload = bytes.fromhex("00000001 0000 8200 0012 0000 0003 00 00000007 00")
    found = read_api_versions(payload, 3, 4)
    assert (found.versions, found.throttle_time_ms) == ({KEY: (0, 3)}, 7)
