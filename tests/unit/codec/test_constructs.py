"""The codec made with construct; `tests/properties/test_codec_parity.py` compares it with the compiled one."""

import pytest

from tests.support.second_codec import build, parse
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.errors import CodecError
from tidegate.codec.registry import request_table, response_table

HANDSHAKE = request_table(ApiKey.SASL_HANDSHAKE)
VERSIONS = request_table(ApiKey.API_VERSIONS)


def test_parse_and_build() -> None:
    body = bytes.fromhex("0005 504c41494e")
    assert parse(HANDSHAKE, 1, body) == {"mechanism": "PLAIN"}
    assert build(HANDSHAKE, 1, {"mechanism": "PLAIN"}) == body


@pytest.mark.parametrize(
    "body",
    [
        "0005 504c41494e 00",  # one byte too many
        "0005 504c4149",  # one too few
        "ffff",  # null
        "0001 ff",  # not UTF-8
    ],
)
def test_malformed_body_is_refused(body: str) -> None:
    with pytest.raises(CodecError, match="SASL_HANDSHAKE request"):
        parse(HANDSHAKE, 1, bytes.fromhex(body))


@pytest.mark.parametrize("count", ["808080808000", "ffffffff10", "ffffffffff01"])
def test_varint_limits(count: str) -> None:
    with pytest.raises(CodecError):
        parse(VERSIONS, 3, bytes.fromhex(f"01 01 {count}"))
    assert parse(VERSIONS, 3, bytes.fromhex("01 01 8080808000")) == parse(VERSIONS, 3, bytes.fromhex("01 01 00"))


@pytest.mark.parametrize(
    "value", [{"mechanism": None}, {"mechanism": "x" * 40000}, {"mechanism": 5}, {"mechanism": "\ud800"}]
)
def test_invalid_value_is_refused(value: dict[str, object]) -> None:
    with pytest.raises(CodecError):
        build(HANDSHAKE, 1, value)


def test_version_without_a_table_is_refused() -> None:
    with pytest.raises(CodecError, match="no version 14"):
        parse(response_table(ApiKey.METADATA), 14, b"")
