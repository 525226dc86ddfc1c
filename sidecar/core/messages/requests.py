"""Parses the requests that read or write metadata, and prepares them for sending to a broker.

A read is parsed to find out whether it may create topics or refers to one broker. A read may also share a broker
connection with other clients' reads, and a malformed request would close that connection for all of them. A write that
cannot be parsed is forwarded anyway, and its broker decides what happens.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final

from tidegate.codec import CodecError, encode_request, piecewise
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.fields import fields_of
from tidegate.codec.headers import client_id_of, peek_request, request_body_offset, request_state, stamp_request
from tidegate.codec.outer_fields import outer_fields
from tidegate.codec.pausing import Pace, Pausing, finish
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table
from tidegate.codec.topics import requested_topics
from tidegate.sidecar.core.cluster.checks.write_checks import BROKER, BROKER_LOGGER
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.exchanges.names import Name, Names, Resource
from tidegate.sidecar.core.messages.named import ELEMENTS_MAX, WrittenNames
from tidegate.sidecar.core.sessions.apis import TRAITS, Kind, SessionEffect

BROKER_RESOURCES: Final = frozenset({BROKER, BROKER_LOGGER})
"""The ConfigResource types BROKER and BROKER_LOGGER. Only the broker concerned can describe them."""
MANAGED_RESOURCES: Final = frozenset({16, 32})
"""The ConfigResource types CLIENT_METRICS and GROUP. A broker lists such a resource once it has applied the config."""

CLIENT_ID_CHARS_MAX: Final = 100
"""The number of characters of a client id that are kept for reports."""

_SHARED_BYTES_MAX: Final = 512
_SHARED_MAX: Final = 256
"""The number of different short reads that are cached after parsing. An application's clients all send the same
reads.
"""
_FIRST_METADATA_WITH_FLAG: Final = 4
"""Below this version a Metadata request has no ``allow_auto_topic_creation`` and always creates topics."""
_TOPIC: Final = Resource.TOPIC
"""An alias that saves time, because looking up an enum member takes longer than a function call in Python 3.11."""
_ALTER_CONFIGS: Final = frozenset({ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS})


def read_request(payload: bytes) -> Pausing[Request]:
    """Parses a request that reads or writes metadata. Yields to the event loop if the request is long.

    Call this for the requests that are `Disposition.GATED`.

    Raises:
        codec.CodecError: the request is malformed.
    """
    if len(payload) <= _SHARED_BYTES_MAX and TRAITS[peek_request(payload)[0]].kind is Kind.READ:
        return _shared_read(payload[:4] + bytes(4) + payload[8:])
    return (yield from _read_request(payload))


@lru_cache(_SHARED_MAX)
def _shared_read(payload: bytes) -> Request:
    return finish(_read_request(payload))


def streamed_write(beginning: bytes) -> Request:
    """Returns the `Request` for a write that is too large to buffer, from its first bytes.

    The write counts as a write to every resource. Call `read_end` when its last bytes have arrived.
    """
    request = _read_header(beginning)
    request.is_streamed = True
    if request.api_key in _ALTER_CONFIGS:
        request.session_effect = SessionEffect.HEAD_EFFECTIVE
        request.altered_brokers = frozenset({""})
    return request


def read_end(request: Request, end: bytes) -> None:
    """Sets the timeout and ``validate_only`` of a `streamed_write`. ``end`` is the last bytes of its request."""
    _set_outer_fields(request, outer_fields(request.payload, end))


def _read_header(payload: bytes) -> Request:
    api_key, api_version, _ = peek_request(payload)
    traits = TRAITS[api_key]
    request = Request(
        api_key=api_key,
        api_version=api_version,
        kind=traits.kind,
        session_effect=traits.session_effect,
        pinned=traits.pinned,
        is_about_one_broker=traits.pinned,
        effective=traits.effective,
        shows_shared_effects=traits.shows_shared_effects,
        payload=payload,
    )
    with suppress(CodecError):
        request.client_id = (client_id_of(payload) or "")[:CLIENT_ID_CHARS_MAX]
    return request


def _read_request(payload: bytes) -> Pausing[Request]:
    request = _read_header(payload)
    if request.kind is Kind.READ:
        yield from _read_metadata(request) if request.api_key == ApiKey.METADATA else _read_body(request)
        request.state = request_state(payload)
    elif request.session_effect is not SessionEffect.NONE:
        with suppress(CodecError):
            yield from _read_write(request)
    return request


def _read_metadata(request: Request) -> Pausing[None]:
    """Parses the body of a Metadata request, and sets the attributes of ``request`` that depend on the body."""
    payload = request.payload
    fields = fields_of(request_table(ApiKey.METADATA), request.api_version)
    start = request_body_offset(payload)
    count, topics_end = fields["topics"].read_count(payload, start)
    if count > piecewise.ELEMENTS_MAX:
        raise CodecError(start, "topics", f"{count} elements; the limit is {piecewise.ELEMENTS_MAX}")
    if count < 0:
        # Only the decoder knows which versions allow null.
        fields["topics"].decode(payload, start)
    topics: set[Name] = set()
    names_topics = False
    pace = Pace(start)
    for number, (topics_end, name, topic_id) in enumerate(requested_topics(payload, request.api_version, start)):
        names_topics |= name is not None
        if len(topics) <= ELEMENTS_MAX:
            topics.add((_TOPIC, name) if name else (Resource.TOPIC_ID, topic_id.hex()))
        if pace.is_due(topics_end + number * piecewise.ELEMENT_BYTES):
            yield
    flags: dict[str, bool] = {}
    offset = topics_end
    for flag in list(fields)[1:]:
        flags[flag], offset = fields[flag].decode(payload, offset)
    fields.decode_tags(payload, offset)
    # A request for all topics creates no topic, and neither does a request by topic id.
    if names_topics and flags.get("allow_auto_topic_creation", True):
        request.topics_end = topics_end
    # Version 0 has no null: an empty list means all topics.
    request.lists_all_topics = count < 0 or count == request.api_version == 0
    if not request.lists_all_topics and len(topics) <= ELEMENTS_MAX:
        request.names = Names(frozenset(topics))


def _read_body(request: Request) -> Pausing[None]:
    """Parses the body of a read other than Metadata, and sets the attributes of ``request`` that depend on the body."""
    api_key, api_version, payload = request.api_key, request.api_version, request.payload
    shows_shared: set[bool] = set()
    names_a_broker: set[bool] = set()

    def see(element: Any) -> None:
        if api_key == ApiKey.DESCRIBE_CONFIGS:
            is_broker = element["resource_type"] in BROKER_RESOURCES
            request.pinned = request.pinned or is_broker
            request.describes_broker_configs |= element["resource_type"] == BROKER
            request.effective = request.effective or is_broker
            # The broker without a name stands for the defaults of the cluster.
            shows_shared.add(is_broker and not element["resource_name"])
            names_a_broker.add(is_broker and bool(element["resource_name"]))
        elif api_key == ApiKey.LIST_CONFIG_RESOURCES:
            shows_shared.add(element in MANAGED_RESOURCES)

    start = request_body_offset(payload)
    yield from read_piecewise(payload, start, request_table(api_key), api_version, see)
    if api_key == ApiKey.LIST_CONFIG_RESOURCES and not shows_shared:
        # Version 0 lists client metrics; later versions list all types.
        shows_shared = {True} if api_version == 0 else {True, False}
    request.shows_shared_effects = request.shows_shared_effects or True in shows_shared
    request.effective = request.effective or request.shows_shared_effects
    request.mixed = len(shows_shared) > 1
    request.is_about_one_broker = request.is_about_one_broker or names_a_broker == {True}


def _read_write(request: Request) -> Pausing[None]:
    """Parses the body of a metadata write, and sets the attributes of ``request`` that depend on the body."""
    names = WrittenNames(request.api_key)
    altered_brokers: set[str] = set()

    def see(element: Any) -> None:
        names.see(element)
        if request.api_key in _ALTER_CONFIGS and element["resource_type"] in BROKER_RESOURCES:
            # The configs of topics include a new broker default only once the broker has applied that default.
            request.session_effect = SessionEffect.HEAD_EFFECTIVE
            if element["resource_type"] == BROKER:
                altered_brokers.add(element["resource_name"])

    payload, table = request.payload, request_table(request.api_key)
    body, _ = yield from read_piecewise(payload, request_body_offset(payload), table, request.api_version, see)
    request.names = names.result()
    request.altered_brokers = frozenset(altered_brokers)
    _set_outer_fields(request, body)


def _set_outer_fields(request: Request, body: dict[str, Any]) -> None:
    request.timeout_ms = body.get("timeout_ms", 0)
    request.validate_only = body.get("validate_only", False)


def request_body(request: Request) -> dict[str, Any]:
    """Decodes and returns the body of a request.

    Raises:
        codec.CodecError: the request is malformed.
    """
    start = request_body_offset(request.payload)
    # Brokers ignore bytes after the body: librdkafka's Metadata requests have three.
    return decoder(request_table(request.api_key), request.api_version)(request.payload, start)[0]


def payload_to_send(
    request: Request,
    correlation_id: int,
    *,
    read_only: bool,
    stamp: ConsistencyState | None = None,
    only_topics: Sequence[str] = (),
) -> bytes:
    """Returns the bytes to send to a broker for ``request``, with the given correlation id.

    Args:
        read_only: turn topic auto-creation off. The response then has the version that `read_only_version` returns.
        stamp: the ConsistencyState to put into the header. None leaves the header as the client wrote it.
        only_topics: if not empty, a Metadata request names only these topics, and may create them.
    """
    payload = _unstamped_payload(request, correlation_id, read_only=read_only)
    if only_topics:
        body = {"topics": [{"name": name} for name in only_topics], "allow_auto_topic_creation": True}
        payload = payload[: request_body_offset(payload)] + encode_request(ApiKey.METADATA, request.api_version, body)
    return payload if stamp is None else stamp_request(payload, stamp)


def _unstamped_payload(request: Request, correlation_id: int, *, read_only: bool) -> bytes:
    payload, correlation = memoryview(request.payload), correlation_id.to_bytes(4, "big", signed=True)
    if not read_only:
        return b"".join((payload[:4], correlation, payload[8:]))
    end = request.topics_end
    if request.api_version >= _FIRST_METADATA_WITH_FLAG:
        return b"".join((payload[:4], correlation, payload[8:end], b"\0", payload[end + 1 :]))
    # The versions differ only in the flag after the topics.
    version = _FIRST_METADATA_WITH_FLAG.to_bytes(2, "big")
    return b"".join((payload[:2], version, correlation, payload[8:end], b"\0", payload[end:]))


def read_only_version(request: Request) -> int:
    """Returns the API version to use when a Metadata request is sent with topic auto-creation turned off.

    This is the client's version, unless that version is too old to have ``allow_auto_topic_creation``.
    """
    return max(request.api_version, _FIRST_METADATA_WITH_FLAG)
