"""The bootstrap name is switched to another cluster, while the former cluster still runs."""

import itertools
import socket

import pytest

from tests.support.address import Address
from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, wait
from tests.unit.sidecar.net.brokers.two_clusters import (
    FORMER,
    NAME,
    NEW,
    NOTICE_S,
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
from tests.unit.sidecar.net.simulated_sidecar import instant, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.reloading import SecurityFiles


@pytest.mark.logs("now leads to cluster")
@in_simulated_time
async def test_running_client_stays_with_a_warning(network, caplog):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        assert warnings(sidecar) == [WAITS]
        assert WAITS in caplog.messages
        await wait(120)
        assert await cluster_of(client) == "fake"
        assert (sidecar.app.readiness().ready, warnings(sidecar)) == (True, [WAITS])


@pytest.mark.parametrize("after_s", [2, NOTICE_S], ids=["unnoticed", "noticed"])
@in_simulated_time
async def test_restarted_application_follows(network, after_s):
    async with two_clusters(network) as sidecar:
        clients = [await sidecar.connect(1), await sidecar.connect(2)]
        network.names[NAME] = [NEW]
        await wait(after_s)
        clients[0].close()
        await wait(1)
        assert await cluster_of(clients[1]) == "fake"
        clients[1].close()
        await wait(0.1)
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"
        assert warnings(sidecar) == []


@in_simulated_time
async def test_quick_restart_waits_for_the_new_cluster(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        delay(sidecar.new.brokers[1], ApiKey.DESCRIBE_CLUSTER, 0.3)
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        client.close()
        await instant()
        assert await new_client_finds(sidecar) == "new"
        assert not sidecar.app.driver.bootstrap_must_wait()


@in_simulated_time
async def test_new_client_waits_three_seconds_at_most(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        network.faults[NEW, PORT] = SILENCE
        client.close()
        await instant()
        left_s = elapsed_s()
        assert await new_client_finds(sidecar) == "fake"
        assert elapsed_s() - left_s == pytest.approx(3, abs=0.1)


@in_simulated_time
async def test_first_client_just_after_the_switch_follows(network):
    async with two_clusters(network) as sidecar:
        delay(sidecar.new.brokers[1], ApiKey.DESCRIBE_CLUSTER, 0.3)
        network.names[NAME] = [NEW]
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"
        await wait(5)
        assert sidecar.close_causes == {}


@in_simulated_time
async def test_first_client_hardly_waits_for_hanging_lookup(network):
    async with two_clusters(network) as sidecar:
        network.names[NAME] = SILENCE
        since_s = elapsed_s()
        assert await new_client_finds(sidecar) == "fake"
        assert elapsed_s() - since_s < 0.12


@pytest.mark.parametrize("after_s", [2, NOTICE_S], ids=["unnoticed", "noticed"])
@in_simulated_time
async def test_client_stays_when_its_broker_restarts(network, after_s):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect(2)
        network.names[NAME] = [NEW]
        await wait(after_s)
        await sidecar.brokers[2].stop()
        await wait(300)
        assert client.closed_s is not None
        assert await cluster_of(await sidecar.connect(1)) == "fake"


@in_simulated_time
async def test_application_follows_after_a_broker_has_restarted(network):
    async with two_clusters(network) as sidecar:
        await sidecar.connect(2)
        network.names[NAME] = [NEW]
        await sidecar.brokers[2].stop()
        await wait(NOTICE_S)
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"


@in_simulated_time
async def test_follows_back_and_forth_without_clients(network):
    async with two_clusters(network) as sidecar:
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        assert served(sidecar) == "new"
        network.names[NAME] = [FORMER]
        await wait(2 * NOTICE_S)
        assert served(sidecar) == "fake"


@pytest.mark.parametrize("address", ["new", "unchanged"])
@in_simulated_time
async def test_sighup_moves_running_clients(network, address):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        if address == "new":
            network.names[NAME] = [NEW]
        else:
            forward(network, FORMER, sidecar.new.brokers[1].address.port)
        await wait(NOTICE_S)
        assert await cluster_of(client) == "fake"
        await sighup(sidecar)
        assert client.closed_s is not None
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"


@in_simulated_time
async def test_switch_of_a_name_that_the_brokers_advertise(network):
    network.names[NAME] = ["127.0.0.1"]
    async with simulated(network, cluster={"bootstrap_servers": [f"{NAME}:9001"]}) as sidecar:
        sidecar.cluster.host = NAME
        await wait(130)
        client = await sidecar.connect()
        new = await network.cluster(2, cluster_id="new")
        new.listed = {node_id: Address(NAME, 9000 + node_id) for node_id in new.brokers}
        for node_id, broker in new.brokers.items():
            network.listeners[NEW, 9000 + node_id] = network.listeners[broker.address]
        network.names[NAME] = [NEW]
        await wait(120)
        assert (await cluster_of(client), len(warnings(sidecar))) == ("fake", 1)
        await sighup(sidecar)
        assert await new_client_finds(sidecar) == "new"


@in_simulated_time
async def test_sighup_without_a_switch_changes_nothing(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        await sighup(sidecar)
        # The signal must not count for a later switch.
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        assert (await cluster_of(client), warnings(sidecar)) == ("fake", [WAITS])


@in_simulated_time
async def test_reload_of_a_file_moves_nobody(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        config = sidecar.app.config
        sidecar.app.reconfigure(config, SecurityFiles(config, config))
        await wait(NOTICE_S)
        assert (await cluster_of(client), warnings(sidecar)) == ("fake", [WAITS])


@pytest.mark.parametrize("former_is_behind", ["another name", "the same name"])
@in_simulated_time
async def test_servers_that_disagree_are_not_followed(network, former_is_behind):
    names = (NAME, SECOND_NAME) if former_is_behind == "another name" else (NAME,)
    async with two_clusters(network, *names) as sidecar:
        network.names[NAME] = [NEW] if former_is_behind == "another name" else [NEW, FORMER]
        await wait(NOTICE_S)
        await sighup(sidecar)
        assert (served(sidecar), warnings(sidecar)) == ("fake", [SPLIT])
        network.names |= {name: [NEW] for name in names}
        await sighup(sidecar)
        assert (served(sidecar), warnings(sidecar)) == ("new", [])


@pytest.mark.parametrize("fault", ["refuses", "drops packets", "does not resolve"])
@in_simulated_time
async def test_server_that_does_not_respond_has_no_say(network, fault):
    async with two_clusters(network, NAME, SECOND_NAME) as sidecar:
        await sidecar.connect()
        network.names |= {NAME: [NEW], SECOND_NAME: [SPARE]}
        if fault == "drops packets":
            network.faults[SPARE, PORT] = SILENCE
        elif fault == "does not resolve":
            del network.names[SECOND_NAME]
        await sighup(sidecar)
        await wait(3)
        assert served(sidecar) == "new"


@in_simulated_time
async def test_warning_ends_when_the_name_is_switched_back(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        network.names[NAME] = socket.gaierror(socket.EAI_AGAIN, "Temporary failure")
        await wait(20)
        assert warnings(sidecar) == [WAITS]
        network.names[NAME] = [FORMER]
        await wait(NOTICE_S)
        assert warnings(sidecar) == []
        client.close()
        await instant()
        assert await new_client_finds(sidecar) == "fake"


@in_simulated_time
async def test_follows_at_once_if_the_former_cluster_is_gone(network):
    async with two_clusters(network) as sidecar:
        await sidecar.connect()
        network.names[NAME] = [NEW]
        for broker in sidecar.brokers.values():
            await broker.stop()
        await wait(5)
        assert await new_client_finds(sidecar) == "new"


@in_simulated_time
async def test_shutdown_stays_with_the_former_cluster(network):
    async with two_clusters(network) as sidecar:
        client = await sidecar.connect()
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        sidecar.app.stop(stay=True)
        client.close()
        await wait(0.5)
        assert (served(sidecar), sidecar.running.done()) == ("fake", False)


@pytest.mark.logs("for its cluster id")
@in_simulated_time
async def test_rejected_login_at_a_new_address_is_logged(network, caplog):
    async with two_clusters(network, new_sasl=FakeSasl(), **with_logins()) as sidecar:
        network.names[NAME] = [NEW]
        await wait(NOTICE_S)
        assert "cannot ask bootstrap server kafka.test:9092 for its cluster id: " in caplog.text
        assert served(sidecar) == "fake"


@in_simulated_time
async def test_new_address_of_the_same_cluster_is_asked_once(network):
    async with two_clusters(network) as sidecar:
        forward(network, SPARE, 9002)
        for address in (FORMER, SPARE, FORMER, SPARE):
            network.names[NAME] = [address]
            await wait(70)
        assert (questions(network), warnings(sidecar)) == ([0, 90], [])


@in_simulated_time
async def test_address_of_a_probed_broker_is_not_asked(network):
    network.names[NAME] = [FORMER]
    forward(network, FORMER, 9001, port=9001)
    async with simulated(network, cluster={"bootstrap_servers": [f"{NAME}:9001"]}) as sidecar:
        await wait(2)
        accepted = sidecar.brokers[1].accepted
        network.names[NAME] = ["127.0.0.1"]
        await wait(NOTICE_S)
        assert sidecar.brokers[1].accepted == accepted


class Rotating(dict):
    """Names of which `NAME` has a new address in every answer, each for the same broker."""

    def __init__(self, network, broker_port):
        super().__init__()
        self.broker_port = broker_port
        self._network = network
        self._numbers = itertools.count(1)

    def get(self, host, default=None):
        if host != NAME:
            return default
        address = "127.1.{}.{}".format(*divmod(next(self._numbers), 256))
        forward(self._network, address, self.broker_port)
        return [address]


@pytest.mark.ci
@in_simulated_time
async def test_rotating_answers_lead_to_ever_fewer_questions(network):
    network.names = Rotating(network, 9001)
    async with simulated(network, cluster={"bootstrap_servers": [f"{NAME}:{PORT}"]}) as sidecar:
        client = await sidecar.connect()
        await wait(2200)
        assert questions(network) == [0, 30, 90, 330, 1230, 2130]

        network.names.broker_port = (await network.cluster(cluster_id="new")).brokers[1].address.port
        client.close()
        await wait(0.1)
        assert await new_client_finds(sidecar) == "new"


@in_simulated_time
async def test_short_connections_cause_a_lookup_a_second(network):
    async with two_clusters(network) as sidecar:
        network.looked_up.clear()
        for _ in range(50):
            await new_client_finds(sidecar)
            sidecar.clients[-1].close()
            await wait(0.065)
        assert [host for _, host in network.looked_up].count(NAME) == 4


@in_simulated_time
async def test_new_cluster_was_silent_at_first(network):
    async with two_clusters(network) as sidecar:
        network.names[NAME] = [NEW]
        network.faults[NEW, PORT] = SILENCE
        await wait(NOTICE_S + 20)
        del network.faults[NEW, PORT]
        delay(sidecar.new.brokers[1], ApiKey.API_VERSIONS, 0.2)
        assert await new_client_finds(sidecar) == await direct_client_finds(network) == "new"
