"""Performs the SASL login on the connections that the sidecar opens to brokers.

    SaslHandshake  (v1) negotiates the mechanism; an error response lists the mechanisms that the listener offers
    PLAIN          one message: NUL, user name, NUL, password
    SCRAM          client-first, server-first, client-final, server-final; the broker proves that it has the credential
    OAUTHBEARER    one message with the token; the broker rejects it with a challenge, and gives the reason after that
    GSSAPI         a Kerberos ticket, the broker's proof, and an agreement to use no security layer (RFC 4752)

See KIP-43, KIP-152, RFC 5802 and RFC 7628. A client's own login is only forwarded to its broker, and does not use this
module.
"""

import asyncio
import base64
import hashlib
import hmac
import re
import secrets
from collections.abc import Awaitable, Callable, Hashable, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field, replace
from typing import Any, Final, Protocol, Self

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.advice import OF_CONFIG_FILE, Advice
from tidegate.config.clients.kcat_lines import backslash_advice
from tidegate.config.files import read_secret, read_token
from tidegate.config.sidecar import ClusterSecurity
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.net.credentials.jwt import have_same_principal

ITERATIONS_MIN: Final = 4096
"""Kafka's minimum number of SCRAM iterations. With fewer, a fake broker could guess the password more cheaply."""
ITERATIONS_MAX: Final = 65_536
"""The most SCRAM iterations that are accepted, four times Kafka's maximum. More would keep a processor busy."""

_HANDSHAKE_VERSION: Final = 1
BEARER_TOKEN: Final = re.compile(r"[A-Za-z0-9\-._~+/]+=*")
"""The syntax of a bearer token (RFC 6750). Other characters could end the SASL message early."""
_SERVER_FIRST: Final = re.compile(
    rb"r=(?P<nonce>[^,]*),s=(?P<salt>(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?)"
    rb",i=(?P<iterations>\d{1,9})(?:,.*)?"
)
_BROKER_TEXT_LENGTH_MAX: Final = 300
_GSSAPI_MESSAGES_MAX: Final = 4
_CHECK_BROKER: Final = (
    "; the KDC has issued the ticket, so check that the broker has the current key of this service and host, "
    "and that its clock agrees with the KDC's"
)
"""Advice that is added to a failed Kerberos login, because Kafka says only that the credentials are invalid."""

Exchange = Callable[[bytes], Awaitable[bytes]]
"""A function that sends one SASL message, and returns the broker's reply."""


class Tokens(Protocol):
    """A source of OAuth tokens, which the sidecar fetches and renews itself."""

    async def token(self, *, is_trial: bool = False) -> str:
        """Returns a token that has not expired. Raises `LoginFailed` if no valid token is available."""

    def refused(self) -> None:
        """Records that a broker has rejected the current token."""


class KerberosContext(Protocol):
    """The state of one Kerberos login at one broker. It already has the ticket, so it does not contact the KDC."""

    principal: str
    first_message: bytes

    def respond(self, challenge: bytes) -> tuple[bytes, bool]:
        """Returns the reply to the broker's challenge, and whether this reply is the last message of the login. Raises
        `LoginFailed` if the challenge is invalid.
        """


class Tickets(Protocol):
    """A source of Kerberos tickets for logins at brokers."""

    async def begin(self, host: str, *, is_trial: bool = False) -> KerberosContext:
        """Starts a Kerberos login for the broker at ``host``, and returns its state. Raises `LoginFailed` if no ticket
        for that broker can be obtained.
        """

    def refused(self) -> None:
        """Records that a broker has rejected a ticket."""


