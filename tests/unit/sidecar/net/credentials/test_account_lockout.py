"""How many rejected logins the whole sidecar makes, and which logins a rejection must not stop, in simulated time."""

import asyncio
import contextlib
import itertools
import math
from functools import partial
from itertools import pairwise

import pytest

from tests.support.fake_login import SCRAM, FakeSasl
from tests.support.kafka.ports import free_ports
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import ignore, plain_login, wait
from tests.unit.sidecar.net.credentials.directory import (
    NEW,
    OLD,
    Directory,
    is_healthy,
    logged_in,
    restart,
    seconds_until,
)
from tests.unit.sidecar.net.simulated_sidecar import CREATE, LIST_OFFSETS, METADATA, reload, simulated, with_logins
from tidegate.codec.api_keys import ApiKey

SIZES = pytest.mark.parametrize(
    "broker_count", [pytest.param(3, marks=pytest.mark.ci), pytest.param(30, marks=pytest.mark.slow)]
)


@contextlib.asynccontextmanager
async def running(network, broker_count=3, identity="client", **options):
    """Yields a sidecar whose cluster writes a record every 500 ms."""
    first, *_, last = free_ports(broker_count + 1)
    listener = {"identity": identity, "node_ports": f"{first}-{last}"}
    async with simulated(network, broker_count=broker_count, listener=listener, **(options or with_logins())) as found:
        found.catch_up()
        yield found


@contextlib.asynccontextmanager
async def traffic(sidecar):
    """Lets bob create a topic every five seconds, and read it at another broker each time."""

    async def work():
        for node_id in itertools.cycle(sidecar.brokers):
            for at, request in ((1, CREATE), (node_id, METADATA)):
                client = await sidecar.connect(at)
                await client.log_in("bob")
                assert await client.ask(request)
                client.close()
            await wait(5)

    working = asyncio.create_task(work())
    yield
    assert not working.done(), working.exception()
    working.cancel()


async def is_served(sidecar, node_id):
    """Returns whether a client without a login of its own gets a response."""
    client = await sidecar.connect(node_id, first=LIST_OFFSETS)
    client.close()
    return bool(client.responses)


@SIZES
@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
@in_simulated_time
async def test_early_password_is_tried_once_in_30_s(network, broker_count, is_busy):
    async with running(network, broker_count) as sidecar:
        directory = Directory(sidecar)
        await wait(6)
        async with traffic(sidecar) if is_busy else contextlib.nullcontext():
            await reload(sidecar, NEW, 301)
            assert len(directory.rejected_s) <= 11
            assert min(directory.gaps_s) >= 30
            assert "login as 'alice' failed" in str(sidecar.app.readiness().reasons)
            assert logged_in(sidecar) == set(sidecar.brokers)
            directory.valid = {NEW}
            assert await seconds_until(partial(is_healthy, sidecar)) <= 30


@SIZES
@pytest.mark.parametrize(("closes", "first_rejections"), [(False, 2), (True, 4)], ids=["error", "close"])
@in_simulated_time
async def test_revoked_password_after_a_restart_of_all_brokers(network, broker_count, closes, first_rejections):
    async with running(network, broker_count) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.valid, directory.closes = set(), closes
        await restart(sidecar)
        await wait(300)
        gaps_s = directory.gaps_s[first_rejections - 1 :]
        assert all(gap_s >= least_s for gap_s, least_s in zip(gaps_s, (5, 5, 10, 20), strict=False))
        assert min(gaps_s[4:]) >= 30
        assert "the sidecar cannot log in" in str(sidecar.app.readiness().reasons)
        directory.valid = {OLD}
        assert await seconds_until(lambda: logged_in(sidecar) == set(sidecar.brokers)) <= 30


@pytest.mark.ci
@in_simulated_time
async def test_missing_log_head_is_reported_and_fetched_again(network):
    async with running(network) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        await reload(sidecar, NEW)
        for broker in sidecar.brokers.values():
            for asked in broker.asked_for(ApiKey.DESCRIBE_QUORUM):
                broker.hang_up(asked.connection)
        await wait(120)
        found = sidecar.app.readiness()
        assert (found.ready, found.guarantee, logged_in(sidecar)) == (True, "degraded", {1, 2, 3})
        assert "login as 'alice' failed" in found.reasons[0]
        assert min(directory.gaps_s) >= 30
        directory.valid = {NEW}
        assert await seconds_until(partial(is_healthy, sidecar)) <= 30


