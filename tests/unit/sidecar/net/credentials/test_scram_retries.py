"""A command retries a rejected SCRAM login, because a late broker may not know a new user yet."""

import asyncio
import subprocess
import sys
from functools import partial

import pytest

import tidegate
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import SCRAM, FakeSasl
from tests.support.simulated_time import elapsed_s, in_simulated_time

REJECTED = "login as 'new' failed: Authentication failed"


async def wait(network, brokers=1, mechanism=SCRAM, stopped=(), **options):
    cluster = await network.cluster(brokers, sasl=FakeSasl(scram_users=("new",)))
    for node_id in stopped:
        await cluster.brokers[node_id].stop()
    login = {"sasl.mechanism": mechanism, "sasl.username": "new", "sasl.password": "secret"}
    servers = [str(broker.address) for broker in cluster.brokers.values()]
    security = {"security.protocol": "SASL_PLAINTEXT", **login}
    return await tidegate.wait_async(servers, security=security, effective=False, **options)


@pytest.mark.parametrize(("known_s", "logins"), [(0.2, [0, 0.5]), (4.9, [0, 0.5, 1.5, 3, 5])])
@in_simulated_time
async def test_wait_succeeds_once_the_broker_knows_the_user(network, user, known_s, logins):
    user.known_s = known_s
    assert (await wait(network)).brokers == (1,)
    assert user.logins[: len(logins)] == logins


@pytest.mark.parametrize(("brokers", "stopped"), [(1, ()), (3, ()), (3, (2,))])
@in_simulated_time
async def test_a_wrong_password_costs_four_more_logins_in_all(network, user, brokers, stopped):
    with pytest.raises(ConnectionError, match=REJECTED):
        await wait(network, brokers, stopped=stopped)
    assert user.logins == [0] * (brokers - len(stopped)) + [0.5, 1.5, 3, 5]


@pytest.mark.parametrize("stopped", [(), (2,)])
@in_simulated_time
async def test_other_mechanisms_are_not_repeated(network, user, stopped):
    with pytest.raises(ConnectionError, match=REJECTED):
        await wait(network, 2, "PLAIN", stopped)
    assert (user.logins, elapsed_s() < 0.1) == ([0] * (2 - len(stopped)), True)


@pytest.mark.usefixtures("user")
@in_simulated_time
async def test_a_mechanism_that_is_not_offered_fails_at_once(network):
    with pytest.raises(ConnectionError, match="does not offer SASL SCRAM-SHA-512"):
        await wait(network, mechanism="SCRAM-SHA-512")
    assert elapsed_s() < 0.1


@pytest.mark.usefixtures("user")
@in_simulated_time
async def test_a_timeout_during_the_retries_names_the_rejection(network):
    with pytest.raises(ConnectionError, match=REJECTED):
        await wait(network, timeout_s=2)


async def run(tmp_path, *options, mechanism=SCRAM):
    """Runs `tidegate run -- true` in real time, and returns its exit code and its standard error."""
    async with FakeCluster(sasl=FakeSasl(scram_users=("new",))) as cluster:
        (file := tmp_path / "client.properties").write_text(
            f"bootstrap.servers={cluster.brokers[1].address}\nsecurity.protocol=SASL_PLAINTEXT\n"
            f"sasl.mechanism={mechanism}\nsasl.username=new\nsasl.password=secret\n"
        )
        words = ("-m", "tidegate", "run", "--command-config", file, *options, "--", "true")
        process = await asyncio.create_subprocess_exec(sys.executable, *words, stderr=subprocess.PIPE)
        _, errors = await process.communicate()
    return process.returncode, errors.decode()


@pytest.mark.ci
@pytest.mark.parametrize("options", [(), ("--brokers", "1")])
async def test_run_starts_its_command_once_the_broker_knows_the_user(tmp_path, user, options):
    user.rejections_max = 2
    code, errors = await run(tmp_path, *options)
    assert code == 0, errors


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--brokers", "1")])
async def test_run_makes_at_most_four_more_logins_than_with_another_mechanism(tmp_path, user, options):
    assert (await run(tmp_path, *options, mechanism="PLAIN"))[0] == 3
    without_retries = len(user.logins)
    user.logins.clear()
    code, errors = await run(tmp_path, *options)
    assert (code, REJECTED in errors) == (3, True)
    assert without_retries < len(user.logins) <= without_retries + 4


@pytest.mark.ci
async def test_a_factory_does_not_retry(user):
    login = {"sasl.mechanism": SCRAM, "sasl.username": "new", "sasl.password": "secret"}
    async with FakeCluster(sasl=FakeSasl(scram_users=("new",))) as cluster:
        security = {
            "bootstrap.servers": str(cluster.brokers[1].address),
            "security.protocol": "SASL_PLAINTEXT",
            **login,
        }
        start = partial(tidegate.Factory, tidegate.ConsistencyContextStore(), security=security)
        with pytest.raises(ConnectionError, match=REJECTED):
            await asyncio.get_running_loop().run_in_executor(None, start)
    # One login asks for the list of brokers, and one is for the probes.
    assert len(user.logins) <= 2
