"""Reads and writes Kafka's wire format. Each message has a table, which lists the message's fields. This package
generates its decoders and encoders from these tables.

The package is pure: it uses no socket, clock, event loop or configuration, and makes none of the proxy's decisions. The
functions below decode and encode whole bodies by API key and version. On the hot path, `codec.headers`, `codec.walk`
and `codec.splice` read and change messages without decoding them fully.

Read `schema` first, and then one table in `messages`. To read a request, `frames` cuts the request from the stream, and
`headers` reads the header. `registry` finds the table, and `compiled` builds a decoder from the table for that version.

    whole messages         decoding, encoding, layout, memory; `constructs` is a second decoder
    long messages          pausing, piecewise, returned
    reading only a part    skipper, skipping, walk, fields, error_scan, topics, topic_cursor, produce_acks, use_requests
    changing only a part   splice, fixed_length, tags, older_metadata, produce_topics
    values and names       primitives, uuids, consistency_state, api_keys, error_codes, acl_names, errors
    client libraries       software, tagless_clients, timeouts
    Kafka's log format     log
    `tidegate inspect`     inspect
"""

from collections.abc import Callable, Mapping
from typing import Any

from tidegate.codec.compiled import decode_whole, encoder
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.registry import known_versions, request_table, response_table
from tidegate.codec.schema import Message

__all__ = ["CodecError", "Truncated", "decode_request", "decode_response", "encode_request", "encode_response"]


def decode_request(api_key: int, api_version: int, body: bytes, offset: int = 0) -> dict[str, Any]:
    """Decodes a request body that starts at `offset` and ends at the end of the buffer.

    `codec.compiled.decoder` describes the result.

    Raises:
        CodecError: The body is malformed, bytes are left over, or there is no table for this API and version.
    """
    return decode_whole(_table(api_key, request_table), api_version, body, offset)


def decode_response(api_key: int, api_version: int, body: bytes, offset: int = 0) -> dict[str, Any]:
    """Decodes a response body that starts at `offset` and ends at the end of the buffer.

    `codec.compiled.decoder` describes the result.

    Raises:
        CodecError: The body is malformed, bytes are left over, or there is no table for this API and version.
    """
    return decode_whole(_table(api_key, response_table), api_version, body, offset)


def encode_request(api_key: int, api_version: int, value: Mapping[str, Any]) -> bytes:
    """Encodes a request body from a mapping of field names to values. See `codec.compiled.encoder` for details.

    Raises:
        CodecError: A value does not fit its field, or there is no table for this API and version.
    """
    return encoder(_table(api_key, request_table), api_version)(value)


def encode_response(api_key: int, api_version: int, value: Mapping[str, Any]) -> bytes:
    """Encodes a response body from a mapping of field names to values. See `codec.compiled.encoder` for details.

    Raises:
        CodecError: A value does not fit its field, or there is no table for this API and version.
    """
    return encoder(_table(api_key, response_table), api_version)(value)


def _table(api_key: int, tables: Callable[[int], Message]) -> Message:
    if known_versions(api_key) is None:
        raise CodecError(0, "api_key", f"no table for API key {api_key}")
    return tables(api_key)
