"""A short outage of the password directory costs no protection, or only seconds of it, in simulated time."""

import asyncio
import contextlib
import random
from functools import partial

import pytest

from tests.support.fake_broker import HangUp
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, wait
from tests.unit.sidecar.net.credentials.directory import (
    NEW,
    OLD,
    Directory,
    cut_own_connections,
    is_healthy,
    logged_in,
    restart,
    seconds_until,
)
from tests.unit.sidecar.net.simulated_sidecar import CREATE, METADATA, KafkaClient, reload, simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.guarantee import Guarantee, guarantee_of
from tidegate.sidecar.core.exchanges.events import ProgramEnded
from tidegate.sidecar.core.routing.writes.doubts import Doubt
from tidegate.sidecar.net.brokers import sasl_session

LATE, LAG_S = 3, 2
OUTAGE_S = 3


@contextlib.asynccontextmanager
async def beside_a_late_broker(network, lifetime_ms=0, **sasl):
    """Yields a sidecar whose cluster writes a record every 500 ms. Each write adds a topic to the brokers' listings."""
    loop = asyncio.get_running_loop()
    async with simulated(network, broker_count=3, **with_logins(lifetime_ms=lifetime_ms, **sasl)) as sidecar:
        cluster, offsets = sidecar.cluster, []

        def commit():
            offset = cluster.commit(seen_by=(1, 2))
            loop.call_later(LAG_S, setattr, sidecar.brokers[LATE], "position", offset)
            return offset

        def write_no_op():
            commit()
            loop.call_later(0.5, write_no_op)

        def create(request):
            offsets.append(commit())
            return {"topics": [{"name": "orders"}]}

        def list_topics(broker, request):
            topics = [{"name": f"topic-{offset}"} for offset in offsets if offset <= broker.position]
            return {**cluster.metadata(), "topics": topics}

        for broker in sidecar.brokers.values():
            broker.handlers |= {ApiKey.CREATE_TOPICS: create, ApiKey.METADATA: partial(list_topics, broker)}
        write_no_op()
        yield sidecar


async def connect_directly(sidecar, node_id):
    address = sidecar.brokers[node_id].address
    return (await asyncio.get_running_loop().create_connection(KafkaClient, address.host, address.port))[1]


async def is_stale(connect):
    """Lets bob write at broker 1, and returns whether he then reads older metadata at the late broker."""
    writer, reader = await connect(1), await connect(LATE)
    for client in (writer, reader):
        await client.log_in("bob")
    assert await writer.ask(CREATE)
    late, recent = await reader.ask(METADATA), await writer.ask(METADATA)
    writer.close()
    reader.close()
    return late["topics"] != recent["topics"]


def begin_outage(directory, duration_s=OUTAGE_S):
    directory.valid = set()
    asyncio.get_running_loop().call_later(duration_s, directory.valid.add, OLD)


async def stays_healthy(sidecar, duration_s):
    """Returns whether the guarantee is `full` throughout this time, and the sidecar loses none of its sessions."""
    ends_s, failures = elapsed_s() + duration_s, sum(sidecar.counters.probe_failures.values())
    while elapsed_s() < ends_s and is_healthy(sidecar):
        await wait(0.25)
    has_expired = any(broker.expired for broker in sidecar.brokers.values())
    return is_healthy(sidecar) and not has_expired and sum(sidecar.counters.probe_failures.values()) == failures


def probe_sockets(sidecar):
    pool = sidecar.app.driver.broker_pool
    return [pool.broker(node_id).probe_connection._transport for node_id in sidecar.brokers]


