"""The errors for a broker connection that could not be opened or was closed, with advice for the operator.

The messages omit the broker's address, because the caller adds it.
"""

import asyncio
import contextlib
import errno
import os
import socket
import ssl
from collections.abc import AsyncIterator, Mapping
from types import MappingProxyType
from typing import Final, Literal, Self

from tidegate.config.advice import OF_CONFIG_FILE, Advice
from tidegate.runtime.printable import one_line
from tidegate.sidecar.net.credentials.access import ClientTls, explain_tls
from tidegate.sidecar.net.credentials.sasl import LoginClosed, LoginFailed, LoginPaused

Cause = Literal[
    "ours", "closed", "connect", "login", "negotiation", "protocol", "resolve", "timeout", "tls", "versions",
    "other_cluster", "tls_alert", "tls_hello", "http",
]  # fmt: skip
"""Why a connection has failed or ended. The values are published as labels of metrics."""
OTHER_CLUSTER: Final = "other_cluster"
"""The `Cause` for a broker's advertised address that leads to a different cluster than the bootstrap servers do."""
_REASONS: Final[Mapping[Cause, str]] = MappingProxyType(
    {
        "tls_hello": "the peer sent a TLS client hello; use the port of a Kafka broker",
        "http": "this is the port of an HTTP server; use the port of a Kafka broker",
        "protocol": "the response is not in Kafka's protocol; use the port of a Kafka broker",
        "timeout": "no response in time",
        "login": "the session has expired",
        "ours": "the connection was closed by Tidegate",
    }
)
_STARTING_OR: Final = (
    "either the broker is still starting or is down, behind a container's port or a load balancer, or "
)
"""One explanation for a port that accepts a connection, and then closes it without sending anything."""
_OR_LIMIT: Final = "a connection limit is reached, such as the broker's max.connections.per.ip"
CLOSED: Final = "the connection was closed before the response"
CLOSED_AFTER_WORKING: Final = (
    "the connection was closed before the first response, although this address has worked before: behind a relay or "
    "a load balancer, the broker is probably down (or a connection limit is reached, such as the broker's "
    "max.connections.per.ip, or the protocol of its listener has changed)"
)


class BrokerUnavailable(Exception):
    """Raised when a broker connection cannot be opened, or when a request gets no usable response. `cause` gives the
    kind of failure, and the message explains the failure to the operator.

    Attributes:
        is_early_close: the broker closed the connection before sending anything, as it does at a connection limit.
        is_refused: the host has refused the connection, because nothing listens on the port.
        paused_s: if the login was not sent because of an earlier rejection, the time until the next login is allowed
            (see `LoginAttempts`). The cause and the message are then those of the earlier rejection.
    """

    def __init__(
        self,
        cause: Cause,
        message: str,
        *,
        is_early_close: bool = False,
        is_refused: bool = False,
        paused_s: float | None = None,
    ) -> None:
        # The message may quote a broker, and callers print one line for each server, so line breaks must go.
        super().__init__(one_line(message))
        self.cause: Cause = cause
        self.is_early_close = is_early_close
        self.is_refused = is_refused
        self.paused_s = paused_s

    def reworded(self, message: str) -> Self:
        """Returns a copy of this error with another message."""
        return type(self)(
            self.cause, message, is_early_close=self.is_early_close, is_refused=self.is_refused, paused_s=self.paused_s
        )


class AddressForbidden(BrokerUnavailable):
    """Raised when the sidecar is not allowed to connect to a broker's advertised address. Metrics count this error
    under the cause ``connect``.
    """


class OwnBootstrapServer(AddressForbidden):
    """Raised when the address of a bootstrap server leads to a port on which the sidecar itself listens."""


class NotLoggedIn(BrokerUnavailable):
    """Raised by `Connector.connect` when a broker has answered ApiVersions, but the login has then failed.

    The broker has rejected the login or closed the connection, or the sidecar could not get an OAuth token or a
    Kerberos ticket. `BrokerConnection.log_in` raises an ordinary `BrokerUnavailable` in these cases.
    """


