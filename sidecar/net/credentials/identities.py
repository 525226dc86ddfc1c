"""Watches the SASL logins of clients, so that the sidecar can repeat a client's login at another broker. It needs this
to *reroute* the client's metadata requests (*reads*) to that broker. An *identity* (`Identity`) is a number that the
sidecar assigns to the credentials of such a login.

    SaslHandshake           selects the mechanism. PLAIN and OAUTHBEARER need one message, which can be replayed
    SaslAuthenticate        carries that message. Once the broker has accepted it, the client has an identity
    another login           clears the identity until the broker has accepted the new login
    the SASL session ends   the identity is cleared, unless the client has logged in again (KIP-368)

SaslAuthenticate v0 does not report the lifetime of the SASL session, although the broker enforces it. For such a
client, the sidecar uses the lifetime that its own broker connections get with the same credentials.

Clients with the same mechanism and the same message share an identity, and share its broker connections. The messages
are secrets. They are kept in memory only while a client that has sent them is connected, and are never logged. The core
sees only the numbers.

Other logins (SCRAM, GSSAPI, and all logins after SaslHandshake v0) cannot be replayed, so the reads of those clients
are never rerouted. The exception is a SCRAM client that logs in as the sidecar's own user (see `shared_login`). That
client gets an identity once the broker has accepted its SCRAM proof.

If a client has to log in, `awaits_login` is set until the broker has accepted the client's first login. Meanwhile, the
client's metadata reads and writes are forwarded without being decoded.
"""

import hashlib
import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, Protocol

from tidegate.codec import CodecError, decode_request, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.config.advice import Advice
from tidegate.sidecar.core.cluster.ids import OWN, Identity
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import Event, IdentityChanged, IdentityGone
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.raw_tokens import is_challenge
from tidegate.sidecar.net.admin.log_throttle import LogThrottle, Timer
from tidegate.sidecar.net.credentials.sasl import Login, ReplayableLogin
from tidegate.sidecar.net.credentials.shared_login import SharedLogin

log = logging.getLogger("tidegate.identities")

LOGIN_KEYS: Final = frozenset({ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE})
REPLAYABLE_MECHANISMS: Final = frozenset({"PLAIN", "OAUTHBEARER"})
"""The mechanisms whose login is a single message, which any broker accepts."""
IDENTITIES_MAX: Final = 1000
"""The maximum number of identities. A client with yet another login gets none, so its reads are not rerouted."""
MESSAGE_BYTES_MAX: Final = 65_536
PENDING_STEPS_MAX: Final = 8
"""The maximum number of SASL requests in flight for one client. A client that sends more is no longer tracked."""
RETRY_REFUSED_AFTER_MS: Final = 30_000.0
"""How long a client that logs in gets no identity after a broker has rejected the same credentials.

The sidecar does not send the credentials to other brokers during this time, because some brokers count failed logins.
Afterwards it uses them again only when a client logs in with them again.
"""

ClientLogin = ReplayableLogin | SharedLogin
"""The credentials with which one of the sidecar's broker connections logs in as a client's principal."""

_FIRST_VERSION_WITHOUT_RAW_TOKENS: Final = 1
_FIRST_VERSION_WITH_LIFETIME: Final = 1
"""The first version of SaslAuthenticate that reports the session lifetime."""
_SCRAM_SUCCESS: Final = b"v="
_BOUND_TO_HOST: Final = {
    "AWS_MSK_IAM": "set sasl.mechanism=OAUTHBEARER with IAMOAuthBearerLoginCallbackHandler in the client",
    "GSSAPI": "use SCRAM, PLAIN or OAUTHBEARER in the client",
}
"""The mechanisms whose login is valid only for the host that the client connects to, each with advice for the user."""


class IdentityDriver(Protocol):
    """The part of the `Driver` that `Identities` uses."""

    advice: Advice
    log_throttle: LogThrottle

    def handle(self, event: Event) -> None:
        """Passes an event to the state machine in `sidecar.core`."""

    def close_channels(self, identity: Identity) -> None:
        """Closes all broker connections that the sidecar has opened with the login of ``identity``.

        The core gets no event about these closed connections.
        """

    def now_ms(self) -> float:
        """Returns the current time in ms."""


@dataclass(slots=True)
class _Authentication:
    """The progress of the SASL login on one client connection.

    Attributes:
        steps: one entry for each SASL request in flight. The entry is the mechanism of a SaslHandshake, the message of
            a SaslAuthenticate, or None for a request that is malformed or too long.
        mechanism: the mechanism that the broker has accepted. It is set until the first message gets its response.
        claimed: the login of the user in SCRAM's first message. It is set until the client's proof gets its response.
        tracked: False once the sidecar can no longer know the client's identity.
    """

    steps: deque[str | bytes | None] = field(default_factory=deque, repr=False)
    mechanism: str | None = None
    claimed: SharedLogin | None = None
    tracked: bool = True


