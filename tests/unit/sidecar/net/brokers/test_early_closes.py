"""A broker at `max.connections.per.ip` accepts a connection and closes it; the sidecar says so."""

import logging
import ssl

import pytest

from tests.support.simulated_time import at, in_simulated_time
from tests.unit.sidecar.net.brokers.network import logged, wait
from tests.unit.sidecar.net.simulated_sidecar import METADATA, VERSIONS, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.commands.waiter import wait_caught_up
from tidegate.sidecar.survey import surveying

WARNING = "new connections to broker 1 fail, although its probe works: the broker closed a new connection before"
LIMIT = "max.connections.per.ip"


def warnings(caplog):
    return [text for level, text in logged(caplog) if level == "WARNING"]


@pytest.mark.logs("closed a new connection before its first response")
@pytest.mark.parametrize("options", [{}, with_logins(), {**with_logins(), "listener": {"identity": "sidecar"}}])
@in_simulated_time
async def test_room_for_two(network, caplog, options):
    async with simulated(network, broker_count=1, **options) as sidecar:
        sidecar.brokers[1].connections_max = 2
        for _ in range(5):
            client = await sidecar.connect(first=None)
            await client.send(VERSIONS)
            await wait(1)
            assert (client.responses, client.closed_s is None) == ([], False)
        (warning,) = warnings(caplog)
    assert warning.startswith(WARNING)
    assert LIMIT in warning


@in_simulated_time
async def test_room_for_one(network, caplog):
    async with simulated(network, broker_count=1, **with_logins()) as sidecar:
        sidecar.brokers[1].connections_max = 1
        sidecar.brokers[1].hang_up(sidecar.brokers[1].asked_for(ApiKey.DESCRIBE_QUORUM)[-1].connection)
        for _ in range(5):
            await sidecar.app.driver.refresh_cluster_state()
            await wait(1)
        (reason,) = sidecar.app.readiness().reasons
    assert LIMIT in reason
    assert "login" not in reason + caplog.text
    assert any(text.startswith(WARNING) for text in warnings(caplog))


@in_simulated_time
async def test_commands_with_room_for_one(network):
    cluster = await network.cluster(1)
    cluster.brokers[1].connections_max = 1
    for number in range(1, 60):
        at(number / 2, cluster.commit)
    async with surveying([HostPort(*cluster.brokers[1].address)], ClusterSecurity()) as client:
        survey = await client.conclude(await client.survey())
        caught_up = await wait_caught_up(client, topics=(), brokers=1, effective=False, timeout_s=30)
    verdict, reason = survey.verdict()
    (unproven,) = caught_up.unproven
    assert "too few connections" in verdict
    for text in (survey.head.reason, reason, unproven):
        assert LIMIT in text
        assert "login" not in text
        assert "principal" not in text


@in_simulated_time
async def test_no_room(network):
    cluster = await network.cluster(1)
    cluster.brokers[1].connections_max = 0
    async with surveying([HostPort(*cluster.brokers[1].address)], ClusterSecurity()) as client:
        with pytest.raises(ConnectionError, match=LIMIT):
            await client.survey()


@pytest.mark.parametrize(("first", "after_s"), [(METADATA, 0), (None, 600)])
@in_simulated_time
async def test_other_closes_are_no_limit(network, caplog, first, after_s):
    caplog.set_level(logging.WARNING)
    async with simulated(network, broker_count=1) as sidecar:
        client = await sidecar.connect(first=first)
        await wait(after_s)
        client.upstream.peer.close()
        await wait(1)
        assert client.closed_s is not None
    assert warnings(caplog) == []


@in_simulated_time
async def test_late_tls_alert_is_no_limit(network, caplog):
    alert = ssl.SSLError()
    alert.reason = "SSLV3_ALERT_BAD_CERTIFICATE"
    async with simulated(network, broker_count=1) as sidecar:
        client = await sidecar.connect(first=None)
        client.upstream.breaks(alert)
        await wait(1)
        (warning,) = warnings(caplog)
    assert "certificate" in warning
    assert LIMIT not in warning
