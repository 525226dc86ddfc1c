"""The sidecar's own connections to one broker: one for probes, one for DescribeQuorum, and a channel for the routed
reads of each identity.

The probe connection stays open while the broker is watched; the others are opened on demand. All of them use the same
resolved address, so that a probed position holds for all of them (docs/design/consistency.md, "Routing").
"""

import asyncio
import logging
import random
import socket
from collections.abc import Callable, Set
from ipaddress import ip_address
from typing import Final, Protocol

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.error_names import error_name
from tidegate.sidecar.core.cluster.events import (
    Address,
    ChannelClosed,
    ChannelOpened,
    HeadFailed,
    HeadReceived,
    PositionReceived,
    ProbeClosed,
    ProbeOpened,
)
from tidegate.sidecar.core.cluster.head import METADATA_LOG, QuorumDescription
from tidegate.sidecar.core.cluster.ids import OWN, UNKNOWN_OFFSET, Identity, Seq
from tidegate.sidecar.core.cluster.positions import has_position
from tidegate.sidecar.core.exchanges.consistency_state import UNASKED, can_carry, state_in
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.versions import read_api_versions
from tidegate.sidecar.net.backoff import BACKOFF_S_MAX, LOGIN_BACKOFF_S_MAX, Backoff
from tidegate.sidecar.net.brokers.advertised_hosts import AdvertisedHosts
from tidegate.sidecar.net.brokers.broker_connection import (
    API_VERSIONS_VERSION,
    NO_TOPICS,
    SOFTWARE,
    BrokerConnection,
    connect,
)
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.effects import Brokers, NotProvable, wait_for_effect
from tidegate.sidecar.net.credentials.access import Access, Endpoint
from tidegate.sidecar.net.credentials.sasl import Login, LoginFailed, known_credential
from tidegate.sidecar.net.driver import Driver

log = logging.getLogger("tidegate.links")

CHANNEL_IDLE_S: Final = 300.0
"""Channels idle for longer are closed; brokers close idle connections after ten minutes by default."""
_IDLE_CHECK_S_MIN: Final = 1.0
_REFUSALS: Final = frozenset({ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.UNSUPPORTED_VERSION})


def is_own(own: Set[tuple[str, int]], host: str, port: int) -> bool:
    """Returns whether an IP address and port lead to one of the addresses that the sidecar itself listens on."""
    return any(
        own_port == port and (own_host == host or (ip_address(own_host).is_unspecified and _is_local(host)))
        for own_host, own_port in own
    )


def _is_local(host: str) -> bool:
    with socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET, socket.SOCK_DGRAM) as local:
        try:
            local.bind((host, 0))
        except OSError:
            return False
    return True


class LinkOwner(Brokers, Protocol):
    """What all links share (`sidecar.net.brokers.links`).

    Attributes:
        hosts: the hosts that brokers may be advertised at.
    """

    driver: Driver
    access: Access
    hosts: AdvertisedHosts


