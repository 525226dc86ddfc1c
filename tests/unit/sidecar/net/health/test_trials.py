"""New connections that fail while the probes work: the whole sidecar in simulated time."""

import asyncio
import errno
from itertools import pairwise

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, ignore, logged, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, VERSIONS, reload, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

FIRST = "127.0.0.1", 9001
REFUSED = OSError(errno.ECONNREFUSED, "Connection refused")
REJECTED_REQUEST = request(ApiKey.LIST_GROUPS, 0, 1, {})
CONNECTED_S = 100
"""By then an idle sidecar has its connection for DescribeQuorum, so all further logins are trials."""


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


def reject_logins(sidecar, node_ids, response_s=0.0):
    """Lets these brokers reject every login; returns a list that gets the time of each."""
    times_s = []

    async def reject(asked):
        times_s.append(elapsed_s())
        await wait(response_s)
        return {"error_code": ErrorCode.SASL_AUTHENTICATION_FAILED}

    for node_id in node_ids:
        sidecar.brokers[node_id].handlers[ApiKey.SASL_AUTHENTICATE] = reject
    return times_s


def tried_at(sidecar, password):
    """Returns the broker of each login with this password."""
    return [
        node_id
        for node_id, broker in sidecar.brokers.items()
        for asked in broker.asked_for(ApiKey.SASL_AUTHENTICATE)
        if asked.body["auth_bytes"].endswith(password.encode())
    ]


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
        await reload(sidecar, "mistyped")
        (reason,) = reasons(sidecar)
        assert reason.startswith("new connections to broker 1 fail: SASL PLAIN login as 'alice' failed")
        for _ in range(5):
            await fail_once(sidecar, REJECTED_REQUEST, 10)
        assert logins(sidecar) - before == 1
        assert reasons(sidecar)[0].startswith("new connections to brokers 1, 2 fail")
        options["sasl"].passwords["alice"] = "replaced"
        await reload(sidecar, password="replaced")
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_brokers_share_pause_after_rejection(network):
    options = with_logins()
    async with simulated(network, broker_count=4, **options) as sidecar:

        def all_logins():
            return sum(len(broker.asked_for(ApiKey.SASL_AUTHENTICATE)) for broker in sidecar.brokers.values())

        await wait(10)
        await reload(sidecar, "rotated")
        before = all_logins()
        await wait(100)
        assert all_logins() - before == 3
        assert "brokers 1, 2, 3, 4 fail" in reasons(sidecar)[0]
        options["sasl"].passwords["alice"] = "rotated"
        await wait(31)
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_early_password_is_rejected_once(network):
    options = with_logins()
    async with simulated(network, broker_count=4, **options) as sidecar:
        await wait(CONNECTED_S)
        await reload(sidecar, "rotated", wait_s=0.1)
        assert tried_at(sidecar, "rotated") == [1]
        options["sasl"].passwords["alice"] = "rotated"
        await wait(29)
        assert tried_at(sidecar, "rotated") == [1]
        await wait(1)
        assert tried_at(sidecar, "rotated") == [1, 1, 2, 3, 4]
        assert reasons(sidecar) == ()


@in_simulated_time
async def test_changed_password_is_tried_at_once(network):
    options = with_logins()
    async with simulated(network, broker_count=4, **options) as sidecar:
        await wait(CONNECTED_S)
        options["sasl"].passwords["alice"] = "rotated"
        await reload(sidecar, "mistyped")
        await reload(sidecar, "rotated", wait_s=0.1)
        assert tried_at(sidecar, "mistyped") == [1]
        assert tried_at(sidecar, "rotated") == [1, 2, 3, 4]
        assert reasons(sidecar) == ()


@pytest.mark.parametrize("passwords", [["rotated"], ["rotated", "other"]], ids=["same", "alternating"])
@pytest.mark.parametrize("gap_s", [0.1, 2], ids=["during the login", "after the login"])
@in_simulated_time
async def test_reloads_do_not_repeat_rejection(network, passwords, gap_s):
    async with simulated(network, broker_count=4, **with_logins()) as sidecar:
        await wait(CONNECTED_S)
        reject_logins(sidecar, sidecar.brokers, response_s=0.25)
        for password in passwords * 5:
            await reload(sidecar, password, gap_s)
        await wait(5)
        assert len(tried_at(sidecar, "rotated")) == 1


@in_simulated_time
async def test_partly_accepted_password_keeps_pause(network):
    async with simulated(network, broker_count=4, **with_logins()) as sidecar:
        await wait(CONNECTED_S)
        rejected_s = reject_logins(sidecar, [2, 3, 4])
        await reload(sidecar, wait_s=100)
        assert [round(later - earlier) for earlier, later in pairwise(rejected_s)] == [5, 5, 20, 30, 30]
        assert reasons(sidecar)[0].startswith("new connections to brokers 2, 3, 4 fail")


@pytest.mark.parametrize(
    ("silent_at", "passes_after_s"), [(ApiKey.API_VERSIONS, 0.1), (ApiKey.SASL_HANDSHAKE, 10.1)], ids=["probe", "login"]
)
@in_simulated_time
async def test_silent_broker_passes_its_turn(network, silent_at, passes_after_s):
    async with simulated(network, broker_count=4, **with_logins()) as sidecar:
        await wait(CONNECTED_S)
        ignore(sidecar.brokers[1], silent_at)
        await reload(sidecar, "rotated", passes_after_s)
        assert tried_at(sidecar, "rotated") == [2]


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
