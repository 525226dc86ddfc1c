"""SASL of the fake broker: PLAIN and OAUTHBEARER with SaslHandshake v1, one principal per connection.

As on Kafka's SASL listeners, a connection accepts only ApiVersions before authentication. The broker closes the
connection after it has rejected a login, and at any request but SaslHandshake once the session has expired (KIP-368).
"""

import asyncio
import math
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

SCRAM = "SCRAM-SHA-256"
_SCRAM_FIRST = re.compile(rb"n,,n=([^,]+),r=.*")
_BEARER = re.compile(rb"n,,\x01auth=Bearer ([^\x01]+)\x01\x01")


@dataclass(slots=True)
class FakeSasl:
    """The accepted credentials.

    Attributes:
        passwords: User to password, for PLAIN.
        tokens: Token to principal, for OAUTHBEARER.
        scram_users: The users of SCRAM-SHA-256. The exchange has its four messages, but no proof is checked.
        lifetime_ms: The session lifetime; 0 if sessions do not expire.
        enforces_lifetime: Whether a request on an expired session closes the connection. Turn it off for sessions of
            milliseconds in real time, which any pause of the machine would end.
        raw_responses: The responses to raw tokens after SaslHandshake v0, in order; None for no response. Without any,
            the broker closes the connection, as for a failed login.
    """

    passwords: dict[str, str] = field(default_factory=dict)
    tokens: dict[str, str] = field(default_factory=dict)
    scram_users: tuple[str, ...] = ()
    lifetime_ms: int = 0
    enforces_lifetime: bool = True
    raw_responses: tuple[bytes | None, ...] = (b"",)

    def principal(self, mechanism: str, message: bytes) -> str | None:
        """The principal of a SASL message; None if the credentials are invalid."""
        if mechanism == "PLAIN":
            _, username, password = (*message.decode(errors="replace").split("\0"), "", "")[:3]
            return username if self.passwords.get(username) == password else None
        if mechanism == SCRAM:
            return next((user for user in self.scram_users if message.startswith(f"c=biws,r={user},".encode())), None)
        found = _BEARER.fullmatch(message)
        return self.tokens.get(found[1].decode()) if found else None


@dataclass(slots=True)
class FakeSession:
    """The authentication of one connection.

    Attributes:
        principal: The authenticated principal; None before authentication.
        logins: The number of successful authentications.
        raw_tokens: The raw tokens received after SaslHandshake v0.
        takes_raw_tokens: Whether the next frame is a raw token.
        is_rejected: Whether the latest login has failed, so that the broker closes the connection after its response.
    """

    sasl: FakeSasl
    principal: str | None = None
    logins: int = 0
    mechanism: str = ""
    raw_tokens: list[bytes] = field(default_factory=list)
    takes_raw_tokens: bool = False
    is_rejected: bool = False
    _ends_s: float = math.inf

    def admits(self, api_key: int) -> bool:
        """Returns False if the session has expired. SaslHandshake is always admitted, and begins a new login."""
        if api_key == ApiKey.SASL_HANDSHAKE:
            self._ends_s = math.inf
        return asyncio.get_running_loop().time() <= self._ends_s or not self.sasl.enforces_lifetime

    def take_raw_token(self, token: bytes) -> bytes | None:
        """The response to a raw token; the last one always authenticates."""
        responses = self.sasl.raw_responses
        if not responses:
            raise ConnectionAbortedError
        self.raw_tokens.append(token)
        if len(self.raw_tokens) == len(responses):
            self.takes_raw_tokens = False
            self.principal = "raw"
        return responses[len(self.raw_tokens) - 1]

    def handshake(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """The response to SaslHandshake."""
        enabled = ["PLAIN", "OAUTHBEARER", *([SCRAM] if self.sasl.scram_users else [])]
        self.mechanism = body["mechanism"]
        self.raw_tokens.clear()
        known = self.mechanism in enabled
        error_code = ErrorCode.NONE if known else ErrorCode.UNSUPPORTED_SASL_MECHANISM
        return {"error_code": error_code, "mechanisms": enabled}

    def authenticate(self, body: Mapping[str, Any]) -> dict[str, Any]:
        """The response to SaslAuthenticate."""
        message = bytes(body["auth_bytes"])
        if self.mechanism == SCRAM and (first := _SCRAM_FIRST.fullmatch(message)):
            # The user's name serves as the nonce, which the client's final message repeats.
            return {"error_code": ErrorCode.NONE, "auth_bytes": b"r=" + first[1] + b",s=QQ==,i=4096"}
        found = self.sasl.principal(self.mechanism, message)
        if found is None and self.mechanism == "OAUTHBEARER" and message != b"\x01":
            return {"error_code": ErrorCode.NONE, "error_message": None, "auth_bytes": b'{"status":"invalid_token"}'}
        if found is None or self.principal not in (None, found):
            self.is_rejected = True
            message_text = "Authentication failed"
            return {
                "error_code": ErrorCode.SASL_AUTHENTICATION_FAILED,
                "error_message": message_text,
                "auth_bytes": b"",
            }
        self.principal = found
        self.logins += 1
        self._ends_s = asyncio.get_running_loop().time() + (self.sasl.lifetime_ms / 1000 or math.inf)
        return {
            "error_code": ErrorCode.NONE,
            "error_message": None,
            "auth_bytes": b"",
            "session_lifetime_ms": self.sasl.lifetime_ms,
        }
