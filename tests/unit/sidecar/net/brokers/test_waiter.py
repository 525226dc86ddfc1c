"""What `tidegate wait` reports as missing."""

import asyncio
from types import MappingProxyType
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.catching_up import NO_HEAD
from tidegate.sidecar.core.cluster.ids import NodeId, Offset, Seq
from tidegate.sidecar.core.cluster.survey import BrokerPosition, NoHead, Survey
from tidegate.sidecar.core.cluster.view import Head
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.commands.waiter import CaughtUp, NotCaughtUp, wait_caught_up
from tidegate.sidecar.net.brokers.discovery.discovery import ClusterUnreachable


async def test_leader_that_never_responds_is_a_reason() -> None:
    at = BrokerPosition(node_id=NodeId(1), host="broker", port=9092, answered=True, offset=Offset(7))
    head = Head(offset=Offset(7), leader_epoch=1, probe_sent=Seq(1))
    surveyor = Mock(
        survey=AsyncMock(return_value=Survey(cluster_id="c", head=head, brokers=(at,), listed_at=Offset(7)))
    )
    surveyor.call = lambda *_: asyncio.Event().wait()
    with pytest.raises(NotCaughtUp, match="no broker has said yet whether topic orders is served"):
        await wait_caught_up(surveyor, topics=["orders"], effective=False, timeout_s=0.01)


# In simulated time

HEAD = Head(offset=7, leader_epoch=1, probe_sent=1)
DOWN = ClusterUnreachable("all are down")


class Client:
    """Returns these snapshots, the last one for ever: each is an error, or the offsets of the live brokers.

    Attributes:
        responses: by API, or by API and broker. By default, broker 2 leads the only partition of `orders`.
    """

    awaited, head, api_versions = None, HEAD, MappingProxyType({})

    def __init__(self, *snapshots):
        self._snapshots, self.times, self.calls = list(snapshots), [], []
        self.responses = {
            ApiKey.METADATA: metadata(),
            ApiKey.LIST_OFFSETS: offsets(ErrorCode.NONE),
            ApiKey.DESCRIBE_CONFIGS: configs(1),
        }

    def unreached(self):
        return ["kafka:9092: no response yet"]

    async def survey(self, head):
        self.times.append(round(elapsed_s(), 6))
        found = self._snapshots.pop(0) if len(self._snapshots) > 1 else self._snapshots[0]
        if found is None:
            await asyncio.Event().wait()
        if isinstance(found, Exception):
            raise found
        brokers = tuple(
            BrokerPosition(node_id=node_id, host="kafka", port=9092, answered=True, offset=offset)
            for node_id, offset in enumerate(found, 1)
        )
        return Survey(cluster_id="c", head=head or self.head, brokers=brokers, listed_at=7)

    async def call(self, node_id, api_key, request):
        self.calls.append((node_id, api_key))
        response = self.responses.get((api_key, node_id), self.responses[api_key])
        if isinstance(response, Exception):
            raise response
        return response


def metadata(count=1, leader_id=2, replicas=(2,)):
    partition = {"error_code": 0, "leader_id": leader_id, "replica_nodes": replicas, "isr_nodes": [2]}
    partitions = [partition | {"partition_index": index} for index in range(count)]
    return {"topics": [{"name": "orders", "error_code": 0, "partitions": partitions}]}


def offsets(error_code):
    return {"topics": [{"name": "orders", "partitions": [{"partition_index": 0, "error_code": error_code}]}]}


def configs(in_sync_min, error_code=0):
    return {"results": [{"resource_name": "orders", "error_code": error_code, "configs": [{"value": in_sync_min}]}]}


def waiting(client, *topics, timeout_s=5, **named):
    return wait_caught_up(client, topics=topics, effective=False, timeout_s=timeout_s, **named)


@pytest.mark.parametrize(("count", "end"), [(1, "0"), (10, "8; 9"), (11, "8; 9; 1 more")])
def test_ten_things_that_are_missing_are_named_and_the_rest_is_counted(count, end):
    error = NotCaughtUp(clauses := [str(number) for number in range(count)], 2.5)
    assert (str(error).startswith("not caught up within 2.5 s: 0"), str(error).endswith(end)) == (True, True)
    assert error.missing == tuple(clauses)


@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_the_pause_before_the_next_snapshot_depends_on_what_is_missing():
    client = Client(*[DOWN] * 4, [7], [7, 6], [7, 7])
    assert await waiting(client, brokers=2) == CaughtUp(offset=7, brokers=(1, 2), waited_ms=1110, unproven=())
    assert (client.times, client.calls) == ([0, 0.25, 0.5, 0.75, 1, 1.1, 1.11], [])


@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_one_broker_is_enough_by_default():
    assert (await waiting(Client([7]))).waited_ms == 0


