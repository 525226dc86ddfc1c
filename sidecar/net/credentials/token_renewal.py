"""Caches the sidecar's OAuth token, and fetches a new token before the cached token expires. Kerberos tickets are
renewed in the same way.

The tokens come from `token_sources`, and the tickets from `kerberos`. Nothing is fetched before the first login.

    half of the lifetime has passed          fetch the next token, in a thread
    a broker rejects the token               a later login starts that fetch early (`REFUSED_RENEWAL_S`)
    the fetch fails with a temporary error   retry as Kafka's client does
    the retries fail too                     log once, and retry after 1, 2, 4, 8, 10, 10 ... s

Logins use the cached token until it expires or is replaced. A connection logs in again after at least three quarters of
its SASL session, which ends at the latest when its token expires. By then, the next token has normally been fetched.

A trial connection only tests whether logins work. Until some other login needs a token, nothing is renewed or retried
in the background. That other login does not fail just because the fetch for a trial connection has failed.
"""

import asyncio
import logging
import math
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, TypeVar

from tidegate.config.faults import ConfigError
from tidegate.runtime.daemon_thread import run_in_daemon_thread
from tidegate.sidecar.net.credentials.sasl import LoginFailed

log = logging.getLogger("tidegate.access")

FETCH_TIMEOUT_S: Final = 30.0
RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 10.0
"""The longest delay after a failed fetch. librdkafka retries at the same interval."""
LOCKABLE_RETRY_S_MAX: Final = 30.0
"""Replaces `RETRY_S_MAX` after a failure that counts toward the lockout of an account."""
UNKNOWN_LIFETIME_RENEWAL_S: Final = 60.0
"""How often a token with an unknown expiry time is renewed.

A command may print a token from its own cache, and that token may be valid for only a few more minutes.
"""
REFUSED_RENEWAL_S: Final = 10.0
"""The minimum time between two fetches if a broker has rejected the token.

The next token may be rejected too, and issuers have rate limits.
"""

