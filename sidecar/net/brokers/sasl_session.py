"""Begins the SASL session of a `BrokerConnection`, and renews the session before it expires (KIP-368).

A renewal normally re-authenticates *in place*, on the connection's own socket. Brokers refuse that for another
principal. In that case the connection moves to a new socket, and the code that uses the connection does not notice.

The connection has the socket, the queue of requests and the timer. `credentials.sasl` has the messages of a login.
"""

import contextlib
import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.runtime.unpatched import random, time
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, closed_in_login, in_time, login_error
from tidegate.sidecar.net.credentials.access import Access, ClientTls
from tidegate.sidecar.net.credentials.sasl import (
    Credentials,
    Login,
    LoginClosed,
    LoginFailed,
    LoginPaused,
    ReplayableLogin,
    fetch_credentials,
    login,
    may_reauthenticate,
)

if TYPE_CHECKING:
    from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection

_RENEW_AFTER_S_MIN: Final = 1.1
"""Brokers reject a second authentication within one second."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaslSession:
    """The result of a connection's latest SASL login, and the settings that are needed to repeat that login.

    Attributes:
        credentials: the credentials that `login` has provided.
        lifetime_ms: the session lifetime that the broker has reported; 0 if the session does not expire.
        login_s: how long the login took.
        ends_s: the earliest time at which the session can expire.
        renew_after_s: the delay before the next attempt to renew the session; None if the session does not expire.
    """

    login: Login
    credentials: Credentials | ReplayableLogin
    timeout_ms: int
    tls: ClientTls | None
    lifetime_ms: int
    login_s: float
    ends_s: float
    renew_after_s: float | None

    @property
    def left_s(self) -> float:
        """How long the session lasts at least."""
        return self.ends_s - time.monotonic()


async def begin_session(
    connection: "BrokerConnection", source: Login, timeout_ms: int, tls: ClientTls | None
) -> SaslSession:
    """Logs in with the current credentials of ``source``. Raises `BrokerUnavailable` with the cause of a failure."""
    return await _log_in(connection, source, await _current_credentials(source), timeout_ms, tls)


async def renew_session(connection: "BrokerConnection", session: SaslSession) -> SaslSession:
    """Makes one attempt to renew a session, and returns the session that the connection has afterwards. The caller must
    then send the requests that the connection has queued.

    While logins are paused after a rejection (`LoginAttempts`), the renewal is postponed by half of the time that the
    session has left.

    Raises:
        BrokerUnavailable: with the cause. The caller must close the connection.
    """
    try:
        current = await _current_credentials(session.login)
        connection.ensure_open()
        is_same = may_reauthenticate(session.credentials, current)
        if successor := None if is_same else await _open_successor(connection, session, current):
            return await _move(connection, session, *successor)
        return await _log_in(connection, session.login, current, session.timeout_ms, session.tls)
    except BrokerUnavailable as error:
        delay_s = session.left_s / 2
        if error.paused_s is not None and connection.is_open and _RENEW_AFTER_S_MIN <= delay_s < math.inf:
            return replace(session, renew_after_s=delay_s)
        raise


async def _open_successor(
    connection: "BrokerConnection", session: SaslSession, current: Credentials | ReplayableLogin
) -> "tuple[BrokerConnection, SaslSession] | None":
    """Opens a second connection to the same broker, and logs in there with the credentials ``current``. The first
    connection stays in use meanwhile.

    Returns:
        The new connection and its session, or None if it has failed for another reason than a rejected login. The
        caller then re-authenticates in place, because the broker may map both credentials to one principal.
    """
    tls = session.tls
    if tls is not None and isinstance(session.login, Access):
        tls = session.login.tls(tls.server_hostname)  # A reload may have replaced the certificates.
    try:
        with contextlib.ExitStack() as cleanup:
            successor = await connection.open_another(tls, session.timeout_ms)
            cleanup.callback(successor.close)
            renewed = await begin_session(successor, current, session.timeout_ms, tls)
            cleanup.pop_all()
    except BrokerUnavailable as error:
        if error.cause == "login":
            raise
        return None
    return successor, replace(renewed, login=session.login)


async def _move(
    connection: "BrokerConnection", session: SaslSession, successor: "BrokerConnection", renewed: SaslSession
) -> SaslSession:
    """Gives the connection the socket of ``successor``, and returns that socket's session, ``renewed``.

    Before the switch, one last request is sent on the old socket. The response to the last request comes after all
    other responses. It also confirms that the broker has not restarted since the old socket was opened; the user of
    the connection would not notice that restart otherwise. The request is SaslHandshake, which is allowed even after
    the SASL session has expired.
    """
    with contextlib.closing(successor):
        connection.queue_requests()
        async with in_time(session.timeout_ms):
            await connection.response_to(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": session.credentials.mechanism})
        connection.take_socket_of(successor)
    return renewed


async def _log_in(
    connection: "BrokerConnection",
    source: Login,
    current: Credentials | ReplayableLogin,
    timeout_ms: int,
    tls: ClientTls | None,
) -> SaslSession:
    own = current if isinstance(current, Credentials) else None
    # Several brokers may share an address, and the TLS server name (SNI) then selects the broker.
    broker = connection.address, tls and tls.server_hostname
    attempt = own.attempts.attempt(broker, own) if own and own.attempts else contextlib.nullcontext()
    try:
        async with in_time(timeout_ms, f"no response within {timeout_ms} ms"), attempt:
            connection.ensure_open()
            began_s = time.monotonic()
            if connection.session is not None:
                connection.queue_requests()
            try:
                lifetime_ms = await login(connection, current)
            except BrokerUnavailable as error:
                if error.cause != "closed":
                    raise
                raise closed_in_login(own.advice if own else None) from error
    except (LoginFailed, LoginClosed, LoginPaused) as error:
        raise login_error(error) from error
    ends_s, renew_after_s = math.inf, None
    if lifetime_ms > 0:
        ends_s = began_s + lifetime_ms / 1000
        # The jitter keeps a broker's connections from authenticating all at once.
        renew_after_s = max(lifetime_ms / 1000 * random.uniform(0.75, 0.85), _RENEW_AFTER_S_MIN)
    return SaslSession(
        login=source,
        credentials=current,
        timeout_ms=timeout_ms,
        tls=tls,
        lifetime_ms=lifetime_ms,
        login_s=time.monotonic() - began_s,
        ends_s=ends_s,
        renew_after_s=renew_after_s,
    )


async def _current_credentials(source: Login) -> Credentials | ReplayableLogin:
    try:
        return await fetch_credentials(source)
    except LoginFailed as error:
        raise login_error(error) from error
