"""Whether a metadata write has changed anything, by its request and the error codes of its response.

In doubt it has: a write that timed out, or whose controller resigned, may have been committed all the same.
"""

from collections.abc import Mapping
from enum import Enum
from typing import Any, Final

from tidegate.codec import CodecError, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.exchanges.exchange import Request


class WriteOutcome(Enum):
    """What a write has done; of several items, the one that is listed first here counts."""

    CHANGED = "changed"
    """It has changed metadata, or may have."""
    ALREADY_SO = "already_so"
    """The change was made before, perhaps a moment ago; the writer is about to rely on it."""
    NOTHING = "nothing"
    """It was only validated, or refused."""


_ALREADY_SO: Final[Mapping[int, tuple[ErrorCode, ...]]] = {
    ApiKey.CREATE_TOPICS: (ErrorCode.TOPIC_ALREADY_EXISTS,),
    ApiKey.CREATE_PARTITIONS: (ErrorCode.INVALID_PARTITIONS,),
    ApiKey.DELETE_TOPICS: (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.UNKNOWN_TOPIC_ID),
    ApiKey.ELECT_LEADERS: (ErrorCode.ELECTION_NOT_NEEDED,),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: (ErrorCode.NO_REASSIGNMENT_IN_PROGRESS,),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: (ErrorCode.RESOURCE_NOT_FOUND,),
}
_REFUSED: Final = frozenset(
    {
        # Not permitted
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
        ErrorCode.DELEGATION_TOKEN_OWNER_MISMATCH,
        ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED,
        ErrorCode.POLICY_VIOLATION,
        ErrorCode.THROTTLING_QUOTA_EXCEEDED,
        # Not offered
        ErrorCode.SECURITY_DISABLED,
        ErrorCode.TOPIC_DELETION_DISABLED,
        ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED,
        ErrorCode.UNSUPPORTED_VERSION,
        ErrorCode.UNSUPPORTED_SASL_MECHANISM,
        # Not valid
        ErrorCode.INVALID_REQUEST,
        ErrorCode.INVALID_CONFIG,
        ErrorCode.INVALID_TOPIC_EXCEPTION,
        ErrorCode.INVALID_PARTITIONS,
        ErrorCode.INVALID_REPLICATION_FACTOR,
        ErrorCode.INVALID_REPLICA_ASSIGNMENT,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.DUPLICATE_RESOURCE,
        ErrorCode.UNACCEPTABLE_CREDENTIAL,
    }
)


def write_outcome(request: Request, payload: bytes) -> WriteOutcome:
    """Returns the outcome of a write, given its response; one that is too long to read at once counts as a change."""
    if request.validate_only:
        return WriteOutcome.NOTHING
    if len(payload) > PAUSE_BYTES:
        return WriteOutcome.CHANGED
    api_key, api_version = request.api_key, request.api_version
    try:
        body = decode_response(api_key, api_version, payload, response_body_offset(payload, api_key, api_version))
    except CodecError:
        return WriteOutcome.CHANGED
    codes, already_so = _item_codes(body), _ALREADY_SO.get(api_key, ())
    if not codes or codes.difference(_REFUSED, already_so):
        return WriteOutcome.CHANGED
    return WriteOutcome.NOTHING if codes.isdisjoint(already_so) else WriteOutcome.ALREADY_SO


def _item_codes(struct: Mapping[str, Any]) -> set[int]:
    """Returns the error codes of the innermost items; the error of a struct stands for all items in it."""
    own = {struct["error_code"]} if "error_code" in struct else set()
    if any(own):
        return own
    items = (item for value in struct.values() if isinstance(value, list) for item in value if isinstance(item, dict))
    return {code for item in items for code in _item_codes(item)} or own
