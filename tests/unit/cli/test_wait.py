"""`tidegate wait` and `tidegate.wait_async` with a fake cluster."""

import asyncio
import json
from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest
from click.testing import CliRunner, Result

import tidegate as library
from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest, Handler
from tests.support.remedies import CHECK_ADDRESS
from tests.support.waiting import end_at_first_pause
from tests.unit.sidecar.net.brokers.network import checks_ids
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.guarantee import MISDIRECTED
from tidegate.sidecar.net.brokers.commands import waiter

pytestmark = pytest.mark.usefixtures("patient")


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    return end_at_first_pause(monkeypatch)


@pytest.fixture
async def cluster() -> AsyncIterator[FakeCluster]:
    async with FakeCluster(2) as cluster:
        yield cluster


async def wait(cluster: FakeCluster, *options: str) -> Result:
    """Runs the command in a thread, while the event loop serves the fake cluster.

    The fake log stands still, so the command gets `--no-effective`. A later `--effective` overrides that.
    """
    words = ["wait", "--bootstrap", str(cluster.brokers[1].address), "--no-effective", *options]
    return await asyncio.to_thread(CliRunner().invoke, tidegate, words, prog_name="tidegate")


def catches_up_when_asked_again(cluster: FakeCluster, broker: FakeBroker) -> None:
    """The broker has the head only after its position was requested once more."""
    respond = broker.handlers[ApiKey.API_VERSIONS]
    before = len(broker.asked_for(ApiKey.API_VERSIONS))

    def later(request: FakeRequest) -> Any:
        response = respond(request)
        if len(broker.asked_for(ApiKey.API_VERSIONS)) > before + 2:
            broker.position = cluster.offset
        return response

    broker.handlers[ApiKey.API_VERSIONS] = later


def add_topic(cluster: FakeCluster, *, served: bool = True) -> None:
    """All brokers show the topic `orders`, led by broker 2."""
    partition = {"error_code": 0, "partition_index": 0, "leader_id": 2, "leader_epoch": 0, "isr_nodes": [2]}
    shown = {"name": "orders", "error_code": 0, "partitions": [partition]}
    offsets = {"partition_index": 0, "error_code": 0 if served else ErrorCode.NOT_LEADER_OR_FOLLOWER, "offset": 0}
    configs = {"error_code": 0, "resource_type": 2, "resource_name": "orders", "configs": []}
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.METADATA] = lambda request: {**cluster.metadata(), "topics": [shown]}
        broker.handlers[ApiKey.DESCRIBE_CONFIGS] = lambda request: {"results": [configs]}
    cluster.brokers[2].handlers[ApiKey.LIST_OFFSETS] = lambda request: {
        "topics": [{"name": "orders", "partitions": [offsets]}]
    }


async def test_returns_when_the_late_broker_has_the_head(cluster: FakeCluster) -> None:
    cluster.commit(seen_by=(1,))
    catches_up_when_asked_again(cluster, cluster.brokers[2])
    result = await wait(cluster)
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout.startswith("caught up in ")
    assert result.stdout.endswith(" ms: brokers 1, 2 are at metadata offset 101 or later\n")


@pytest.mark.usefixtures("pauses")
async def test_late_broker_is_named_at_the_end(cluster: FakeCluster) -> None:
    cluster.commit(seen_by=(1,))
    result = await wait(cluster, "--json")
    missing = "broker 2 is at metadata offset 100, and has not reached 101 yet"
    assert result.exit_code == 1
    assert json.loads(result.stdout) == {"caught_up": False, "missing": [missing]}
    assert result.stderr == f"tidegate wait: not caught up within 30 s: {missing}\n"


async def test_topic_is_asked_of_its_leader(cluster: FakeCluster) -> None:
    add_topic(cluster)
    result = await wait(cluster, "--topic", "orders", "--json")
    assert (result.exit_code, result.stderr) == (0, "")
    found = json.loads(result.stdout)
    assert found.pop("waited_ms") >= 0
    assert found == {"caught_up": True, "offset": 100, "brokers": [1, 2], "unproven": []}
    assert cluster.brokers[2].asked_for(ApiKey.LIST_OFFSETS)


