"""The sidecar dials what a new client would dial, and follows a broker's name without disturbing running clients."""

import itertools
import socket

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.named_brokers import PORT, STRICT, host_of, named_brokers
from tests.unit.sidecar.net.brokers.network import SILENCE, wait
from tests.unit.sidecar.net.simulated_sidecar import VERSIONS, about, with_logins
from tidegate.codec.api_keys import ApiKey

OLD, NEW, THIRD = "10.0.0.2", "10.0.1.2", "10.0.2.2"
BEFORE_SWAP = {1: ("10.0.0.1", "10.0.1.1"), 2: ("10.0.0.2", "10.0.1.2")}
NO_ANSWER = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")

each_kafka = pytest.mark.parametrize("version", ["3.9", "4.4"])


# Pods swap addresses


@each_kafka
@pytest.mark.parametrize("stale_s", [8, 100])
@in_simulated_time
async def test_swapped_pods(network, version, stale_s):
    """A client that starts as DNS recovers may be closed once, but must not stay with the wrong broker."""
    async with named_brokers(network, version) as kafka:
        kafka.restart(at_1=2, at_2=1)
        await wait(stale_s)
        kafka.point(1, "10.0.0.2")
        kafka.point(2, "10.0.0.1")
        early = await kafka.connect(1)
        await wait(5)
        assert await kafka.reached_by(early) in (1, None)
        for node_id in (1, 2):
            assert await kafka.reached_by(await kafka.direct(node_id)) == node_id
            assert await kafka.reached_by(await kafka.connect(node_id)) == node_id
        await wait(30)
        assert kafka.guarantee == "full"


@in_simulated_time
async def test_swap_is_noticed_without_clients(network):
    async with named_brokers(network) as kafka:
        kafka.restart(at_1=2, at_2=1)
        await wait(8)
        kafka.point(1, "10.0.0.2")
        kafka.point(2, "10.0.0.1")
        await wait(2.5)
        assert [kafka.probed_host(1), kafka.probed_host(2)] == ["10.0.0.2", "10.0.0.1"]


@in_simulated_time
async def test_names_recover_one_by_one(network):
    async with named_brokers(network) as kafka:
        kafka.restart(at_1=2, at_2=1)
        await wait(1)
        misled = await kafka.connect(1)
        kafka.point(1, "10.0.0.2")
        await wait(15)
        kafka.point(2, "10.0.0.1")
        await wait(6)
        assert misled.closed_s is not None
        assert await kafka.reached_by(await kafka.connect(1)) == 1


async def swap_with_two_addresses(kafka):
    """Restarts two brokers at each other's addresses, which their names do not show yet."""
    for node_id, hosts in BEFORE_SWAP.items():
        kafka.serve(hosts[1], node_id)
        kafka.point(node_id, *hosts)
    await wait(21)
    for node_id, hosts in BEFORE_SWAP.items():
        kafka.point(node_id, hosts[0])
        kafka.serve(hosts[1], 3 - node_id)
    kafka.restart(at_1=2, at_2=1)
    await wait(1)


@in_simulated_time
async def test_swap_with_several_addresses(network):
    """The other broker is probed at another address than the one that the misled client uses."""
    async with named_brokers(network) as kafka:
        await swap_with_two_addresses(kafka)
        misled = await kafka.connect(1)
        assert await kafka.reached_by(misled) == 2
        kafka.point(1, "10.0.1.2", "10.0.0.2")
        kafka.point(2, "10.0.1.1", "10.0.0.1")
        await wait(5)
        assert (kafka.probed_host(2), await kafka.reached_by(misled)) == ("10.0.1.1", None)
        assert await kafka.reached_by(await kafka.connect(1)) == 1


@in_simulated_time
async def test_move_between_stale_addresses(network):
    async with named_brokers(network) as kafka:
        await swap_with_two_addresses(kafka)
        kafka.point(1, "10.0.1.1")
        await wait(3)
        misled = await kafka.connect(1)
        assert (host_of(misled), await kafka.reached_by(misled)) == ("10.0.1.1", 2)
        kafka.point(1, *BEFORE_SWAP[2])
        kafka.point(2, *BEFORE_SWAP[1])
        await wait(30)
        assert await kafka.reached_by(misled) is None
        assert await kafka.reached_by(await kafka.connect(1)) == 1


# The kept address fails


@pytest.mark.parametrize("lends", [False, True], ids=["plain", "login"])
@in_simulated_time
async def test_refused_client_gets_new_address(network, lends):
    settings = {"listener": {"identity": "sidecar"}, **with_logins()} if lends else {}
    async with named_brokers(network, **settings) as kafka:
        running = await kafka.connect(2)
        kafka.move(2, NEW)
        kafka.refuse(OLD)
        began_s = elapsed_s()
        assert await (await kafka.direct(2)).ask(VERSIONS)
        for _ in range(8):
            assert await kafka.reached_by(await kafka.connect(2)) == 2
        assert elapsed_s() == about(began_s, late_s=0.05)
        await wait(40)
        assert (await kafka.reached_by(running), host_of(running)) == (2, OLD)
        assert not kafka.sidecar.close_causes
        assert not kafka.sidecar.counters.probe_failures


