"""Assembles, starts and stops the nodes of a cluster that run in this process.

    async with Backend(embedded()) as cluster:
        cluster.broker(3).replay_delay_ms = 500
        ... connect clients to cluster.bootstrap_servers ...

Each node has one replica of the metadata log, in a `ReplicaHost`: a voter in a controller, an observer in a broker. A
node with both roles shares the voter. Nodes of one process communicate without sockets. This module uses
`ClusterSettings`, and does not read the configuration file.
"""

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Iterable, Mapping
from types import TracebackType
from typing import Final, Self, final

from tidegate.backend.cluster_settings import BrokerNode, ClusterSettings
from tidegate.backend.failures import explain, is_disk_fault
from tidegate.backend.net.address_text import address_text
from tidegate.backend.net.admin import Admin
from tidegate.backend.net.broker.missing_topics import MissingTopics
from tidegate.backend.net.broker.node import Broker, BrokerSettings
from tidegate.backend.net.controller.channel import ControllerChannel
from tidegate.backend.net.controller.controller import Controller
from tidegate.backend.net.controller.node import ControllerNode
from tidegate.backend.net.controller.peers import Network
from tidegate.backend.net.controller.quorum_access import QuorumAccess
from tidegate.backend.net.controller.replica_host import ReplicaHost
from tidegate.backend.net.listener.node_info import NodeInfo
from tidegate.backend.net.listener.node_tls import NodeTls
from tidegate.backend.net.metrics import Metrics
from tidegate.backend.net.quorum.driver import ReplicaStopped
from tidegate.backend.net.quorum.health import Health
from tidegate.backend.net.quorum.snapshots import SnapshotGenerator
from tidegate.backend.raft.settings import QuorumSettings
from tidegate.backend.raft.storage import ReplicaStorage
from tidegate.backend.storage.data_dir import check_data_dir, check_majority, node_directory
from tidegate.backend.storage.files import FileStorage
from tidegate.backend.storage.memory_disk import MemoryDisk
from tidegate.backend.storage.storage import DiskStorage
from tidegate.codec.tagless_clients import TaglessClients

log = logging.getLogger("tidegate.app")

PROGRESS_INTERVAL_S: Final = 5.0
"""The interval at which a slow start logs what it is waiting for."""


class StartError(Exception):
    """The cluster cannot start as configured; the message says what to change."""


@final
class FailedWhileStarting(StartError):
    """The configuration is usable, but a node has failed during the start, for example because its disk is full."""


