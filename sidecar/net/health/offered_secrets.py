"""Replaces the sidecar's secret (a password or an OAuth client secret) when brokers start to reject it. The sidecar got
its *current* secret from a client. Later clients of the same user *offer* their own secrets, and the sidecar keeps
these as *spare* secrets.

A spare secret is tried only after the current secret is rejected. If both secrets are valid, the spare secret may be
the next to be revoked, or may even belong to another principal. Each test login uses a new connection to one broker.

- When a client offers a secret, the current secret is tested, because it may have been rotated since the last login.
- When a probe cannot log in, the current secret is tested too, because no broker sees a token endpoint's rejection.
- When the current secret is rejected, the spare secrets are tested, the newest first.
- When a broker accepts a spare secret, new logins use it, and this is logged. Open connections stay as they are.
- The replaced secret becomes a spare secret after `PAUSE_S`, in case the rotation is undone.
- When a broker rejects a spare secret, that secret is not tested again for `PAUSE_S`.
- When no broker responds, or the broker closes the connection during the login, the secret is tested again soon.
- After `CLOSES_MAX` such closes in a row, the secret is tested only once in `PAUSE_S`. It then counts as rejected,
  unless clients use the sidecar's login (``is_lent``).
- A new secret that is offered during that pause allows one more test, because the closes may have had another cause.
- When the sidecar does not switch to a new secret, and no client waits for the result, this is logged once.

This module does not know how the secrets reach the sidecar.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final, final

from tidegate.config.faults import ConfigError
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.ids import is_bootstrap
from tidegate.sidecar.net.brokers.broker_pool import BrokerPool
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, NotLoggedIn
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.login_attempts import CLOSES_MAX, PAUSE_S

log = logging.getLogger("tidegate.access")

SPARES_MAX: Final = 3
REVIEW_INTERVAL_S: Final = 0.5
"""While there are spare secrets, the interval at which the sidecar checks whether it has to switch to one."""
RESULT_S: Final = 2.5
"""How long the answer to an offer waits for the test logins, and then for the probes to log in. The client waits 3
s.
"""
CLOSE_GAP_S: Final = 0.9
"""The minimum time between a closed login and the next test of the same secret.

Without this gap, one short fault of all brokers would count as `CLOSES_MAX` closes.
"""
UNCHECKED_CLOSES_MAX: Final = 30
"""Replaces `CLOSES_MAX` once a broker has rejected the current secret with an error response.