Fetched = TypeVar("Fetched")


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token and its expiry time, in seconds since 1970. The expiry time is infinite if it is unknown."""

    value: str = field(repr=False)
    expires_s: float = math.inf


class NoToken(Exception):
    """Raised when a token or a Kerberos ticket could not be fetched. The message contains no secret.

    Attributes:
        is_retriable: whether the same request may succeed if it is retried soon.
        may_lock_account: whether repeated failures of this kind may lock the account.
    """

    may_lock_account = False

    def __init__(self, message: str, *, is_retriable: bool = False) -> None:
        super().__init__(message)
        self.is_retriable = is_retriable


@dataclass(frozen=True, slots=True, kw_only=True)
class Retries:
    """The settings for retrying a failed token fetch. They correspond to Kafka's `sasl.login.retry.backoff.ms` and
    `sasl.login.retry.backoff.max.ms`.

    Attributes:
        backoff_s: the delay before the first retry. Each further delay is twice as long.
        backoff_max_s: how long after the first attempt a retry may still start.
        attempt_s: how long one attempt may take according to the source's own timeouts. An attempt always gets at
            least `FETCH_TIMEOUT_S`.
    """

    backoff_s: float = 0.0
    backoff_max_s: float = 0.0
    attempt_s: float = 0.0


_NO_RETRIES: Final = Retries()


class TokenRenewal:
    """Caches and renews the token from one token source.

    Args:
        fetch: fetches one token. It blocks, and raises `NoToken` or `ConfigError` if it fails.
        now_s: returns the wall-clock time. Unlike the event loop's timers, that time advances while a laptop sleeps.
        noun: the word for a token in log lines and error messages.
        timeout: how many seconds a fetch may take, and the error message if it takes longer. For the default, see
            `Retries.attempt_s`.

    Attributes:
        is_needed: whether any login other than the login of a trial connection has asked for a token.
    """

    def __init__(
        self,
        fetch: Callable[[], Token],
        now_s: Callable[[], float] = time.time,
        retries: Retries = _NO_RETRIES,
        *,
        noun: str = "OAuth token",
        timeout: tuple[float, str] | None = None,
    ) -> None:
        self.is_needed = False
        self._on_recovery: Callable[[], None] = lambda: None
        self._noun = noun
        self._timeout = timeout
        self._fetch = fetch
        self._retries = retries
        self._now_s = now_s
        self._token = Token("", -math.inf)
        self._fault = ""
        self._retry_s = RETRY_S_MIN
        self._fetched_s = self._due_s = -math.inf
        self._fetching: asyncio.Task[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._is_closed = False

    async def token(self, *, is_trial: bool = False) -> str:
        """Returns a token that has not expired, and waits for a new token if necessary.

        The call does not wait if the previous fetch has failed. With ``is_trial``, the call waits for a running fetch
        even after a failure, because a trial connection has to report the current state of the source.

        Raises:
            LoginFailed: there is no valid token. The message gives the reason.
        """
        if not is_trial and not self.is_needed:
            self._begin_renewals()
        if self._now_s() >= min(self._due_s, math.inf if self._fault else self._token.expires_s):
            self._start()
        if self._now_s() >= self._token.expires_s and self._fetching is not None and (is_trial or not self._fault):
            await asyncio.wait([self._fetching])
        if self._now_s() >= self._token.expires_s:
            raise LoginFailed(f"no {self._noun}: {self._fault or 'the login is no longer configured'}")
        return self._token.value

    @property
    def is_awaited(self) -> bool:
        """Whether a token is being fetched while there is no valid token in the cache."""
        return self._fetching is not None and self._now_s() >= self._token.expires_s

    def refused(self) -> None:
        """Records that a broker has rejected the token, so that a later call of `token` starts to fetch a new token
        early.

        The token may have been revoked, or its signing key may have been replaced.
        """
        self._due_s = min(self._due_s, self._fetched_s + REFUSED_RENEWAL_S)

    def report_recovery(self, on_recovery: Callable[[], None]) -> None:
        """Sets the callback that is called whenever a fetch succeeds after a failed fetch."""
        self._on_recovery = on_recovery

    def close(self) -> None:
        """Stops renewing the token."""
        self._is_closed = True
        for pending in (self._timer, self._fetching):
            if pending is not None:
                pending.cancel()

    def _begin_renewals(self) -> None:
        self.is_needed = True
        if self._fault:
            self._fault = ""
            self._retry_s = RETRY_S_MIN
            self._due_s = -math.inf
        elif self._fetching is None and not self._is_closed and self._now_s() < self._due_s:
            self._timer = asyncio.get_running_loop().call_later(self._due_s - self._now_s(), self._start)

    def _start(self) -> None:
        if self._fetching is None and not self._is_closed:
            if self._timer is not None:
                self._timer.cancel()
            self._fetching = asyncio.get_running_loop().create_task(self._renew())

    async def _renew(self) -> None:
        try:
            delay_s = self._accept(await self._fetch_with_retries())
        except (NoToken, ConfigError) as error:
            fault = str(error)
            if fault != self._fault and self._token.value:
                log.warning("the %s cannot be renewed, and remains in use until it expires: %s", self._noun, fault)
            self._fault, delay_s = fault, max(self._retry_s, self._retries.backoff_s)
            may_lock_account = isinstance(error, NoToken) and error.may_lock_account
            self._retry_s = min(2 * delay_s, LOCKABLE_RETRY_S_MAX if may_lock_account else RETRY_S_MAX)
        self._fetching, self._fetched_s = None, self._now_s()
        self._due_s = self._fetched_s + delay_s
        if self.is_needed:
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._start)

    async def _fetch_with_retries(self) -> Token:
        """Fetches a token, and retries after temporary errors as `Retries` specifies.

        If the previous renewal has failed, there is only one attempt. `_renew` then schedules the retries, with longer
        delays.
        """
        retries, loop = self._retries, asyncio.get_running_loop()
        ends_s, pause_s = loop.time() + retries.backoff_max_s, retries.backoff_s
        limit_s = max(FETCH_TIMEOUT_S, retries.attempt_s)
        limit_s, too_late = self._timeout or (limit_s, f"none came within {limit_s:.0f} s")
        while True:
            try:
                async with asyncio.timeout(limit_s):
                    return await in_thread(self._fetch)
            except TimeoutError:
                raise NoToken(too_late) from None
            except NoToken as error:
                if self._fault or not error.is_retriable or loop.time() >= ends_s:
                    raise
                log.debug("no %s yet: %s", self._noun, error)
            await asyncio.sleep(min(pause_s, ends_s - loop.time()))
            pause_s *= 2

    def _accept(self, token: Token) -> float:
        """Stores a newly fetched token, and returns the number of seconds until the next renewal. Raises `NoToken` if
        the token has already expired.
        """
        lifetime_s = token.expires_s - self._now_s()
        if lifetime_s <= 0:
            raise NoToken("the new one has expired already; check the clock of this machine")
        if self._fault:
            log.info("a new %s has been fetched", self._noun)
            asyncio.get_running_loop().call_soon(self._on_recovery)
        self._token, self._fault, self._retry_s = token, "", RETRY_S_MIN
        return UNKNOWN_LIFETIME_RENEWAL_S if math.isinf(lifetime_s) else max(lifetime_s / 2, RETRY_S_MIN)


def in_thread(fetch: Callable[[], Fetched]) -> asyncio.Future[Fetched]:
    """Runs ``fetch`` in a new daemon thread, and returns a future for its result.

    The event loop's executor is not used, because the process could then not exit while an issuer hangs. The
    future raises only `NoToken` or `ConfigError`.
    """

    def run() -> Fetched:
        try:
            return fetch()
        except (NoToken, ConfigError):
            raise
        except Exception as error:  # noqa: BLE001 - the libraries of AWS and Kerberos may raise anything
            # The exception's text may contain a secret.
            place = traceback.extract_tb(error.__traceback__)[-1]
            raise NoToken(f"unexpected {type(error).__name__} in {place.filename}, line {place.lineno}") from None

    return asyncio.wrap_future(run_in_daemon_thread("tidegate token", run))
