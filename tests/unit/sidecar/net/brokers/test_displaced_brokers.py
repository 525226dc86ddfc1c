"""A fenced or unlisted broker counts as not responding once another live broker has its address."""

import contextlib

import pytest

from tests.support.address import Address
from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.named_brokers import PORT, named_brokers
from tests.unit.sidecar.net.brokers.network import wait
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.admin import reports
from tidegate.sidecar.net.brokers.commands.cluster_client import ClusterClient


def replace_broker(kafka, name, *, is_unregistered):
    """Lets broker 3 take the address of broker 2, under this name."""
    kafka.cluster.listed[3] = Address(name, PORT)
    kafka.point(3, "10.0.0.2")
    if is_unregistered:
        del kafka.cluster.listed[2]
    else:
        kafka.cluster.fenced.add(2)
    kafka.restart(at_2=3)


def states(kafka):
    driver = kafka.sidecar.app.driver
    return {row["node_id"]: row["state"] for row in reports.broker_rows(driver.core, {}, driver.now_ms())}


async def discover(kafka):
    for _ in range(2):
        await wait(6)
        kafka.sidecar.app.discovery.refresh()
    await wait(6)


@pytest.mark.parametrize("version", ["3.9", "4.4"])
@pytest.mark.parametrize("name", ["kafka-2", "kafka-3"], ids=["same name", "same IP address"])
@in_simulated_time
async def test_new_id_takes_removed_address(network, version, name):
    async with named_brokers(network, version, broker_count=3, listed=(1, 2)) as kafka:
        replace_broker(kafka, name, is_unregistered=True)
        await discover(kafka)
        assert (states(kafka), kafka.sidecar.app.readiness().reasons) == ({1: "up", 3: "up"}, ())
        metrics = kafka.metrics()
        assert ('node_id="3"' in metrics, 'node_id="2"' in metrics) == (True, False)
        assert await kafka.reached_by(await kafka.connect(3)) == 3


@in_simulated_time
async def test_fenced_broker_without_address_is_down(network):
    async with named_brokers(network, "4.4", broker_count=3, listed=(1, 2)) as kafka:
        replace_broker(kafka, "kafka-2", is_unregistered=False)
        await discover(kafka)
        assert (states(kafka), kafka.guarantee) == ({1: "up", 2: "fenced", 3: "up"}, "full")
        assert 'tidegate_broker_up{node_id="2"} 0.0' in kafka.metrics()


@pytest.mark.parametrize("version", ["3.9", "4.4"])
@in_simulated_time
async def test_fenced_broker_that_responds_is_kept(network, version):
    async with named_brokers(network, version) as kafka:
        client = await kafka.connect(2)
        kafka.cluster.fenced.add(2)
        await discover(kafka)
        assert 'tidegate_broker_up{node_id="2"} 1.0' in kafka.metrics()
        assert await kafka.reached_by(client) == 2


@in_simulated_time
async def test_clients_of_displaced_broker_are_closed(network):
    async with named_brokers(network, broker_count=3, listed=(1, 2)) as kafka:
        kafka.restart(at_2=3)
        await wait(1)
        misled = await kafka.connect(2)
        kafka.cluster.listed[3] = kafka.cluster.listed.pop(2)
        await discover(kafka)
        assert misled.closed_s is not None


@in_simulated_time
async def test_taken_address_causes_no_discovery(network):
    async with named_brokers(network, broker_count=3, listed=(1, 2)) as kafka:
        replace_broker(kafka, "kafka-2", is_unregistered=True)
        await discover(kafka)
        for broker in kafka.brokers.values():
            broker.asked.clear()
        await wait(120)
        assert sum(len(broker.asked_for(ApiKey.DESCRIBE_CLUSTER)) for broker in kafka.brokers.values()) <= 2


@in_simulated_time
async def test_lag_shows_no_offset_of_another_broker(network):
    cluster = await network.cluster(1)
    address = cluster.brokers[1].address
    cluster.listed = {1: address, 2: address}
    cluster.fenced.add(2)
    with contextlib.closing(ClusterClient([HostPort(*address)], ClusterSecurity())) as client:
        (fenced,) = (await client.survey_with_fenced()).fenced
    assert (fenced.answered, fenced.reason) == (False, "its address belongs to another broker")