If such a broker closes a connection during a login, it has not checked the secret. For example, it may be limiting the
failed logins that the old secret causes.
"""
_RETRY_S: Final = 0.1
_WAITING_MAX: Final = 100
_POLL_S: Final = 0.01
_SPARE: Final = (
    "the sidecar keeps the new secret as a spare, and changes to it when a broker rejects the former secret and "
    "accepts the new one"
)
_LENT: Final = (
    'with identity="sidecar", the sidecar does not keep the new secret if the former secret still works or a broker '
    "rejects the new one; pass the new secret again when it is valid and the former secret is revoked"
)


class _NoVerdict(Exception):
    """A test login was inconclusive, because no broker has accepted or rejected the secret."""


class _Closed(_NoVerdict):
    """A test login gave no result, because the broker closed the connection. A retry has a good chance of giving a
    result.
    """


@dataclass(slots=True)
class _History:
    """The results of the recent test logins with one secret.

    Attributes:
        closes: how many logins a broker has closed since the secret was last accepted or rejected.
        closed_s: the time of the latest close.
    """

    closes: int = 0
    closed_s: float = -math.inf
    paused_until_s: float = -math.inf

    @property
    def is_paused(self) -> bool:
        return _now_s() < self.paused_until_s

    def pause(self) -> None:
        self.paused_until_s = _now_s() + PAUSE_S


@final
class OfferedSecrets:
    """Keeps the sidecar's current secret and its spare secrets, and switches to a spare secret when necessary.

    The secrets are passwords, or client secrets for an OAuth token endpoint.

    Args:
        use: makes the sidecar use the given `Access` for its own logins.
        on_change: called with the current secret, and with the spare secrets from the oldest to the newest.
        spares: the spare secrets that the previous sidecar process last passed to `on_change`.
        is_lent: clients use the sidecar's login (`identity: sidecar`). A secret is then tested only when it is offered,
            because its client is refused unless the sidecar switches to the secret. But a client that is already
            running cannot be refused, and does not wait for the result. The latest offer of such a client stays open
            until a broker accepts the current secret, or accepts or rejects the offered secret.
    """

    def __init__(
        self,
        pool: BrokerPool,
        use: Callable[[Access], Awaitable[None]],
        on_change: Callable[[str, Sequence[str]], None],
        spares: Sequence[str] = (),
        *,
        is_lent: bool,
    ) -> None:
        self._pool = pool
        self._access = pool.connector.access
        self._use = use
        self._on_change = on_change
        self._in_use = self._access.inline_secret
        self._is_lent = is_lent
        self._history = _History()
        # Until this time, a probe that cannot log in does not cause another test of the current secret.
        self._trusted_until_s = -math.inf
        self._spares = {secret: _History() for secret in spares}
        self._unreviewed: set[str] = set()
        self._unawaited: set[str] = set()
        # With `is_lent`, the latest secret whose client does not wait for the result, until a test login is conclusive.
        self._without_verdict: str | None = None
        self._replaced: str | None = None
        self._waiting: list[tuple[str, Callable[[bool], None]]] = []
        self._offered = asyncio.Event()

    def offer(self, secret: str, on_result: Callable[[bool], None] | None = None) -> None:
        """Stores a client's secret as a spare secret, unless the sidecar already uses that secret.

        ``on_result`` is called with True if the sidecar uses the secret, and with False if it does not. The call comes
        at once, or after the test logins.
        """
        is_spare = secret != self._in_use
        if is_spare:
            if on_result is None and secret not in self._spares:
                self._unawaited = {secret, *self._unawaited.intersection(self._spares)}
            self._keep(secret)
            self._unreviewed = {secret, *self._unreviewed.intersection(self._spares)}
        if on_result is None and self._is_lent:
            history = self._spares.get(secret)
            may_be_tried = history is not None and (history.closes > 0 or not history.is_paused)
            self._without_verdict = secret if may_be_tried else None
        if on_result is not None and is_spare and len(self._waiting) < _WAITING_MAX:
            self._waiting.append((secret, on_result))
        elif on_result is not None:
            on_result(not is_spare)
        self._offered.set()

    async def run(self) -> None:
        """Tests the secrets whenever a client offers a secret. While there are spare secrets, it also tests
        periodically. Runs until it is cancelled.
        """
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REVIEW_INTERVAL_S if self._spares else None):
                    await self._offered.wait()
            self._offered.clear()
            waiting = self._waiting
            self._waiting = []
            offered = self._unreviewed
            self._unreviewed = set()
            unawaited = self._unawaited
            self._unawaited = set()
            await self._review_until(offered, _now_s() + RESULT_S, is_awaited=bool(waiting))
            if unawaited - {self._in_use}:
                log.warning("the sidecar has not taken a client's new secret: %s", _LENT if self._is_lent else _SPARE)
            for secret, on_result in waiting:
                on_result(secret == self._in_use)

    def _keep(self, secret: str) -> None:
        """Stores a client's secret as the newest spare secret, and drops the oldest if there are more than
        `SPARES_MAX`.
        """
        is_new = secret not in self._spares
        history = self._spares.pop(secret, _History())
        if secret == self._replaced:
            # The rotation has probably been undone.
            self._replaced = None
            history = _History()
            self._access.end_pause(secret)
        self._spares[secret] = history
        self._spares = dict(list(self._spares.items())[-SPARES_MAX:])
        if is_new:
            self._history.paused_until_s = -math.inf
            # Only new secrets are reported. A report for each offer would fill the pipe to a program that never reads
            # the reports.
            self._on_change(self._in_use, list(self._spares))

    async def _review_until(self, offered: Collection[str], until_s: float, *, is_awaited: bool) -> None:
        """Calls `_review`, which tests the secrets with logins. If a broker closes the connection during a test, the
        call is retried until the time ``until_s``.

        The call is retried only with ``is_awaited``, which means that a client is waiting for the result. The waiting
        client may never offer its secret again.
        """
        while True:
            try:
                await self._review(offered, until_s)
            except _NoVerdict as error:
                if is_awaited and isinstance(error, _Closed) and _now_s() + _RETRY_S < until_s:
                    await asyncio.sleep(_RETRY_S)
                    continue
            return

    async def _review(self, offered: Collection[str], until_s: float) -> None:
        """Switches to a spare secret if the current secret is rejected and a broker accepts the spare secret.

        Raises:
            _NoVerdict: a test login was inconclusive.
        """
        open_offers = offered if self._without_verdict is None else {*offered, self._without_verdict}
        usable = [
            (secret, history)
            for secret, history in reversed(self._spares.items())
            if not history.is_paused and (secret in open_offers or not self._is_lent)
        ]
        if not usable or not await self._check_for_rejection(has_offers=bool(open_offers)):
            return
        for secret, history in usable:
            try:
                accepted = await self._try(secret, history)
            except (NotLoggedIn, ConfigError) as error:
                log.warning("a login with a spare secret fails too, so the sidecar keeps its current secret: %s", error)
                history.pause()
                if secret == self._without_verdict:
                    self._without_verdict = None
                continue
            await self._adopt(secret, accepted)
            await self._reconnect(until_s)
            return

    async def _check_for_rejection(self, *, has_offers: bool) -> bool:
        """Returns whether logins with the current secret are rejected. Makes a test login to find out, if the secret
        might have become invalid.

        Raises:
            _NoVerdict: the test login was inconclusive.
        """
        if self._access.is_rejected:
            return True
        # `refused_logins` does not prove a rejection, because it also lists brokers that only closed the connection.
        refused = self._pool.cluster.obstacles.refused_logins
        if not (has_offers or self._history.closes or (refused and self._trusted_until_s <= _now_s())):
            return False
        try:
            (await self._try(self._in_use, self._history)).close()
        except NotLoggedIn:
            return True
        self._without_verdict = None
        if refused:
            self._trusted_until_s = _now_s() + PAUSE_S
        return False

    async def _try(self, secret: str, history: _History) -> Access:
        """Makes a test login with a secret, and returns an `Access` with that secret if a broker accepts it.

        Only this method decides whether a closed connection counts as a rejection.

        Raises:
            NotLoggedIn, ConfigError: the secret is rejected.
            _NoVerdict: no broker has accepted or rejected the secret.
        """
        closes_max = UNCHECKED_CLOSES_MAX if self._access.is_rejected else CLOSES_MAX
        gap_s = 0.0 if self._access.is_rejected else CLOSE_GAP_S
        servers = self._servers()
        # After a close, another broker is tried first.
        first = history.closes % len(servers)
        access = self._access.with_secret(secret)
        connector = self._pool.connector.with_access(access)
        with contextlib.ExitStack() as unused:
            unused.callback(access.close)
            for server in [*servers[first:], *servers[:first]]:
                if history.is_paused or (history.closes and _now_s() < history.closed_s + gap_s):
                    break
                try:
                    connection = await connector.connect(server)
                except NotLoggedIn as error:
                    if error.cause != "closed":
                        history.closes = 0
                        raise
                    history.closes += 1
                    history.closed_s = _now_s()
                    if history.closes >= closes_max:
                        history.pause()
                    continue
                except BrokerUnavailable:
                    continue
                history.closes = 0
                connection.close()
                unused.pop_all()
                return access
        # With `is_lent`, closes never count as a rejection. A wrong guess could give all clients the permissions of
        # another principal.
        if history.is_paused and not self._is_lent:
            raise NotLoggedIn("closed", f"{history.closes} logins in a row were closed")
        raise _Closed if history.closes else _NoVerdict

    def _servers(self) -> list[HostPort]:
        """Returns the addresses of the live brokers and the bootstrap servers, in the order in which to try a login.

        Brokers that reject the current secret come first, because they already know about the rotation.
        """
        cluster = self._pool.cluster
        live = sorted(cluster.live_by_position, key=lambda node_id: node_id not in cluster.obstacles.refused_logins)
        addresses = [cluster.members.addresses[node_id] for node_id in live]
        brokers = [HostPort(address.host, address.port) for address in addresses]
        return list(dict.fromkeys([*brokers, *self._pool.connector.hosts.bootstrap]))

    async def _adopt(self, secret: str, access: Access) -> None:
        await self._use(access)
        self._without_verdict = None
        if secret in self._spares:
            offered = list(self._spares)
            self._spares = {each: self._spares[each] for each in offered[offered.index(secret) + 1 :]}
        # Without the pause, a late broker that still accepts only the old secret would make the sidecar switch back at
        # once.
        self._spares = {self._in_use: _History(paused_until_s=_now_s() + PAUSE_S), **self._spares}
        self._replaced = self._in_use
        self._in_use = secret
        self._history = _History()
        self._on_change(secret, list(self._spares))
        log.warning("the sidecar has changed to a client's secret, because its former secret is rejected")

    async def _reconnect(self, until_s: float) -> None:
        """Makes the sidecar log in again at once at the brokers that have rejected its login. Waits until these logins
        succeed, or until the time ``until_s``.

        The wait is needed so that the client which has offered the secret gets the guarantee.
        """
        pool = self._pool
        refused = pool.cluster.obstacles.refused_logins
        pool.retry_logins()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(until_s):
                # A login at a bootstrap server is not enough, because its clients are disconnected once the real broker
                # replaces it.
                while refused or all(map(is_bootstrap, pool.cluster.logged_in)):  # noqa: ASYNC110 - no event says so
                    await asyncio.sleep(_POLL_S)


def _now_s() -> float:
    return asyncio.get_running_loop().time()