@pytest.mark.parametrize("answer", [[NEW], [OLD, NEW]], ids=["moved", "both"])
@in_simulated_time
async def test_silent_address_is_left(network, answer):
    async with named_brokers(network) as kafka:
        kafka.serve(NEW, 2)
        kafka.point(2, *answer)
        network.faults[OLD, PORT] = SILENCE
        began_s = elapsed_s()
        assert await kafka.reached_by(await kafka.connect(2)) == 2
        assert elapsed_s() < began_s + 1.1


@in_simulated_time
async def test_restart_at_a_new_address(network):
    """The probe connection is still dialling the former address, which drops packets, when the name moves."""
    async with named_brokers(network) as kafka:
        network.faults[OLD, PORT] = SILENCE
        kafka.restart(at_2=2)
        await wait(2)
        kafka.move(2, NEW)
        began_s = elapsed_s()
        assert await kafka.reached_by(await kafka.direct(2)) == 2
        assert await kafka.reached_by(await kafka.connect(2)) == 2
        assert elapsed_s() < began_s + 0.7
        await wait(0.5)
        assert kafka.probed_host(2) == NEW


@in_simulated_time
async def test_names_that_move_together(network):
    """A client that starts connects to two brokers in turn, and waits only at the first."""
    async with named_brokers(network) as kafka:
        kafka.move(1, THIRD)
        kafka.move(2, NEW)
        network.faults["10.0.0.1", PORT] = SILENCE
        network.faults[OLD, PORT] = SILENCE
        began_s = elapsed_s()
        assert await kafka.reached_by(await kafka.connect(1)) == 1
        assert elapsed_s() < began_s + 0.7
        await sleep_until(began_s + 1.35)
        began_s = elapsed_s()
        assert await kafka.reached_by(await kafka.connect(2)) == 2
        assert elapsed_s() == about(began_s, late_s=0.05)


@in_simulated_time
async def test_port_stays_open_after_a_move(network):
    async with named_brokers(network) as kafka:
        client = await kafka.connect(2)
        kafka.move(2, NEW)
        kafka.refuse(OLD)
        client.upstream.peer.close()
        for _ in range(20):
            await wait(0.01)
            assert kafka.sidecar.app.driver.listeners[0].refusing == []
        assert host_of(await kafka.connect(2)) == NEW


@in_simulated_time
async def test_refused_clients_share_one_lookup(network):
    async with named_brokers(network) as kafka:
        kafka.refuse(OLD)
        network.names["kafka-2"] = SILENCE
        network.looked_up.clear()
        for _ in range(20):
            await kafka.connect(2, first=None)
        assert [host for _, host in network.looked_up].count("kafka-2") <= 2


@in_simulated_time
async def test_move_without_a_valid_login(network):
    """The sidecar's password has changed, and only its old sessions work. Clients have their own logins."""
    async with named_brokers(network, **with_logins()) as kafka:
        del kafka.cluster.sasl.passwords["alice"]
        kafka.move(2, NEW)
        kafka.refuse(OLD)
        client = await kafka.connect(2)
        await client.log_in("bob")
        assert (await kafka.reached_by(client), kafka.probed_host(2)) == (2, OLD)


@pytest.mark.parametrize("stranger", ["cluster", "broker", "nobody"])
@in_simulated_time
async def test_no_move_to_a_wrong_address(network, stranger):
    async with named_brokers(network, "4.4") as kafka:
        if stranger == "cluster":
            other = await type(network).cluster(network, cluster_id="other")
            network.listeners[NEW, PORT] = network.listeners[tuple(other.brokers[1].address)]
        elif stranger == "broker":
            kafka.serve(NEW, 1)
        kafka.point(2, NEW)
        await wait(30)
        assert (host_of(await kafka.connect(2)), kafka.guarantee) == (OLD, "full")
        kafka.refuse(OLD)
        client = await kafka.connect(2, first=None)
        await wait(1)
        assert kafka.wires_to(NEW) == []
        assert client.responses == []


# The name moves


@pytest.mark.parametrize("moves_s", [0, 7, 14.1, 19])
@in_simulated_time
async def test_moves_within_thirty_seconds(network, moves_s):
    async with named_brokers(network) as kafka:
        await wait(moves_s)
        for host in (NEW, OLD):
            kafka.move(2, host)
            await wait(30)
            assert (kafka.probed_host(2), host_of(await kafka.connect(2))) == (host, host)


@in_simulated_time
async def test_moves_once_new_address_listens(network):
    async with named_brokers(network) as kafka:
        kafka.point(2, NEW)
        await wait(50)
        kafka.serve(NEW, 2)
        await wait(3.1)
        assert kafka.probed_host(2) == NEW