@pytest.mark.parametrize(
    ("snapshots", "awaited", "text", "ends_s"),
    [
        ([None], None, "kafka:9092: no response yet", 1),
        ([None], "no token yet", "no broker has responded in time: no token yet", 1),
        ([[7], DOWN], None, "all are down", 1),
        ([DOWN], None, "all are down", 1),
        ([ClusterUnreachable("wrong password", is_lasting=True)], None, "wrong password", 0),
        ([DOWN, [7], None], None, "not caught up within 1 s: only 1 of 2 brokers live (node ids: 1)", 1),
        (
            [[7, 6], None],
            None,
            "not caught up within 1 s: broker 2 is at metadata offset 6, and has not reached 7 yet",
            1,
        ),
    ],
)
@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_a_wait_that_fails_names_the_latest_reason(snapshots, awaited, text, ends_s):
    client = Client(*snapshots)
    client.awaited = awaited
    with pytest.raises(NotCaughtUp if text.startswith("not caught up") else ClusterUnreachable) as caught:
        await waiting(client, timeout_s=1, brokers=2)
    assert (str(caught.value), elapsed_s()) == (text, ends_s)


@pytest.mark.parametrize(
    ("key", "response", "clause", "calls"),
    [
        ((ApiKey.METADATA, 1), metadata(leader_id=-1), "broker 1 reports no leader for partition 0 of topic orders", 2),
        ((ApiKey.METADATA, 1), metadata(2), "broker 1 reports 2 partitions of topic orders, but broker 2 reports 1", 2),
        ((ApiKey.METADATA, 2), BrokerUnavailable("versions", "too old"), "broker 2: too old", 2),
        (
            ApiKey.LIST_OFFSETS,
            offsets(6),
            "broker 2 does not serve partition 0 of topic orders: NOT_LEADER_OR_FOLLOWER",
            3,
        ),
        (ApiKey.LIST_OFFSETS, BrokerUnavailable("closed", "gone"), "broker 2: gone", 3),
        (
            ApiKey.DESCRIBE_CONFIGS,
            configs(2),
            "partition 0 of topic orders has 1 replicas in sync, and min.insync.replicas is 2",
            4,
        ),
    ],
)
@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_all_brokers_then_the_leaders_then_the_first_broker_are_asked_until_something_is_missing(
    key, response, clause, calls
):
    client = Client([7, 7], None)
    client.responses[ApiKey.METADATA] = metadata(replicas=(2, 1))
    client.responses[key] = response
    with pytest.raises(NotCaughtUp) as caught:
        await waiting(client, "orders")
    every = [(1, ApiKey.METADATA), (2, ApiKey.METADATA), (2, ApiKey.LIST_OFFSETS), (1, ApiKey.DESCRIBE_CONFIGS)]
    assert (caught.value.missing, client.calls) == ((clause,), every[:calls])


@pytest.mark.parametrize(
    ("api_key", "response", "clause"),
    [
        (ApiKey.LIST_OFFSETS, BrokerUnavailable("versions", "too old"), "that broker 2 serves its partitions: too old"),
        (
            ApiKey.DESCRIBE_CONFIGS,
            configs(1, ErrorCode.TOPIC_AUTHORIZATION_FAILED),
            "that topic orders has enough replicas in sync: TOPIC_AUTHORIZATION_FAILED",
        ),
    ],
)
@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_what_cannot_be_proven_is_said_once_however_many_snapshots_it_takes(api_key, response, clause):
    client = Client([7, 7])
    client.head = NoHead(reason="denied", refused=True)
    client.responses |= {api_key: response, (ApiKey.DESCRIBE_CONFIGS, 1): configs(2)}
    client.responses[ApiKey.METADATA] = metadata(replicas=(2, 3))
    at(0.015, client.responses.pop, (ApiKey.DESCRIBE_CONFIGS, 1))
    caught_up = await waiting(client, "orders")
    assert (caught_up.unproven, caught_up.waited_ms) == ((NO_HEAD, clause), 20)


NOT_LEADER = offsets(ErrorCode.NOT_LEADER_OR_FOLLOWER)


def with_follower(*snapshots, response=NOT_LEADER):
    client = Client(*snapshots)
    client.responses |= {ApiKey.METADATA: metadata(replicas=(2, 1)), (ApiKey.LIST_OFFSETS, 1): response}
    return client


@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_waits_for_follower():
    client = with_follower([7, 7])
    at(0.095, client.responses.pop, (ApiKey.LIST_OFFSETS, 1))
    caught_up = await waiting(client, "orders")
    assert (caught_up.waited_ms, caught_up.unproven) == (100, ())


@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_later_position_proves_follower():
    # Offset 8 may be the creation of the topic.
    caught_up = await waiting(with_follower([7, 7], [8, 8], [8, 9], [9, 9]), "orders")
    assert (caught_up.waited_ms, caught_up.unproven) == (30, ())


@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_skips_follower_without_position():
    client = with_follower([None, 7])
    await waiting(client, "orders")
    assert (1, ApiKey.LIST_OFFSETS) not in client.calls


@pytest.mark.parametrize(
    ("snapshot", "response", "timeout_s", "waited_ms"),
    [
        ([7, 7], NOT_LEADER, 30, 3000),
        ([7, 7], BrokerUnavailable("closed", "gone"), 1, 1000),
        (None, NOT_LEADER, 1, 1000),
        (DOWN, NOT_LEADER, 1, 0),
    ],
)
@pytest.mark.usefixtures("network")
@in_simulated_time
async def test_follower_never_fails_the_wait(snapshot, response, timeout_s, waited_ms):
    caught_up = await waiting(with_follower([7, 7], snapshot, response=response), "orders", timeout_s=timeout_s)
    assert caught_up.waited_ms == waited_ms
    assert caught_up.unproven == ("that broker 1 has created its follower replicas",)