@pytest.mark.parametrize("closes", [False, True], ids=["error", "close"])
@pytest.mark.parametrize(
    ("lifetime_s", "outage_s"), [(60, 3), pytest.param(3600, 180, marks=pytest.mark.ci)], ids=["a minute", "an hour"]
)
@in_simulated_time
async def test_an_outage_at_the_renewal_leaves_the_guarantee_full(network, lifetime_s, outage_s, closes):
    async with beside_a_late_broker(network, lifetime_s * 1000) as sidecar:
        directory = Directory(sidecar)
        directory.closes = closes
        await wait(0.8 * lifetime_s - 0.5)
        sockets = probe_sockets(sidecar)
        begin_outage(directory, outage_s)
        assert await stays_healthy(sidecar, 1)
        assert directory.rejected_s
        assert await is_stale(partial(connect_directly, sidecar))
        assert not await is_stale(sidecar.connect)
        assert await stays_healthy(sidecar, 0.21 * lifetime_s + 5)
        assert probe_sockets(sidecar) == sockets
        assert not await is_stale(sidecar.connect)


@pytest.mark.ci
@in_simulated_time
async def test_a_revoked_password_ends_the_guarantee_with_the_session_and_obeys_the_pauses(network):
    async with beside_a_late_broker(network, 300_000) as sidecar:
        directory = Directory(sidecar)
        await wait(239)
        directory.valid = set()
        assert await stays_healthy(sidecar, 59)
        await wait(2)
        assert "the sidecar cannot log in" in str(sidecar.app.readiness().reasons)
        assert len(directory.rejected_s) <= 6
        assert not any(broker.expired for broker in sidecar.brokers.values())


def spoil_new_connections(network, broker, fault):
    """Lets only the broker's present connections work."""
    address, known = tuple(broker.address), broker.accepted

    def on_login(message):
        if fault == "logins are closed" and broker.asked[-1].connection > known:
            raise HangUp

    broker.on_login = on_login
    if fault == "max.connections.per.ip":
        broker.connections_max = 0
    elif fault == "max.connections":
        network.listen(*address)
    elif fault == "packets are dropped":
        network.faults[address] = SILENCE
    elif fault == "logins hang":
        respond = {"error_code": 0, "mechanisms": ["PLAIN"]}
        broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: None if request.connection > known else respond


@pytest.mark.parametrize(
    "fault", ["max.connections.per.ip", "max.connections", "packets are dropped", "logins are closed", "logins hang"]
)
@in_simulated_time
async def test_sessions_are_renewed_although_new_connections_fail(network, fault):
    async with beside_a_late_broker(network, 60_000) as sidecar:
        await wait(40)
        for broker in sidecar.brokers.values():
            spoil_new_connections(network, broker, fault)
        sockets, dialled = probe_sockets(sidecar), len(network.dialled)
        await wait(15)
        sessions = [sidecar.app.driver.broker_pool.broker(n).probe_connection.session for n in sidecar.brokers]
        assert all(session.left_s > 50 for session in sessions) is not fault.startswith("logins")
        assert await stays_healthy(sidecar, 70)
        assert (probe_sockets(sidecar), len(network.dialled) > dialled) == (sockets, True)


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["logins are closed", "logins hang"])
@pytest.mark.parametrize("seed", range(4))
@in_simulated_time
async def test_the_second_sockets_of_other_connections_prevent_no_last_attempt(network, monkeypatch, fault, seed):
    """With jitter, some sessions begin their renewal while others make their last attempt."""
    monkeypatch.setattr(sasl_session, "random", random.Random(seed))
    async with beside_a_late_broker(network, 60_000) as sidecar:
        assert await stays_healthy(sidecar, 100)
        for broker in sidecar.brokers.values():
            spoil_new_connections(network, broker, fault)
        assert await stays_healthy(sidecar, 200)


@in_simulated_time
async def test_a_balancer_that_leads_the_second_socket_to_another_broker_does_no_harm(network):
    async with beside_a_late_broker(network, 60_000) as sidecar:
        await wait(40)
        late, first = (tuple(sidecar.brokers[node_id].address) for node_id in (LATE, 1))
        accept, accepted = network.listeners[late], sidecar.brokers[1].accepted
        network.listeners[late] = network.listeners[first]
        sockets = probe_sockets(sidecar)
        assert await stays_healthy(sidecar, 25)
        assert sidecar.brokers[1].accepted >= accepted + 2
        network.listeners[late] = accept
        assert await is_stale(partial(connect_directly, sidecar))
        assert not await is_stale(sidecar.connect)
        assert probe_sockets(sidecar) == sockets


