"""`tidegate lag` times the arrival of a record at each broker. The tests use fake brokers in simulated time."""

import math

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.commands.late_brokers import delays_and_verdict
from tidegate.sidecar.survey import surveying

KAFKA_3_9, KAFKA_4_1 = 17, 18
"""The newest versions of Fetch."""


async def cluster_with(network, delay_s, fetch_version=KAFKA_4_1):
    """Appends a record twice a second. Record number n reaches broker 3 after ``delay_s(n)``."""
    cluster = await network.cluster(3)
    late, first_offset = cluster.brokers[3], cluster.offset
    for broker in cluster.brokers.values():
        broker.versions[ApiKey.FETCH] = (4, fetch_version)

    def arrive(offset):
        late.position = max(late.position, offset)

    for number in range(1, 40):
        at(number / 2, lambda: cluster.commit(seen_by=(1, 2)))
        at(number / 2 + delay_s(number), arrive, first_offset + number)
    return cluster


async def lag(cluster):
    async with surveying([HostPort(*cluster.brokers[1].address)], ClusterSecurity()) as client:
        delays, (_, *reasons) = await delays_and_verdict(client, await client.survey(), 3000)
    return delays, reasons


@pytest.mark.parametrize(
    ("fetch_version", "delay_ms", "is_late"),
    [
        (KAFKA_4_1, 0, False),
        (KAFKA_4_1, 80, False),
        (KAFKA_4_1, 150, True),
        (KAFKA_4_1, 400, True),
        (KAFKA_3_9, 400, True),
    ],
)
@in_simulated_time
async def test_a_broker_is_late_if_a_healthy_broker_would_be_faster(network, fetch_version, delay_ms, is_late):
    delays, reasons = await lag(await cluster_with(network, lambda _: delay_ms / 1000, fetch_version))
    assert (delays[1], delays[2], 0.85 * delay_ms - 25 <= delays[3] <= delay_ms) == (0, 0, True)
    assert [reason.startswith("Late: broker 3 gets metadata changes ") for reason in reasons] == [True] * is_late


@pytest.mark.parametrize("far", [(1, 2, 3), (3,), (1, 2)])
@pytest.mark.parametrize("delay_ms", [0, 300, 400, 600])
@in_simulated_time
async def test_brokers_that_are_100_ms_away(network, delay_ms, far):
    cluster = await cluster_with(network, lambda _: delay_ms / 1000)
    for node_id in far:
        delay(cluster.brokers[node_id], ApiKey.API_VERSIONS, 0.1)
    _, reasons = await lag(cluster)
    assert [reason.startswith("Late: broker 3 ") for reason in reasons] == [True] * bool(delay_ms)


@in_simulated_time
async def test_one_pause_makes_no_broker_late(network):
    delays, reasons = await lag(await cluster_with(network, lambda number: 0.4 if number == 1 else 0))
    assert (delays[3] < 25, reasons, elapsed_s() > 0.9) == (True, [], True)


@in_simulated_time
async def test_a_broker_beyond_the_sidecars_wait_is_named_once(network):
    delays, (reason,) = await lag(await cluster_with(network, lambda _: 5))
    assert (delays[3], reason.startswith("More than 3 s behind: broker 3.")) == (math.inf, True)


@in_simulated_time
async def test_a_broker_that_stops_has_no_delay(network):
    cluster = await cluster_with(network, lambda _: 0.9)
    at(0.7, cluster.brokers[3].handlers.clear)
    delays, reasons = await lag(cluster)
    assert (list(delays), reasons) == ([1, 2], [])


@in_simulated_time
async def test_a_still_log_gives_no_delays(network):
    assert await lag(await network.cluster(2)) == ({}, [])
    assert elapsed_s() < 2
