"""Controllers and brokers as nodes: connected over TCP, resigning, partitioned, and with linearizable reads."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.backend import steady
from tests.support.kafka.ports import free_ports
from tests.support.state_client import StateClient
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import BrokerNode, ClusterSettings, embedded
from tidegate.backend.metadata.image.records import NoOpRecord
from tidegate.backend.net.controller import remote
from tidegate.backend.net.controller.peers import Network
from tidegate.backend.net.controller.quorum_access import QuorumAccess
from tidegate.backend.net.quorum import metadata_log
from tidegate.backend.raft.interfaces import HighWatermarkUnconfirmed, NotLeader
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

TIMEOUT_S: Final = 60
VOTERS: Final = (3001, 3002, 3003)
METADATA_PARTITION: Final = {"topics": [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]}


def free_port() -> int:
    (port,) = free_ports(1)
    return port


def topic(name: str) -> dict[str, Any]:
    one = {"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
    return {"topics": [one], "timeout_ms": 10_000}


def quorum_access(cluster: Backend, node_id: int) -> QuorumAccess:
    run = cluster.broker(node_id)._run
    assert run is not None
    assert run.quorum_access is not None
    return run.quorum_access


async def create(address: tuple[str, int], name: str) -> int:
    """Create a topic; returns the error code."""
    async with await StateClient.open(address) as client:
        response = await client.ask(ApiKey.CREATE_TOPICS, 7, topic(name))
        code: int = response.body["topics"][0]["error_code"]
        return code


async def topics(address: tuple[str, int]) -> tuple[int, list[str]]:
    """Send Metadata v13 without a token; returns error code and topic names."""
    async with await StateClient.open(address) as client:
        body = (await client.ask(ApiKey.METADATA, 13, {"topics": None})).body
        return body["error_code"], [found["name"] for found in body["topics"]]


# One Backend per node, connected over TCP like separate processes


class TcpCluster:
    """One `Backend` per node; they communicate only over TCP."""

    def __init__(self, folder: Path, stack: AsyncExitStack) -> None:
        self.settings = ClusterSettings(
            cluster_id="cluster-a",
            controllers={voter: ("127.0.0.1", free_port()) for voter in VOTERS},
            brokers=tuple(BrokerNode(node_id=node_id, port=free_port()) for node_id in (1, 2)),
            data_dir=folder,
            # No test needs a leader to fail by timeout, and a busy machine delays leaders.
            fetch_timeout_ms=10_000,
        )
        self.stack = stack
        self.nodes: dict[int, Backend] = {}

    async def start(self, *node_ids: int) -> None:
        for node_id in node_ids:
            self.nodes[node_id] = Backend(replace(self.settings, local=frozenset({node_id})))
        async with asyncio.timeout(TIMEOUT_S):
            await asyncio.gather(*(self.stack.enter_async_context(self.nodes[node_id]) for node_id in node_ids))

    async def leader(self) -> int:
        """Wait for the active controller; returns its id."""
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                for voter in VOTERS:
                    if voter in self.nodes and self.nodes[voter].controllers[voter].is_active:
                        return voter
                await asyncio.sleep(0.01)

    def address(self, node_id: int) -> tuple[str, int]:
        return self.nodes[node_id].broker(node_id).address


@pytest.fixture
async def tcp_cluster(tmp_path: Path) -> AsyncIterator[TcpCluster]:
    """Three controllers and two serving brokers."""
    async with AsyncExitStack() as stack:
        nodes = TcpCluster(tmp_path, stack)
        await nodes.start(*VOTERS, 1, 2)
        yield nodes


async def test_nodes_connected_over_tcp_form_a_cluster(tcp_cluster: TcpCluster) -> None:
    assert await create(tcp_cluster.address(1), "orders") == 0
    assert await create(tcp_cluster.address(2), "orders") == ErrorCode.TOPIC_ALREADY_EXISTS
    await wait_caught_up(tcp_cluster)
    assert await topics(tcp_cluster.address(2)) == (0, ["orders"])
    leader = await tcp_cluster.leader()
    async with await StateClient.open(tcp_cluster.address(1)) as client:
        response = await client.ask(ApiKey.DESCRIBE_QUORUM, 2, METADATA_PARTITION)
        partition = response.body["topics"][0]["partitions"][0]
        assert (response.body["error_code"], partition["leader_id"]) == (0, leader)
        assert [replica["replica_id"] for replica in partition["observers"]] == [1, 2]
        assert {node["node_id"] for node in response.body["nodes"]} == set(VOTERS)


async def test_stopping_leader_hands_over_without_loss(tcp_cluster: TcpCluster) -> None:
    assert await create(tcp_cluster.address(1), "before") == 0
    leader = await tcp_cluster.leader()
    epoch = tcp_cluster.nodes[leader].controllers[leader].epoch
    await tcp_cluster.nodes.pop(leader).stop()
    # The write is retried until there is a new leader.
    assert await create(tcp_cluster.address(1), "after") == 0
    successor = await tcp_cluster.leader()
    assert tcp_cluster.nodes[successor].controllers[successor].epoch > epoch
    await tcp_cluster.start(leader)
    await wait_caught_up(tcp_cluster)
    assert await topics(tcp_cluster.address(2)) == (0, ["after", "before"])


async def test_slow_write_is_not_repeated(tcp_cluster: TcpCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote, "REQUEST_TIMEOUT_S", 0.001)
    assert await create(tcp_cluster.address(1), "orders") == 0


@pytest.mark.ci
async def test_inactive_controllers_reject_writes_and_name_the_active_one(tcp_cluster: TcpCluster) -> None:
    leader = await tcp_cluster.leader()
    for voter, address in tcp_cluster.settings.controllers.items():
        async with await StateClient.open(address) as client:
            created = (await client.ask(ApiKey.CREATE_TOPICS, 7, topic(f"by-{voter}"))).body["topics"][0]
            assert created["error_code"] == (0 if voter == leader else ErrorCode.NOT_CONTROLLER)
            described = (await client.ask(ApiKey.DESCRIBE_QUORUM, 2, METADATA_PARTITION)).body
            assert described["error_code"] == (0 if voter == leader else ErrorCode.NOT_LEADER_OR_FOLLOWER)
            cluster = (await client.ask(ApiKey.DESCRIBE_CLUSTER, 2, {"endpoint_type": 2})).body
            assert (cluster["cluster_id"], cluster["controller_id"]) == ("cluster-a", leader)
            controllers = {broker["broker_id"]: (broker["host"], broker["port"]) for broker in cluster["brokers"]}
            assert controllers == tcp_cluster.settings.controllers
            wrong = (await client.ask(ApiKey.DESCRIBE_CLUSTER, 2, {"endpoint_type": 1})).body
            assert wrong["error_code"] == ErrorCode.MISMATCHED_ENDPOINT_TYPE
            versions = (await client.ask(ApiKey.API_VERSIONS, 3, SOFTWARE)).body
            assert ApiKey.VOTE in {row["api_key"] for row in versions["api_keys"]}


SOFTWARE: Final = {"client_software_name": "t", "client_software_version": "1"}


async def wait_caught_up(tcp_cluster: TcpCluster) -> None:
    """Wait until both brokers have caught up."""
    head = max(node.head_offset for node in tcp_cluster.nodes.values())
    async with asyncio.timeout(TIMEOUT_S):
        await asyncio.gather(
            *(tcp_cluster.nodes[node_id].broker(node_id).publication.wait_effective(head) for node_id in (1, 2))
        )


# Network partitions


LINEARIZABLE = replace(embedded(brokers=2, noop_interval_ms=0), linearizable=True)
"""Three controllers and two brokers with linearizable reads, without NoOpRecords."""


@pytest.fixture
async def cluster() -> AsyncIterator[Backend]:
    """Its controllers miss their leader soon."""
    async with Backend(replace(LINEARIZABLE, fetch_timeout_ms=1000)) as backend:
        yield backend


def isolate(cluster: Backend, patch: pytest.MonkeyPatch, *node_ids: int) -> None:
    """Disconnect these nodes from all others until the patches are undone."""
    for node_id, host in cluster._hosts.items():
        # Nodes that are neither in the process nor have an address are unreachable.
        reachable = Network(cluster.settings.cluster_id, {})
        side = {other for other in cluster._hosts if (other in node_ids) == (node_id in node_ids)}
        reachable.drivers = {i: driver for i, driver in cluster.network.drivers.items() if i in side}
        reachable.controllers = {i: controller for i, controller in cluster.network.controllers.items() if i in side}
        patch.setattr(host.peers, "_network", reachable)


async def test_isolated_leader_confirms_and_commits_nothing(cluster: Backend, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(metadata_log, "HEAD_TIMEOUT_MS", 100)
    former = cluster.controller
    old = next(node for node in cluster.controllers.values() if node.is_active)
    before, epoch = cluster.head_offset, old.epoch
    isolate(cluster, monkeypatch, old.node_id, 1)
    lost = asyncio.ensure_future(former.append([NoOpRecord()]))
    # Broker 1 reaches only the old leader, which cannot confirm its high watermark.
    with pytest.raises(HighWatermarkUnconfirmed):
        await quorum_access(cluster, 1).log.confirmed_high_watermark()
    async with asyncio.timeout(TIMEOUT_S):
        with pytest.raises(NotLeader):
            await lost
        assert await create(cluster.broker(2).address, "orders") == 0
        monkeypatch.undo()
        assert await topics(cluster.broker(1).address) == (0, ["orders"])
    assert max(node.epoch for node in cluster.controllers.values()) > epoch
    assert cluster.head_offset > before


async def test_linearizable_read_waits_for_lagging_broker() -> None:
    loop = asyncio.get_running_loop()
    async with Backend(steady(LINEARIZABLE)) as cluster:
        cluster.broker(2).replay_delay_ms = 200
        for name in ("a", "b"):
            began = loop.time()
            assert await create(cluster.broker(1).address, name) == 0
            code, names = await topics(cluster.broker(2).address)
            assert (code, name in names) == (0, True)
            assert loop.time() - began >= 0.2
        cluster.broker(2).paused = True
        # A caught-up broker responds at once.
        assert await topics(cluster.broker(1).address) == (0, ["a", "b"])


async def test_linearizable_read_times_out() -> None:
    settings = replace(steady(LINEARIZABLE), state_wait_ms=50)
    async with Backend(settings) as impatient:
        impatient.broker(2).paused = True
        assert await create(impatient.broker(1).address, "a") == 0
        async with await StateClient.open(impatient.broker(2).address) as client:
            described = (await client.ask(ApiKey.DESCRIBE_CLUSTER, 0, {})).body
        assert (described["error_code"], len(described["brokers"])) == (ErrorCode.REQUEST_TIMED_OUT, 2)
        with pytest.raises(EOFError):
            await topics(impatient.broker(2).address)