@contextlib.asynccontextmanager
async def in_time(timeout_ms: int, message: str = _REASONS["timeout"]) -> AsyncIterator[None]:
    """Limits the body of an ``async with`` statement to ``timeout_ms``.

    Raises:
        BrokerUnavailable: the timeout has expired.
    """
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            yield
    except TimeoutError as error:
        raise BrokerUnavailable("timeout", message) from error


def connect_error(
    error: OSError | UnicodeError, host: str, tls: ClientTls | None, timeout_ms: int, advice: Advice = OF_CONFIG_FILE
) -> BrokerUnavailable:
    """Converts an error from DNS, TCP or TLS into a `BrokerUnavailable` that explains why the connection could not be
    opened.
    """
    match error:
        case TimeoutError():
            return BrokerUnavailable("timeout", f"no response within {timeout_ms} ms")
        case socket.gaierror():
            return BrokerUnavailable("resolve", f"the host name does not resolve: {error.strerror}")
        case UnicodeError():
            return BrokerUnavailable("resolve", "the host name has a label that is empty or longer than 63 bytes")
        case ssl.SSLError():
            return BrokerUnavailable("tls", explain_tls(error, tls.server_hostname if tls else host, advice))
        case ConnectionRefusedError():
            return BrokerUnavailable("connect", "cannot connect: Connection refused", is_refused=True)
        case ConnectionError() if tls is not None:
            message = (
                f"the connection was closed during the TLS handshake: {_STARTING_OR}the port does not use TLS "
                f"(then {advice.use_no_tls()}, or use the TLS port). Less often, {_OR_LIMIT}"
            )
            return BrokerUnavailable("tls", message, is_early_close=True)
        case ConnectionResetError() | BrokenPipeError():
            reason = f"{os.strerror(errno.ECONNRESET)}: {_STARTING_OR}{_OR_LIMIT}"
            return BrokerUnavailable("connect", f"cannot connect: {reason}", is_early_close=True)
        case _:
            reason = os.strerror(error.errno) if error.errno else "none of its addresses accepts connections"
            return BrokerUnavailable("connect", f"cannot connect: {reason}")


def closed_error(
    cause: Cause,
    responses: int,
    *,
    is_tls: bool = False,
    unauthenticated: bool = False,
    advice: Advice = OF_CONFIG_FILE,
) -> BrokerUnavailable:
    """Returns an error that explains why a connection was closed.

    ``responses`` is the number of responses before the close. An early close suggests a wrong TLS or SASL setting.
    """
    if cause in _REASONS:
        return BrokerUnavailable(cause, _REASONS[cause])
    if cause == "tls_alert":
        return BrokerUnavailable(cause, f"this port requires TLS; {advice.use_tls()}, or use another port")
    if responses == 0 and is_tls:
        message = (
            "the connection was closed after the TLS handshake: the broker probably requires a client certificate; "
            f"{advice.check_certificate()}"
        )
        return BrokerUnavailable(cause, message)
    if responses == 0:
        message = (
            f"the connection was closed before the ApiVersions response: {_STARTING_OR}the port requires TLS "
            f"(then {advice.use_tls()}). Less often, the port is not a Kafka broker's, or {_OR_LIMIT}"
        )
        return BrokerUnavailable(cause, message, is_early_close=True)
    if unauthenticated and responses == 1:
        message = (
            "the connection was closed at the first request after ApiVersions: the listener probably requires SASL; "
            f"{advice.use_sasl()}, or use a listener without SASL"
        )
        return BrokerUnavailable(cause, message)
    return BrokerUnavailable(cause, CLOSED)


def closed_in_login(advice: Advice | None) -> LoginClosed:
    """Returns the error for a connection that the broker closed during a SASL login.

    ``advice`` is None if the credentials came from a client instead of the configuration.
    """
    remedy = "check user name and password" if advice is None else advice.check_login()
    return LoginClosed(f"the connection was closed during the login; {remedy}")


def login_error(error: LoginFailed | LoginClosed | LoginPaused) -> BrokerUnavailable:
    """Converts the error of a SASL login into a `BrokerUnavailable`."""
    failure, paused_s = (error.rejection, error.left_s) if isinstance(error, LoginPaused) else (error, None)
    return BrokerUnavailable("closed" if isinstance(failure, LoginClosed) else "login", str(error), paused_s=paused_s)
