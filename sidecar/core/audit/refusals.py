"""Finds the resources that a read was not authorized to see. Most reads are authorized, so a short look comes first."""

import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import chain
from typing import Final

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.error_scan import error_codes
from tidegate.codec.fields import fields_of
from tidegate.codec.headers import peek_request, request_body_offset, response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, Pausing
from tidegate.codec.registry import request_table
from tidegate.sidecar.core.audit.resources import CLUSTER, Body, Resource, config_resource, error, topic_resource

AUTHORIZATION_ERRORS: Final = frozenset(
    {
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
        ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    }
)

_ERROR_BYTES: Final = re.compile(b"|".join(re.escape(code.to_bytes(2, "big")) for code in sorted(AUTHORIZATION_ERRORS)))


def may_be_refused(request: bytes, response: bytes) -> bool:
    """Returns whether `is_refused` has to look at a response; takes microseconds."""
    if len(response) <= PAUSE_BYTES:
        return _ERROR_BYTES.search(response) is not None
    # Long responses are mostly those to Metadata requests for all topics, in which unauthorized ones are left out.
    api_key, api_version, _ = peek_request(request)
    if api_key != ApiKey.METADATA:
        return True
    topics = fields_of(request_table(api_key), api_version)["topics"]
    return topics.read_count(request, request_body_offset(request))[0] > 0


def is_refused(response: bytes, api_key: int, api_version: int) -> Pausing[bool]:
    """Returns whether a response has an authorization error; False if it is malformed."""
    with suppress(CodecError):
        start = response_body_offset(response, api_key, api_version)
        return not AUTHORIZATION_ERRORS.isdisjoint((yield from error_codes(response, api_key, api_version, start)))
    return False


def refused(response: Body) -> Iterator[Resource]:
    """Returns the resources that a read was refused."""
    if response.get("error_code") in AUTHORIZATION_ERRORS:
        yield CLUSTER | error(response["error_code"])
    for item in chain(response.get("topics", ()), response.get("results", ())):
        if item["error_code"] in AUTHORIZATION_ERRORS:
            resource = config_resource(item) if "resource_type" in item else topic_resource(item)
            yield resource | error(item["error_code"])
