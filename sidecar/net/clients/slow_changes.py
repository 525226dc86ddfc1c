"""Finds the changes that an upgrade has to wait for, because the pause would end before their responses come.

A slow Produce says that its broker is slow, so all producers of that broker count. Any other change may just be large,
or wait behind a Fetch, so only its own connection counts.
"""

import math
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.net.clients.postponement import unacknowledged_change
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle

STUCK_CHANGE_MS: Final = 3000.0
"""A change is stuck if it has been in flight for longer: the next change would get no response in the pause."""
SLOW_MS: Final = 10_000.0
"""How long the broker or the connection of a stuck change still counts as slow."""


class _Stuck(NamedTuple):
    """The first stuck change of a broker or a connection, and when any of its changes was last seen stuck."""

    first: Exchange | None = None
    seen_ms: float = -math.inf
    is_repeated: bool = False


class SlowChanges:
    """The brokers and connections that have had a stuck change during one upgrade."""

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self._stuck: dict[NodeId | ClientHandle, _Stuck] = {}

    def review(self, *, all_are_stuck: bool = False) -> dict[ClientHandle, Exchange]:
        """Notes the stuck changes, and returns the oldest change of each client that is expected to wait long."""
        now_ms = self._driver.now_ms()
        slow = {}
        for client in self._driver.clients:
            if (change := unacknowledged_change(client)) is None:
                continue
            subject = client.upstream.node_id if change.request.api_key == ApiKey.PRODUCE else client
            if all_are_stuck or change.sent_ms <= now_ms - STUCK_CHANGE_MS:
                first = self._stuck.get(subject, _Stuck()).first or change
                self._stuck[subject] = _Stuck(first, now_ms, is_repeated=change is not first)
            if self._was_stuck(subject):
                slow[client] = change
        return slow

    def is_slow(self, client: ClientHandle) -> bool:
        """Returns whether a client or its broker has recently had a stuck change."""
        return self._was_stuck(client) or self._was_stuck(client.upstream.node_id)

    def is_long_job(self, client: ClientHandle) -> bool:
        """Returns whether a client makes one long change after the other, and its broker answers them."""
        return self._stuck.get(client, _Stuck()).is_repeated

    def _was_stuck(self, subject: NodeId | ClientHandle) -> bool:
        return self._driver.now_ms() < self._stuck.get(subject, _Stuck()).seen_ms + SLOW_MS
