"""What becomes of a request, by its API and, for Produce, by ``acks``."""

import struct
import tracemalloc

import pytest

from tests.unit.sidecar.core.messages.sample_requests import PRODUCE_VERSIONS, produce
from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import SIZE_BYTES
from tidegate.sidecar.core.messages.disposition import (
    Disposition,
    classify,
    contains_acks_zero,
    decisive_bytes,
    key_and_version,
    plain_request,
)
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect


@pytest.mark.parametrize("version", PRODUCE_VERSIONS)
def test_produce_without_acks_gets_no_response(version: int) -> None:
    for acks, disposition in ((0, Disposition.SILENT), (1, Disposition.PLAIN), (-1, Disposition.PLAIN)):
        data = produce(version, 1, acks=acks)
        assert classify(data, SIZE_BYTES, len(data), ApiKey.PRODUCE, version) is disposition


def test_produce_waits_until_its_acks_have_come() -> None:
    for client_id in ("app", "a" * 600):
        data = produce(9, 1, acks=0, client_id=client_id)
        found = [classify(data[:end], SIZE_BYTES, len(data), ApiKey.PRODUCE, 9) for end in range(12, len(data) + 1)]
        assert set(found) == {Disposition.INCOMPLETE, Disposition.SILENT}
        assert found == sorted(found, key=lambda disposition: disposition is Disposition.SILENT)


def test_produce_that_ends_before_acks_is_malformed() -> None:
    data = produce(9, 1)[:20]
    with pytest.raises(CodecError):
        classify(data, SIZE_BYTES, len(data), ApiKey.PRODUCE, 9)


@pytest.mark.parametrize(
    "api_key", [ApiKey.DESCRIBE_QUORUM, ApiKey.LIST_PARTITION_REASSIGNMENTS, ApiKey.FIND_COORDINATOR]
)
def test_plain_requests_with_a_session_effect_are_not_opaque(api_key: ApiKey) -> None:
    request = plain_request(api_key, 0)
    assert request.kind is Kind.PLAIN
    assert request.session_effect is not SessionEffect.NONE
    assert not request.response_is_opaque, "its response is reported to the core"


@pytest.mark.parametrize("api", [(0, 0), (3, 12), (18, 32767), (18, -32768), (1, -1)], ids=str)
def test_key_and_version_are_two_signed_numbers(api):
    assert key_and_version(int.from_bytes(struct.pack(">hh", *api), "big")) == api


def test_a_produce_is_known_by_its_bytes_from_the_client_id_to_acks():
    data = produce(3, 1, acks=-1, transaction="t")
    assert decisive_bytes(data, SIZE_BYTES, ApiKey.PRODUCE) == b"\0\x03app" + b"\0\x01t" + b"\xff\xff"
    assert decisive_bytes(produce(3, 1, client_id="a" * 600), SIZE_BYTES, ApiKey.PRODUCE) is None
    assert decisive_bytes(data, SIZE_BYTES, ApiKey.FETCH) == b""


def test_acks_are_not_looked_for_in_the_next_request():
    data = produce(3, 1, acks=0)
    with pytest.raises(CodecError):
        classify(data, SIZE_BYTES, 20, ApiKey.PRODUCE, 3)


def test_a_large_produce_is_not_copied_to_read_its_acks():
    data = bytes(1000) + produce(9, 1, acks=0) + bytes(2_000_000)
    tracemalloc.start()
    try:
        assert classify(data, 1000 + SIZE_BYTES, len(data), ApiKey.PRODUCE, 9) is Disposition.SILENT
        assert tracemalloc.get_traced_memory()[1] < len(data) // 10
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(("ahead", "is_found"), [(0, True), (999, True), (1000, False)])
def test_look_ahead_is_bounded(ahead, is_found):
    assert contains_acks_zero(produce(9, 1) * ahead + produce(9, 2, acks=0)[:-1]) is is_found


@pytest.mark.parametrize("frames", [b"", bytes(100), b"\xff" * 100, produce(9, 1), produce(9, 1, acks=0)[:15]])
def test_look_ahead_finds_nothing(frames):
    assert not contains_acks_zero(frames)