@pytest.mark.usefixtures("pauses")
async def test_topic_without_a_serving_leader_is_missing(cluster: FakeCluster) -> None:
    add_topic(cluster, served=False)
    result = await wait(cluster, "--topic", "orders")
    assert result.exit_code == 1
    assert "broker 2 does not serve partition 0 of topic orders: NOT_LEADER_OR_FOLLOWER" in result.stderr


async def test_brokers_without_records_are_no_obstacle(cluster: FakeCluster) -> None:
    add_topic(cluster)
    cluster.brokers[2].versions.pop(ApiKey.LIST_OFFSETS)
    result = await wait(cluster, "--topic", "orders")
    assert result.exit_code == 0
    assert (
        "could not confirm that broker 2 serves its partitions: it supports no version of ListOffsets" in result.stderr
    )


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize("refuses_quorum", [False, True])
async def test_wait_does_not_count_a_misdirected_broker(refuses_quorum: bool) -> None:
    async with FakeCluster(1) as cluster:
        broker, cluster.refuses_quorum = cluster.brokers[1], refuses_quorum
        checks_ids(cluster, broker, lambda: 1)
        cluster.listed = {1: broker.address, 2: broker.address}
        result = await wait(cluster, "--brokers", "2")
    assert (result.exit_code, result.stdout) == (1, "")
    assert result.stderr.endswith(f"broker 2 at {broker.address}: {MISDIRECTED}\n")


@pytest.mark.usefixtures("pauses")
async def test_a_bare_wait_without_the_log_head_fails_at_once(cluster: FakeCluster) -> None:
    cluster.refuses_quorum = True
    result = await wait(cluster, "--json")
    assert (result.exit_code, json.loads(result.stdout)["caught_up"]) == (1, False)
    assert result.stderr.splitlines() == [
        "tidegate wait: cannot confirm that the brokers have received all changes: DescribeQuorum was refused with "
        "CLUSTER_AUTHORIZATION_FAILED; the principal needs Describe on the cluster resource",
        "tidegate wait: to wait only for topics or for live brokers, pass --topic NAME or --brokers N",
        "tidegate wait: to wait only for the changes that some broker already has, pass --require-guarantee degraded",
    ]


@pytest.mark.parametrize(
    ("options", "state"),
    [
        (("--brokers", "1"), "are live and are at metadata offset 100 or later"),
        (("--topic", "orders"), "have topic orders and are at metadata offset 100 or later"),
    ],
)
async def test_without_the_log_head_the_line_says_only_what_was_checked(cluster, options, state) -> None:
    cluster.refuses_quorum = True
    add_topic(cluster)
    result = await wait(cluster, *options)
    assert (result.exit_code, result.stdout.startswith("checked in ")) == (0, True)
    assert result.stdout.endswith(f" ms: brokers 1, 2 {state}\n")
    assert result.stderr.startswith(
        "tidegate wait: could not confirm that the brokers have everything that was committed"
    )


@pytest.mark.usefixtures("pauses")
async def test_unreachable_cluster_exits_3(cluster: FakeCluster) -> None:
    for broker in cluster.brokers.values():
        await broker.stop()
    result = await wait(cluster)
    assert (result.exit_code, result.stdout) == (3, "")
    assert (
        result.stderr
        == f"tidegate wait: {cluster.brokers[1].address}: cannot connect: Connection refused; {CHECK_ADDRESS}\n"
    )


async def test_an_unready_cluster_is_not_flooded(cluster: FakeCluster, pauses: list[float]) -> None:
    broker = cluster.brokers[1]
    cluster.listed = {}
    result = await wait(cluster)
    assert (result.exit_code, len(broker.asked_for(ApiKey.API_VERSIONS))) == (3, 1)
    assert pauses == [waiter.RECONNECT_PAUSE_S]


