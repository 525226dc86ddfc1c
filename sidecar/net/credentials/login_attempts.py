"""Records whether brokers accept or reject the sidecar's own logins. It can also pause logins after a rejection, so
that the user's account does not get locked.

The rejections at all brokers count against one account, which clients may use too. If a pause is configured, these
rules apply:

    a broker has rejected the secret        no login is tried at that broker during the pause
    no broker is known to accept it         logins run one at a time, and none is tried at any broker during the pause
    the secret is replaced                  the new secret is tried at once

A login during the pause fails with the reason of the last rejection, so the caller needs no special case for the pause.

A command can instead retry a rejected SCRAM login, because a late broker may not know a user that was just created.
"""

import asyncio
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, field
from typing import Final, final

from tidegate.sidecar.net.credentials.sasl import Credentials, CredentialsRejected, LoginFailed

PAUSE_S: Final = 30.0
SCRAM_RETRIES_S: Final = (0.5, 1.5, 3.0, 5.0)
"""The times at which a command retries a SCRAM login, counted from the first rejection.

Other mechanisms are not retried. Their accounts are kept outside the metadata log, and can be locked.
"""
_SECRETS_MAX: Final = 16
_BROKERS_MAX: Final = 1000


@dataclass(slots=True)
class _Verdicts:
    """The results of the logins with one secret, such as a password, at all brokers.

    Attributes:
        accepting: the brokers that accepted the most recent login there.
        paused_until_s: the time at which the pause ends, for each broker that has recently rejected the secret.
        is_rejected: whether the most recent login, at any broker, was rejected.
        reason: the error message of the most recent rejection.
        last_asked: the broker that was last chosen for a login while no broker accepted the secret.
        is_contested: whether a login at another broker has been prevented since `last_asked` was chosen.
    """

    accepting: set[Hashable] = field(default_factory=set)
    paused_until_s: dict[Hashable, float] = field(default_factory=dict)
    is_rejected: bool = False
    reason: str = ""
    last_asked: Hashable = None
    is_contested: bool = False
    turn: asyncio.Lock = field(default_factory=asyncio.Lock)

    def claim_attempt(self, broker: Hashable, now_s: float) -> bool:
        """Returns whether the sidecar is allowed to try a login at ``broker`` now.

        While no broker accepts the secret, the call is recorded, so that different brokers get a chance in turn.
        """
        self.paused_until_s = {each: end_s for each, end_s in self.paused_until_s.items() if end_s > now_s}
        if self.accepting:
            return broker not in self.paused_until_s
        if self.paused_until_s:
            self.is_contested |= broker != self.last_asked
            return False
        # Let another broker go first. Otherwise one misconfigured broker could get every attempt.
        must_yield = self.is_contested and broker == self.last_asked
        self.is_contested = False
        self.last_asked = broker
        return not must_yield


@final
class LoginAttempts:
    """Tracks the results of all logins with the sidecar's own credentials.

    Args:
        pause_s: how long a rejected secret is not tried again. With 0, the results are only recorded.
        retries_scram: whether `take_retry` grants the retries of `SCRAM_RETRIES_S`.
    """

    def __init__(self, pause_s: float = 0.0, *, retries_scram: bool = False) -> None:
        self._pause_s = pause_s
        self._by_secret: dict[object, _Verdicts] = {}
        self._retries_s = list(SCRAM_RETRIES_S) if retries_scram else []
        self._scram_rejected_s: float | None = None

    def take_retry(self) -> float | None:
        """Uses up one retry of a rejected SCRAM login, and returns the delay before that retry, in seconds.

        Returns None if no SCRAM login was rejected, if any broker has accepted a login, or if no retry is left.
        """
        if self._scram_rejected_s is None or not self._retries_s:
            return None
        elapsed_s = asyncio.get_running_loop().time() - self._scram_rejected_s
        if elapsed_s > SCRAM_RETRIES_S[-1]:
            return None
        return max(0.0, self._retries_s.pop(0) - elapsed_s)

    def is_rejected(self, credentials: Credentials) -> bool:
        """Returns whether the latest login with these credentials was rejected."""
        verdicts = self._by_secret.get(_secret_of(credentials))
        return verdicts is not None and verdicts.is_rejected

    @asynccontextmanager
    async def attempt(self, broker: Hashable, credentials: Credentials) -> AsyncIterator[None]:
        """Wraps one login as a context manager, and records its result. Raises `LoginFailed` at once if logins are
        paused after a rejection.
        """
        now_s = asyncio.get_running_loop().time
        verdicts = self._verdicts_of(credentials)
        async with verdicts.turn if self._pause_s and not verdicts.accepting else nullcontext():
            if self._pause_s and not verdicts.claim_attempt(broker, now_s()):
                raise LoginFailed(verdicts.reason)
            try:
                yield
            except LoginFailed as error:
                verdicts.accepting.discard(broker)
                verdicts.is_rejected = True
                verdicts.reason = str(error)
                if self._pause_s:
                    verdicts.paused_until_s[broker] = now_s() + self._pause_s
                is_scram = isinstance(error, CredentialsRejected) and credentials.mechanism.startswith("SCRAM-")
                if is_scram and self._scram_rejected_s is None:
                    self._scram_rejected_s = now_s()
                raise
            self._retries_s.clear()
            if len(verdicts.accepting) < _BROKERS_MAX:
                verdicts.accepting.add(broker)
            verdicts.is_rejected = False

    def _verdicts_of(self, credentials: Credentials) -> _Verdicts:
        secret = _secret_of(credentials)
        verdicts = self._by_secret.pop(secret, None) or _Verdicts()
        self._by_secret[secret] = verdicts
        if len(self._by_secret) > _SECRETS_MAX:
            del self._by_secret[next(iter(self._by_secret))]
        return verdicts


def _secret_of(credentials: Credentials) -> object:
    """Returns the key under which the login results of ``credentials`` are recorded.

    All OAuth tokens or Kerberos tickets from one source have the same key. A rejection makes the source fetch a new
    token or ticket early, and that must not end the pause.
    """
    return credentials.tokens or credentials.tickets or (credentials.username, credentials.password, credentials.token)
