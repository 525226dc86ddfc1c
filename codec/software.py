"""The client software, by its name in ApiVersions requests (KIP-511).

A client can send any name, so it only decides how a connection ends: with an error, a close or a reset, and when.
"""

from enum import Enum
from typing import Final

from tidegate.codec import CodecError, decode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import peek_request, request_body_offset

_FIRST_VERSION_WITH_NAME: Final = 3


class Software(Enum):
    """The clients that need different treatment."""

    UNNAMED = ""
    """No name: kafkajs, and clients from before Kafka 2.4."""
    FRANZ_GO = "kgo"
    SARAMA = "sarama"
    KAFKA_PYTHON = "kafka-python"
    OTHER = "other"
    """Any other name."""


_NAMED: Final = {each.value: each for each in (Software.FRANZ_GO, Software.SARAMA, Software.KAFKA_PYTHON)}


def software_of(payload: bytes) -> Software:
    """Returns the sender of an ApiVersions request. If that is malformed, the broker will refuse it."""
    _, api_version, _ = peek_request(payload)
    if api_version < _FIRST_VERSION_WITH_NAME:
        return Software.UNNAMED
    if not any(name.encode() in payload for name in _NAMED):
        # Every connection begins with this request, and decoding takes longer.
        return Software.OTHER
    try:
        body = decode_request(ApiKey.API_VERSIONS, api_version, payload, request_body_offset(payload))
    except CodecError:
        return Software.OTHER
    return _NAMED.get(body["client_software_name"], Software.OTHER)