@pytest.mark.ci
@pytest.mark.parametrize("password", ["corrected", OLD], ids=["new secret", "rotation back"])
@in_simulated_time
async def test_other_password_is_used_at_once(network, password):
    async with running(network) as sidecar:
        directory = Directory(sidecar)
        directory.valid.add("corrected")
        await wait(40)
        await reload(sidecar, NEW, 65)
        await reload(sidecar, password, 0.1)
        assert is_healthy(sidecar)


@pytest.mark.ci
@pytest.mark.parametrize("known_s", [1, 20, 100])
@in_simulated_time
async def test_sidecar_starts_before_its_user_exists(network, known_s):
    options = with_logins()
    del options["sasl"].passwords["alice"]
    async with running(network, **options) as sidecar:
        await wait(known_s)
        options["sasl"].passwords["alice"] = OLD
        assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= min(known_s + 7, 16)


@contextlib.asynccontextmanager
async def with_scram(network, user, known_s, identity="client"):
    """Each broker knows the sidecar's SCRAM user from its time in ``known_s`` on, or else from the start."""
    security = plain_login("new")
    security = security.model_copy(update={"sasl": security.sasl.model_copy(update={"mechanism": SCRAM})})
    create = network.cluster

    async def cluster(*arguments, **options):
        found = await create(*arguments, **options)
        for node_id, broker in found.brokers.items():
            broker.on_login = lambda _, at=node_id: setattr(user, "known_s", known_s.get(at, 0))
        return found

    network.cluster = cluster
    sasl = FakeSasl(scram_users=("new",))
    async with running(network, 3, identity, sasl=sasl, cluster={"security": security}) as sidecar:
        yield sidecar


@pytest.mark.ci
@pytest.mark.parametrize("late", [(3,), (2, 3)])
@pytest.mark.parametrize("known_s", [0.5, 40])
@in_simulated_time
async def test_late_broker_lacks_the_user_at_the_start(network, user, late, known_s):
    async with with_scram(network, user, dict.fromkeys(late, known_s)) as sidecar:
        await wait(known_s)
        assert (sidecar.app.readiness().ready, 1 in logged_in(sidecar)) == (True, True)
        assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= min(known_s + 7, 16)


@pytest.mark.ci
@in_simulated_time
async def test_late_broker_lacks_a_rotated_scram_credential(network, user):
    known_s = {}
    async with with_scram(network, user, known_s, "sidecar") as sidecar:
        await wait(40)
        known_s[3] = elapsed_s() + 0.5
        assert not await is_served(sidecar, 3)
        assert await is_served(sidecar, 2)
        await wait(1)
        assert await is_served(sidecar, 3)


@pytest.mark.ci
@in_simulated_time
async def test_pause_for_scram_grows_to_30_s(network, user):
    known_s = {}
    async with with_scram(network, user, known_s) as sidecar:
        await wait(40)
        known_s |= dict.fromkeys(sidecar.brokers, math.inf)
        user.logins.clear()
        await restart(sidecar)
        await wait(300)
        assert len(user.logins) <= 18
        assert min(later - earlier for earlier, later in pairwise(user.logins[-8:])) >= 29.9


@in_simulated_time
async def test_paused_logins_do_not_delay_the_recovery_from_a_short_outage(network, user):
    known_s = {}
    async with with_scram(network, user, known_s) as sidecar:
        await wait(5)
        known_s |= dict.fromkeys(sidecar.brokers, elapsed_s() + 3)
        await restart(sidecar)
        assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= 6


@pytest.mark.ci
@pytest.mark.parametrize("since_s", [0, 40], ids=["from the start", "later"])
@pytest.mark.parametrize("identity", ["client", "sidecar"])
@in_simulated_time
async def test_one_broker_rejects_for_ever(network, identity, since_s):
    async with running(network, 4, identity) as sidecar:
        directory = Directory(sidecar)
        await wait(since_s)
        directory.rejecting = {4}
        await restart(sidecar, 4)
        for _ in range(5):
            await wait(17)
            await restart(sidecar, 2, 3)
            assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= 7
            assert identity == "client" or await is_served(sidecar, 2)
        directory.valid.add(NEW)
        await reload(sidecar, NEW, 0)
        await restart(sidecar, 2, 3)
        assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= 7