async def test_a_broker_that_never_responds_is_not_waited_for(cluster: FakeCluster) -> None:
    cluster.brokers[1].handlers[ApiKey.API_VERSIONS] = lambda request: None
    result = await wait(cluster, "--timeout", "100ms")
    assert (result.exit_code, result.stderr) == (
        3,
        f"tidegate wait: {cluster.brokers[1].address}: no response yet; {CHECK_ADDRESS}\n",
    )


async def test_a_controller_is_asked_only_once(cluster: FakeCluster) -> None:
    controller = cluster.brokers[1]
    controller.versions.pop(ApiKey.METADATA)
    controller.versions[ApiKey.VOTE] = (0, 2)
    result = await wait(cluster)
    assert (result.exit_code, len(controller.asked_for(ApiKey.API_VERSIONS))) == (3, 1)
    assert "this is the port of a controller; use the port of a broker" in result.stderr


@pytest.mark.usefixtures("pauses")
async def test_brokers_are_named_in_order(cluster: FakeCluster) -> None:
    cluster.brokers[1].queue_s = 0.02
    result = await wait(cluster, "--topic", "orders", "--json")
    assert json.loads(result.stdout)["missing"] == [f"broker {n} does not list topic orders" for n in (1, 2)]


@pytest.mark.parametrize("duration", ["0s", "soon", "-1", "5 h"])
async def test_invalid_timeout_exits_2(cluster: FakeCluster, duration: str) -> None:
    result = await wait(cluster, "--timeout", duration)
    assert result.exit_code == 2
    assert "must be a duration above 0, such as 30s, 500ms or 2m" in result.stderr


@pytest.mark.parametrize("topic", ["", "..", "two words", "a" * 250])
async def test_impossible_topic_exits_2(cluster: FakeCluster, topic: str) -> None:
    result = await wait(cluster, "--topic", "a.b", "--topic", topic)
    assert result.exit_code == 2
    assert "must be the name of a topic" in result.stderr


@pytest.mark.usefixtures("pauses")
async def test_missing_proof_of_the_effect_is_said(cluster: FakeCluster) -> None:
    with pytest.raises(TimeoutError, match="but may not have applied the last change yet"):
        await library.wait_async(str(cluster.brokers[1].address), effective=True)


async def test_function_waits_for_the_effect(cluster: FakeCluster) -> None:
    def advance(respond: Handler, request: FakeRequest) -> Any:
        cluster.commit()
        return respond(request)

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.API_VERSIONS] = partial(advance, broker.handlers[ApiKey.API_VERSIONS])
    caught_up = await library.wait_async(str(cluster.brokers[1].address), effective=True)
    assert caught_up.brokers == (1, 2)


async def test_one_name_is_no_list_of_topics() -> None:
    with pytest.raises(TypeError, match="a list of names"):
        await library.wait_async("kafka:9092", topics="orders")


@pytest.mark.parametrize("name", ["", "orders ", ".."])
async def test_library_waits_for_no_impossible_topic(name: str) -> None:
    with pytest.raises(ValueError, match="cannot be the name of a topic"):
        await library.wait_async("kafka:9092", topics=["orders", name], timeout_s=0.01)


def without_positions(cluster):
    """As in ZooKeeper mode."""
    for broker in cluster.brokers.values():
        del broker.versions[ApiKey.DESCRIBE_QUORUM]


