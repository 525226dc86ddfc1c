"""On a cluster that writes no records while idle, nothing waits for the next record for more than two seconds.

The fake cluster is such a cluster, unless a test calls `catch_up`.
"""

import contextlib

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import ignore
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import LIST_OFFSETS, METADATA, about, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.guarantee import Guarantee, guarantee_of

SETTING = "metadata.max.idle.interval.ms"
LINEARIZABLE = {"level": "linearizable"}
DESCRIBE_ACLS = request(ApiKey.DESCRIBE_ACLS, 3, 10, {})
NEW_PASSWORD = request(
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
    0,
    11,
    {"upsertions": [{"name": "carol", "mechanism": 1, "iterations": 4096, "salt": b"s", "salted_password": b"p"}]},
)
NEW_CONFIG = request(
    ApiKey.INCREMENTAL_ALTER_CONFIGS,
    1,
    12,
    {"resources": [{"resource_type": 2, "resource_name": "orders", "configs": [{"name": "a", "value": "b"}]}]},
)
CONFIG_ALTERED = {"responses": [{"resource_type": 2, "resource_name": "orders"}]}


def serve_writes(sidecar):
    """Lets the brokers list ACLs, and commit new passwords and configs."""

    def committing(response):
        def respond(request):
            sidecar.cluster.commit()
            return response

        return respond

    for broker in sidecar.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_ACLS] = lambda request: {}
        broker.handlers[ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS] = lambda request: {
            "error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        }
        broker.handlers[ApiKey.ALTER_USER_SCRAM_CREDENTIALS] = committing({"results": [{"user": "carol"}]})
        broker.handlers[ApiKey.INCREMENTAL_ALTER_CONFIGS] = committing(CONFIG_ALTERED)


@contextlib.asynccontextmanager
async def still(network, **arguments):
    """Like `simulated`, but the brokers offer DescribeAcls from the first probe on."""
    start_cluster = network.cluster

    async def with_acls(*given, **named):
        cluster = await start_cluster(*given, **named)
        for broker in cluster.brokers.values():
            broker.versions[ApiKey.DESCRIBE_ACLS] = (1, 3)
        return cluster

    network.cluster = with_acls
    async with simulated(network, **arguments) as sidecar:
        serve_writes(sidecar)
        yield sidecar


async def is_listed(client):
    response = await client.ask(DESCRIBE_ACLS)
    return response is not None and response["error_code"] == ErrorCode.NONE


def unproven(sidecar, api_key=ApiKey.DESCRIBE_ACLS):
    return sidecar.counters.requests[api_key, "unproven"]


def guarantee(sidecar):
    return guarantee_of(sidecar.app.driver.core.cluster)


@pytest.mark.parametrize("carries_state", [False, True])
@in_simulated_time
async def test_only_first_read_waits(network, carries_state):
    async with still(network, carries_state=carries_state) as sidecar:
        client = await sidecar.connect()
        for _ in range(3):
            assert await is_listed(client)
            assert elapsed_s() == about(2)
        await sleep_until(70)
        assert await is_listed(await sidecar.connect())
        assert elapsed_s() == about(70, 0.05)
        assert unproven(sidecar) == 4


@pytest.mark.logs("the guarantee is now")
@in_simulated_time
async def test_operator_learns_cause(network, caplog):
    async with still(network) as sidecar:
        client = await sidecar.connect()
        await sleep_until(5)
        assert guarantee(sidecar) == (Guarantee.FULL, [])
        assert await is_listed(client)
        await sleep_until(30)
        level, (reason,) = guarantee(sidecar)
        assert level is Guarantee.DEGRADED
        assert SETTING in reason
        assert caplog.messages == [f"the guarantee is now degraded: {reason}"]
        sidecar.catch_up()
        assert await is_listed(client)
        await sleep_until(60)
        assert guarantee(sidecar) == (Guarantee.FULL, [])


@in_simulated_time
async def test_next_record_is_a_proof(network):
    async with still(network) as sidecar:
        at(1.9, sidecar.cluster.commit)
        assert await is_listed(await sidecar.connect())
        assert elapsed_s() == about(1.9, 0.06)
        assert unproven(sidecar) == 0
        assert guarantee(sidecar) == (Guarantee.FULL, [])


@in_simulated_time
async def test_stuck_brokers_are_not_presumed(network):
    """The head moves on, so the brokers may be stuck at applying what they show."""
    async with still(network, consistency={"wait_timeout_ms": 3000}) as sidecar:
        at(1.5, lambda: sidecar.cluster.commit(seen_by=()))
        assert not await is_listed(await sidecar.connect())
        assert unproven(sidecar) == 0


@in_simulated_time
async def test_old_head_is_not_enough(network):
    async with still(network) as sidecar:
        for broker in sidecar.brokers.values():
            at(1.5, ignore, broker, ApiKey.DESCRIBE_QUORUM)
        client = await sidecar.connect()
        await client.send(DESCRIBE_ACLS)
        await sleep_until(4)
        assert not sidecar.brokers[1].asked_for(ApiKey.DESCRIBE_ACLS)


@in_simulated_time
async def test_late_broker_gets_its_own_two_seconds(network):
    def commit(request):
        sidecar.cluster.commit(seen_by=(1,))
        return CONFIG_ALTERED

    async with still(network) as sidecar:
        client = await sidecar.connect()
        sidecar.brokers[1].handlers[ApiKey.INCREMENTAL_ALTER_CONFIGS] = commit
        at(0.5, setattr, sidecar.brokers[2], "position", sidecar.cluster.offset + 1)
        await client.ask(NEW_CONFIG)
        assert elapsed_s() == about(2.5)


@in_simulated_time
async def test_linearizable_fails_with_cause(network, caplog):
    async with still(network, consistency=LINEARIZABLE) as sidecar:
        assert not await is_listed(await sidecar.connect())
        assert any("DescribeAcls request failed" in line and SETTING in line for line in caplog.messages)
        assert elapsed_s() == about(3)
        assert not sidecar.brokers[1].asked_for(ApiKey.DESCRIBE_ACLS)
        assert SETTING in guarantee(sidecar)[1][0]


@pytest.mark.parametrize("write", [NEW_PASSWORD, NEW_CONFIG], ids=["password", "config"])
@in_simulated_time
async def test_write_leaves_as_unproven(network, caplog, write):
    async with still(network) as sidecar:
        await (await sidecar.connect()).ask(write)
        assert elapsed_s() == about(2)
        assert {key for key, count in sidecar.counters.given_up.items() if count} == {(1, "unproven"), (2, "unproven")}
        assert not sidecar.app.driver.core.gate.given_up.node_ids
    (line,) = [each for each in caplog.messages if "did not wait for" in each]
    assert SETTING in line


@pytest.mark.parametrize("barrier", ["auto", "on_use", "none"])
@in_simulated_time
async def test_client_starts_after_new_password(network, barrier):
    async with still(network, consistency={"write_barrier": barrier}) as sidecar:
        await (await sidecar.connect()).ask(NEW_PASSWORD)
        client = await sidecar.connect(2)
        assert (await client.ask(METADATA))["brokers"]
        assert elapsed_s() == about(2)
        assert unproven(sidecar, ApiKey.METADATA) == 1


@in_simulated_time
async def test_first_use_is_released(network):
    async with still(network, consistency={"write_barrier": "on_use"}) as sidecar:
        await (await sidecar.connect()).ask(NEW_CONFIG)
        assert await (await sidecar.connect(2)).ask(LIST_OFFSETS) is not None
        assert elapsed_s() == about(2)
        await sleep_until(2.5)
        assert not sidecar.app.driver.core.gate.barrier.pending.writes
        assert SETTING in guarantee(sidecar)[1][0]
