"""Handles the ConsistencyState (KIP-1243), a tagged header field with a cluster id and a metadata offset. In a
response, it has the broker's offset. In a metadata request (a "read"), it has the offset that the broker must have
reached. A broker rejects the read if it is behind that offset, or belongs to another cluster.

A broker that implements the KIP writes its metadata offset into the header of every flexible response, after it has
built the body. So each response tells the sidecar that offset, as a probe does.

The sidecar writes the offset that a gated read requires into the request header. The broker's check of that offset is a
second check, after the sidecar's own.

This module only handles bytes and values. `sidecar.core.routing.gate` decides what happens to a rejected read.
"""

from enum import Enum
from typing import Final

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import STALE_METADATA, ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.error_scan import first_error
from tidegate.codec.headers import response_body_offset, response_state
from tidegate.codec.registry import request_header_version, response_header_version
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.sessions.bounds import Bound

UNASKED: Final = ConsistencyState()
"""An empty ConsistencyState for a request header. It requires nothing of the broker, but a broker that implements
KIP-1243 responds with its own ConsistencyState.
"""


class Rejection(Enum):
    """The reason why the sidecar does not deliver a broker's response to the client that sent the read."""

    STALE = STALE_METADATA
    """The broker has rejected the read, because its metadata image has not reached the offset in the request header."""
    FOREIGN = int(ErrorCode.INCONSISTENT_CLUSTER_ID)
    """The broker has rejected the read, because the request header has the id of another cluster."""
    NO_BROKERS = 0
    """The Metadata response lists no brokers, as can happen at a fenced broker. A client that received this response
    would forget all brokers that it knows.
    """


_ITEMS: Final[dict[int, str]] = {
    ApiKey.METADATA: "topics",
    ApiKey.DESCRIBE_CONFIGS: "results",
    ApiKey.DESCRIBE_LOG_DIRS: "results",
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: "results",
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: "topics",
}
"""For each gated API whose response has an error code in every item of a list, the name of that list.

Some versions of these responses have a top-level error code too.
"""

_CODES: Final = {rejection.value: rejection for rejection in Rejection if rejection.value}
_TAGS_AT: Final = 4
"""The byte offset at which the tagged fields begin in a response header v1."""


def can_carry(api_key: int, api_version: int) -> bool:
    """Returns whether the response header of this API version has tagged fields, so that it can contain a
    ConsistencyState.
    """
    return response_header_version(api_key, api_version) > 0


def state_in(payload: bytes, api_key: int, api_version: int) -> ConsistencyState | None:
    """Returns the ConsistencyState in a response header, or None if the header has none.

    Also returns None if the tagged field cannot be decoded, because the broker may use the same tag for something else.
    """
    if payload[_TAGS_AT : _TAGS_AT + 1] == b"\0" or not can_carry(api_key, api_version):
        return None
    try:
        return response_state(payload, api_key, api_version)
    except CodecError:
        return None


def rejection_in(payload: bytes, api_key: int, api_version: int) -> Rejection | None:
    """Returns why a broker has rejected the ConsistencyState of a read, or None if the broker has not rejected it.

    The reason is taken from the error code in the response, ``payload``.

    Raises:
        codec.CodecError: ``payload`` is not a valid response of this API and version.
    """
    start = response_body_offset(payload, api_key, api_version)
    return _CODES.get(first_error(payload, api_key, api_version, start, _ITEMS.get(api_key)))


def stamp_of(
    api_key: int, api_version: int, bound: Bound, broker: Broker | None, cluster_id: str | None
) -> ConsistencyState | None:
    """Returns the ConsistencyState to add to the header of a read, or None if the header must stay unchanged.

    The ConsistencyState has the metadata offset that the broker must have reached.

    The header stays unchanged if the broker is not known to implement KIP-1243, if no offset is required, or if the
    header version cannot contain a ConsistencyState.

    If the client has sent a consistency token of its own, ``bound`` already includes that token. So the sidecar never
    lowers the client's offset.
    """
    if broker is None or not broker.carries_state or bound.image_offset == UNKNOWN_OFFSET:
        return None
    if request_header_version(api_key, api_version) != 2:
        return None
    return ConsistencyState(cluster_id=cluster_id, consistency_token=bound.image_offset)
