"""Recognises the client libraries that fail if a response header contains a tagged field. Responses to these clients
must not have the tagged header field `ConsistencyState` (KIP-1243).

Kafka has never sent such a field, and some libraries assume that the header has a fixed length. They send their
software name in ApiVersions (KIP-511). But @platformatic/kafka does that only on its first connection, so its other
connections are recognised by their client id.

kafkajs fails only on the responses in `MISREAD_BY_KAFKAJS`, and never sends its software name. So those responses have
no `ConsistencyState` until `rules_out_kafkajs` is true for a request on the connection.
"""

from typing import Final, final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.compiled import decoder
from tidegate.codec.errors import CodecError
from tidegate.codec.headers import client_id_of, peek_request, request_body_offset, request_state
from tidegate.codec.registry import request_table
from tidegate.codec.software import software_of

MISREAD_BY_KAFKAJS: Final = frozenset({ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.LIST_PARTITION_REASSIGNMENTS})
"""The only APIs that kafkajs uses in a flexible version. It skips a tagged field by a wrong length."""

_TAGLESS_SOFTWARE: Final = frozenset({"sarama", "platformatic-kafka"})
_SARAMAS_CLIENT_ID: Final = "sarama"
"""The default client id of sarama. It also identifies a sarama client that is configured not to send ApiVersions."""
CLIENT_IDS_MAX: Final = 1024
_CLIENT_ID_CHARS_MAX: Final = 256


@final
class TaglessClients:
    """Detects clients that fail if a response header contains a tagged field. It remembers the client ids of the most
    recently detected clients.
    """

    def __init__(self) -> None:
        self._client_ids: dict[str, None] = {}

    def reads_tags(self, payload: bytes) -> bool:
        """Returns whether the client that sent this request can read tagged fields in a response header.

        Call this for the first request of each connection, and for every ApiVersions request. If an ApiVersions request
        shows that the client cannot read them, its client id is remembered.
        """
        try:
            client_id, software = (client_id_of(payload) or "")[:_CLIENT_ID_CHARS_MAX], _software_of(payload)
        except CodecError:
            return True
        if software is None:
            return client_id != _SARAMAS_CLIENT_ID and client_id not in self._client_ids
        if software in _TAGLESS_SOFTWARE and client_id:
            self._client_ids.pop(client_id, None)
            self._client_ids[client_id] = None
            if len(self._client_ids) > CLIENT_IDS_MAX:
                del self._client_ids[next(iter(self._client_ids))]
        return software not in _TAGLESS_SOFTWARE


def rules_out_kafkajs(payload: bytes) -> bool:
    """Returns True if the request `payload` cannot have come from the client library kafkajs. Returns False if the
    sender might be kafkajs.

    The result is True if the request has a software name or a `ConsistencyState`, because kafkajs sends neither.
    """
    try:
        if peek_request(payload)[0] == ApiKey.API_VERSIONS and software_of(payload).has_name:
            return True
        return request_state(payload) is not None
    except CodecError:
        return False


def _software_of(payload: bytes) -> str | None:
    api_key, api_version, _ = peek_request(payload)
    if api_key != ApiKey.API_VERSIONS:
        return None
    body, _ = decoder(request_table(api_key), api_version)(payload, request_body_offset(payload))
    return body.get("client_software_name")
