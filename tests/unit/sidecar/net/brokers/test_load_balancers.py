"""A load balancer keeps its address and is pointed to another cluster, while the former cluster still runs."""

import socket

import pytest

from tests.support.address import Address
from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, ignore, wait
from tests.unit.sidecar.net.brokers.two_clusters import (
    FORMER,
    NAME,
    PORT,
    SECOND_NAME,
    SPARE,
    SPLIT,
    WAITS,
    cluster_of,
    direct_client_finds,
    forward,
    new_client_finds,
    questions,
    served,
    sighup,
    two_clusters,
    warnings,
)
from tests.unit.sidecar.net.simulated_sidecar import simulated, with_logins
from tidegate.codec.api_keys import ApiKey


def point_to_new_cluster(network, sidecar):
    forward(network, FORMER, sidecar.new.brokers[1].address.port)


async def arrive(sidecar):
    """Returns the seconds that a client spends in the queue of the bootstrap port."""
    since_s = elapsed_s()
    while sidecar.app.driver.bootstrap_must_wait():
        await wait(0.005)
    return elapsed_s() - since_s


async def arrive_each_second(sidecar, count):
    waits_s = []
    for _ in range(count):
        waits_s.append(await arrive(sidecar))
        await wait(1)
    return max(waits_s)


@pytest.mark.parametrize("server", [NAME, FORMER], ids=["name", "IP address"])
@pytest.mark.parametrize("after_s", [3.1, 35])
@in_simulated_time
async def test_new_job_follows(network, server, after_s):
    async with two_clusters(network, cluster={"bootstrap_servers": [f"{server}:{PORT}"]}) as sidecar:
        delay(sidecar.new.brokers[1], ApiKey.DESCRIBE_CLUSTER, 0.6)
        point_to_new_cluster(network, sidecar)
        await wait(after_s)
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"
        await wait(5)
        assert sidecar.close_causes == {}


@in_simulated_time
async def test_waiting_client_is_not_reset_by_the_switch(network):
    async with two_clusters(network) as sidecar:
        point_to_new_cluster(network, sidecar)
        await wait(35)
        bind = sidecar.app.config.listeners[0].bind
        with socket.create_connection((bind.host, bind.port)) as client:
            await wait(4)
            assert (served(sidecar), sidecar.counters.client_connections) == ("new", 1)
            assert client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0


@in_simulated_time
async def test_new_job_follows_although_another_load_balancer_is_silent(network):
    async with two_clusters(network, NAME, SECOND_NAME) as sidecar:
        forward(network, SPARE, 9002)
        network.names[SECOND_NAME] = [SPARE]
        await wait(35)
        network.faults[SPARE, PORT] = SILENCE
        point_to_new_cluster(network, sidecar)
        assert await new_client_finds(sidecar) == "new"


@in_simulated_time
async def test_gateway_that_brokers_share_is_no_brokers_own_address(network):
    async with two_clusters(network) as sidecar:
        sidecar.cluster.listed = {node_id: Address(f"broker-{node_id}.test", PORT) for node_id in (1, 2)}
        network.names |= {at.host: [FORMER] for at in sidecar.cluster.listed.values()}
        sidecar.brokers[1].versions[ApiKey.API_VERSIONS] = (0, 4)
        await wait(140)
        point_to_new_cluster(network, sidecar)
        assert await new_client_finds(sidecar) == "new"


@pytest.mark.logs("now leads to cluster")
@pytest.mark.parametrize("server", [NAME, FORMER], ids=["name", "IP address"])
@in_simulated_time
async def test_running_clients_stay_with_a_warning_until_they_restart(network, caplog, server):
    async with two_clusters(network, cluster={"bootstrap_servers": [f"{server}:{PORT}"]}) as sidecar:
        client = await sidecar.connect()
        point_to_new_cluster(network, sidecar)
        await wait(35)
        assert await arrive(sidecar) < 0.01
        await wait(1)
        assert warnings(sidecar) == [WAITS.replace(NAME, server)]
        assert WAITS.replace(NAME, server) in caplog.messages
        assert await cluster_of(client) == "fake"
        client.close()
        await wait(0.001)
        assert await new_client_finds(sidecar) == "new"


@in_simulated_time
async def test_short_jobs_cause_a_request_every_five_seconds(network):
    async with two_clusters(network) as sidecar:
        assert await arrive_each_second(sidecar, 20) < 0.02
        assert questions(network) == [0, 5, 10, 15, 20]


@in_simulated_time
async def test_further_clients_cause_a_request_every_thirty_seconds_and_do_not_wait(network):
    async with two_clusters(network) as sidecar:
        await sidecar.connect()
        delay(sidecar.brokers[1], ApiKey.DESCRIBE_CLUSTER, 0.3)
        assert await arrive_each_second(sidecar, 70) < 0.02
        assert questions(network) == [0, 30, 60]