class Attempts(Protocol):
    """Records the result of each login, and can block further logins after a rejection."""

    def attempt(self, broker: Hashable, credentials: "Credentials") -> AbstractAsyncContextManager[None]:
        """Returns a context manager that wraps one login. It raises `LoginPaused` if the secret must not be sent to
        this broker now.
        """

    def take_retry(self) -> float | None:
        """Returns the delay in seconds after which to retry a rejected login, or None if it must not be retried."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Credentials:
    """The sidecar's own SASL credentials. The password and the token are left out of ``repr``.

    Attributes:
        mechanism: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or GSSAPI.
        username, password: for PLAIN and SCRAM.
        token: for OAUTHBEARER.
        extensions: entries of the form `NAME=VALUE`, for OAUTHBEARER and SCRAM.
        tokens: the source from which `fetch_credentials` gets the token. PLAIN sends that token as its password.
        tickets: the source from which `fetch_credentials` gets `context` and `username`, for GSSAPI.
        host: the advertised host of the broker, for which the Kerberos ticket is requested.
        is_trial: whether the login only tests that new connections work, so that no client depends on its result.
        is_offered: whether `OfferedSecrets` is testing the secret. That class judges closed logins itself.
        is_precheck: whether the login tests the secret before a re-authentication, which can also do without the test.
        is_for_client: whether the sidecar logs in on a client's connection, and not on a connection of its own.
        attempts: records the result of each login with these credentials, and may prevent a login.
        advice: the texts that tell the user which setting to change if the login fails.
    """

    mechanism: str
    username: str = ""
    password: str = field(default="", repr=False)
    token: str = field(default="", repr=False)
    extensions: tuple[str, ...] = ()
    tokens: Tokens | None = None
    tickets: Tickets | None = None
    host: str = ""
    context: KerberosContext | None = None
    is_trial: bool = False
    is_offered: bool = False
    is_precheck: bool = False
    is_for_client: bool = False
    attempts: Attempts | None = field(default=None, compare=False, repr=False)
    advice: Advice = field(default=OF_CONFIG_FILE, compare=False, repr=False)

    @classmethod
    def of(cls, security: ClusterSecurity, tokens: Tokens | None = None, tickets: Tickets | None = None) -> Self | None:
        """Returns the credentials that ``security`` configures, or None if it does not use SASL.

        Raises:
            config.faults.ConfigError: the file with the password or token cannot be read.
        """
        if not security.protocol.startswith("SASL_"):
            return None
        sasl = security.sasl
        assert sasl.mechanism, "validated by the configuration"
        return cls(
            # MSK's port for IAM also accepts the IAM signature as an OAUTHBEARER token.
            mechanism="OAUTHBEARER" if sasl.mechanism == "AWS_MSK_IAM" else sasl.mechanism,
            username=sasl.username or "",
            password="" if sasl.password_file is None else read_secret(sasl.password_file, "password_file"),
            token="" if sasl.token_file is None else read_token(sasl.token_file),
            extensions=sasl.extensions,
            tokens=tokens,
            tickets=tickets,
            advice=security.advice,
        )

    async def refresh(self) -> None:
        """Does nothing, because these credentials never change. The method is required by the `Login` protocol."""

    def current(self) -> Self:
        """Returns this object, so that fixed credentials can be used as a `Login`."""
        return self


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayableLogin:
    """A client's SASL message, which the sidecar can send to another broker to log in as that client. The message is
    left out of ``repr``.
    """

    mechanism: str
    message: bytes = field(repr=False)

    async def refresh(self) -> None:
        """Does nothing, because the message never changes. The method is required by the `Login` protocol."""

    def current(self) -> Self:
        """Returns this object, so that it can be used as a `Login`."""
        return self


class Login(Protocol):
    """A source of SASL credentials. The credentials are read again before every login, because they may have
    changed.
    """

    async def refresh(self) -> None:
        """Reads the credentials again."""

    def current(self) -> Credentials | ReplayableLogin:
        """Returns the current credentials."""


@dataclass(frozen=True, slots=True)
class TrialLogin:
    """Wraps a `Login` for a trial connection, which only tests whether new connections to a broker work."""

    source: Login

    async def refresh(self) -> None:
        """Reads the credentials again."""
        await self.source.refresh()

    def current(self) -> Credentials | ReplayableLogin:
        """Returns the current credentials, with `Credentials.is_trial` set."""
        credentials = self.source.current()
        return replace(credentials, is_trial=True) if isinstance(credentials, Credentials) else credentials


class LoginFailed(Exception):
    """Raised when a SASL login fails, for example because the broker rejects the credentials or the mechanism. The
    message contains no secret.
    """


class CredentialsRejected(LoginFailed):
    """Raised when a broker offers the SASL mechanism, but does not accept the credentials."""


class LoginClosed(Exception):
    """Raised when a broker closes the connection during a SASL login, which may or may not be a rejection."""


class LoginPaused(Exception):
    """Raised instead of a login, because a broker has recently rejected the secret (see `LoginAttempts`).

    Attributes:
        rejection: the error of the rejected login.
        left_s: the time until the pause ends.
    """

    def __init__(self, rejection: LoginFailed | LoginClosed, left_s: float) -> None:
        super().__init__(str(rejection))
        self.rejection = rejection
        self.left_s = left_s


class SaslConnection(Protocol):
    """The part of a broker connection that the function `login` uses."""

    async def call(self, api_key: int, api_version: int, body: Mapping[str, Any]) -> dict[str, Any]:
        """Sends a request and returns the decoded response."""

    def version(self, api_key: int) -> int | None:
        """Returns the newest version of an API that both the sidecar and the broker support, or None if there is
        none.
        """


async def fetch_credentials(source: Login) -> Credentials | ReplayableLogin:
    """Returns the current credentials of ``source``, including an OAuth token or a Kerberos ticket if the mechanism
    needs one.

    This may wait for the token's issuer or for the KDC. It is separate from `login`, so that this wait is not mistaken
    for a slow broker.

    Raises:
        LoginFailed: no token or ticket could be obtained.
    """
    await source.refresh()
    credentials = source.current()
    if isinstance(credentials, Credentials) and credentials.tickets is not None:
        context = await credentials.tickets.begin(credentials.host, is_trial=credentials.is_trial)
        return replace(credentials, username=context.principal, context=context)
    if isinstance(credentials, ReplayableLogin) or credentials.tokens is None:
        return credentials
    token = await credentials.tokens.token(is_trial=credentials.is_trial)
    return replace(credentials, token=token, password=token)


def may_reauthenticate(former: Credentials | ReplayableLogin, current: Credentials | ReplayableLogin) -> bool:
    """Returns whether a connection is allowed to re-authenticate with the credentials ``current``, after it has logged
    in with ``former``. Brokers refuse a change of the mechanism or the principal (KIP-368).
    """
    if isinstance(former, ReplayableLogin) or isinstance(current, ReplayableLogin):
        return former == current
    who = [(each.mechanism, each.username, each.extensions) for each in (former, current)]
    return who[0] == who[1] and have_same_principal(former.token, current.token)


async def login(connection: SaslConnection, credentials: Credentials | ReplayableLogin) -> int:
    """Authenticates or re-authenticates a connection to a broker.

    Returns:
        The lifetime of the SASL session in ms (KIP-368), or 0 if the session does not expire.

    Raises:
        LoginFailed: the login has failed. The message gives the reason. The caller must close the connection.
    """
    try:
        return await _authenticate(connection, credentials)
    except LoginFailed:
        if isinstance(credentials, Credentials) and (source := credentials.tokens or credentials.tickets):
            source.refused()
        raise


async def _authenticate(connection: SaslConnection, credentials: Credentials | ReplayableLogin) -> int:
    mechanism = credentials.mechanism
    await _handshake(connection, mechanism, credentials.advice if isinstance(credentials, Credentials) else None)
    version = connection.version(ApiKey.SASL_AUTHENTICATE) or 0
    lifetime_ms = 0

    async def exchange(message: bytes) -> bytes:
        nonlocal lifetime_ms
        response = await connection.call(ApiKey.SASL_AUTHENTICATE, version, {"auth_bytes": message})
        if response["error_code"]:
            reason = response["error_message"] or error_name(response["error_code"])
            who = (
                f" as {credentials.username!r}" if isinstance(credentials, Credentials) and credentials.username else ""
            )
            remedy = _remedy(credentials) if isinstance(credentials, Credentials) else ""
            raise CredentialsRejected(f"SASL {mechanism} login{who} failed: {_printable(reason)}{remedy}")
        lifetime_ms = response.get("session_lifetime_ms", 0)
        return bytes(response["auth_bytes"])

    if isinstance(credentials, ReplayableLogin):
        await _send_only_message(credentials.message, mechanism, exchange)
        return lifetime_ms
    match mechanism:
        case "PLAIN":
            await _plain(credentials, exchange)
        case "OAUTHBEARER":
            await _oauthbearer(credentials, exchange)
        case "GSSAPI":
            await _gssapi(credentials, exchange)
        case _:
            await _scram(credentials, exchange)
    return lifetime_ms


def _remedy(credentials: Credentials) -> str:
    return _CHECK_BROKER if credentials.mechanism == "GSSAPI" else backslash_advice(credentials.password, "password")


async def known_credential(connection: SaslConnection, mechanism: str, username: str) -> tuple[bytes, int] | None:
    """Starts a SCRAM login to find out whether the broker has a credential for ``username``. No password is needed.

    The caller must close the connection afterwards, whatever the result is.

    Returns:
        The credential's salt and number of iterations, or None if the broker has no such credential.

    Raises:
        LoginFailed: the broker does not offer this mechanism.
    """
    await _handshake(connection, mechanism)
    message = b"n,," + client_first_bare(username, secrets.token_hex(16))
    version = connection.version(ApiKey.SASL_AUTHENTICATE) or 0
    response = await connection.call(ApiKey.SASL_AUTHENTICATE, version, {"auth_bytes": message})
    found = _SERVER_FIRST.fullmatch(bytes(response["auth_bytes"]))
    if response["error_code"] or found is None:
        return None
    return base64.b64decode(found["salt"]), int(found["iterations"])


async def _handshake(connection: SaslConnection, mechanism: str, advice: Advice | None = None) -> None:
    """Sends SaslHandshake, and raises `LoginFailed` if the broker does not accept the mechanism.

    Pass ``advice`` only for the sidecar's own login. For any other login, changing a setting of the sidecar would not
    help.
    """
    response = await connection.call(ApiKey.SASL_HANDSHAKE, _HANDSHAKE_VERSION, {"mechanism": mechanism})
    match response["error_code"]:
        case ErrorCode.NONE:
            return
        case ErrorCode.UNSUPPORTED_SASL_MECHANISM:
            offered = _printable(", ".join(response["mechanisms"])) or "none"
            remedy = f"; {advice.choose_mechanism()}" if advice and response["mechanisms"] else ""
            raise LoginFailed(f"the broker does not offer SASL {mechanism}; it offers: {offered}{remedy}")
        case ErrorCode.ILLEGAL_SASL_STATE:
            remedy = f"; {advice.use_no_sasl()}, or use a port with SASL" if advice else ""
            raise LoginFailed(f"this listener does not support SASL{remedy}")
        case other:
            raise LoginFailed(f"SaslHandshake failed with {error_name(other)}")


async def _plain(credentials: Credentials, exchange: Exchange) -> None:
    if "\0" in credentials.username + credentials.password:
        raise LoginFailed("SASL PLAIN allows no NUL character in a user name or password")
    await exchange(f"\0{credentials.username}\0{credentials.password}".encode())


async def _oauthbearer(credentials: Credentials, exchange: Exchange) -> None:
    if not BEARER_TOKEN.fullmatch(credentials.token):
        raise LoginFailed("SASL OAUTHBEARER: the token file holds no bearer token: letters, digits and -._~+/ only")
    pairs = "\x01".join((f"auth=Bearer {credentials.token}", *credentials.extensions))
    await _send_only_message(f"n,,\x01{pairs}\x01\x01".encode(), credentials.mechanism, exchange)


async def _send_only_message(message: bytes, mechanism: str, exchange: Exchange) -> None:
    """Logs in with a mechanism that has only one message, such as OAUTHBEARER. Raises `LoginFailed` if the broker
    rejects the message.

    A broker may reject the message with a challenge. It then gives the reason only after the challenge has been
    answered.
    """
    if await exchange(message):
        await exchange(b"\x01")
        raise LoginFailed(f"SASL {mechanism}: the broker rejected the login without a reason")


async def _gssapi(credentials: Credentials, exchange: Exchange) -> None:
    context = credentials.context
    assert context is not None, "`fetch_credentials` has begun it"
    message, is_last = context.first_message, False
    for _ in range(_GSSAPI_MESSAGES_MAX):
        challenge = await exchange(message)
        if is_last:
            return
        message, is_last = context.respond(challenge)
    raise LoginFailed("SASL GSSAPI: the broker's response does not verify")


async def _scram(credentials: Credentials, exchange: Exchange) -> None:
    """Performs a SCRAM login, and verifies the broker's signature.

    SCRAM libraries do not support Kafka's variant, which allows any salt, has extensions, and does not apply SASLprep
    to passwords.
    """
    mechanism, nonce = credentials.mechanism, secrets.token_hex(16)
    digest = mechanism.replace("SCRAM-SHA-", "sha")
    unverified = LoginFailed(f"SASL {mechanism}: the broker's response does not verify")
    client_first = client_first_bare(credentials.username, nonce, *credentials.extensions)
    server_first = await exchange(b"n,," + client_first)
    found = _SERVER_FIRST.fullmatch(server_first)
    if found is None or not found["nonce"].startswith(nonce.encode()) or int(found["iterations"]) < ITERATIONS_MIN:
        raise unverified
    salt, iterations = base64.b64decode(found["salt"]), int(found["iterations"])
    if iterations > ITERATIONS_MAX:
        raise LoginFailed(f"SASL {mechanism}: the broker requires more than {ITERATIONS_MAX} iterations")
    # This runs in a thread, because it takes milliseconds, or tens of milliseconds with many iterations.
    salted = await asyncio.to_thread(hashlib.pbkdf2_hmac, digest, credentials.password.encode(), salt, iterations)
    client_final = b"c=biws,r=" + found["nonce"]
    messages = b",".join((client_first, server_first, client_final))
    client_key, server_key = (hmac.digest(salted, name, digest) for name in (b"Client Key", b"Server Key"))
    signature = hmac.digest(hashlib.new(digest, client_key).digest(), messages, digest)
    proof = bytes(one ^ other for one, other in zip(client_key, signature, strict=True))
    server_final = await exchange(client_final + b",p=" + base64.b64encode(proof))
    expected = b"v=" + base64.b64encode(hmac.digest(server_key, messages, digest))
    if not hmac.compare_digest(server_final.partition(b",")[0], expected):
        raise unverified


def client_first_bare(username: str, nonce: str, *extensions: str) -> bytes:
    """Returns SCRAM's client-first message without its GS2 header. Special characters in the user name are escaped."""
    name = username.replace("=", "=3D").replace(",", "=2C")
    return ",".join((f"n={name}", f"r={nonce}", *extensions)).encode()


def _printable(text: str) -> str:
    """Truncates a text from the broker and escapes its control characters, so that the text can be logged safely."""
    cut = text[:_BROKER_TEXT_LENGTH_MAX]
    return cut if cut.isprintable() else ascii(cut)[1:-1]
