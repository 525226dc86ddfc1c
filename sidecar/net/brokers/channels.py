"""The connections to one broker for routed reads: one for each identity, opened on demand."""

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened
from tidegate.sidecar.core.cluster.ids import OWN, Identity, broker_name
from tidegate.sidecar.core.exchanges.events import ChannelCongested
from tidegate.sidecar.core.exchanges.head_of_line import has_only_reads
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.brokers.broker_probe import BrokerProbe
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Priority
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN, Claim

log = logging.getLogger("tidegate.links")

CHANNEL_IDLE_S: Final = 300.0
"""Channels idle for longer are closed; brokers close idle connections after ten minutes by default."""
_IDLE_CHECK_S_MIN: Final = 1.0


class Channels:
    """The channels to one broker; its `BrokerProbe` closes them when it is reset or closed."""

    def __init__(self, driver: Driver, broker: BrokerProbe) -> None:
        self._driver = driver
        self._broker = broker
        self._node_id = broker.node_id
        self._channels: dict[Identity, BrokerConnection] = {}
        self._last_used_s: dict[Identity, float] = {}
        self._tried: set[Identity] = {OWN}

    def forget(self, identity: Identity) -> None:
        """Closes the channel of an identity that no client has any more."""
        self.close_channel(identity)
        self._tried.discard(identity)

    def close_channel(self, identity: Identity) -> None:
        """Closes an identity's channel without reporting it to the core."""
        if (channel := self._channels.pop(identity, None)) is not None:
            del self._last_used_s[identity]
            channel.close()

    def channel(self, identity: Identity) -> BrokerConnection:
        """Returns an identity's channel, for a request that is sent at once.

        Raises:
            BrokerUnavailable: it is not open.
        """
        if identity not in self._channels:
            raise BrokerUnavailable("closed", "it is not connected")
        self._last_used_s[identity] = asyncio.get_running_loop().time()
        self._channels[identity].check_if_idle(self._broker.timeout_ms)
        return self._channels[identity]

    def relay(self, identity: Identity, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a routed read on an identity's channel."""
        if identity in self._channels:
            self.channel(identity).relay(payload, on_response)

    async def open_channel(self, identity: Identity) -> None:
        """Opens the channel for an identity's routed reads; to be run as a task of the `BrokerProbe`."""
        driver, channel_id = self._driver, self._driver.next_channel_id()
        login = self._broker.login if identity == OWN else driver.identities.login(identity)
        channel: BrokerConnection | None = None
        refusal = ""

        def lost(cause: str) -> None:
            if self._channels.get(identity) is channel:
                del self._channels[identity], self._last_used_s[identity]
                driver.handle(ChannelClosed(self._node_id, channel_id, identity))
                if cause == "login":
                    driver.identities.login_refused(identity, "the credentials have expired")

        try:
            if identity == OWN or login is not None:
                priority = Priority.NORMAL if identity in self._tried else Priority.CLIENT
                self._tried.add(identity)
                channel = await self._broker.connect(login, lost, priority)
        except BrokerUnavailable as error:
            driver.log_throttle.log(log, logging.DEBUG, f"{broker_name(self._node_id)}: {error}")
            refusal = f"{broker_name(self._node_id)}: {error}" if error.cause == "login" else ""
        finally:
            # In any case: reads may be waiting for this channel.
            if channel is None and not self._broker.is_closed:
                driver.handle(ChannelClosed(self._node_id, None, identity))
        if channel is None:
            if refusal and identity != OWN:
                driver.identities.login_refused(identity, refusal)
        elif identity != OWN and driver.identities.login(identity) is None:
            channel.close()
        else:
            self._channel_opened(identity, channel, channel_id)

    def _channel_opened(self, identity: Identity, channel: BrokerConnection, channel_id: int) -> None:
        loop = asyncio.get_running_loop()
        self._channels[identity], self._last_used_s[identity] = channel, loop.time()
        channel.on_response_begun = partial(self._response_begun, identity)
        loop.call_later(CHANNEL_IDLE_S, self._close_idle, identity, channel, channel_id)
        self._driver.handle(
            ChannelOpened(self._node_id, channel_id, channel.position, identity, channel.resolved_address)
        )

    def _response_begun(self, identity: Identity, size: int) -> None:
        """Stops reading within a large response while the `ResponseBudget` has no room for it."""
        channel, core = self._channels.get(identity), self._driver.core
        if size < LARGE_BYTES_MIN or channel is None:
            return
        responses, now_ms = channel.responses, self._driver.now_ms

        def is_over() -> bool:
            # Once it is complete, it counts as its exchange's.
            return channel.responses != responses or not channel.is_open

        def may_wait() -> bool:
            known = core.gate.channels.established.get((self._node_id, identity))
            if known is None or is_over() or channel.has_calls:
                return False
            reads = core.gate.channels.reads_on(known)
            # The core takes a channel without responses for one that hangs. If an earlier one is still on its way to
            # the core, that ends the silence, and reading on would not.
            is_silent = known in core.gate.channels.silent_for(core.gate.settings.wait_timeout_ms / 4, now_ms())
            if is_silent and len(reads) <= channel.in_flight:
                return False
            # Other clients' reads of another kind probably have short responses, which need no room.
            kinds = {(read.request.api_key, read.request.lists_all_topics) for read in reads}
            return len(kinds) <= 1 and all(has_only_reads(read.connection) for read in reads)

        if (congested := core.gate.channels.established.get((self._node_id, identity))) is not None:
            self._driver.handle(ChannelCongested(congested))
        if not self._driver.responses.budget.admits(channel, Claim(size, is_over, may_wait, channel.resume_reading)):
            channel.pause_reading()

    def _close_idle(self, identity: Identity, channel: BrokerConnection, channel_id: int) -> None:
        """Closes an idle channel before the broker does, which would look like a restart of the broker."""
        if self._channels.get(identity) is not channel:
            return
        loop = asyncio.get_running_loop()
        left_s = self._last_used_s[identity] + CHANNEL_IDLE_S - loop.time()
        if channel.in_flight or left_s > 0:
            loop.call_later(max(left_s, _IDLE_CHECK_S_MIN), self._close_idle, identity, channel, channel_id)
            return
        self.close_channel(identity)
        self._driver.handle(ChannelClosed(self._node_id, channel_id, identity))