@pytest.mark.parametrize(
    ("options", "state"), [(("--topic", "orders"), "have topic orders"), (("--brokers", "1"), "are live")]
)
async def test_without_positions_only_topics_are_proven(cluster, options, state):
    without_positions(cluster)
    add_topic(cluster)
    result = await wait(cluster, *options)
    assert (result.exit_code, result.stdout.startswith("checked in ")) == (0, True)
    assert result.stdout.endswith(f" ms: brokers 1, 2 {state}\n")
    assert "some brokers report no metadata offset" in result.stderr


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize("options", [(), ("--topic", "orders", "--effective")])
async def test_without_positions_only_the_remedies_that_work_are_named(cluster, options):
    without_positions(cluster)
    add_topic(cluster)
    result = await wait(cluster, *options)
    assert (result.exit_code, result.stdout) == (1, "")
    assert "no metadata offset is reported by brokers 1, 2" in result.stderr
    assert "--topic NAME or --brokers N" in result.stderr
    assert ("leave out --effective" in result.stderr) is bool(options)
    assert not any(words in result.stderr for words in ("degraded", "Describe"))


@pytest.mark.usefixtures("pauses")
@pytest.mark.parametrize(
    ("former", "missing"),
    [
        ({"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}, "broker 2 does not list topic orders"),
        ({"topic_id": b"1" * 16}, "brokers 1 and 2 report different ids for topic orders"),
        ({"partitions": []}, "broker 1 reports 1 partitions of topic orders, but broker 2 reports 0"),
    ],
)
async def test_without_positions_every_broker_must_show_the_same_topic(cluster, former, missing):
    without_positions(cluster)
    add_topic(cluster)
    shown = cluster.brokers[1].handlers[ApiKey.METADATA](None)
    cluster.brokers[2].handlers[ApiKey.METADATA] = lambda request: shown | {"topics": [shown["topics"][0] | former]}
    result = await wait(cluster, "--topic", "orders", "--json")
    assert (result.exit_code, json.loads(result.stdout)["missing"]) == (1, [missing])


async def test_a_fenced_broker_is_missing_from_the_number(cluster, pauses):
    cluster.fenced = {2}
    assert (await wait(cluster)).exit_code == 0
    result = await wait(cluster, "--brokers", "2", "--json")
    assert result.exit_code == 1
    assert json.loads(result.stdout)["missing"] == ["only 1 of 2 brokers live (node ids: 1)"]


async def test_all_brokers_must_know_the_last_one_that_registers(cluster):
    first = cluster.brokers[1]
    cluster.listed = {1: first.address}

    def describe(request):
        if len(first.asked_for(ApiKey.DESCRIBE_CLUSTER)) == 3:
            cluster.listed = None
            cluster.commit()
        return cluster.description()

    first.handlers[ApiKey.DESCRIBE_CLUSTER] = describe
    caught_up = await library.wait_async(str(first.address), brokers=2, effective=False, timeout_s=120)
    assert (caught_up.brokers, caught_up.offset) == ((1, 2), 101)


async def test_the_number_of_brokers_is_checked(cluster):
    assert (await wait(cluster, "--brokers", "0")).exit_code == 2
    with pytest.raises(ValueError, match="at least 1"):
        await library.wait_async("127.0.0.1:9", brokers=0)
    with pytest.raises(TypeError, match="their addresses belong in bootstrap"):
        await library.wait_async(brokers=["127.0.0.1:9"])


@pytest.mark.usefixtures("pauses")
async def test_effective_needs_a_later_position(cluster):
    assert (await wait(cluster)).exit_code == 0
    result = await wait(cluster, "--effective")
    assert result.exit_code == 1
    assert "broker 1 is at metadata offset 100, but may not have applied the last change yet" in result.stderr


@pytest.mark.usefixtures("pauses")
async def test_only_allowed_hosts_are_dialled(cluster, tmp_path):
    cluster.host = "localhost"
    file = tmp_path / "client.yaml"
    file.write_text("cluster:\n  allowed_hosts: ['*.test']")
    result = await wait(cluster, "--command-config", str(file))
    assert (result.exit_code, cluster.brokers[2].accepted) == (1, 0)
    assert "localhost is not an allowed host" in result.stderr
    file.write_text("cluster:\n  allowed_hosts: [localhost]")
    assert (await wait(cluster, "--command-config", str(file))).exit_code == 0