@dataclass(slots=True)
class _SharedIdentity:
    """An identity, its credentials, and the client connections that have logged in with these credentials.

    Attributes:
        connections: each connection with the timer for the end of its SASL session, if that session expires.
        login_times_ms: when each connection has logged in that used SaslAuthenticate v0, and so was told no lifetime.
        lifetime_ms: the session lifetime on the sidecar's own connections with these credentials; 0 if none is known.
    """

    identity: Identity
    login: ClientLogin
    connections: dict[ClientConnection, Timer | None] = field(default_factory=dict)
    login_times_ms: dict[ClientConnection, float] = field(default_factory=dict)
    lifetime_ms: int = 0


class Identities:
    """Tracks the identities of all clients.

    Args:
        call_later: the event loop's ``call_later``.

    Attributes:
        own_login: the sidecar's own login, which `App` sets; None if SASL is not configured.
    """

    def __init__(self, driver: IdentityDriver, call_later: Callable[[float, Callable[[], None]], Timer]) -> None:
        self.own_login: Login | None = None
        self._driver = driver
        self._call_later = call_later
        self._authentications: dict[ClientConnection, _Authentication] = {}
        self._by_login: dict[ClientLogin, _SharedIdentity] = {}
        self._by_identity: dict[Identity, _SharedIdentity] = {}
        self._by_connection: dict[ClientConnection, _SharedIdentity] = {}
        self._refused_ms: dict[bytes, float] = {}
        self._last = OWN

    def __len__(self) -> int:
        return len(self._by_identity)

    def login(self, identity: Identity) -> ClientLogin | None:
        """Returns the credentials of an identity, or None if no client has this identity any more."""
        known = self._by_identity.get(identity)
        return None if known is None else known.login

    def request_sent(self, connection: ClientConnection, request: Request) -> None:
        """Records a client's SaslHandshake or SaslAuthenticate request, which is being forwarded to the broker. The
        client loses its previous identity.
        """
        authentication = self._authentications.setdefault(connection, _Authentication())
        self._clear_identity(connection)
        if len(authentication.steps) >= PENDING_STEPS_MAX:
            authentication.tracked = False
        if authentication.tracked:
            authentication.steps.append(self._read_step(authentication, request))

    def response_received(self, connection: ClientConnection, request: Request, payload: bytes) -> None:
        """Processes the broker's response to a client's SASL request. After a successful login, the client gets an
        identity, provided that the sidecar is able to repeat the login.

        Call this before the response is sent to the client.
        """
        accepted = _accepted_body(request, payload)
        if accepted is not None and request.api_key == ApiKey.SASL_AUTHENTICATE:
            connection.awaits_login &= is_challenge(accepted["auth_bytes"])
        authentication = self._authentications.get(connection)
        if authentication is None or not authentication.tracked or not authentication.steps:
            return
        step = authentication.steps.popleft()
        mechanism, authentication.mechanism = authentication.mechanism, None
        claimed = authentication.claimed
        authentication.claimed = None
        if authentication.steps:
            return
        reports_lifetime = request.api_version >= _FIRST_VERSION_WITH_LIFETIME
        if isinstance(step, str):
            authentication.mechanism = step if accepted is not None else None
        elif isinstance(step, bytes) and mechanism in REPLAYABLE_MECHANISMS:
            login = ReplayableLogin(mechanism=mechanism, message=step)
            if accepted is not None and not accepted["auth_bytes"]:
                self._accepted(connection, login, accepted["session_lifetime_ms"] if reports_lifetime else None)
            elif (known := self._by_login.get(login)) is not None:
                self.login_refused(known.identity, "the client's broker has rejected it")
        elif isinstance(step, bytes) and accepted is not None and reports_lifetime:
            if mechanism is not None:
                authentication.claimed = SharedLogin.of(self.own_login, mechanism, step)
            elif claimed is not None and bytes(accepted["auth_bytes"]).startswith(_SCRAM_SUCCESS):
                self._accepted(connection, claimed, accepted["session_lifetime_ms"])

    def channel_logged_in(self, identity: Identity, lifetime_ms: int) -> None:
        """Records the session lifetime that a broker has given to the sidecar's connection with the credentials of
        ``identity``. It applies to the clients that used SaslAuthenticate v0, counted from each client's login.

        If brokers give different lifetimes, the shortest applies. The identity ends in this call if the SASL sessions
        of all its clients have already expired.
        """
        known = self._by_identity.get(identity)
        if known is None or lifetime_ms <= 0:
            return
        # A session ends with its OAuth token at the latest. So a later login gets less time than the clients have got.
        is_token = isinstance(known.login, ReplayableLogin) and known.login.mechanism == "OAUTHBEARER"
        if known.lifetime_ms and (is_token or lifetime_ms >= known.lifetime_ms):
            return
        known.lifetime_ms = lifetime_ms
        for connection, login_ms in list(known.login_times_ms.items()):
            if (left_ms := login_ms + lifetime_ms - self._driver.now_ms()) > 0:
                self._expire_after(known, connection, left_ms)
            else:
                self._clear_identity(connection)

    def client_closed(self, connection: ClientConnection) -> None:
        """Removes the login state of a client that has disconnected."""
        self._authentications.pop(connection, None)
        self._release(connection)

    def login_refused(self, identity: Identity, why: str) -> None:
        """Removes an identity after a broker has rejected its credentials. The reads of the clients that had this
        identity are no longer rerouted.
        """
        known = self._by_identity.get(identity)
        if known is None:
            return
        text = f"a client's login was rejected, so its reads are no longer routed to other brokers: {why}"
        self._driver.log_throttle.log(log, logging.INFO, text)
        now_ms = self._driver.now_ms()
        self._refused_ms = {fingerprint: until for fingerprint, until in self._refused_ms.items() if until > now_ms}
        if len(self._refused_ms) < IDENTITIES_MAX:
            self._refused_ms[_fingerprint(known.login)] = now_ms + RETRY_REFUSED_AFTER_MS
        for connection in list(known.connections):
            self._release(connection)

    # Steps

    def _read_step(self, authentication: _Authentication, request: Request) -> str | bytes | None:
        payload, api_key, version = request.payload, request.api_key, request.api_version
        try:
            body = decode_request(api_key, version, payload, request_body_offset(payload))
        except CodecError:
            return None
        if api_key == ApiKey.SASL_HANDSHAKE:
            if version < _FIRST_VERSION_WITHOUT_RAW_TOKENS:
                # The SASL messages that follow have no Kafka header, and are forwarded without being decoded.
                authentication.tracked = False
            if remedy := _BOUND_TO_HOST.get(body["mechanism"]):
                text = (
                    f"a client logs in with {body['mechanism']}, which names the sidecar's host, but each broker "
                    f"expects its own host name; {remedy}, or {self._driver.advice.use_sidecar_identity()}"
                )
                self._driver.log_throttle.log(log, logging.WARNING, text)
            return str(body["mechanism"])
        message = bytes(body["auth_bytes"])
        return message if len(message) <= MESSAGE_BYTES_MAX else None

    def _accepted(self, connection: ClientConnection, login: ClientLogin, lifetime_ms: int | None) -> None:
        known = self._by_login.get(login)
        if known is None:
            if len(self) >= IDENTITIES_MAX or self._refused_ms.get(_fingerprint(login), 0.0) > self._driver.now_ms():
                return
            self._last = Identity(self._last + 1)
            known = self._by_login[login] = self._by_identity[self._last] = _SharedIdentity(self._last, login)
        known.connections[connection] = None
        if lifetime_ms is None:
            known.login_times_ms[connection] = self._driver.now_ms()
            lifetime_ms = known.lifetime_ms
        if lifetime_ms > 0:
            self._expire_after(known, connection, lifetime_ms)
        self._by_connection[connection] = known
        self._driver.handle(IdentityChanged(connection, known.identity))

    def _expire_after(self, known: _SharedIdentity, connection: ClientConnection, left_ms: float) -> None:
        if (former := known.connections[connection]) is not None:
            former.cancel()
        known.connections[connection] = self._call_later(left_ms / 1000, partial(self._clear_identity, connection))

    def _clear_identity(self, connection: ClientConnection) -> None:
        """Clears the identity of a client, so that its metadata reads are no longer rerouted.

        All reads then go to the client's broker, which closes the connection if the SASL session has expired.
        """
        self._release(connection)
        if connection.identity is not None:
            self._driver.handle(IdentityChanged(connection, None))

    def _release(self, connection: ClientConnection) -> None:
        known = self._by_connection.pop(connection, None)
        if known is not None:
            if (expiry := known.connections.pop(connection)) is not None:
                expiry.cancel()
            known.login_times_ms.pop(connection, None)
            if not known.connections:
                self._forget(known)

    def _forget(self, known: _SharedIdentity) -> None:
        del self._by_login[known.login]
        del self._by_identity[known.identity]
        self._driver.close_channels(known.identity)
        self._driver.handle(IdentityGone(known.identity))


def _accepted_body(request: Request, payload: bytes) -> dict[str, Any] | None:
    """Decodes the response to a SASL request, and returns its body. Returns None if the response has an error code or
    is malformed.
    """
    try:
        start = response_body_offset(payload, request.api_key, request.api_version)
        body = decode_response(request.api_key, request.api_version, payload, start)
    except CodecError:
        return None
    return body if body["error_code"] == ErrorCode.NONE else None


def _fingerprint(login: ClientLogin) -> bytes:
    """Returns a hash of the credentials, so that rejected credentials can be recognised without storing the secret."""
    if isinstance(login, SharedLogin):
        return hashlib.sha256(repr((login.user, login.current().password)).encode()).digest()
    return hashlib.sha256(login.mechanism.encode() + b"\0" + login.message).digest()