@pytest.mark.parametrize("cause", ["sessions expire", "brokers restart"])
@in_simulated_time
async def test_reads_are_protected_again_seconds_after_an_outage(network, cause):
    async with beside_a_late_broker(network, 20_000 if cause == "sessions expire" else 0) as sidecar:
        directory = Directory(sidecar)
        await wait(15)
        begin_outage(directory)
        if cause == "brokers restart":
            await restart(sidecar)
        # Sessions of 20 s end before the pause does.
        await wait(OUTAGE_S + 1.5)
        assert len(directory.rejected_s) == 2
        assert not is_healthy(sidecar)
        await wait(directory.rejected_s[-1] + 5.5 - elapsed_s())
        assert await is_stale(partial(connect_directly, sidecar))
        assert not await is_stale(sidecar.connect)
        assert is_healthy(sidecar)


@pytest.mark.ci
@in_simulated_time
async def test_a_later_outage_costs_no_more_than_the_first(network):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        for _ in range(3):
            await wait(40)
            begin_outage(directory)
            await restart(sidecar)
            await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3})
            assert 5 <= elapsed_s() - directory.rejected_s[-1] <= 6


@in_simulated_time
async def test_one_stray_rejection_costs_seconds_at_its_broker(network):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        directory.rejecting = {LATE}
        await restart(sidecar, LATE)
        await seconds_until(lambda: directory.rejected_s)
        directory.rejecting = set()
        assert await seconds_until(partial(is_healthy, sidecar)) <= 5.5


@pytest.mark.parametrize("rejecting", [{LATE}, {1, 2, 3}], ids=["one broker", "all brokers"])
@in_simulated_time
async def test_a_write_during_the_pause_does_not_blame_the_controllers(network, caplog, rejecting):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        directory.rejecting = rejecting
        await restart(sidecar, *rejecting)
        await wait(1)
        writer = await sidecar.connect(1)
        await writer.log_in("bob")
        assert await writer.ask(CREATE)
    (line,) = [each for each in caplog.messages if "did not wait for" in each]
    assert "could not confirm" in line
    assert "controllers" not in line
    assert "head" not in line
    assert "the sidecar cannot log in" in caplog.text


async def lose_the_log_head(sidecar):
    """Closes the connections for DescribeQuorum, and returns once the sidecar has failed to open them again."""
    await cut_own_connections(sidecar, api_key=ApiKey.DESCRIBE_QUORUM)
    writer = await sidecar.connect(1)
    await writer.log_in("bob")
    await writer.send(CREATE)
    await wait(2.5)
    assert (logged_in(sidecar), sidecar.app.readiness().guarantee) == ({1, 2, 3}, "degraded")


def has_log_head(sidecar):
    """Unlike a request for the sidecar's readiness, this does not make an idle sidecar probe sooner."""
    return guarantee_of(sidecar.app.driver.core.cluster)[0] is Guarantee.FULL


@pytest.mark.parametrize("closes", [False, True], ids=["error", "close"])
@in_simulated_time
async def test_the_log_head_is_fetched_again_when_the_pause_ends(network, caplog, closes):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        directory.closes = closes
        await wait(40)
        begin_outage(directory)
        await lose_the_log_head(sidecar)
        (reason,) = sidecar.app.readiness().reasons
        assert "the sidecar cannot log in on its connection for DescribeQuorum: " in reason
        await seconds_until(partial(has_log_head, sidecar))
        assert elapsed_s() - directory.rejected_s[-1] <= 6.1
        assert await is_stale(partial(connect_directly, sidecar))
        assert not await is_stale(sidecar.connect)
    assert "ask whoever" not in caplog.text


