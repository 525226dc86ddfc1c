"""Decodes requests and encodes responses for brokers and controllers; long ones with pauses."""

from collections.abc import Mapping
from typing import Any, Final

from tidegate.backend.net.listener.listener import CloseWithoutResponse
from tidegate.codec import CodecError
from tidegate.codec.compiled import decoder, piecewise_encoder
from tidegate.codec.pausing import PAUSE_BYTES, Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table

Body = Mapping[str, Any]

PIECEWISE_BYTES_MAX: Final = 4 << 20
"""Enough to name 100 000 topics. Longer requests are decoded at once, because only that decoder limits its memory."""


def decode_body(api_key: int, api_version: int, payload: bytes, offset: int) -> Pausing[dict[str, Any]]:
    """Decode a request body. As in Kafka, bytes after it are ignored: librdkafka's Metadata request has three.

    Raises:
        CodecError: It is malformed.
    """
    table = request_table(api_key)
    if PAUSE_BYTES < len(payload) <= PIECEWISE_BYTES_MAX:
        request, _ = yield from read_piecewise(payload, offset, table, api_version, elements_max=len(payload))
    else:
        request, _ = decoder(table, api_version)(payload, offset)
    return request


def encode_body(api_key: int, api_version: int, response: Body) -> Pausing[bytes]:
    """Encode a response body, whose arrays may be iterators.

    Raises:
        CloseWithoutResponse: A string exceeds the protocol's limit; the request contained one of about that length.
    """
    try:
        return (yield from piecewise_encoder(response_table(api_key), api_version)(response))
    except CodecError as error:
        raise CloseWithoutResponse(f"the response cannot be encoded: {error}") from error
