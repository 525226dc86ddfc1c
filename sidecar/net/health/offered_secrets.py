"""Follows the rotation of a secret that the sidecar has borrowed from a client, without risking a login that works.

Later clients of the same user offer their secrets. Each is tried on a connection of its own, at one broker:

    a secret is offered that was never in use      it is tried
    the secret in use is rejected                  the spare secrets are tried, the newest first
    the broker accepts a secret                    new logins use it; open connections stay as they are
    the broker rejects a secret                    it stays as a spare, and is not tried again for `PAUSE_S`
    no broker responds                             it is tried again soon

A former secret is not tried while the present one works: a late broker may accept the former one for a while.
Knows nothing of how offers arrive.
"""

import asyncio
import contextlib
import logging
import math
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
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
_FORMER_MAX: Final = 16
_WAITING_MAX: Final = 100
_POLL_S: Final = 0.01


@dataclass(slots=True)
class _Spare:
    """A secret that is not in use.

    Attributes:
        is_due: it is tried even while the secret in use works.
    """

    is_due: bool = False
    paused_until_s: float = -math.inf


@final
class OfferedSecrets:
    """The secret in use and the spare ones: passwords, or secrets at a token endpoint.

    Args:
        use: makes a login the sidecar's own.
        on_change: gets the secret in use, and the spare ones from the oldest to the newest.
        spares: as a predecessor has passed them to `on_change`.
    """

    def __init__(
        self,
        pool: BrokerPool,
        use: Callable[[Access], Awaitable[None]],
        on_change: Callable[[str, Sequence[str]], None],
        spares: Sequence[str] = (),
    ) -> None:
        self._pool = pool
        self._access = pool.connector.access
        self._use = use
        self._on_change = on_change
        self._in_use = self._access.inline_secret
        self._spares = {secret: _Spare() for secret in spares}
        self._former: deque[str] = deque(maxlen=_FORMER_MAX)
        self._waiting: list[tuple[str, Callable[[bool], None]]] = []
        self._offered = asyncio.Event()

    def offer(self, secret: str, on_result: Callable[[bool], None] | None = None) -> None:
        """Takes a client's secret; `on_result` learns whether the secret is in use after the next review."""
        if secret != self._in_use:
            spare = self._spares.pop(secret, None) or _Spare()
            spare.is_due = secret not in self._former
            self._keep(secret, spare)
            self._on_change(self._in_use, list(self._spares))
        if on_result is not None and len(self._waiting) < _WAITING_MAX:
            self._waiting.append((secret, on_result))
        elif on_result is not None:
            on_result(secret == self._in_use)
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
            await self._review()
            for secret, on_result in waiting:
                on_result(secret == self._in_use)

    def _keep(self, secret: str, spare: _Spare) -> None:
        self._spares[secret] = spare
        if len(self._spares) > SPARES_MAX:
            del self._spares[next(iter(self._spares))]

    async def _review(self) -> None:
        now_s = asyncio.get_running_loop().time
        for secret, spare in reversed(list(self._spares.items())):
            if now_s() < spare.paused_until_s or not (spare.is_due or self._is_rejected):
                continue
            try:
                accepted = await self._try(secret)
            except (NotLoggedIn, ConfigError) as error:
                log.warning("the secret of a later client is rejected, so the sidecar keeps its own: %s", error)
                spare.is_due = False
                spare.paused_until_s = now_s() + PAUSE_S
                continue
            if accepted is not None:
                await self._adopt(secret, accepted)
            return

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
        replaced = self._in_use
        self._in_use = secret
        if secret in self._spares:
            offered = list(self._spares)
            self._spares = {each: self._spares[each] for each in offered[offered.index(secret) + 1 :]}
        if secret in self._former:
            # The broker may only be late, and then the replaced secret will be needed again.
            self._keep(replaced, _Spare())
        self._former.append(replaced)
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
