"""New connections that fail while the probes work: the whole sidecar in simulated time."""

import asyncio
import errno
from itertools import pairwise

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, ignore, logged, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, VERSIONS, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.reloading import SecurityFiles

FIRST = "127.0.0.1", 9001
REFUSED = OSError(errno.ECONNREFUSED, "Connection refused")
REJECTED_REQUEST = request(ApiKey.LIST_GROUPS, 0, 1, {})


class WebServer(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport = transport

    def data_received(self, data):
        self.transport.write(b"HTTP/1.1 400 Bad Request\r\n\r\n")


async def fail_once(sidecar, first=VERSIONS, patience_s=2):
    client = await sidecar.connect(first=None)
    await client.send(first)
    await wait(patience_s)
    assert client.responses == []
    client.close()


async def reload(sidecar):
    """Simulated time would not wait for the thread of a real reload."""
    config = sidecar.app.config
    sidecar.app.reconfigure(config, SecurityFiles(config, config))
    await wait(2)


def reasons(sidecar):
    return sidecar.app.readiness().reasons


def warnings(caplog):
    return [text for level, text in logged(caplog) if level == "WARNING" and text.startswith("new connections")]


def logins(sidecar):
    return len(sidecar.brokers[1].asked_for(ApiKey.SASL_AUTHENTICATE))


@pytest.mark.logs("although its probe works")
@pytest.mark.parametrize(
    ("table", "fault", "cause"),
    [
        ("faults", REFUSED, "Connection refused"),
        ("faults", SILENCE, "no response"),
        ("listeners", asyncio.Protocol, "no response"),
        ("listeners", WebServer, "HTTP server"),
    ],
    ids=["refused", "dropped", "never read", "not kafka"],
)
@in_simulated_time
async def test_report_begins_and_ends(network, caplog, table, fault, cause):
    caplog.set_level("INFO")
    async with simulated(network) as sidecar:
        running = await sidecar.connect()
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(getattr(network, table), FIRST, fault)
            await fail_once(sidecar)
            await wait(25)
            found = sidecar.app.readiness()
            assert (found.ready, found.guarantee) == (True, "full")
            (reason,) = found.reasons
            (warning,) = warnings(caplog)
            assert reason.startswith("new connections to broker 1 fail: ")
            assert cause in reason
            assert cause in warning
            assert await running.ask(METADATA)
        await wait(40)
        assert reasons(sidecar) == ()
        assert "new connections to broker 1 work again" in caplog.text
        network.dialled.clear()
        await wait(100)
        assert network.dialled == []


@in_simulated_time
async def test_backoff(network):
    async with simulated(network, broker_count=1) as sidecar:
        await wait(5)
        sidecar.brokers[1].connections_max = 0
        await fail_once(sidecar, patience_s=0.5)
        network.dialled.clear()
        await wait(100)
    assert [round(later - earlier) for earlier, later in pairwise(network.times)] == [2, 4, 8, 16, 30, 30]


@in_simulated_time
async def test_bad_client_causes_no_report(network, caplog):
    async with simulated(network, broker_count=1, **with_logins()) as sidecar:
        await wait(5)
        before = logins(sidecar)
        for _ in range(25):
            await fail_once(sidecar, REJECTED_REQUEST)
            assert reasons(sidecar) == ()
        assert logins(sidecar) - before <= 6
    assert warnings(caplog) == []


@in_simulated_time
async def test_tcp_check_causes_no_trial(network):
    async with simulated(network, broker_count=1, **with_logins()) as sidecar:
        await wait(5)
        before = logins(sidecar)
        await fail_once(sidecar, b"", 5)
        await wait(5)
        assert logins(sidecar) == before


@in_simulated_time
async def test_rejected_login(network):
    options = with_logins()
    async with simulated(network, **options) as sidecar:
        await wait(5)
        before = logins(sidecar)
        options["sasl"].passwords["alice"] = "replaced"
        await reload(sidecar)
        (reason,) = reasons(sidecar)
        assert reason.startswith("new connections to brokers 1, 2 fail: SASL PLAIN login as 'alice' failed")
        for _ in range(5):
            await fail_once(sidecar, REJECTED_REQUEST, 10)
        assert logins(sidecar) - before == 2
        options["sasl"].passwords["alice"] = "secret"
        await reload(sidecar)
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_brokers_share_pause_after_rejection(network):
    options = with_logins()
    async with simulated(network, broker_count=4, **options) as sidecar:

        def all_logins():
            return sum(len(broker.asked_for(ApiKey.SASL_AUTHENTICATE)) for broker in sidecar.brokers.values())

        await wait(10)
        options["sasl"].passwords["alice"] = "replaced"
        await reload(sidecar)
        before = all_logins()
        await wait(100)
        assert all_logins() - before == 3
        assert "brokers 1, 2, 3, 4 fail" in reasons(sidecar)[0]
        options["sasl"].passwords["alice"] = "secret"
        await wait(31)
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_login_alone_is_no_success(network):
    async with simulated(network, broker_count=1, **with_logins()) as sidecar:
        await wait(5)
        broker = sidecar.brokers[1]
        old = broker.accepted
        respond = broker.handlers[ApiKey.API_VERSIONS]
        broker.handlers[ApiKey.API_VERSIONS] = lambda it: None if it.connection > old and it.principal else respond(it)
        await reload(sidecar)
        await wait(10)
        assert reasons(sidecar) == ("new connections to broker 1 fail: no response in time",)


@in_simulated_time
async def test_plain_reload_causes_no_trial(network):
    async with simulated(network) as sidecar:
        await wait(10)
        network.dialled.clear()
        await reload(sidecar)
        assert network.dialled == []


@in_simulated_time
async def test_slow_broker_causes_no_report(network, caplog):
    async with simulated(network, broker_count=1, **with_logins()) as sidecar:
        await wait(5)
        sidecar.brokers[1].queue_s = 3
        ignore(sidecar.brokers[1], ApiKey.SASL_HANDSHAKE)
        await reload(sidecar)
        await wait(100)
    assert warnings(caplog) == []


@in_simulated_time
async def test_stopping_broker_causes_no_report(network, caplog):
    async with simulated(network, **with_logins()) as sidecar:
        await wait(5)
        network.faults[FIRST] = SILENCE
        await reload(sidecar)
        await sidecar.brokers[1].stop()
        await wait(20)
    assert warnings(caplog) == []


@in_simulated_time
async def test_restart_ends_report(network):
    async with simulated(network) as sidecar:
        await wait(5)
        network.faults[FIRST] = REFUSED
        await fail_once(sidecar)
        await wait(30)
        assert "new connections" in str(reasons(sidecar))
        await sidecar.brokers[1].stop()
        await wait(1)
        assert "new connections" not in str(reasons(sidecar))
        network.faults.clear()
        await sidecar.brokers[1].start()
        await wait(10)
        assert 1 in sidecar.app.driver.core.cluster.live
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_reasons_are_bounded(network, monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.app.FAULTS_MAX", 2)
    async with simulated(network, broker_count=4, **with_logins()) as sidecar:
        await wait(10)
        codes = errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ECONNREFUSED, errno.ECONNREFUSED
        network.faults |= {("127.0.0.1", port): OSError(code, "") for port, code in enumerate(codes, 9001)}
        await reload(sidecar)
        assert [reason.partition(":")[0] for reason in reasons(sidecar)] == [
            "new connections to brokers 3, 4 fail",
            "new connections to broker 1 fail",
        ]
