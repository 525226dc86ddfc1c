"""Begins the SASL session of a `BrokerConnection`, and renews the session before it expires (KIP-368).

A renewal normally re-authenticates *in place*, on the connection's own socket. Brokers refuse that for another
principal. In that case the connection moves to a new socket, and the code that uses the connection does not notice.

A broker closes the socket on which it rejects a login, although the session may have minutes left. So the sidecar's own
connections first try the login on a second socket:

    the login is accepted                       close the second socket, and re-authenticate in place
    the second socket cannot be opened          re-authenticate in place
    the login is rejected, or has no token      keep the session, and try again after half of the time that is left
    the login is closed, or gets no response    keep the session until the last attempt

The *last attempt* comes just before the session ends, and is made in place. For the same principal, the second
socket is never kept, because a load balancer may have led it to another broker.

The connection has the socket, the queue of requests and the timer. `credentials.sasl` has the messages of a login.
"""

import contextlib
import logging
import math
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.runtime.unpatched import random, time
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, closed_in_login, in_time, login_error
from tidegate.sidecar.net.credentials.access import Access, ClientTls
from tidegate.sidecar.net.credentials.login_attempts import TIMER_S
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

log = logging.getLogger("tidegate.connection")

_RENEW_AFTER_S_MIN: Final = 1.1
"""Brokers reject a second authentication within one second."""
_LAST_ATTEMPT_S: Final = 1.0
"""The last attempt begins this long before the session ends, and earlier if logins are slow."""
_SPARE_S_MIN: Final = 0.5
"""With less time than this before the last attempt, a login on a second socket could hardly finish."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SaslSession:
    """The result of a connection's latest SASL login, and the settings that are needed to repeat that login.

    Attributes:
        credentials: the credentials that `login` has provided.
        lifetime_ms: the session lifetime that the broker has reported; 0 if the session does not expire.
        login_s: how long the login took.
        ends_s: the earliest time at which the session can expire.
        renew_after_s: the delay before the next attempt to renew the session; None if the session does not expire.
        is_postponed: an attempt to renew the session has failed.
    """

    login: Login
    credentials: Credentials | ReplayableLogin
    timeout_ms: int
    tls: ClientTls | None
    lifetime_ms: int
    login_s: float
    ends_s: float
    renew_after_s: float | None
    is_postponed: bool = False

    @property
    def is_own(self) -> bool:
        """Whether the sidecar has logged in for itself, and neither for a client nor with a client's login."""
        return isinstance(self.credentials, Credentials) and not self.credentials.is_for_client

    @property
    def left_s(self) -> float:
        """How long the session lasts at least."""
        return self.ends_s - time.monotonic()

    @property
    def has_expired(self) -> bool:
        """Whether the session has certainly expired. A broker counts the lifetime from the end of the login."""
        return self.left_s + self.login_s < 0

    @property
    def spare_s(self) -> float:
        """The time until the last attempt, which may have to wait for the login of another connection."""
        return max(0.0, self.left_s - _LAST_ATTEMPT_S - 2 * self.login_s)

    @property
    def needs_second_socket(self) -> bool:
        """Whether a renewal that begins now has to try the login on a second socket first.

        That applies to the sidecar's own sessions, until it is time for their last attempt.
        """
        return self.is_own and _SPARE_S_MIN < self.spare_s < math.inf


async def begin_session(
    connection: "BrokerConnection", source: Login, timeout_ms: int, tls: ClientTls | None
) -> SaslSession:
    """Logs in with the current credentials of ``source``. Raises `BrokerUnavailable` with the cause of a failure."""
    return await _log_in(connection, source, await _current_credentials(source), timeout_ms, tls)


