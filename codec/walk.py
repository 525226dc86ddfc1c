"""Finds error codes and NodeEndpoints in responses about partitions, without decoding records.

A partition that has moved gets an error code; from Produce v10 and Fetch v16 on the response also has the new leader's
address, in a tagged field at its very end (KIP-951); ShareFetch and ShareAcknowledge have it in an ordinary array at
the end. The walk follows the length prefixes to that tail and collects the partitions' error codes;
`replace_node_endpoints` then changes only the tail. Everything else, unknown tagged fields included, is copied byte for
byte.

This module needs the whole response; `codec.chunked_walk` finds the same tail in a response that arrives in chunks, and
passes it to `walk_tail`. Which addresses to write is decided by `sidecar.core.messages.addresses`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Final, Literal, NamedTuple, final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import check_version
from tidegate.codec.decoding import Decode, field_decoder
from tidegate.codec.encoding import Encode, field_encoder
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.errors import CodecError
from tidegate.codec.registry import response_table
from tidegate.codec.schema import INT32, Field, Message, field, struct
from tidegate.codec.skipping import Program, skip, skip_program
from tidegate.codec.tags import read_tag_section, with_tag

LEADER_CHANGE_ERRORS: Final = frozenset(
    {
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.REPLICA_NOT_AVAILABLE,
        ErrorCode.KAFKA_STORAGE_ERROR,
        ErrorCode.LISTENER_NOT_FOUND,
        ErrorCode.FENCED_LEADER_EPOCH,
        ErrorCode.UNKNOWN_LEADER_EPOCH,
        ErrorCode.UNKNOWN_TOPIC_ID,
        ErrorCode.INCONSISTENT_TOPIC_ID,
    }
)
"""After these a client requests metadata, which must not be older than that of the broker that returned the error."""

_NODE_ENDPOINTS: Final = "node_endpoints"
_HEADER: Final = struct("header", field("correlation_id", INT32))
WALKED: Final = frozenset({ApiKey.PRODUCE, ApiKey.FETCH, ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE})
"""The APIs whose responses can be walked."""


@final
class Walk(NamedTuple):
    """The result of the walk over one response.

    Attributes:
        api_key: One of `WALKED`.
        api_version: The version of the request.
        error_codes: The error codes other than 0 of the partitions.
        endpoints: The decoded NodeEndpoints, each with `node_id host port rack`; may be empty.
        tail_start: Offset of the part that holds the endpoints: the tagged section at the end of the body, or in the
            share APIs the array before it. -1 in versions that are not flexible.
    """

    api_key: int
    api_version: int
    error_codes: frozenset[int]
    endpoints: tuple[dict[str, Any], ...]
    tail_start: int

    @property
    def leader_changed(self) -> bool:
        """Whether a partition's error means that the client's metadata is out of date."""
        return not LEADER_CHANGE_ERRORS.isdisjoint(self.error_codes)


def node_endpoints(payload: bytes, api_key: int, api_version: int, body_offset: int) -> Walk:
    """Walk over a whole response of one of the `WALKED` APIs, in any version.

    The time depends on the number of partitions and aborted transactions, not on the number of bytes; nothing is
    copied.

    Raises:
        CodecError: The response is malformed, or the version is unknown.
    """
    plan = plan_of(api_key, api_version)
    error_codes: set[int] = set()
    end = skip(payload, body_offset, plan.before, error_codes, plan.name)
    return _walk_tail(payload, end, plan, frozenset(error_codes))


def has_no_errors_or_endpoints(payload: bytes, api_key: int, api_version: int) -> bool:
    """Whether a response has neither a partition with an error nor anything in its tail, like nearly all.

    Otherwise `node_endpoints` must look closer: errors and tagged fields may have nothing to do with leaders.

    Raises:
        CodecError: The response is malformed, or the version is unknown.
    """
    plan = plan_of(api_key, api_version)
    error_codes: set[int] = set()
    end = skip(payload, 0, plan.header_and_before, error_codes, plan.name)
    return not error_codes and payload[end:] == plan.empty_tail


def walk_tail(tail: bytes, api_key: int, api_version: int, error_codes: frozenset[int]) -> Walk:
    """Walk over the part that `codec.chunked_walk` left: the response from its tail on.

    Pass the result to `replace_node_endpoints` together with that tail.

    Raises:
        CodecError: The tail is malformed, or the version is unknown.
    """
    return _walk_tail(tail, 0, plan_of(api_key, api_version), error_codes)


def replace_node_endpoints(payload: bytes, walk: Walk, endpoints: Iterable[Mapping[str, Any]]) -> bytes:
    """The response with these NodeEndpoints instead of its own.

    Args:
        payload: The payload, or tail, that was walked.
        walk: The result of that walk.
        endpoints: Mappings with `node_id host port rack`.

    Raises:
        CodecError: An endpoint does not fit, or this version has no NodeEndpoints.
    """
    plan = plan_of(walk.api_key, walk.api_version)
    wanted = list(endpoints)
    if plan.place == "nowhere":
        if wanted:
            raise CodecError(0, _NODE_ENDPOINTS, f"version {walk.api_version} has none")
        return payload
    content = bytearray()
    plan.encode(wanted, content)
    if plan.place == "array":
        _, end = plan.decode(payload, walk.tail_start)
        return b"".join((payload[: walk.tail_start], content, payload[end:]))
    section = read_tag_section(payload, walk.tail_start, plan.name)
    return with_tag(payload, section, plan.tag, bytes(content) if wanted else None)


def tags_start(payload: bytes, walk: Walk) -> int:
    """Offset of the tagged section at the end of the body, in the payload or tail that was walked.

    Raises:
        CodecError: The version is not flexible.
    """
    plan = plan_of(walk.api_key, walk.api_version)
    if not plan.flexible:
        raise CodecError(0, plan.name, f"version {walk.api_version} has no tagged fields")
    return plan.decode(payload, walk.tail_start)[1] if plan.place == "array" else walk.tail_start


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """How to walk over one API's response in one version.

    Attributes:
        api_key: The API.
        api_version: The version.
        name: The response's name in errors.
        before: The program that skips everything before the tail.
        header_and_before: The same with the response header.
        flexible: Whether a tagged section ends the body.
        place: Where the endpoints are.
        tag: Their tag, or -1.
        decode: Decodes them.
        encode: Encodes them.
        empty_tail: The tail of a response that has neither endpoints nor tagged fields.
    """

    api_key: int
    api_version: int
    name: str
    before: Program
    header_and_before: Program
    flexible: bool
    place: Literal["tag", "array", "nowhere"]
    tag: int
    decode: Decode
    encode: Encode
    empty_tail: bytes


@cache
def plan_of(api_key: int, api_version: int) -> Plan:
    """The plan for one of the `WALKED` APIs.

    Raises:
        CodecError: It is not one of them, or the version is unknown.
    """
    if api_key not in WALKED:
        raise CodecError(0, "api_key", f"no walk for API key {api_key}")
    table = response_table(api_key)
    check_version(table, api_version)
    flexible = table.is_flexible(api_version)
    endpoints = _endpoints_field(table)
    place: Literal["tag", "array", "nowhere"] = "array" if endpoints.tag is None else "tag"
    fields = tuple(field for field in table.body.fields if field is not endpoints)
    before = skip_program(fields, api_version, flexible, tags=False)
    encode = field_encoder(endpoints, api_version, flexible, "")
    empty_tail = bytearray()
    if place == "array" and api_version in endpoints.versions:
        encode([], empty_tail)
    if flexible:
        empty_tail += b"\0"
    header_and_before = skip_program((_HEADER, *fields), api_version, flexible, tags=False)
    return Plan(
        api_key=api_key,
        api_version=api_version,
        name=f"{table.api_key.name} response",
        before=before,
        header_and_before=header_and_before,
        flexible=flexible,
        place=place if api_version in endpoints.versions else "nowhere",
        tag=-1 if endpoints.tag is None else endpoints.tag,
        decode=field_decoder(endpoints, api_version, flexible, ""),
        encode=encode,
        empty_tail=bytes(empty_tail),
    )


def _walk_tail(payload: bytes, start: int, plan: Plan, error_codes: frozenset[int]) -> Walk:
    end = start
    endpoints: Sequence[dict[str, Any]] = ()
    if plan.place == "array":
        endpoints, end = plan.decode(payload, end)
    if plan.flexible:
        if payload[end : end + 1] == b"\0":
            end += 1
        else:
            tagged, end = _read_tags(payload, end, plan)
            endpoints = endpoints or tagged
    if end != len(payload):
        raise CodecError(end, plan.name, f"{len(payload) - end} bytes left over")
    return Walk(plan.api_key, plan.api_version, error_codes, tuple(endpoints), start if plan.flexible else -1)


def _endpoints_field(table: Message) -> Field:
    return next(field for field in table.body.fields if field.name == _NODE_ENDPOINTS)


def _read_tags(payload: bytes, offset: int, plan: Plan) -> tuple[tuple[dict[str, Any], ...], int]:
    section = read_tag_section(payload, offset, plan.name)
    entry = section.find(plan.tag) if plan.place == "tag" else None
    if entry is None:
        return (), section.end
    endpoints, end = plan.decode(payload, entry.content_start)
    if end != entry.end:
        raise CodecError(end, _NODE_ENDPOINTS, f"the tagged field ends at byte {entry.end}")
    return tuple(endpoints), section.end
