"""Keeps a token fresh, from the first login on. Where it comes from is in `token_sources`, or in `kerberos`.

    half of its lifetime has passed, or a broker has refused it   fetch the next one, in a thread
    that fails in a way that may pass                             retry as Kafka's client does
    that fails too                                                log it once, and try again after 1, 2, 4 ... 30 s

Logins take the token in hand while it lasts. Connections log in again after three quarters of a session, which ends
with its token at the latest: by then the next one is there.

A trial connection only observes. Until another login needs a token, nothing is renewed or tried again in the
background, and that login does not inherit a trial's failure.
"""

import asyncio
import concurrent.futures
import logging
import math
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Final, TypeVar

from tidegate.config.faults import ConfigError
from tidegate.sidecar.net.credentials.sasl import LoginFailed

log = logging.getLogger("tidegate.access")

FETCH_TIMEOUT_S: Final = 30.0
RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 30.0
UNKNOWN_LIFETIME_RENEWAL_S: Final = 60.0
"""Programs print a token from their cache, which may have only minutes left."""
REFUSED_RENEWAL_S: Final = 10.0
"""The next token may be refused too, and issuers limit their rate."""

Fetched = TypeVar("Fetched")


@dataclass(frozen=True, slots=True)
class Token:
    """A bearer token, and when it expires, in seconds since 1970; infinite if that is unknown."""

    value: str = field(repr=False)
    expires_s: float = math.inf


class NoToken(Exception):
    """A source gave no token; the message has no secret.

    Attributes:
        is_retriable: whether the same request may succeed in a moment.
    """

    def __init__(self, message: str, *, is_retriable: bool = False) -> None:
        super().__init__(message)
        self.is_retriable = is_retriable


@dataclass(frozen=True, slots=True, kw_only=True)
class Retries:
    """Kafka's `sasl.login.retry.backoff.ms` and `sasl.login.retry.backoff.max.ms`.

    Attributes:
        backoff_s: the first pause; each further one is twice as long.
        backoff_max_s: the time after which no attempt begins.
        attempt_s: how long an attempt may take by its own timeouts; it gets `FETCH_TIMEOUT_S` at least.
    """

    backoff_s: float = 0.0
    backoff_max_s: float = 0.0
    attempt_s: float = 0.0


_NO_RETRIES: Final = Retries()


class TokenRenewal:
    """The tokens of one source.

    Args:
        fetch: blocks; raises `NoToken` or `ConfigError`.
        now_s: the wall clock: unlike timers, it goes on while a laptop sleeps.
        noun: what messages call a token.
        timeout: the seconds that a fetch may take, and the reason after them; by default see `Retries.attempt_s`.

    Attributes:
        is_needed: whether any login but a trial connection's has asked for a token.
    """

    def __init__(
        self,
        fetch: Callable[[], Token],
        now_s: Callable[[], float] = time.time,
        retries: Retries = _NO_RETRIES,
        *,
        noun: str = "token",
        timeout: tuple[float, str] | None = None,
    ) -> None:
        self.is_needed = False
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
        """Returns a token that has not expired; waits only if there is none, and the source is not known to fail.

        A trial waits for a failing source too, because the trial has to report the present state.

        Raises:
            LoginFailed: with the reason why there is none.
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
        """Whether there is no valid token, and one is being fetched."""
        return self._fetching is not None and self._now_s() >= self._token.expires_s

    def refused(self) -> None:
        """Notes that a broker has refused the token: it may be revoked, or its key replaced."""
        self._due_s = min(self._due_s, self._fetched_s + REFUSED_RENEWAL_S)

    def close(self) -> None:
        """Ends the renewal."""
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
            self._retry_s = min(2 * delay_s, RETRY_S_MAX)
        self._fetching, self._fetched_s = None, self._now_s()
        self._due_s = self._fetched_s + delay_s
        if self.is_needed:
            self._timer = asyncio.get_running_loop().call_later(delay_s, self._start)

    async def _fetch_with_retries(self) -> Token:
        """A source that is known to fail gets one attempt: its retries have their own, longer pauses."""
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
        """Returns the time until the next renewal."""
        lifetime_s = token.expires_s - self._now_s()
        if lifetime_s <= 0:
            raise NoToken("the new one has expired already; check the clock of this machine")
        if self._fault:
            log.info("a new %s has been fetched", self._noun)
        self._token, self._fault, self._retry_s = token, "", RETRY_S_MIN
        return UNKNOWN_LIFETIME_RENEWAL_S if math.isinf(lifetime_s) else max(lifetime_s / 2, RETRY_S_MIN)


def in_thread(fetch: Callable[[], Fetched]) -> asyncio.Future[Fetched]:
    """Runs a fetch. Not in the loop's executor: the end of the process would wait for an issuer that hangs."""
    result: concurrent.futures.Future[Fetched] = concurrent.futures.Future()
    result.set_running_or_notify_cancel()

    def run() -> None:
        try:
            result.set_result(fetch())
        except (NoToken, ConfigError) as error:
            result.set_exception(error)

    threading.Thread(target=run, name="tidegate token", daemon=True).start()
    return asyncio.wrap_future(result)
