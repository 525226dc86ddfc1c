"""Reads from a DeleteTopics response which topics no longer exist."""

from collections.abc import Callable
from typing import Final, NamedTuple

from tidegate.codec import CodecError, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.core.cluster.checks.known_topics import NAME_CHARS_MAX

RESPONSE_BYTES_MAX: Final = 262_144
"""The size of the largest DeleteTopics response that is decoded. The decoding does not yield to the event loop."""
_GONE: Final = (ErrorCode.NONE, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID)
"""The error codes with which DeleteTopics says that a topic does not exist now. After any other error, such as a
timeout, the topic may still be in use.
"""


class DeletedTopics(NamedTuple):
    """The names and ids of deleted topics.

    Attributes:
        without_id: the names for which the DeleteTopics response had no id.
        is_complete: False if further topics were deleted, of which not even the names are known.
    """

    names: frozenset[str] = frozenset()
    ids: frozenset[bytes] = frozenset()
    without_id: frozenset[str] = frozenset()
    is_complete: bool = True


def deleted_topics_in(payload: bytes, api_version: int, name_of: Callable[[bytes], str | None]) -> DeletedTopics:
    """Returns the topics that no longer exist according to a DeleteTopics response.

    Args:
        name_of: returns the name of a topic id that the sidecar has seen. An id that neither Kafka nor the sidecar
            knows is left out, because any client can delete any number of such ids without a permission.
    """
    if len(payload) > RESPONSE_BYTES_MAX:
        return DeletedTopics(is_complete=False)
    try:
        start = response_body_offset(payload, ApiKey.DELETE_TOPICS, api_version)
        results = decode_response(ApiKey.DELETE_TOPICS, api_version, payload, start)["responses"]
    except CodecError:
        return DeletedTopics(is_complete=False)
    gone: list[tuple[str, bytes]] = []
    for result in results:
        topic_id = result.get("topic_id", b"")
        name = result["name"] or name_of(topic_id) or ""
        is_known = bool(name) or result["error_code"] == ErrorCode.NONE
        if result["error_code"] in _GONE and is_known and len(name) <= NAME_CHARS_MAX:
            gone.append((name, topic_id))
    return DeletedTopics(
        frozenset(name for name, _ in gone if name),
        frozenset(topic_id for _, topic_id in gone if any(topic_id)),
        frozenset(name for name, topic_id in gone if name and not any(topic_id)),
    )
