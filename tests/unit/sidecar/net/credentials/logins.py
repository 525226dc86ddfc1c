"""A broker whose side of a login is scripted, and whether a client is served."""

from collections.abc import Callable, Mapping
from typing import Any

from tests.support.state_client import StateClient
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode


class ScriptedBroker:
    """Responds to SaslHandshake, and to each SaslAuthenticate with the result of ``step``."""

    def __init__(
        self,
        step: Callable[[bytes], bytes],
        *,
        handshake: Mapping[str, Any] | None = None,
        authenticate_version: int | None = 2,
    ) -> None:
        self.asked: list[tuple[int, int, Mapping[str, Any]]] = []
        self._step = step
        self._handshake = handshake or {"error_code": ErrorCode.NONE, "mechanisms": []}
        self._version = authenticate_version

    async def call(self, api_key: int, api_version: int, body: Mapping[str, Any]) -> dict[str, Any]:
        self.asked.append((api_key, api_version, body))
        if api_key == ApiKey.SASL_HANDSHAKE:
            return dict(self._handshake)
        assert api_key == ApiKey.SASL_AUTHENTICATE
        try:
            return {"error_code": ErrorCode.NONE, "error_message": None, "auth_bytes": self._step(body["auth_bytes"])}
        except Refusal as refusal:
            code = ErrorCode.SASL_AUTHENTICATION_FAILED
            return {"error_code": code, "error_message": refusal.words, "auth_bytes": b""}

    def version(self, api_key: int) -> int | None:
        assert api_key == ApiKey.SASL_AUTHENTICATE
        return self._version


class Refusal(Exception):
    def __init__(self, words: str | None) -> None:
        super().__init__(words)
        self.words = words


async def is_served(sidecar):
    async with await StateClient.open(sidecar.nodes[1]) as client:
        return (await client.ask(ApiKey.METADATA, 12, {"topics": []})).body["cluster_id"] == "fake"
