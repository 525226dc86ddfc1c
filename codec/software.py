"""Identifies a client's library by the software name in its ApiVersions request (KIP-511).

A client can send any name. So the name is used only to work around the behaviour of a library, for example to choose
when a connection ends, or when a held response would make the client's other calls fail.
"""

from enum import Enum
from typing import Final

from tidegate.codec import CodecError, decode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import peek_request, request_body_offset

_FIRST_VERSION_WITH_NAME: Final = 3


class Software(Enum):
    """The Kafka library that a client uses. This enum lists only the libraries that need special handling. All other
    libraries are `OTHER`, or `UNNAMED` if they send no name. A value is the name that the library sends, if it has one.
    """

    UNNAMED = ""
    """The client sent no name. This applies to kafkajs, and to clients that are older than Kafka 2.4."""
    AIOKAFKA = "version 0"
    """The client sent version 0 of ApiVersions, which has no name. aiokafka does that, and so does kafka-go."""
    LIBRDKAFKA = "librdkafka"
    CONFLUENT_KAFKA = "confluent-kafka-python"
    FRANZ_GO = "kgo"
    SARAMA = "sarama"
    KAFKA_PYTHON = "kafka-python"
    JAVA = "apache-kafka-java"
    OTHER = "other"
    """Any other name."""

    @property
    def has_name(self) -> bool:
        """Whether the client has sent a software name."""
        return self not in (Software.UNNAMED, Software.AIOKAFKA)


_NAMED: Final = {each.value: each for each in Software if each.has_name and each is not Software.OTHER}


def software_of(payload: bytes) -> Software:
    """Returns which Kafka client library sent the ApiVersions request `payload`.

    For a malformed body, the result is `Software.OTHER`. The broker will reject such a request.
    """
    _, api_version, _ = peek_request(payload)
    if api_version < _FIRST_VERSION_WITH_NAME:
        return Software.UNNAMED if api_version else Software.AIOKAFKA
    if not any(name.encode() in payload for name in _NAMED):
        # A substring search is faster than decoding, and every connection begins with this request.
        return Software.OTHER
    try:
        body = decode_request(ApiKey.API_VERSIONS, api_version, payload, request_body_offset(payload))
    except CodecError:
        return Software.OTHER
    return _NAMED.get(body["client_software_name"], Software.OTHER)
