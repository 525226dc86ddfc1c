"""Follows the rotation of a secret that the sidecar has borrowed from a client, without risking a login that works.

Later clients of the same user offer their secrets, which are kept as spares. A spare is tried only once the secret in
use is rejected: where two secrets are valid, the offered one may be the next to be revoked, or may even stand for
another principal. Each trial has a connection of its own, at one broker:

    a secret is offered                            the secret in use is tried, because no login may have met a rotation
    the secret in use is rejected                  the spare secrets are tried, the newest first
    the broker accepts a spare                     new logins use it; open connections stay as they are
    a secret is replaced                           it becomes a spare after `PAUSE_S`, for a rotation that is undone
    the broker rejects a spare                     it is not tried again for `PAUSE_S`
    no broker responds                             it is tried again soon
    a new secret is not taken, and nobody waits    that is logged, once

Knows nothing of how offers arrive.
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final, final

from tidegate.config.faults import ConfigError
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.broker_pool import BrokerPool
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, NotLoggedIn
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.login_attempts import PAUSE_S

log = logging.getLogger("tidegate.access")

SPARES_MAX: Final = 3
REVIEW_INTERVAL_S: Final = 0.5
"""While there are spare secrets, how often the sidecar checks whether it needs one."""
RECONNECT_S: Final = 2.0
"""How long the result of an offer waits for the probes to log in with the new secret."""
_WAITING_MAX: Final = 100
_POLL_S: Final = 0.01
_SPARE: Final = "it is kept as a spare, until a broker rejects the former secret and accepts the new one"
_LENT: Final = (
    'with identity="sidecar", it is tried only until a broker gives a verdict; if the former secret still works or '
    "the new one is rejected, pass it again when that has changed"
)


@final
class OfferedSecrets:
    """The secret in use and the spare ones: passwords, or secrets at a token endpoint.

    Args:
        use: makes a login the sidecar's own.
        on_change: gets the secret in use, and the spare ones from the oldest to the newest.
        spares: as a predecessor has passed them to `on_change`.
        is_lent: clients act with this login. A secret is then tried only when it is offered, and never later, because
            the client of a secret that is not in use has been refused. A running client cannot be refused, so the
            latest offer that nobody waits for lasts until a broker accepts the secret in use, or judges the new one.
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
        # Maps each spare secret to the time before which that secret is not tried.
        self._spares = dict.fromkeys(spares, -math.inf)
        self._unreviewed: set[str] = set()
        self._unawaited: set[str] = set()
        # With a lent login, the secret that a running client has offered last, until a broker gives a verdict.
        self._without_verdict: str | None = None
        self._replaced: str | None = None
        self._waiting: list[tuple[str, Callable[[bool], None]]] = []
        self._offered = asyncio.Event()

    def offer(self, secret: str, on_result: Callable[[bool], None] | None = None) -> None:
        """Takes a client's secret; `on_result` learns whether the secret is in use, at once or after a review."""
        is_spare = secret != self._in_use
        if is_spare:
            if on_result is None and secret not in self._spares:
                self._unawaited = {secret, *self._unawaited.intersection(self._spares)}
            self._keep(secret)
            self._unreviewed = {secret, *self._unreviewed.intersection(self._spares)}
        if on_result is None and self._is_lent:
            may_be_tried = is_spare and self._spares[secret] <= asyncio.get_running_loop().time()
            self._without_verdict = secret if may_be_tried else None
        if on_result is not None and is_spare and len(self._waiting) < _WAITING_MAX:
            self._waiting.append((secret, on_result))
        elif on_result is not None:
            on_result(not is_spare)
        self._offered.set()

    async def run(self) -> None:
        """Runs until cancelled."""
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
            await self._review(offered)
            if unawaited - {self._in_use}:
                log.warning("the sidecar has not taken a client's new secret: %s", _LENT if self._is_lent else _SPARE)
            for secret, on_result in waiting:
                on_result(secret == self._in_use)

    def _keep(self, secret: str) -> None:
        """Makes a client's secret the newest spare."""
        is_new = secret not in self._spares
        paused_until_s = self._spares.pop(secret, -math.inf)
        if secret == self._replaced:
            self._replaced = None
            paused_until_s = -math.inf
        self._spares[secret] = paused_until_s
        self._spares = dict(list(self._spares.items())[-SPARES_MAX:])
        # Only new secrets are reported. A report for each offer would fill the pipe of a program that reads none.
        if is_new:
            self._on_change(self._in_use, list(self._spares))

    async def _review(self, offered: Collection[str]) -> None:
        now_s = asyncio.get_running_loop().time
        open_offers = offered if self._without_verdict is None else {*offered, self._without_verdict}
        usable = [
            secret
            for secret, paused_until_s in reversed(self._spares.items())
            if paused_until_s <= now_s() and (secret in open_offers or not self._is_lent)
        ]
        if not usable or not (self._is_rejected or (open_offers and await self._is_rejected_in_trial())):
            return
        for secret in usable:
            # The check above also counts a connection that was closed during the login as a rejection.
            # A lent secret is tried repeatedly only after a broker has answered that the secret in use is wrong.
            # Otherwise the first trial that is not closed could replace a secret that is still valid.
            is_repeated = self._is_lent and secret not in offered
            if is_repeated and not (secret == self._without_verdict and self._access.is_rejected):
                continue
            try:
                accepted = await self._try(secret)
            except (NotLoggedIn, ConfigError) as error:
                if secret == self._without_verdict:
                    # A broker that limits failed logins closes the connection without a look at the secret.
                    if isinstance(error, NotLoggedIn) and error.cause == "closed":
                        continue
                    self._without_verdict = None
                log.warning("a login with a spare secret fails too, so the sidecar keeps its own: %s", error)
                if secret in self._spares:
                    self._spares[secret] = now_s() + PAUSE_S
                continue
            if accepted is not None:
                await self._adopt(secret, accepted)
            return

    async def _is_rejected_in_trial(self) -> bool:
        """Returns whether a broker rejects the secret in use now."""
        try:
            accepted = await self._try(self._in_use)
        except NotLoggedIn:
            return True
        if accepted is not None:
            accepted.close()
            self._without_verdict = None
        return False

    @property
    def _is_rejected(self) -> bool:
        """The second clause covers a token endpoint, whose rejection no broker sees."""
        return self._access.is_rejected or bool(self._pool.cluster.obstacles.refused_logins)

    async def _try(self, secret: str) -> Access | None:
        """Returns the login with this secret if a broker accepts it; None if no broker responds.

        Raises:
            NotLoggedIn, ConfigError: the secret is rejected.
        """
        access = self._access.with_secret(secret)
        connector = self._pool.connector.with_access(access)
        with contextlib.ExitStack() as unused:
            unused.callback(access.close)
            for server in self._servers():
                try:
                    connection = await connector.connect(server)
                except NotLoggedIn:
                    raise
                except BrokerUnavailable:
                    continue
                connection.close()
                unused.pop_all()
                return access
        return None

    def _servers(self) -> list[HostPort]:
        """A broker that rejects the secret in use comes first, because that broker knows of the rotation."""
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
        # Without the pause, a late broker that still accepts the replaced secret would bring that secret back at once.
        self._spares = {self._in_use: asyncio.get_running_loop().time() + PAUSE_S, **self._spares}
        self._replaced = self._in_use
        self._in_use = secret
        self._on_change(secret, list(self._spares))
        await self._reconnect()

    async def _reconnect(self) -> None:
        """Ends the backoff of rejected logins, so that the client which has offered the secret gets the guarantee."""
        pool = self._pool
        refused = pool.cluster.obstacles.refused_logins
        for node_id in list(refused):
            with contextlib.suppress(BrokerUnavailable):
                pool.broker(node_id).retry_login()
        pool.discovery.refresh()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RECONNECT_S):
                while refused or not pool.cluster.logged_in:  # noqa: ASYNC110 - the core has no event for this
                    await asyncio.sleep(_POLL_S)