class Link:
    """The sidecar's own connections to one broker."""

    def __init__(self, links: LinkOwner, address: Address) -> None:
        self.address = address
        self.node_id = address.node_id
        self._name = f"broker {address.node_id} at {HostPort(address.host, address.port)}"
        self._links = links
        self._driver = links.driver
        self._resolved: tuple[str, int] | None = None
        self._failures = 0
        self._probe_connection: BrokerConnection | None = None
        self._carries_state = False
        self._quorum_connection: BrokerConnection | None = None
        self._quorum_lock = asyncio.Lock()
        self._channels: dict[Identity, BrokerConnection] = {}
        self._last_used_s: dict[Identity, float] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._lost = asyncio.Event()
        self._closed = False
        self._start_task(self._keep_probe_connection())

    async def endpoint(self) -> Endpoint:
        """Returns the broker's endpoint; its resolved address changes only after the probe connection was lost.

        Raises:
            OSError: the name does not resolve.
            BrokerUnavailable: it is not allowed, or leads back to the sidecar, which would connect to itself forever.
        """
        try:
            if self._resolved is None:
                host, port = self.address.host, self.address.port
                self._resolved = await self._links.hosts.resolve(host, port, self._failures)
            if is_own(self._driver.own_addresses, *self._resolved):
                at = HostPort(self.address.host, self.address.port)
                why = f"it is advertised at {at}, a port of this sidecar; correct the broker's advertised.listeners"
                raise BrokerUnavailable("connect", why)
        except BrokerUnavailable as error:
            self._driver.log_throttle.log(log, logging.WARNING, f"broker {self.node_id} is not used: {error}")
            raise
        access = self._links.access
        return Endpoint(*self._resolved, access.tls(self.address.host), access.login)

    def close(self) -> None:
        """Closes all connections without reporting it: the core may already have a new link to this broker."""
        self._closed = True
        for task in self._tasks:
            task.cancel()
        for connection in (self._probe_connection, self._quorum_connection, *list(self._channels.values())):
            if connection is not None:
                connection.close()

    # Positions

    def probe(self, sent: Seq) -> None:
        """Requests the broker's metadata position."""
        connection = self._probe_connection
        if connection is None or not connection.is_open:
            return
        version = API_VERSIONS_VERSION

        def on_response(payload: bytes) -> None:
            response = read_api_versions(payload, version, response_body_offset(payload, ApiKey.API_VERSIONS, version))
            self._driver.handle(
                PositionReceived(self.node_id, sent, response.position, response.versions, self._carries_state)
            )

        connection.send(ApiKey.API_VERSIONS, version, SOFTWARE, on_response)

    def reset_probe(self) -> None:
        """Closes the connections to a broker that does not respond; a new probe connection is opened at once."""
        for connection in (self._probe_connection, self._quorum_connection, *list(self._channels.values())):
            if connection is not None:
                connection.close("timeout")

    async def _keep_probe_connection(self) -> None:
        backoff = Backoff()
        while True:
            self._lost.clear()
            try:
                self._probe_connection = await self._connect(self._probe_connection_lost, self._links.access.login)
            except BrokerUnavailable as error:
                self._driver.counters.probe_failures[self.node_id, error.cause] += 1
                self._driver.log_throttle.log(log, logging.WARNING, f"{self._name} is down: {error}", self._name)
                self._resolved = None
                self._failures += 1
                delay_s = backoff.failed(self, LOGIN_BACKOFF_S_MAX if error.cause == "login" else BACKOFF_S_MAX)
                await asyncio.sleep(delay_s * (0.5 + random.random()))
                continue
            backoff.succeeded(self)
            self._carries_state = False
            self._detect_state(self._probe_connection)
            self._driver.handle(ProbeOpened(self.node_id, self._probe_connection.resolved_address))
            await self._lost.wait()

    def _detect_state(self, connection: BrokerConnection) -> None:
        """Finds out whether the broker supports ConsistencyState; the response precedes that of the first probe."""
        version = connection.version(ApiKey.METADATA)
        if version is None or not can_carry(ApiKey.METADATA, version):
            return

        def on_response(payload: bytes) -> None:
            self._carries_state = state_in(payload, ApiKey.METADATA, version) is not None

        connection.send(ApiKey.METADATA, version, NO_TOPICS, on_response, UNASKED)

    def _probe_connection_lost(self, cause: str) -> None:
        self._probe_connection = None
        self._resolved = None
        self._driver.counters.probe_failures[self.node_id, cause] += 1
        self._lost.set()
        if not self._closed:
            why = "it did not respond to a probe in time" if cause == "timeout" else "it closed the connection"
            self._driver.log_throttle.log_change(log, logging.WARNING, f"{self._name} is down: {why}", self._name)
            self._driver.handle(ProbeClosed(self.node_id, cause))

    @property
    def probe_connection(self) -> BrokerConnection:
        """The connection for probes, and for other requests that the broker responds to at once.

        Raises:
            BrokerUnavailable: it is not open.
        """
        if self._probe_connection is None:
            raise BrokerUnavailable("closed", "it is not connected")
        return self._probe_connection

    async def known_credential(self, mechanism: str, username: str) -> tuple[bytes, int] | None:
        """See `sasl.known_credential`.

        Raises:
            BrokerUnavailable: the connection fails, or the broker does not respond in time.
            NotProvable: the listener has no SASL, or does not offer the mechanism.
        """
        if self._links.access.login is None:
            raise NotProvable
        connection = await self._connect(None, None)
        try:
            async with asyncio.timeout(self._driver.connect_timeout_ms / 1000):
                return await known_credential(connection, mechanism, username)
        except LoginFailed as error:
            raise NotProvable from error
        except TimeoutError as error:
            raise BrokerUnavailable("timeout", "no response to a login in time") from error
        finally:
            connection.close()

    def prove_effect(self, exchange: Exchange) -> None:
        """See `effects.wait_for_effect`."""
        self._start_task(wait_for_effect(self._driver, self._links, exchange))

    # The head

    def probe_head(self, sent: Seq) -> None:
        """Requests the head of the metadata log through this broker."""
        self._start_task(self._fetch_head(sent))

    async def _fetch_head(self, sent: Seq) -> None:
        try:
            connection = await self._open_quorum_connection()
            version = connection.version(ApiKey.DESCRIBE_QUORUM)
            if version is None:
                reason = error_name(ErrorCode.UNSUPPORTED_VERSION)
                self._driver.handle(HeadFailed(self.node_id, sent, refused=True, reason=reason))
                return
            response = await connection.call(ApiKey.DESCRIBE_QUORUM, version, METADATA_LOG)
        except BrokerUnavailable:
            self._driver.handle(HeadFailed(self.node_id, sent, refused=False))
            return
        quorum = None if response["error_code"] else QuorumDescription.from_response(response)
        if quorum is None:
            refused, reason = response["error_code"] in _REFUSALS, error_name(response["error_code"])
            self._driver.handle(HeadFailed(self.node_id, sent, refused=refused, reason=reason))
        else:
            self._driver.handle(HeadReceived(self.node_id, sent, quorum))

    async def _open_quorum_connection(self) -> BrokerConnection:
        async with self._quorum_lock:
            if self._quorum_connection is None or not self._quorum_connection.is_open:
                self._quorum_connection = await self._connect(None, self._links.access.login)
            return self._quorum_connection

    # Routed reads

    def open_channel(self, identity: Identity) -> None:
        """Opens the channel for an identity's routed reads."""
        self._start_task(self._open_channel(identity))

    def close_channel(self, identity: Identity) -> None:
        """Closes an identity's channel without reporting it to the core."""
        if (channel := self._channels.pop(identity, None)) is not None:
            del self._last_used_s[identity]
            channel.close()

    def channel(self, identity: Identity) -> BrokerConnection:
        """Returns an identity's channel, for a request of the sidecar's own.

        Raises:
            BrokerUnavailable: it is not open.
        """
        if identity not in self._channels:
            raise BrokerUnavailable("closed", "it is not connected")
        self._last_used_s[identity] = asyncio.get_running_loop().time()
        return self._channels[identity]

    def relay(self, identity: Identity, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a routed read on an identity's channel."""
        if (channel := self._channels.get(identity)) is not None:
            self._last_used_s[identity] = asyncio.get_running_loop().time()
            channel.relay(payload, on_response)

    async def _open_channel(self, identity: Identity) -> None:
        driver, channel_id = self._driver, self._driver.next_channel_id()
        login = self._links.access.login if identity == OWN else driver.identities.login(identity)
        channel: BrokerConnection | None = None
        refusal = ""

        def lost(cause: str) -> None:
            if self._channels.get(identity) is channel:
                del self._channels[identity], self._last_used_s[identity]
                driver.handle(ChannelClosed(self.node_id, channel_id, identity))
                if cause == "login":
                    driver.identities.login_refused(identity, "the credentials have expired")

        try:
            if identity == OWN or login is not None:
                channel = await self._connect(lost, login)
        except BrokerUnavailable as error:
            driver.log_throttle.log(log, logging.DEBUG, f"broker {self.node_id}: {error}")
            refusal = f"broker {self.node_id}: {error}" if error.cause == "login" else ""
        finally:
            # In any case: reads may be waiting for this channel.
            if channel is None and not self._closed:
                driver.handle(ChannelClosed(self.node_id, None, identity))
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
        loop.call_later(CHANNEL_IDLE_S, self._close_idle, identity, channel, channel_id)
        position = channel.position if has_position(channel.versions) else None
        shown = UNKNOWN_OFFSET if position is None else position
        self._driver.handle(ChannelOpened(self.node_id, channel_id, shown, identity, channel.resolved_address))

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
        self._driver.handle(ChannelClosed(self.node_id, channel_id, identity))

    # Steps

    async def _connect(self, on_lost: Callable[[str], None] | None, login: Login | None) -> BrokerConnection:
        driver, counters = self._driver, self._driver.counters

        def lost(cause: str) -> None:
            counters.broker_connections[self.node_id] -= 1
            counters.closed["broker", cause] += 1
            if on_lost is not None:
                on_lost(cause)

        try:
            host, port, tls, _ = await self.endpoint()
        except OSError as error:
            raise BrokerUnavailable("resolve", f"{self.address.host} does not resolve: {error.strerror}") from error
        connection = await connect(
            host,
            port,
            tls=tls,
            credentials=login,
            timeout_ms=driver.connect_timeout_ms,
            frame_bytes_max=driver.limits.frame_bytes,
            on_lost=lost,
        )
        counters.broker_connections[self.node_id] += 1
        counters.opened["broker"] += 1
        return connection

    def _start_task(self, coroutine: "asyncio._CoroutineLike[None]") -> None:
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
