"""Manages the sidecar's own connections to all brokers. They carry the sidecar's own requests, and *rerouted reads*:
clients' metadata requests that the sidecar sends to a broker of its choice. The *core* (`sidecar.core`) is the state
machine that decides what to send. It gives its orders as *actions*, and receives the results as *events*.
"""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from tidegate.codec import CodecError
from tidegate.config.values import HostPort
from tidegate.runtime.printable import one_line
from tidegate.sidecar.core.cluster.actions import (
    CloseChannel,
    IdleEnded,
    ListBrokers,
    OpenChannel,
    Rediscover,
    Unwatch,
    Watch,
)
from tidegate.sidecar.core.cluster.checks.write_checks import Describe
from tidegate.sidecar.core.cluster.ids import OWN, Identity, NodeId
from tidegate.sidecar.core.exchanges import lifecycle
from tidegate.sidecar.core.exchanges.actions import Action, AskBroker
from tidegate.sidecar.core.exchanges.events import BrokerAnswered, NoAnswer
from tidegate.sidecar.net.brokers.addresses.resolver import SLOW_S
from tidegate.sidecar.net.brokers.broker_connection import LongResponse
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable, in_time
from tidegate.sidecar.net.brokers.channels import Channels
from tidegate.sidecar.net.brokers.connector import Connector, Priority
from tidegate.sidecar.net.brokers.discovery.discovery import Discovery
from tidegate.sidecar.net.brokers.probes.broker_monitor import BrokerMonitor
from tidegate.sidecar.net.credentials.access import Endpoint
from tidegate.sidecar.net.credentials.sasl import LoginFailed, known_credential
from tidegate.sidecar.net.driver import Driver
from tidegate.sidecar.net.interfaces import ClientHandle

log = logging.getLogger("tidegate.links")

_ANSWER_BYTES_MAX: Final = 262_144
"""The size of the largest response that `BrokerPool.call` decodes. It is enough for the Metadata of a few thousand
partitions.
"""
_NO_ANSWER: Final = {"versions": NoAnswer.UNSUPPORTED, "login": NoAnswer.LOGIN_REFUSED}


def _address_of(client: ClientHandle) -> str | None:
    upstream = client.connection.upstream
    return None if upstream is None else upstream.resolved_address