@pytest.mark.parametrize("has_client", [False, True])
@in_simulated_time
async def test_nothing_is_asked_until_a_client_arrives(network, has_client):
    async with two_clusters(network) as sidecar:
        if has_client:
            await sidecar.connect()
        await wait(200)
        assert questions(network) == [0]


@pytest.mark.parametrize(("fault", "expected_s"), [("refuses", 0), ("drops packets", 0.5), ("does not respond", 3)])
@in_simulated_time
async def test_wait_for_a_broken_load_balancer(network, fault, expected_s):
    async with two_clusters(network) as sidecar:
        if fault == "refuses":
            del network.listeners[FORMER, PORT]
        elif fault == "drops packets":
            network.faults[FORMER, PORT] = SILENCE
        else:
            point_to_new_cluster(network, sidecar)
            ignore(sidecar.new.brokers[1], ApiKey.API_VERSIONS)
        await wait(5)
        assert await arrive(sidecar) == pytest.approx(expected_s, abs=0.02)
        assert await new_client_finds(sidecar) == "fake"


@in_simulated_time
async def test_next_job_follows_after_the_load_balancer_has_dropped_packets(network):
    async with two_clusters(network) as sidecar:
        network.faults[FORMER, PORT] = SILENCE
        await wait(5)
        await arrive(sidecar)
        del network.faults[FORMER, PORT]
        point_to_new_cluster(network, sidecar)
        await wait(5)
        assert await new_client_finds(sidecar) == "new"


@pytest.mark.logs("now leads to cluster")
@in_simulated_time
async def test_move_is_reported_if_another_bootstrap_server_is_a_running_broker(network):
    async with two_clusters(network, cluster={"bootstrap_servers": [f"{NAME}:{PORT}", "127.0.0.1:9002"]}) as sidecar:
        point_to_new_cluster(network, sidecar)
        await wait(5)
        assert await new_client_finds(sidecar) == "fake"
        await wait(2)
        assert warnings(sidecar) == [SPLIT]


@in_simulated_time
async def test_nobody_waits_if_another_bootstrap_server_is_a_running_broker(network):
    """A list of brokers often keeps one that has been removed long ago."""
    network.faults[SPARE, PORT] = SILENCE
    async with simulated(network, cluster={"bootstrap_servers": ["127.0.0.1:9001", f"{SPARE}:{PORT}"]}) as sidecar:
        assert await arrive_each_second(sidecar, 20) < 0.02


@pytest.mark.parametrize("server", ["127.0.0.1", NAME], ids=["advertised", "alias"])
@in_simulated_time
async def test_a_brokers_own_address_is_not_asked(network, server):
    network.names[NAME] = ["127.0.0.1"]
    async with simulated(network, cluster={"bootstrap_servers": [f"{server}:9001"]}) as sidecar:
        await wait(2)
        await arrive_each_second(sidecar, 1)
        accepted = sidecar.brokers[1].accepted
        await arrive_each_second(sidecar, 20)
        assert sidecar.brokers[1].accepted == accepted


@pytest.mark.parametrize("login", ["missing", "rejected"])
@in_simulated_time
async def test_clients_cause_no_request_without_a_login(network, login):
    arguments = {"sasl": FakeSasl()} if login == "missing" else with_logins() | {"sasl": FakeSasl()}
    async with two_clusters(network, **arguments) as sidecar:
        await wait(100)
        for _ in range(4):
            await wait(6)
            asked = questions(network)
            await arrive(sidecar)
            await wait(0.001)
            assert questions(network) == asked


@pytest.mark.logs("for its cluster id")
@in_simulated_time
async def test_login_that_the_new_cluster_rejects_is_not_repeated_until_sighup(network, caplog):
    async with two_clusters(network, new_sasl=FakeSasl(), **with_logins()) as sidecar:
        point_to_new_cluster(network, sidecar)
        await arrive_each_second(sidecar, 70)
        assert (questions(network), served(sidecar)) == ([0, 5], "fake")
        assert "cannot ask bootstrap server kafka.test:9092 for its cluster id: " in caplog.text
        sidecar.new.sasl.passwords["alice"] = "secret"
        await sighup(sidecar)
        assert served(sidecar) == "new"


@in_simulated_time
async def test_no_request_while_brokers_reject_new_logins(network):
    async with two_clusters(network, **with_logins()) as sidecar:
        sidecar.cluster.sasl.passwords["alice"] = "rotated"
        sidecar.app.driver.health.connection_failed(1)
        await arrive_each_second(sidecar, 20)
        assert questions(network) == [0]