@in_simulated_time
async def test_new_client_hastens_the_move(network):
    async with named_brokers(network) as kafka:
        kafka.move(2, NEW)
        assert host_of(await kafka.connect(2)) == OLD
        await wait(1)
        assert host_of(await kafka.connect(2)) == NEW


@pytest.mark.parametrize("fault", [SILENCE, NO_ANSWER], ids=["hangs", "fails"])
@in_simulated_time
async def test_failed_lookup_changes_nothing(network, fault):
    async with named_brokers(network) as kafka:
        network.names["kafka-2"] = fault
        wires = kafka.wires_to(OLD)
        await wait(70)
        assert not any(wire.ended for wire in wires)
        began_s = elapsed_s()
        assert host_of(await kafka.connect(2)) == OLD
        assert (elapsed_s(), kafka.guarantee) == (about(began_s, late_s=0.01), "full")


@in_simulated_time
async def test_reconnects_while_lookups_fail(network):
    async with named_brokers(network) as kafka:
        network.names["kafka-2"] = NO_ANSWER
        kafka.restart(at_2=2)
        await wait(6)
        assert 2 in kafka.sidecar.app.driver.core.cluster.live


@in_simulated_time
async def test_following_costs_no_request(network):
    async with named_brokers(network):
        # By then both brokers have a connection for DescribeQuorum.
        await wait(150)
        network.looked_up.clear()
        dialled = len(network.dialled)
        await wait(120)
        lookups = [host for _, host in network.looked_up if host.startswith("kafka-")]
        assert (len(lookups), len(network.dialled)) == (2 * 6, dialled)


@in_simulated_time
async def test_writes_wait_for_a_moving_broker(network):
    async with named_brokers(network) as kafka:
        cluster = kafka.sidecar.app.driver.core.cluster
        incarnation = cluster.view.brokers[2].incarnation
        kafka.move(2, NEW)
        await wait(30)
        assert (kafka.probed_host(2), cluster.view.brokers[2].incarnation) == (NEW, incarnation)


# Answers rotate

EACH_LOOKUP = 0


class Rotation(list):
    """A DNS answer with one of the hosts: the next one after each period, or at `EACH_LOOKUP`."""

    def __init__(self, hosts, period_s):
        self._hosts = hosts
        self._period_s = period_s
        self._lookups = itertools.count()

    def __iter__(self):
        turn = int(elapsed_s() / self._period_s) if self._period_s else next(self._lookups)
        yield self._hosts[turn % len(self._hosts)]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("host_count", "period_s", "has_to_move", "moves_max"),
    [
        pytest.param(2, EACH_LOOKUP, False, 0, id="the address is back at the next lookup"),
        pytest.param(3, 5, False, 1, id="the address is back after 10 s"),
        pytest.param(3, 30, True, 5, id="one of three addresses is gone for a minute"),
        pytest.param(2, 60, True, 5, id="one of two addresses is gone for a minute"),
        pytest.param(40, EACH_LOOKUP, True, 5, id="the address is back after 40 lookups"),
        pytest.param(40, 5, True, 5, id="the address is back after 195 s"),
    ],
)
@in_simulated_time
async def test_rotating_answers_cost_few_moves_and_no_read(network, host_count, period_s, has_to_move, moves_max):
    """For four minutes, DNS returns one of broker 2's addresses at a time, and a client comes every ten seconds.

    The probe connection moves to another address only if its own stays missing, and then about once a minute, because
    each move costs logins. Clients stay at the addresses that they have, and their reads must still be proven there:
    a read of a SCRAM client cannot be routed, and at level `linearizable` an unproven read fails.
    """
    async with named_brokers(network, **STRICT) as kafka:
        hosts = [OLD, *(f"10.0.{number}.2" for number in range(1, host_count))]
        for host in hosts:
            kafka.serve(host, 2)
        network.names["kafka-2"] = Rotation(hosts, period_s)
        latest_client_by_host = {}
        probed_hosts = [OLD]
        for _ in range(24):
            client = await kafka.scram_client(2)
            await wait(10)
            latest_client_by_host[host_of(client)] = client
            probed_hosts.append(kafka.probed_host(2))
            for client in latest_client_by_host.values():
                assert await kafka.reads(client)
            assert kafka.guarantee == "full"
        assert not kafka.sidecar.close_causes

        moves = sum(before != after for before, after in itertools.pairwise(probed_hosts))
        assert moves <= moves_max
        if has_to_move:
            assert moves > 0
        logins = kafka.brokers[2].asked_for(ApiKey.SASL_HANDSHAKE)
        own_logins = [each for each in logins if each.client_id == "tidegate"]
        assert len(own_logins) <= 2 * (1 + moves), "at each address, one for probes and one for DescribeQuorum"