@final
class Backend:
    """The brokers and controllers that run in this process.

    Create and use this object in one event loop. Call `start` once, and call `stop` at the end.

    Attributes:
        network: The network between the nodes, which tests can partition.
        failed: Set when a node has failed.
    """

    def __init__(self, settings: ClusterSettings) -> None:
        self.settings = settings
        self._tagless_clients = TaglessClients()
        self._missing_topics = MissingTopics(refuses=settings.refuses_missing_topics)
        self.network = Network(
            settings.cluster_id,
            settings.controllers,
            has_remote_nodes=settings.has_remote_nodes,
            tls=settings.node_tls,
        )
        self.failed = asyncio.Event()
        self._metrics = Metrics(self)
        self._hosts: dict[int, ReplicaHost] = {}
        self._controllers = {
            node_id: self._controller(node_id, host, port)
            for node_id, (host, port) in sorted(settings.controllers.items())
            if settings.runs(node_id)
        }
        self._brokers = {node.node_id: self._broker(node) for node in settings.brokers if settings.runs(node.node_id)}
        # The explanation for each component that has failed.
        self._failures: dict[str, str] = {}
        self._admin = None if settings.admin is None else Admin(*settings.admin, self._metrics.text, self.reasons)

    @property
    def controller(self) -> Controller:
        """The active controller.

        Raises:
            LookupError: The active controller does not run in this process.
        """
        for node in self._controllers.values():
            if node.is_active:
                return node.controller
        raise LookupError("no controller of this process is active")

    @property
    def controllers(self) -> Mapping[int, ControllerNode]:
        """The controllers of this process, by id."""
        return self._controllers

    def broker(self, node_id: int) -> Broker:
        """Return the broker whose id is `node_id`.

        Raises:
            KeyError: This process has no such broker.
        """
        return self._brokers[node_id]

    @property
    def brokers(self) -> Mapping[int, Broker]:
        """A mapping from node id to broker. It has all brokers of this process, including the stopped brokers."""
        return self._brokers

    @property
    def bootstrap_servers(self) -> str:
        """The `bootstrap.servers` value for clients. Read this property only after `start` has returned.

        It lists the brokers of this process. If this process runs no broker, it lists all brokers of the cluster.
        """
        addresses = [broker.address for broker in self._brokers.values()]
        addresses = addresses or [(broker.advertised_host, broker.port) for broker in self.settings.brokers]
        return ",".join(address_text(host, port) for host, port in addresses)

    @property
    def head_offset(self) -> int:
        """The offset of the last committed record in the metadata log, as far as the running nodes of this process
        know. It is -1 if they know of no committed record.
        """
        running = [host.driver.high_watermark for host in self._hosts.values() if host.is_running]
        return max([0, *running]) - 1

    def health(self) -> Mapping[int, Health]:
        """Return the `Health` of each running node of this process, by node id. A `Health` says which quorum leader and
        epoch the node knows, and when the node last heard from that leader.
        """
        return {node_id: host.driver.health() for node_id, host in self._hosts.items() if host.is_running}

    def reasons(self) -> list[str]:
        """Return the reasons why this process is not ready to serve clients, such as "broker 1 is not serving". The
        list is empty if the process is ready.
        """
        not_serving = [f"broker {node_id} is not serving" for node_id, b in self._brokers.items() if not b.is_serving]
        health = self.health()
        not_running = [f"controller {node_id} is not running" for node_id in self._controllers if node_id not in health]
        cut_off = [node.problem for node in health.values() if node.problem is not None]
        return not_serving + not_running + cut_off + [f"{component} has failed" for component in self._failures]

    async def start(self) -> None:
        """Start all nodes of this process. Return once every broker of this process is serving and has applied the
        committed records of the metadata log.

        There is no time limit: the log may be long, and controllers of other processes may start later. The configured
        replay and publish delays apply afterwards, so that they do not delay the start.

        Raises:
            StartError: A port or a directory cannot be used, or a node has failed. All nodes are stopped again, as they
                are after a cancellation.
        """
        try:
            await self._watch(asyncio.create_task(self._start()))
        except BaseException as error:
            await self.stop()
            explanation = explain(error)
            if explanation is None:
                raise
            if is_disk_fault(error):
                raise FailedWhileStarting(explanation) from error
            raise StartError(explanation) from error
        for node in self.settings.brokers:
            if not self.settings.runs(node.node_id):
                continue
            broker = self._brokers[node.node_id]
            broker.replay_delay_ms = node.replay_delay_ms
            broker.publish_delay_ms = node.publish_delay_ms

    async def start_broker(self, node_id: int) -> None:
        """Restart a stopped broker. The broker listens on the same port as before.

        Raises:
            BindError: The port is in use.
        """
        await self._brokers[node_id].start(self._failed)

    def renew_tls(self, listeners: ssl.SSLContext | None, nodes: NodeTls | None) -> None:
        """Use new TLS certificates for future connections. `listeners` applies to connections from clients, and `nodes`
        applies to connections between nodes.

        Pass None for connections that do not use TLS.
        """
        if listeners is not None:
            for broker in self._brokers.values():
                broker.renew_tls(listeners)
        if nodes is not None:
            self.network.tls = nodes
            for node in self._controllers.values():
                node.renew_tls(nodes.server)

    async def stop(self) -> None:
        """Let all nodes respond to their requests in flight, and then stop the nodes."""
        # Controlled shutdowns and resignations are useful only if controllers of other processes keep running.
        has_remote = not all(self.settings.runs(node_id) for node_id in self.settings.controllers)
        await asyncio.gather(*(broker.stop(controlled=has_remote) for broker in self._brokers.values()))
        await asyncio.gather(*(node.stop(resign=has_remote) for node in self._controllers.values()))
        await asyncio.gather(*(host.stop() for host in self._hosts.values()))
        if self._admin is not None:
            await self._admin.close()

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()

    async def _watch(self, starting: asyncio.Task[None]) -> None:
        """Wait for the task `starting`, which starts the nodes, and log the progress at intervals. If a node fails,
        cancel the task and raise `FailedWhileStarting`.
        """
        tasks = [starting, asyncio.create_task(self.failed.wait())]
        try:
            while not (await asyncio.wait(tasks, timeout=PROGRESS_INTERVAL_S, return_when=asyncio.FIRST_COMPLETED))[0]:
                log.info("still starting: %s", "; ".join(self._progress()))
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        if self._failures:
            component, explanation = next(iter(self._failures.items()))
            raise FailedWhileStarting(f"{component} has failed: {explanation}")
        starting.result()

    def _progress(self) -> list[str]:
        replaying = [
            f"broker {node_id} has replayed {broker.publication.offset + 1} of {self.head_offset + 1} records"
            for node_id, broker in self._brokers.items()
        ]
        return replaying + self.reasons()

    async def _start(self) -> None:
        settings = self.settings
        if settings.data_dir is not None:
            check_data_dir(
                settings.data_dir, cluster_id=settings.cluster_id, voters=settings.controllers, local=settings.local_ids
            )
        for broker in self._brokers.values():
            broker.open()
        for node in self._controllers.values():
            node.open()
        if self._admin is not None:
            await self._admin.start()
        check_majority({node_id: await host.open() for node_id, host in self._hosts.items()}, settings.controllers)
        await _all_of(node.start(self._failed) for node in self._controllers.values())
        await _all_of(self.start_broker(node_id) for node_id in self._brokers)
        head = self.head_offset
        await asyncio.gather(*(broker.publication.wait_published(head) for broker in self._brokers.values()))

    def _host(self, node_id: int) -> ReplicaHost:
        """Create and return a `ReplicaHost`, which runs the metadata log replica of the node `node_id`. The replica is
        a voter if the node is a controller, and an observer otherwise.
        """
        settings = self.settings
        voters = tuple(sorted(settings.controllers))
        host = self._hosts[node_id] = ReplicaHost(
            QuorumSettings(
                node_id=node_id,
                voters=voters,
                election_timeout_ms=settings.election_timeout_ms,
                fetch_timeout_ms=settings.fetch_timeout_ms,
            ),
            self.network,
            self._storage(node_id, voters),
            blocks=settings.data_dir is not None,
            # One voter may start an election at once: its pre-vote does not disturb an existing leader (KIP-996).
            elect_immediately=node_id == voters[0],
            on_sync=self._metrics.sync_observer(node_id),
        )
        return host

    def _storage(self, node_id: int, voters: tuple[int, ...]) -> Callable[[], ReplicaStorage]:
        settings = self.settings
        if settings.data_dir is None:
            return lambda: DiskStorage(MemoryDisk(), voters=voters)
        directory = node_directory(settings.data_dir, node_id)
        return lambda: FileStorage(directory, cluster_id=settings.cluster_id, node_id=node_id, voters=voters)

    def _controller(self, node_id: int, host: str, port: int) -> ControllerNode:
        return ControllerNode(
            self._node_info(node_id),
            self._host(node_id),
            self.network,
            self.settings.defaults,
            address=(host, port) if port else None,
            security=self.settings.security,
            noop_interval_ms=self.settings.noop_interval_ms,
        )

    def _broker(self, node: BrokerNode) -> Broker:
        node_id = node.node_id
        settings = BrokerSettings(
            node_info=self._node_info(node_id),
            host=node.host,
            port=node.port,
            advertised_host=node.advertised_host,
            state_wait_ms=self.settings.state_wait_ms,
            linearizable=self.settings.linearizable,
            tagless_clients=self._tagless_clients,
            missing_topics=self._missing_topics,
            security=self.settings.security,
        )
        if node_id in self._controllers:
            return Broker(settings, self._controllers[node_id].open_quorum_access)
        host = self._host(node_id)

        async def observe() -> QuorumAccess:
            metadata_log = await host.start(self._failed)
            return QuorumAccess(
                log=metadata_log,
                controller=ControllerChannel(metadata_log, host.peers),
                snapshots=SnapshotGenerator(metadata_log),
            )

        return Broker(settings, observe)

    def _node_info(self, node_id: int) -> NodeInfo:
        is_broker = any(node.node_id == node_id for node in self.settings.brokers)
        roles = ["broker"] * is_broker + ["controller"] * (node_id in self.settings.controllers)
        return NodeInfo(
            node_id=node_id,
            cluster_id=self.settings.cluster_id,
            listener_name=self.settings.security.protocol,
            controllers=self.settings.controllers,
            static_configs={
                **self.settings.defaults.static_configs,
                "node.id": str(node_id),
                "process.roles": ",".join(roles),
            },
        )

    def _failed(self, component: str, error: BaseException) -> None:
        if isinstance(error, ReplicaStopped):
            # This error only follows from a failure of the replica, which the replica reports itself.
            return
        explanation = explain(error)
        self._failures[component] = explanation or "see the log"
        if explanation is None:
            log.error("unexpected, please report: %s: %r", component, error, exc_info=error)
        else:
            log.error("%s has failed: %s", component, explanation)
        self.failed.set()


async def _all_of(steps: Iterable[Awaitable[None]]) -> None:
    """Run the awaitables in `steps` concurrently, like `asyncio.gather`. If one of them fails, cancel the others."""
    tasks = [asyncio.ensure_future(step) for step in steps]
    try:
        await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