class BrokerPool(BrokerMonitor):
    """Adds the work for clients, such as rerouted reads, to `BrokerMonitor`. That base class only monitors the brokers.

    It opens the connections for rerouted metadata reads (`Channels`), and sends the requests that confirm that a broker
    has applied a write.
    """

    def __init__(self, driver: Driver, connector: Connector, bootstrap: Sequence[HostPort]) -> None:
        super().__init__(driver, driver.core.probes, connector)
        self.discovery = Discovery(self, bootstrap, connector.timeout_ms)
        self._driver = driver
        self._channels: dict[NodeId, Channels] = {}
        connector.resolver.on_slow = self._warn_of_slow_dns
        connector.access.report_recovery(self.retry_logins)

    def retry_logins(self) -> None:
        """Logs in at once wherever the sidecar's login has failed. Call this when a new secret or token is there."""
        for node_id in self.cluster.obstacles.refused_logins.keys() & self._brokers.keys():
            self._brokers[node_id].retry_login()
        self.discovery.refresh()

    def _warn_of_slow_dns(self, host: str) -> None:
        text = f"DNS is slow: no answer for {one_line(host)} within {SLOW_S:g} s; check the name servers of this host"
        self._driver.log_throttle.log(log, logging.WARNING, text, "slow DNS")

    def execute(self, action: Action) -> None:
        """Executes an action from the core that concerns the sidecar's own broker connections. Results reach the core
        later, as events.
        """
        super().execute(action)
        driver, brokers, channels = self._driver, self._brokers, self._channels
        match action:
            case Watch(address):
                channels[address.node_id] = Channels(driver, brokers[address.node_id])
            case Unwatch(node_id):
                channels.pop(node_id, None)
            case OpenChannel(node_id, identity) if node_id in brokers:
                brokers[node_id].start_task(channels[node_id].open_channel(identity))
            case CloseChannel(node_id, channel_id) if node_id in brokers:
                channels[node_id].close_channel(channel_id)
            case AskBroker(node_id=node_id) if node_id in brokers:
                brokers[node_id].start_task(self._run_check(action))
            case ListBrokers(via) if via in brokers:
                brokers[via].start_task(self.discovery.list_through(action))
            case Rediscover():
                self.discovery.refresh()
            case IdleEnded():
                self.discovery.idle_pause.end()
                for broker in brokers.values():
                    broker.idle_pause.end()

    async def endpoint(self, node_id: NodeId) -> Endpoint:
        """Returns the IP address, port, TLS settings and login for a new connection to a broker.

        All new connections to one broker get the same IP address, as long as `BrokerAddress.kept` is set.

        Raises:
            BrokerUnavailable: the broker is unknown, or as for `BrokerProbe.endpoint`.
        """
        return await self.broker(node_id).endpoint()

    async def client_endpoint(self, node_id: NodeId) -> Endpoint:
        """Returns the `Endpoint` for a client's new connection to a broker. Raises `BrokerUnavailable` if the broker's
        address leads to another cluster.

        See `BrokerProbe.client_endpoint`.
        """
        return await self.broker(node_id).client_endpoint()

    async def other_endpoint(self, node_id: NodeId, failed: Endpoint) -> Endpoint | None:
        """Returns another endpoint of a broker after a connection to ``failed`` has failed, or None if no other is
        known.
        """
        if (broker := self._brokers.get(node_id)) is None:
            return None
        other = await broker.address.alternative(HostPort(failed.host, failed.port))
        return None if other is None or broker.is_closed else failed._replace(host=other.host, port=other.port)

    async def wait_for_other_address(self, node_id: NodeId, silent: Endpoint) -> None:
        """Waits until the sidecar has chosen another IP address for new connections to a broker. ``silent`` is the
        broker's present address, which does not respond.

        If the sidecar does not know the broker, this waits until it is cancelled.
        """
        broker = self._brokers.get(node_id)
        await (
            asyncio.Future()
            if broker is None
            else broker.address.wait_for_other_address([HostPort(silent.host, silent.port)])
        )

    def probe_opened(self, node_id: NodeId, address: str) -> None:
        """Called when the sidecar has connected to a broker to monitor it. Also makes the sidecar's port for that
        broker accept clients.
        """
        super().probe_opened(node_id, address)
        self._driver.reachability.probe_opened(node_id)

    def found_other_cluster(self, node_id: NodeId) -> None:
        """Disconnects a broker's clients and starts discovery, because the broker's address has led to another cluster.

        These clients connected before the cluster id was checked. Discovery finds out whether the cluster was formatted
        again.
        """
        for client in self._driver.clients:
            if client.connection.node_id == node_id:
                client.report(lifecycle.Event.FORCED, "broker_left")
        self.discovery.refresh()

    def client_addresses(self, node_id: NodeId) -> set[str | None]:
        """Returns the IP addresses and ports at which clients are connected to broker ``node_id`` through the sidecar.
        The set contains None if a client's broker connection is still opening.
        """
        return {_address_of(client) for client in self._driver.clients if client.connection.node_id == node_id}

    def close_clients(self, node_id: NodeId, address: str | None = None) -> None:
        """Disconnects the clients of broker ``node_id``. Called when the sidecar finds that these clients are in fact
        connected to a different broker.

        If ``address`` is given, only the clients that are forwarded to that IP address and port are disconnected.
        """
        for client in self._driver.clients:
            if client.connection.node_id == node_id and address in (None, _address_of(client)):
                client.close("broker_left")

    async def call(
        self, node_id: NodeId, api_key: int, body: Mapping[str, Any], identity: Identity = OWN
    ) -> dict[str, Any]:
        """Sends a request to a broker and returns the decoded response. Use this only for requests that brokers answer
        immediately.

        Args:
            identity: the login to send the request with. The sidecar's own login uses the probe connection, and a
                client's login uses one of that login's connections in `Channels`.

        Returns:
            The response. A Metadata response lacks its brokers; see `BrokerConnection.call`.

        Raises:
            BrokerUnavailable: the connection is not open or breaks, or the broker supports none of our versions.
            LongResponse: the response has more than `_ANSWER_BYTES_MAX`.
        """
        broker = self.broker(node_id)
        connection = broker.probe_connection if identity == OWN else self._channels[node_id].channel(identity)
        return await connection.call_newest(api_key, body, _ANSWER_BYTES_MAX)

    async def known_credential(
        self, node_id: NodeId, mechanism: str, username: str, priority: Priority
    ) -> tuple[bytes, int] | None:
        """Returns the salt and the iteration count of a user's SCRAM credential at a broker, or None if the broker has
        no such credential.

        It opens a new connection and begins a login there; see `sasl.known_credential`.

        Raises:
            BrokerUnavailable: the connection fails, or the broker does not respond in time.
            LoginFailed: the listener has no SASL, or does not offer the mechanism.
        """
        if self.connector.access.login is None:
            raise LoginFailed("the listener has no SASL")
        connection = await self.broker(node_id).connect(None, priority=priority)
        try:
            async with in_time(self.cluster.probe_settings.timeout_ms, "no response to a login in time"):
                return await known_credential(connection, mechanism, username)
        finally:
            connection.close()

    async def _run_check(self, question: AskBroker) -> None:
        """Sends the request that an `AskBroker` action describes, and reports the response or the failure to the core.

        The wait for the response ends at the latest when the connection is closed.
        """
        node_id, check = question.node_id, question.check
        answer: Mapping[str, Any] | NoAnswer
        try:
            if isinstance(check, Describe):
                answer = await self.call(node_id, check.api_key, check.request, question.identity)
            else:
                priority = Priority.NORMAL if question.is_repeat else Priority.CLIENT
                known = await self.known_credential(node_id, check.mechanism, check.username, priority)
                answer = {} if known is None else {"salt": known[0], "iterations": known[1]}
        except (LongResponse, LoginFailed, CodecError):
            answer = NoAnswer.UNSUPPORTED
        except BrokerUnavailable as error:
            answer = _NO_ANSWER.get(error.cause, NoAnswer.UNREACHABLE)
        self._driver.handle(BrokerAnswered(question.number, answer))

    def close_channels(self, identity: Identity) -> None:
        """Closes the sidecar's broker connections that are logged in as ``identity`` and carry rerouted reads. The core
        is not notified.
        """
        for channels in self._channels.values():
            channels.forget(identity)

    def relay(self, node_id: NodeId, channel_id: int, payload: bytes, on_response: Callable[[bytes], None]) -> None:
        """Sends a client's rerouted metadata read to a broker, on the connection with the id ``channel_id``."""
        if node_id in self._channels:
            self._channels[node_id].relay(channel_id, payload, on_response)