@pytest.mark.ci
@in_simulated_time
async def test_one_broker_does_not_take_every_attempt(network):
    async with running(network, 4) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.rejecting = {1}
        await restart(sidecar, 1)
        await wait(40)
        directory.valid = set()
        await restart(sidecar, 2, 3, 4)
        await wait(200)
        directory.valid = {OLD}
        assert await seconds_until(lambda: logged_in(sidecar) == {2, 3, 4}) <= 60


@pytest.mark.ci
@in_simulated_time
async def test_short_fault_that_closes_logins_starts_no_pause(network):
    async with running(network, identity="sidecar") as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.valid, directory.closes = set(), True
        asyncio.get_running_loop().call_later(0.5, directory.valid.add, OLD)
        assert not await is_served(sidecar, 2)
        await wait(1)
        assert await is_served(sidecar, 2)


@pytest.mark.ci
@in_simulated_time
async def test_own_login_of_a_client_is_forwarded_during_the_pause(network):
    async with running(network) as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        directory.valid = set()
        await restart(sidecar)
        await wait(10)
        directory.valid = {OLD}
        client = await sidecar.connect(2)
        await client.log_in("alice")
        assert await client.ask(METADATA)


@pytest.mark.ci
@pytest.mark.parametrize("closes", [False, True], ids=["error", "close"])
@in_simulated_time
async def test_clients_that_use_the_login_of_the_sidecar_are_served_as_soon_as_it_works(network, closes):
    async with running(network, identity="sidecar") as sidecar:
        directory = Directory(sidecar)
        directory.closes = closes
        await wait(40)
        connected = await sidecar.connect(2)
        await reload(sidecar, NEW)
        for node_id in (1, 2, 3) * 22:
            assert not await is_served(sidecar, node_id)
            await wait(1)
        assert await connected.ask(METADATA)
        own = len(directory.rejected_s) - 66
        assert own <= 1 + closes + (elapsed_s() - directory.rejected_s[0]) // 30
        assert sidecar.app.readiness().reasons
        directory.valid = {NEW}
        assert [await is_served(sidecar, node_id) for node_id in (1, 2, 3)] == [True] * 3


@pytest.mark.ci
@in_simulated_time
async def test_one_broker_that_lacks_a_new_password_keeps_no_client_from_the_others(network):
    async with running(network, identity="sidecar") as sidecar:
        directory = Directory(sidecar)
        await wait(40)
        await reload(sidecar, NEW)
        directory.valid, directory.rejecting = {NEW}, {1}
        assert [await is_served(sidecar, node_id) for node_id in (1, 2, 3)] == [False, True, True]


@pytest.mark.ci
@in_simulated_time
async def test_a_broker_that_hangs_in_logins_delays_no_client_of_another_broker(network):
    async with running(network, identity="sidecar") as sidecar:
        await wait(40)
        ignore(sidecar.brokers[1], ApiKey.SASL_HANDSHAKE)
        for _ in range(5):
            await (await sidecar.connect(1, first=None)).send(LIST_OFFSETS)
        began_s = elapsed_s()
        assert await is_served(sidecar, 2)
        assert elapsed_s() - began_s < 0.1


@pytest.mark.ci
@in_simulated_time
async def test_one_closed_login_with_a_new_password_starts_no_pause(network):
    async with running(network) as sidecar:
        directory = Directory(sidecar)
        directory.closes = True
        await wait(40)
        await reload(sidecar, NEW, 0.5)
        assert len(directory.rejected_s) == 1
        directory.valid = {NEW}
        await restart(sidecar, 2, 3)
        assert await seconds_until(lambda: logged_in(sidecar) == {1, 2, 3}) <= 7


@pytest.mark.ci
@in_simulated_time
async def test_reauthentication_waits_for_the_end_of_the_pause(network):
    async with running(network, **with_logins(lifetime_ms=600_000)) as sidecar:
        directory = Directory(sidecar)
        await wait(440)
        await reload(sidecar, NEW, 75)
        assert (min(directory.gaps_s), logged_in(sidecar)) == (30, {1, 2, 3})
        directory.valid = {NEW}
        before = len(directory.accepted_s)
        await wait(120)
        assert len(directory.accepted_s) >= before + len(sidecar.brokers)
        assert is_healthy(sidecar)
        assert not any(count for (_, cause), count in sidecar.counters.closed.items() if cause == "login")
