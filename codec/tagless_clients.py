"""Recognises the clients that fail on a tagged field in a response header, and so must get no ConsistencyState.

Kafka has never sent such a field, and some libraries take the header to have a fixed length. They name themselves in
ApiVersions (KIP-511), but @platformatic/kafka only on its first connection: its others are known by their client id.
"""

from typing import Final, final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder
from tidegate.codec.errors import CodecError
from tidegate.codec.headers import client_id_of, peek_request, request_body_offset
from tidegate.codec.registry import request_table

_SOFTWARE: Final = frozenset({"sarama", "platformatic-kafka"})
_SARAMAS_CLIENT_ID: Final = "sarama"
"""Its default, which also tells a client that is configured to send no ApiVersions."""
CLIENT_IDS_MAX: Final = 1024
_CLIENT_ID_CHARS_MAX: Final = 256


@final
class TaglessClients:
    """The client ids that such software has used last."""

    def __init__(self) -> None:
        self._client_ids: dict[str, None] = {}

    def reads_tags(self, payload: bytes) -> bool:
        """Whether the sender of a request can read tags; to be asked of a connection's first, and of ApiVersions."""
        try:
            client_id, software = (client_id_of(payload) or "")[:_CLIENT_ID_CHARS_MAX], _software_of(payload)
        except CodecError:
            return True
        if software is None:
            return client_id != _SARAMAS_CLIENT_ID and client_id not in self._client_ids
        if software in _SOFTWARE and client_id:
            self._client_ids.pop(client_id, None)
            self._client_ids[client_id] = None
            if len(self._client_ids) > CLIENT_IDS_MAX:
                del self._client_ids[next(iter(self._client_ids))]
        return software not in _SOFTWARE


def _software_of(payload: bytes) -> str | None:
    api_key, api_version, _ = peek_request(payload)
    if api_key != ApiKey.API_VERSIONS:
        return None
    body, _ = decoder(request_table(api_key), api_version)(payload, request_body_offset(payload))
    return body.get("client_software_name")