async def renew_session(connection: "BrokerConnection", session: SaslSession) -> SaslSession:
    """Makes one attempt to renew a session, and returns the session that the connection has afterwards. The caller must
    then send the requests that the connection has queued.

    Raises:
        BrokerUnavailable: with the cause. The caller must close the connection.
    """
    is_last_attempt = not session.needs_second_socket
    try:
        renewed = await _renew(connection, session)
    except BrokerUnavailable as error:
        is_intact = connection.is_open and not connection.is_reauthenticating and session.left_s > 0
        if not is_intact or (delay_s := _retry_delay_s(session, error, is_last_attempt=is_last_attempt)) is None:
            raise
        if session.is_own and not session.is_postponed:
            text = "re-authentication of a connection to %s is postponed, and the SASL session still lasts %.0f s: %s"
            log.warning(text, connection.address, session.left_s, error)
        return replace(session, renew_after_s=delay_s, is_postponed=True)
    if session.is_own and session.is_postponed:
        log.info("the postponed re-authentication of a connection to %s has succeeded", connection.address)
    return renewed


def _retry_delay_s(session: SaslSession, error: BrokerUnavailable, *, is_last_attempt: bool) -> float | None:
    """Returns the delay before the next attempt to renew a session that still works, or None if no attempt is left.

    After the last attempt, and for a client's session, there is another attempt only if a pause (`LoginAttempts`) has
    prevented the login.
    """
    if not session.is_own:
        delay_s = session.left_s / 2
        return delay_s if error.paused_s is not None and _RENEW_AFTER_S_MIN <= delay_s < math.inf else None
    if is_last_attempt:
        delay_s = (error.paused_s or math.inf) + TIMER_S
        return delay_s if delay_s < session.left_s else None
    spare_s = session.spare_s
    return spare_s / 2 if error.cause == "login" and spare_s / 2 >= _RENEW_AFTER_S_MIN else spare_s


async def _renew(connection: "BrokerConnection", session: SaslSession) -> SaslSession:
    current = await _current_credentials(session.login)
    connection.ensure_open()
    is_same_principal = may_reauthenticate(session.credentials, current)
    if session.needs_second_socket or not is_same_principal:
        if (second := await _log_in_on_second_socket(connection, session, current)) is not None:
            if not is_same_principal:
                return await _move(connection, session, *second)
            second[0].close()
        if isinstance(current, Credentials) and current.context is not None:
            # A broker takes a second login with the same Kerberos context for a replay.
            current = await _current_credentials(current)
    return await _log_in(connection, session.login, current, session.timeout_ms, session.tls)


async def _log_in_on_second_socket(
    connection: "BrokerConnection", session: SaslSession, current: Credentials | ReplayableLogin
) -> "tuple[BrokerConnection, SaslSession] | None":
    """Opens a second connection to the same address, and logs in there with the credentials ``current``. The first
    connection stays in use meanwhile.

    Returns:
        The second connection and its session, or None if the caller has to re-authenticate in place without this
        evidence. Even new credentials may work in place, because the broker may map them to the same principal.

    Raises:
        BrokerUnavailable: the login is rejected, or has failed in another way before the last attempt.
    """
    tls = session.tls
    if tls is not None and isinstance(session.login, Access):
        tls = session.login.tls(tls.server_hostname)  # A reload may have replaced the certificates.
    can_wait = session.needs_second_socket
    # Connecting and logging in each get at most half of the time until the last attempt.
    timeout_ms = min(session.timeout_ms, round(session.spare_s * 1000 / 2)) if can_wait else session.timeout_ms
    sent = replace(current, is_precheck=can_wait) if isinstance(current, Credentials) else current
    try:
        second = await connection.open_another(tls, timeout_ms)
    except BrokerUnavailable:
        return None
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(second.close)
        connection.ensure_open()
        try:
            renewed = await _log_in(second, session.login, sent, timeout_ms, tls)
        except BrokerUnavailable as error:
            if error.cause == "login" or can_wait:
                raise
            return None
        cleanup.pop_all()
    return second, replace(renewed, credentials=current, timeout_ms=session.timeout_ms)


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
