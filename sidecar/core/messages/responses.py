"""Parses the responses of brokers, and rewrites them for the client. Rewriting replaces the brokers' addresses with the
sidecar's addresses.

Only responses with broker addresses, and ApiVersions responses, are changed. All other responses are forwarded
unchanged (tests/architecture/wire_rules.md 1).
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Final

from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.fields import response_fields
from tidegate.codec.headers import ResponseHeader, encode_response_header, response_body_offset
from tidegate.codec.older_metadata import older_metadata
from tidegate.codec.pausing import Pace, Pausing
from tidegate.codec.registry import known_versions
from tidegate.codec.skipping import skip_with_pauses
from tidegate.codec.software import Software
from tidegate.codec.splice import listed_brokers, replace_brokers, replace_coordinators
from tidegate.codec.timeouts import ClusterFacts, needs_request_body, timeout_response
from tidegate.codec.topics import any_has_error, topic_cursor, without_leaders
from tidegate.codec.walk import WALKED, node_endpoints, replace_node_endpoints
from tidegate.sidecar.core.cluster.checks.known_topics import NAME_CHARS_MAX, NOT_THERE_YET, NewTopics
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.positions import has_position
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.messages.addresses import NodePorts, rewrite_brokers, rewrite_coordinators, rewrite_endpoints
from tidegate.sidecar.core.messages.requests import request_body
from tidegate.sidecar.core.messages.response_cache import RESPONSE_BYTES_MAX, RESPONSES_MAX
from tidegate.sidecar.core.messages.versions import narrow_api_versions, read_api_versions

TOPIC_ERRORS_MAX: Final = 1024
_THROTTLE: Final = "throttle_time_ms"
_ID_FIELDS: Final = {ApiKey.METADATA: "node_id", ApiKey.DESCRIBE_CLUSTER: "broker_id"}


@dataclass(frozen=True, slots=True)
class RewrittenResponse:
    """A rewritten response for the client, together with the facts that were found while parsing the response.

    Attributes:
        payload: the rewritten payload.
        lists_no_brokers: this is a Metadata response without brokers.
        leader_changed: this is the response of an API in `WALKED`, and it reports a new leader of a partition.
        position: the broker's metadata offset in an ApiVersions response, or -1 if there is none.
        new_topics: the topics in a Metadata response that no client has been told about yet.
        misses_topics: this is a Metadata response that lacks a topic which its request may be creating.
    """

    payload: bytes
    lists_no_brokers: bool = False
    leader_changed: bool = False
    position: int = -1
    new_topics: NewTopics | None = None
    misses_topics: bool = False


def read_response(payload: bytes, api_key: int, api_version: int, ports: NodePorts) -> Pausing[RewrittenResponse]:
    """Parses a response, and replaces every broker address in it with an address of the sidecar.

    The API must be in `READ_HERE`. From an ApiVersions response, this removes the versions that the sidecar cannot
    parse.

    Raises:
        codec.CodecError: the response is malformed.
        sidecar.core.messages.addresses.PortsExhausted: none of the brokers in the response has a port.
    """
    start = response_body_offset(payload, api_key, api_version)
    if api_key in WALKED:
        walk = node_endpoints(payload, api_key, api_version, start)
        if walk.endpoints:
            endpoints = [dict(endpoint) for endpoint in walk.endpoints]
            payload = replace_node_endpoints(payload, walk, rewrite_endpoints(endpoints, ports))
        return RewrittenResponse(payload, leader_changed=walk.leader_changed)
    if api_key == ApiKey.API_VERSIONS:
        payload, position = rewritten_api_versions(payload, api_version)
        return RewrittenResponse(payload, position=position)
    if api_key == ApiKey.FIND_COORDINATOR:
        not_available = ErrorCode.COORDINATOR_NOT_AVAILABLE
        return RewrittenResponse(
            (
                yield from replace_coordinators(
                    payload, api_version, start, lambda found: rewrite_coordinators(found, ports, not_available)
                )
            )
        )
    left_out: set[int] = set()

    def rewrite(brokers: list[dict[str, Any]]) -> list[dict[str, Any]]:
        left_out.update(broker[id_field] for broker in brokers if ports.advertised(broker[id_field]) is None)
        return rewrite_brokers(brokers, id_field, ports)

    id_field = _ID_FIELDS[ApiKey(api_key)]
    payload = replace_brokers(payload, api_key, api_version, start, rewrite)
    if left_out and api_key == ApiKey.METADATA:
        # A partition whose leader has no port is reported as having no leader at present.
        error = ErrorCode.LEADER_NOT_AVAILABLE
        payload = yield from without_leaders(payload, api_version, start, left_out, error)
    return RewrittenResponse(payload)


def rewritten_api_versions(payload: bytes, api_version: int) -> tuple[bytes, int]:
    """Returns the ApiVersions response for the client, and the metadata offset that the broker has reported in the
    response.

    The offset is -1 if the broker reports none.

    Raises:
        codec.CodecError: the response is malformed.
    """
    read = _api_versions_body if len(payload) <= RESPONSE_BYTES_MAX else _api_versions_body.__wrapped__
    # In every version the header is only the correlation id.
    body, position = read(payload[4:], api_version)
    return payload[:4] + body, position


@lru_cache(RESPONSES_MAX)
def _api_versions_body(body: bytes, api_version: int) -> tuple[bytes, int]:
    offer = read_api_versions(body, api_version, 0)
    position = -1 if offer.position is None or not has_position(offer.versions) else offer.position
    return narrow_api_versions(body, api_version, 0), position


def is_unchanged(payload: bytes, request: Request) -> bool:
    """Returns whether a produce or fetch response can be forwarded unchanged. It can if it reports neither a new leader
    nor a broker address.

    Returns False for any API that is not in `WALKED`.

    Raises:
        codec.CodecError: the response is malformed.
    """
    api_key, api_version = request.api_key, request.api_version
    if api_key not in WALKED:
        return False
    walk = node_endpoints(payload, api_key, api_version, response_body_offset(payload, api_key, api_version))
    return not walk.endpoints and not walk.leader_changed


def brokers_named(payload: bytes, api_key: int, api_version: int) -> Pausing[tuple[Address, ...]]:
    """Returns the real addresses of the brokers that a response lists. Fenced brokers are left out.

    The API must be in `READ_HERE`.

    Raises:
        codec.CodecError: the response is malformed.
    """
    start = response_body_offset(payload, api_key, api_version)
    found: list[dict[str, Any]] = []
    id_field = "node_id"

    def collect(elements: list[dict[str, Any]]) -> list[dict[str, Any]]:
        found.extend(dict(element) for element in elements)
        return elements

    if api_key in WALKED:
        found.extend(node_endpoints(payload, api_key, api_version, start).endpoints)
    elif api_key == ApiKey.FIND_COORDINATOR:
        yield from replace_coordinators(payload, api_version, start, collect)
    elif api_key == ApiKey.METADATA:
        found = listed_brokers(payload, api_key, api_version, start)
    elif api_key in _ID_FIELDS:
        id_field = _ID_FIELDS[ApiKey(api_key)]
        replace_brokers(payload, api_key, api_version, start, collect)
    return addresses_of(found, id_field)


def addresses_of(found: Iterable[dict[str, Any]], id_field: str = "node_id") -> tuple[Address, ...]:
    """Converts the broker entries of a response to `Address` values. Skips fenced brokers, and entries without a valid
    node id or port.
    """
    return tuple(
        Address(NodeId(entry[id_field]), entry["host"], entry["port"], entry.get("rack"))
        for entry in found
        if entry[id_field] >= 0 and entry["port"] > 0 and not entry.get("is_fenced")
    )


def is_refusal(request: Request, payload: bytes, api_version: int) -> bool:
    """Returns whether a Metadata response is an error response that has to be passed to the client. Call this only for
    a response that lists no brokers.

    Raises:
        codec.CodecError: the response is malformed.
    """
    if request.state is not None:
        # The refusal of the client's own ConsistencyState may be in any error field.
        return True
    start = response_body_offset(payload, ApiKey.METADATA, api_version)
    return bool(decode_response(ApiKey.METADATA, api_version, payload, start).get("error_code"))


def misses_topics(payload: bytes, api_version: int) -> Pausing[bool]:
    """Returns whether a Metadata response reports a topic as unknown or without a leader (the errors in
    `NOT_THERE_YET`).

    Raises:
        codec.CodecError: the response is malformed.
    """
    start = response_body_offset(payload, ApiKey.METADATA, api_version)
    return any_has_error(payload, api_version, start, *NOT_THERE_YET)


def topic_errors(payload: bytes, api_version: int) -> Pausing[dict[str, int]]:
    """Returns the error code of each topic that has an error in a Metadata response, by topic name.

    The result has at most `TOPIC_ERRORS_MAX` topics.

    Raises:
        codec.CodecError: the response is malformed.
    """
    start = response_body_offset(payload, ApiKey.METADATA, api_version)
    errors, pace = dict[str, int](), Pace(start)
    topic = topic_cursor(payload, api_version, start)
    while topic.advance():
        if topic.error_code and len(name := topic.name()) <= NAME_CHARS_MAX:
            errors[name] = topic.error_code
            if len(errors) == TOPIC_ERRORS_MAX:
                break
        if pace.is_due(topic.offset):
            yield
    return errors


def unknown_as_leaderless(payload: bytes, api_version: int) -> Pausing[bytes]:
    """Returns a Metadata response with LEADER_NOT_AVAILABLE for each topic that has UNKNOWN_TOPIC_OR_PARTITION.

    Raises:
        codec.CodecError: the response is malformed.
    """
    start = response_body_offset(payload, ApiKey.METADATA, api_version)
    changed, pace = bytearray(payload), Pace(start)
    topic = topic_cursor(payload, api_version, start)
    while topic.advance():
        if topic.error_code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            # In every version, a topic begins with its error code.
            changed[topic.offset : topic.offset + 2] = ErrorCode.LEADER_NOT_AVAILABLE.to_bytes(2)
        if pace.is_due(topic.offset):
            yield
    return bytes(changed)


def in_version_of(request: Request, payload: bytes) -> Pausing[bytes]:
    """Converts a Metadata response down to the API version of the client's request.

    This is needed if the request was sent in the newer `requests.read_only_version`.

    Raises:
        codec.CodecError: the response is malformed.
    """
    start = response_body_offset(payload, request.api_key, request.api_version)
    return older_metadata(payload, start, request.api_version)


def throttle_time_ms(payload: bytes, api_key: int, api_version: int) -> Pausing[int]:
    """Returns the ``throttle_time_ms`` of a response, or 0 if this API version has no such field or is unknown.

    Raises:
        codec.CodecError: the response is malformed.
    """
    is_known = api_version in (known_versions(api_key) or ())
    throttle = response_fields(api_key, api_version).get(_THROTTLE) if is_known else None
    if throttle is None:
        return 0
    start = response_body_offset(payload, api_key, api_version)
    start = yield from skip_with_pauses(payload, start, throttle.before, set(), _THROTTLE)
    return int(throttle.decode(payload, start)[0])


def refusal(
    exchange: Exchange, cluster: ClusterFacts, reason: str, software: Software, *, spares_acknowledgements: bool
) -> bytes | None:
    """Builds the sidecar's own error response to a metadata read that has timed out. Returns None if the client's
    connection has to be closed instead.

    Args:
        spares_acknowledgements: closing the connection would lose the responses to produce requests or writes
            behind the read. A Metadata request then gets an empty response instead of a close. Producers ignore
            that response.

    Raises:
        codec.CodecError: the request is malformed.
    """
    request = exchange.request
    api_key, api_version = request.api_key, request.api_version
    # Decode the request's body only if the response depends on it, because the body may be long.
    body = request_body(request) if needs_request_body(api_key, api_version, software) else {}
    value = timeout_response(api_key, api_version, body, cluster, reason, software)
    if value is None and api_key == ApiKey.METADATA and spares_acknowledgements:
        value = {"brokers": [], "topics": []}
    if value is None:
        return None
    header = ResponseHeader(correlation_id=exchange.correlation_id)
    return encode_response_header(header, api_key, api_version) + encode_response(api_key, api_version, value)