@pytest.mark.parametrize("ending", ["the directory is back", "a new password"])
@in_simulated_time
async def test_a_long_outage_without_the_log_head_obeys_the_pauses(network, ending):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.valid = set()
        await lose_the_log_head(sidecar)
        dialled = len(network.dialled)
        await wait(120)
        assert len(directory.rejected_s) <= 8
        assert len(network.dialled) - dialled <= 60
        directory.valid = {OLD, NEW}
        if ending == "a new password":
            await reload(sidecar, NEW, 0)
        assert await seconds_until(partial(has_log_head, sidecar)) <= (6 if ending == "a new password" else 31)


@in_simulated_time
async def test_one_broker_that_rejects_the_connection_for_the_log_head_costs_no_protection(network, caplog):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.rejecting = {1}
        await cut_own_connections(sidecar, api_key=ApiKey.DESCRIBE_QUORUM)
        assert not await is_stale(sidecar.connect)
        await wait(20)
        assert 1 <= len(directory.rejected_s) <= 2
    assert "the guarantee is now" not in caplog.text


@in_simulated_time
async def test_an_outage_of_the_logins_is_not_put_down_to_the_controllers(network, caplog):
    async with beside_a_late_broker(network) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        for broker in sidecar.brokers.values():
            delay(broker, ApiKey.DESCRIBE_QUORUM, 0.2)
        writer = await sidecar.connect(1)
        await writer.log_in("bob")
        await writer.send(CREATE)
        begin_outage(directory, 20)
        await cut_own_connections(sidecar)
        await seconds_until(partial(is_healthy, sidecar))
    assert "the sidecar cannot log in" in caplog.text
    assert "the controllers are probably down" not in caplog.text


@in_simulated_time
async def test_a_read_at_a_broker_without_a_login_counts_once_the_login_is_back(network):
    async with beside_a_late_broker(network, scram_users=("carol",)) as sidecar:
        directory = Directory(sidecar)
        await wait(5)
        second = await sidecar.connect(LATE)
        await second.log_in_with_scram()
        directory.rejecting = {1}
        await cut_own_connections(sidecar, 1)
        directory.rejecting = set()
        first = await sidecar.connect(1)
        await first.log_in_with_scram()
        await second.ask(METADATA)
        await wait(directory.rejected_s[0] + 4.6 - elapsed_s())
        direct = await connect_directly(sidecar, 2)
        await direct.log_in("bob")
        await direct.ask(CREATE)
        direct.close()
        seen = (await first.ask(METADATA))["topics"]
        assert (len(seen), logged_in(sidecar)) == (1, {2, 3})
        await seconds_until(partial(is_healthy, sidecar))
        assert sidecar.brokers[LATE].position < int(seen[0]["name"].removeprefix("topic-"))
        assert (await second.ask(METADATA))["topics"] == seen


@pytest.mark.parametrize("lost", [None, ApiKey.DESCRIBE_QUORUM], ids=["all connections", "the log head"])
@pytest.mark.parametrize("outage_s", [3, 60])
@in_simulated_time
async def test_the_final_wait_for_direct_writes_waits_for_the_login(network, lost, outage_s):
    async with beside_a_late_broker(network) as sidecar:
        directory, driver = Directory(sidecar), sidecar.app.driver
        await wait(5)
        begin_outage(directory, outage_s)
        await cut_own_connections(sidecar, api_key=lost)
        final_wait = driver.core.gate.final_wait
        final_wait.verdict.include_whole_log()
        driver.handle(ProgramEnded(True))
        await seconds_until(lambda: not final_wait.is_waiting)
        if outage_s == 3:
            assert (final_wait.failures, final_wait.verdict.covers_whole_log) == ({}, True)
            assert final_wait.verdict.whole_log_without_head is None
        else:
            assert final_wait.failures == dict.fromkeys(sidecar.brokers, Doubt.LATE)
