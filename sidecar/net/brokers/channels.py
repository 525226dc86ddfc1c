"""Manages the connections on which the sidecar reroutes metadata reads to one broker. Such a connection is called a
channel.

Each client login (`Identity`) gets a few channels, which are opened on demand.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from tidegate.sidecar.core.cluster.events import ChannelClosed, ChannelOpened
from tidegate.sidecar.core.cluster.ids import OWN, Identity, broker_name
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.events import ChannelCongested
from tidegate.sidecar.core.exchanges.head_of_line import has_only_reads
from tidegate.sidecar.net.brokers.broker_connection import BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Priority
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.response_budget import LARGE_BYTES_MIN, Claim

log = logging.getLogger("tidegate.links")

CHANNEL_IDLE_S: Final = 300.0
"""The sidecar closes a channel that has been idle for this long. By default, brokers close idle connections after ten
minutes.
"""
_IDLE_CHECK_S_MIN: Final = 1.0
_PROGRESS_BYTES_MIN: Final = 16_384
"""How many bytes of a large response must arrive before the read's timeout, or the broker is treated as unresponsive.

Every socket buffers more than this.
"""


@dataclass(slots=True, kw_only=True)
class _Channel:
    channel_id: int
    identity: Identity
    connection: BrokerConnection
    last_used_s: float
    unreported_bytes: int = 0


class Channels:
    """Opens, uses and closes the channels to one broker.

    The broker's `BrokerProbe` also closes the channels when it is reset or closed.
    """

    def __init__(self, driver: Driver, broker: BrokerProbe) -> None:
        self._driver = driver
        self._broker = broker
        self._node_id = broker.node_id
        self._channels: dict[int, _Channel] = {}
        self._tried: set[Identity] = {OWN}
        self._loop = asyncio.get_running_loop()

    def forget(self, identity: Identity) -> None:
        """Closes all channels that are logged in as ``identity``. Call this when no client uses that login any more."""
        for channel in self._channels_of(identity):
            self.close_channel(channel.channel_id)
        self._tried.discard(identity)

    def close_channel(self, channel_id: int) -> None:
        """Closes a channel without reporting it to the core."""
        if (channel := self._channels.pop(channel_id, None)) is not None:
            channel.connection.close()

    def channel(self, identity: Identity) -> BrokerConnection:
        """Returns the least busy channel that is logged in as ``identity``. The caller must send its request
        immediately.

        Raises:
            BrokerUnavailable: the identity has no open channel.
        """
        channel = min(self._channels_of(identity), key=self._load_of, default=None)
        if channel is None:
            raise BrokerUnavailable("closed", "it is not connected")
        return self._prepare_for_request(channel)

    def relay(self, channel_id: int, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a client's metadata read on a channel. Does nothing if the channel has been closed."""
        if (channel := self._channels.get(channel_id)) is not None:
            self._prepare_for_request(channel).relay(payload, on_response)

    def _load_of(self, channel: _Channel) -> tuple[bool, int]:
        known = self._find_in_core(channel.channel_id)
        return known is not None and self._driver.core.gate.channels.has_listing(known), channel.connection.in_flight

    def _channels_of(self, identity: Identity) -> list[_Channel]:
        return [channel for channel in self._channels.values() if channel.identity == identity]

    def _prepare_for_request(self, channel: _Channel) -> BrokerConnection:
        channel.last_used_s = self._loop.time()
        response_ms = self._driver.core.cluster.position_probes.response_ms(self._node_id, self._driver.now_ms())
        channel.connection.check_if_idle(self._broker.timeout_ms, response_ms=response_ms or 0.0)
        return channel.connection

    async def open_channel(self, identity: Identity) -> None:
        """Opens a channel that is logged in as ``identity``, and reports the success or failure to the core.

        Run this with `BrokerProbe.start_task`.
        """
        driver, channel_id = self._driver, self._driver.next_channel_id()
        login = self._broker.login if identity == OWN else driver.identities.login(identity)
        channel: BrokerConnection | None = None
        refusal = ""

        def lost(cause: str) -> None:
            if self._channels.pop(channel_id, None) is not None:
                driver.handle(ChannelClosed(self._node_id, channel_id, identity))
                if cause == "login":
                    driver.identities.login_refused(identity, "the credentials have expired")

        try:
            if identity == OWN or login is not None:
                priority = Priority.NORMAL if identity in self._tried else Priority.CLIENT
                self._tried.add(identity)
                channel = await self._broker.connect(login, lost, priority)
                if channel.session is not None:
                    driver.identities.channel_logged_in(identity, channel.session.lifetime_ms)
        except BrokerUnavailable as error:
            driver.log_throttle.log(log, logging.DEBUG, f"{broker_name(self._node_id)}: {error}")
            if error.cause == "login" and error.paused_s is None:
                refusal = f"{broker_name(self._node_id)}: {error}"
        finally:
            # Report every kind of failure, because reads may be waiting for this channel.
            if channel is None and not self._broker.is_closed:
                driver.handle(ChannelClosed(self._node_id, None, identity))
        if channel is None:
            if refusal and identity != OWN:
                driver.identities.login_refused(identity, refusal)
        elif identity != OWN and driver.identities.login(identity) is None:
            channel.close()
        else:
            self._channel_opened(identity, channel, channel_id)

    def _channel_opened(self, identity: Identity, connection: BrokerConnection, channel_id: int) -> None:
        channel = _Channel(
            channel_id=channel_id, identity=identity, connection=connection, last_used_s=self._loop.time()
        )
        self._channels[channel_id] = channel
        connection.on_response_begun = partial(self._response_begun, channel_id)
        connection.on_response_continued = partial(self._response_continued, channel_id)
        self._loop.call_later(CHANNEL_IDLE_S, self._close_idle, channel_id)
        self._driver.handle(
            ChannelOpened(self._node_id, channel_id, connection.position, identity, connection.resolved_address)
        )

    def _response_begun(self, channel_id: int, size: int) -> None:
        """Handles the first bytes of a large response. Pauses reading from the channel if the `ResponseBudget` has no
        memory left for the response.
        """
        if size < LARGE_BYTES_MIN or channel_id not in self._channels:
            return
        core = self._driver.core
        channel = self._channels[channel_id].connection
        find = partial(self._find_in_core, channel_id)
        responses = channel.responses
        begun_ms = self._driver.now_ms()

        def is_over() -> bool:
            # Once the response is complete, the budget counts it under its `Exchange` instead.
            return channel.responses != responses or not channel.is_open

        def may_wait() -> bool:
            known = find()
            if known is None or is_over() or channel.has_calls:
                return False
            reads = core.gate.channels.reads_on(known)
            # The core forgets a read that it has taken back from this channel, or whose client has left. The response
            # to a forgotten read must not delay a read with a short response. Nor may it delay a read that was sent
            # while the channel seemed idle, because that read's timeouts are running.
            has_unwanted = 0 < len(reads) < channel.in_flight
            if has_unwanted and (reads[0].sent_ms > begun_ms or not core.gate.channels.has_listing(known)):
                return False
            # Reads of another kind from other clients probably have short responses, which need no memory from the
            # budget.
            kinds = {(read.request.api_key, read.request.lists_all_topics) for read in reads}
            return len(kinds) <= 1 and all(has_only_reads(read.connection) for read in reads)

        def read_on() -> None:
            channel.resume_reading()
            if (known := find()) is not None:
                self._driver.routed_response_goes_on(known, channel)

        claim = Claim(size, is_over, may_wait, read_on, has_deadline=True)
        is_admitted = self._driver.responses.budget.admits(channel, claim)
        if not is_admitted:
            channel.pause_reading()
        if (congested := find()) is not None:
            core.gate.channels.data_received(congested, self._driver.now_ms())
            if not is_admitted:
                core.gate.channels.response_waits(congested, channel)
            self._driver.handle(ChannelCongested(congested))

    def _response_continued(self, channel_id: int, size: int) -> None:
        """Tells the core that more bytes of a large response have arrived, so that the read does not time out.

        Nothing is reported once the `ResponseBudget` considers the response overdue. In that case the broker or the
        network is slow, not the sidecar, so the read has to time out as if the broker were not responding.
        """
        channel = self._channels.get(channel_id)
        if channel is None or not self._driver.responses.budget.is_on_time(channel.connection):
            return
        channel.unreported_bytes += size
        if channel.unreported_bytes >= _PROGRESS_BYTES_MIN and (known := self._find_in_core(channel_id)) is not None:
            channel.unreported_bytes = 0
            self._driver.core.gate.channels.data_received(known, self._driver.now_ms())

    def _find_in_core(self, channel_id: int) -> Channel | None:
        if (channel := self._channels.get(channel_id)) is None:
            return None
        return self._driver.core.gate.channels.find(self._node_id, channel.identity, channel_id)

    def _close_idle(self, channel_id: int) -> None:
        """Closes a channel that has been idle for `CHANNEL_IDLE_S`, or sets a timer to check again.

        Otherwise the broker would close the idle channel later. A read that was sent at that moment would have to be
        routed again.
        """
        channel = self._channels.get(channel_id)
        if channel is None:
            return
        left_s = channel.last_used_s + CHANNEL_IDLE_S - self._loop.time()
        if channel.connection.in_flight or left_s > 0:
            self._loop.call_later(max(left_s, _IDLE_CHECK_S_MIN), self._close_idle, channel_id)
            return
        self.close_channel(channel_id)
        self._driver.handle(ChannelClosed(self._node_id, channel_id, channel.identity))
