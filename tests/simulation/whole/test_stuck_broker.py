"""What a client that asks a stuck broker about itself sees, and what the operator is told."""

import asyncio

import pytest

from tests.simulation.whole.clients import DIRECT, BrokerConfig, OwnData, Register
from tests.simulation.whole.scene import LATE, scripted
from tests.support.simulated_time import elapsed_s
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.ci


async def duration_s(client, request):
    began_s = elapsed_s()
    await client.ask(request)
    return elapsed_s() - began_s


async def start(scene, *, is_patched=False, **consistency):
    await scene.start_cluster(is_patched=is_patched)
    await scene.start_sidecar(late_s=0, **consistency)
    scene.stack.enter_context(scene.cluster.stuck(LATE))
    await asyncio.sleep(2)
    return await scene.connect("alice")


@pytest.mark.parametrize("is_patched", [False, True])
@pytest.mark.parametrize("kind", ["log directories", "configs"])
@scripted
async def test_only_first_read_waits(scene, kind, is_patched):
    client = await start(scene, is_patched=is_patched)
    request = OwnData(kind, LATE).read()
    assert 3 <= await duration_s(client, request) < 3.1
    assert await duration_s(client, request) < 0.01
    assert scene.app.driver.counters.requests[request[0], "unproven"] == 2
    assert any("possibly stale" in line and "that broker's own data" in line for line in scene.log)
    assert await scene.read(client) == "User:alice", "other reads are still routed"
    assert await duration_s(client, Register("topic", "new").write(1, 25_000)) >= 3, "writes still wait"


@pytest.mark.parametrize(("resource_type", "name"), [(2, "orders"), (4, "")], ids=["topic", "defaults"])
@scripted
async def test_read_about_more_fails(scene, resource_type, name):
    client = await start(scene)
    _, version, body = OwnData("configs", LATE).read()
    await client.ask((ApiKey.DESCRIBE_CONFIGS, version, body))
    body["resources"].append({"resource_type": resource_type, "resource_name": name, "configuration_keys": None})
    with pytest.raises((EOFError, ConnectionError)):
        await client.ask((ApiKey.DESCRIBE_CONFIGS, version, body))


def altering(name, **more):
    """Returns a write of the config of the broker with this resource name."""
    api_key, version, body = BrokerConfig(LATE).write(1, 0)
    return api_key, version, {"resources": [body["resources"][0] | {"resource_name": name}], **more}


@pytest.mark.parametrize("write_barrier", ["auto", "on_use", "none"])
@pytest.mark.parametrize("has_timed_out", [False, True])
@pytest.mark.parametrize("name", [str(LATE), ""], ids=["its configs", "defaults"])
@scripted
async def test_read_after_own_write_fails(scene, name, has_timed_out, write_barrier):
    """Without a barrier, and with `on_use` as in a bulk job, the read arrives before the write's offset is known."""
    register = BrokerConfig(LATE)
    client = await start(scene, write_barrier=write_barrier)
    if has_timed_out:
        await client.ask(register.read())
    await client.ask(altering(name))
    with pytest.raises((EOFError, ConnectionError)):
        await client.ask(register.read())
    assert register.value_in(await (await scene.connect("alice", route=DIRECT)).ask(register.read())) == 0
    await (await scene.connect("alice")).ask(OwnData("log directories", LATE).read())


@pytest.mark.parametrize(
    "write",
    [Register("topic", "new").write(1, 25_000), altering("1"), altering(str(LATE), validate_only=True)],
    ids=["topic", "another broker", "only validated"],
)
@scripted
async def test_other_writes_fail_no_read(scene, write):
    client = await start(scene)
    await client.ask(BrokerConfig(LATE).read())
    await client.ask(write)
    assert await duration_s(client, BrokerConfig(LATE).read()) < 0.01


@scripted
async def test_write_before_broker_got_stuck(scene):
    register = BrokerConfig(LATE)
    await scene.start_cluster()
    await scene.start_sidecar(late_s=0)
    client = await scene.connect("alice")
    await client.ask(register.write(1, 0))
    with scene.cluster.stuck(LATE):
        await asyncio.sleep(2)
        assert register.value_in(await client.ask(register.read())) == 1


@pytest.mark.parametrize("write_barrier", ["auto", "on_use", "visible", "none"])
@pytest.mark.parametrize("pause_s", [0, 3])
@pytest.mark.parametrize("name", [str(LATE), ""], ids=["its configs", "defaults"])
@scripted
async def test_broker_that_has_long_had_the_write_answers(scene, name, pause_s, write_barrier):
    register = BrokerConfig(LATE)
    await scene.start_cluster()
    await scene.start_sidecar(late_s=0.3, has_reader=False, write_barrier=write_barrier)
    await (await scene.connect("alice")).ask(altering(name))
    await asyncio.sleep(3)
    with scene.cluster.stuck(LATE):
        scene.cluster.ports[LATE].pause()
        # The sidecar notices a pause only if a probe is due meanwhile.
        scene.app.driver.core.cluster.position_probes.measure(LATE, 0)
        await asyncio.sleep(pause_s)
        scene.cluster.ports[LATE].resume()
        await asyncio.sleep(5)
        direct = await (await scene.connect("alice", route=DIRECT)).ask(register.read())
        assert (await (await scene.connect("alice")).ask(register.read()))["results"] == direct["results"]


@scripted
async def test_earlier_write_does_not_confirm_a_later_one(scene):
    register = BrokerConfig(LATE)
    await scene.start_cluster()
    await scene.start_sidecar(late_s=0)
    client = await scene.connect("alice")
    await client.ask(register.write(1, 0))
    with scene.cluster.stuck(LATE):
        await client.ask(register.write(2, 0))
        with pytest.raises((EOFError, ConnectionError)):
            await client.ask(register.read())


@scripted
async def test_loggers_after_config_write(scene):
    client = await start(scene)
    await client.ask(altering(str(LATE)))
    loggers = {"resource_type": 8, "resource_name": str(LATE), "configuration_keys": None}
    assert await duration_s(client, (ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [loggers]})) < 3.1
