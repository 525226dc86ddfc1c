"""Why a connection to a broker could not be opened, or was closed, and what an operator can do about it.

The messages omit the address: the caller adds it.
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

Cause = Literal[
    "ours", "closed", "connect", "login", "negotiation", "protocol", "resolve", "timeout", "tls", "versions",
    "other_cluster", "tls_alert", "tls_hello", "http",
]  # fmt: skip
"""Why a connection has failed or ended. The values are published as labels of metrics."""
OTHER_CLUSTER: Final = "other_cluster"
"""The cause if an advertised address leads to another cluster than the bootstrap servers."""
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
_OR_LIMIT: Final = (
    " (or a connection limit is reached, such as the broker's max.connections.per.ip; "
    "behind a load balancer, the broker may only be down)"
)
CLOSED: Final = "the connection was closed before the response"
CLOSED_AFTER_WORKING: Final = (
    "the connection was closed before the first response, although this address has worked before: behind a relay or "
    "a load balancer, the broker is probably down (or a connection limit is reached, such as the broker's "
    "max.connections.per.ip, or the protocol of its listener has changed)"
)


class BrokerUnavailable(Exception):
    """The connection could not be opened, or was closed before the response; the message says what to do about it.

    Attributes:
        is_early_close: the broker has closed the connection before sending anything, as at a connection limit.
    """

    def __init__(self, cause: Cause, message: str, *, is_early_close: bool = False) -> None:
        # The message may quote a broker, and callers list one server a line.
        super().__init__(one_line(message))
        self.cause: Cause = cause
        self.is_early_close = is_early_close

    def reworded(self, message: str) -> Self:
        """Returns the same failure with another message."""
        return type(self)(self.cause, message, is_early_close=self.is_early_close)


class AddressForbidden(BrokerUnavailable):
    """The sidecar must not dial the advertised address. Metrics count this under ``connect``."""


class NotLoggedIn(BrokerUnavailable):
    """A broker has responded, but has then rejected the login or closed the connection."""


@contextlib.asynccontextmanager
async def in_time(timeout_ms: int, message: str = _REASONS["timeout"]) -> AsyncIterator[None]:
    """Limits the wait for a broker.

    Raises:
        BrokerUnavailable: the time has passed.
    """
    try:
        async with asyncio.timeout(timeout_ms / 1000):
            yield
    except TimeoutError as error:
        raise BrokerUnavailable("timeout", message) from error


def connect_error(
    error: OSError | UnicodeError, host: str, tls: ClientTls | None, timeout_ms: int, advice: Advice = OF_CONFIG_FILE
) -> BrokerUnavailable:
    """Returns the reason why the connection could not be opened."""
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
            return BrokerUnavailable("connect", "cannot connect: Connection refused")
        case ConnectionError() if tls is not None:
            message = (
                "the connection was closed during the TLS handshake: the port probably does not use TLS; "
                f"{advice.use_no_tls()}, or use the TLS port{_OR_LIMIT}"
            )
            return BrokerUnavailable("tls", message, is_early_close=True)
        case ConnectionResetError() | BrokenPipeError():
            reason = os.strerror(errno.ECONNRESET) + _OR_LIMIT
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
    """Returns the reason why the connection was closed after so many responses."""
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
            "the connection was closed before the ApiVersions response: the port probably requires TLS; "
            f"{advice.use_tls()}. Otherwise the port is not a Kafka broker's{_OR_LIMIT}"
        )
        return BrokerUnavailable(cause, message, is_early_close=True)
    if unauthenticated and responses == 1:
        message = (
            "the connection was closed at the first request after ApiVersions: the listener probably requires SASL; "
            f"{advice.use_sasl()}, or use a listener without SASL"
        )
        return BrokerUnavailable(cause, message)
    return BrokerUnavailable(cause, CLOSED)


def closed_in_login(advice: Advice | None) -> BrokerUnavailable:
    """Returns the error for a close during a login; without `advice`, the login is a client's."""
    remedy = "check user name and password" if advice is None else advice.check_login()
    return BrokerUnavailable("closed", f"the connection was closed during the login; {remedy}")
