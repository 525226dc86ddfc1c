"""How often the sidecar asks DNS, and what slow or dead answers cost its clients."""

import asyncio

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.named_brokers import PORT, named_brokers
from tests.unit.sidecar.net.brokers.network import SILENCE, wait
from tests.unit.sidecar.net.simulated_sidecar import METADATA

NODES = (1, 2, 3)
OLD, NEW = "10.0.0.2", "10.0.1.2"


def three_brokers(network, names=("kafka-1", "kafka-2", "kafka-3")):
    return named_brokers(network, broker_count=3, cluster={"bootstrap_servers": [f"{name}:{PORT}" for name in names]})


async def job(kafka):
    """Runs a short client of all brokers, and returns how long that has taken."""
    began_s = elapsed_s()
    while kafka.sidecar.app.driver.bootstrap_must_wait():
        await wait(0.005)
    for node_id in (None, *NODES):
        client = await kafka.connect(node_id)
        assert client.responses
        client.close()
    return elapsed_s() - began_s


async def lookups_in_a_minute(kafka, *, jobs=False):
    kafka.network.looked_up.clear()
    ends_s = elapsed_s() + 60
    while elapsed_s() < ends_s:
        if jobs:
            await job(kafka)
        await wait(1)
    return len(kafka.network.looked_up)


@pytest.mark.ci
@in_simulated_time
async def test_pace_with_short_clients(network):
    async with three_brokers(network) as kafka:
        assert await lookups_in_a_minute(kafka) == 15
        assert await lookups_in_a_minute(kafka, jobs=True) <= 72


@pytest.mark.ci
@in_simulated_time
async def test_pace_after_a_reconnect(network):
    async with three_brokers(network) as kafka:
        kafka.restart(at_2=2)
        await wait(120)
        assert await lookups_in_a_minute(kafka, jobs=True) >= 110
        assert await lookups_in_a_minute(kafka, jobs=True) <= 72


@pytest.mark.ci
@in_simulated_time
async def test_pace_while_all_hosts_drop_packets(network):
    async with three_brokers(network) as kafka:
        network.faults |= {(f"10.0.0.{node_id}", PORT): SILENCE for node_id in NODES}
        for wire in network.open_wires:
            wire.peer.pause_reading()
        await wait(60)
        assert await lookups_in_a_minute(kafka) <= 220


@pytest.mark.parametrize("names", [("alias", "kafka-1"), ("alias",)], ids=["one of two", "the only one"])
@in_simulated_time
async def test_silent_bootstrap_address(network, caplog, names):
    network.names["alias"] = [OLD]
    async with three_brokers(network, names) as kafka:
        network.names["alias"] = [NEW]
        network.faults[NEW, PORT] = SILENCE
        durations_s = []
        for _ in range(4):
            durations_s.append(await job(kafka))
            await wait(12)
        assert await (await kafka.direct(1)).ask(METADATA)
    # With its only address silent, a direct client does not start at all.
    assert max(durations_s) < (0.02 if len(names) > 1 else 3.1)
    assert f"cannot ask bootstrap server alias:9092 for its cluster id: no response at {NEW}:9092" in caplog.messages


@in_simulated_time
async def test_restart_does_not_wait_for_slow_dns(network, caplog, monkeypatch):
    async def slowly(host, port):
        return await asyncio.sleep(5, await look_up(host, port))

    async with three_brokers(network) as kafka:
        look_up = network.getaddrinfo
        monkeypatch.setattr(network, "getaddrinfo", slowly)
        await kafka.connect(2)
        kafka.restart(at_2=2)
        kafka.refuse(OLD)
        await wait(12)
        kafka.serve(OLD, 2)
        await wait(0.3)
        assert kafka.sidecar.app.driver.listeners[0].refusing == []
        direct = asyncio.create_task(kafka.direct(2))
        assert (await kafka.reached_by(await kafka.connect(2)), direct.done()) == (2, False)
        await direct
    assert "DNS is slow: no answer for kafka-2 within 2 s" in caplog.text


@in_simulated_time
async def test_client_leaves_a_silent_address_while_none_is_kept(network):
    async with named_brokers(network) as kafka:
        kafka.restart(at_2=2)
        kafka.refuse(OLD)
        await wait(3)
        network.faults[OLD, PORT] = SILENCE
        client = await kafka.connect(2, first=None)
        kafka.move(2, NEW)
        await wait(0.51)
        assert await kafka.reached_by(client) == await kafka.reached_by(await kafka.direct(2)) == 2


@in_simulated_time
async def test_probes_retry_a_new_address_while_the_old_is_silent(network):
    async with named_brokers(network) as kafka:
        network.faults[OLD, PORT] = SILENCE
        kafka.restart(at_2=2)
        await wait(1)
        kafka.point(2, NEW)
        await wait(2)
        kafka.serve(NEW, 2)
        await wait(0.6)
        assert kafka.probed_host(2) == NEW


@pytest.mark.parametrize("is_silent", [False, True], ids=["refusing", "silent"])
@in_simulated_time
async def test_address_of_a_deleted_name_is_not_tried(network, is_silent):
    async with named_brokers(network) as kafka:
        await kafka.connect(1)
        await kafka.connect(2)
        del network.names["kafka-2"]
        kafka.restart(at_2=2)
        kafka.refuse(OLD)
        if is_silent:
            network.faults[OLD, PORT] = SILENCE
        await wait(20)
        network.faults.pop((OLD, PORT), None)
        kafka.serve(OLD, 1)
        await wait(10)
        assert kafka.wires_to(OLD) == []
        kafka.move(2, NEW)
        await wait(2)
        assert await kafka.reached_by(await kafka.connect(2)) == 2
