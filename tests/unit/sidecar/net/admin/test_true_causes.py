"""In each world, the reports, the log and the client's error point to what is really wrong."""

import asyncio

import pytest

from tests.support.simulated_time import at, in_simulated_time
from tests.unit.sidecar.net.brokers.network import amend, ignore, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, NO_BARRIER, simulated
from tidegate.codec import encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.frames import frame
from tidegate.codec.headers import RequestHeader, encode_request_header
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.admin import reports
from tidegate.sidecar.net.brokers.commands.waiter import wait_caught_up
from tidegate.sidecar.survey import ClusterUnreachable, NotCaughtUp, surveying

DESCRIBE_CLUSTER = request(ApiKey.DESCRIBE_CLUSTER, 1, 7, {"endpoint_type": 1})
BRIEF_HOLDS = {**NO_BARRIER, "wait_timeout_ms": 200, "on_timeout": "error"}
SUSPECTS = "the controllers are probably down"
NO_LOGIN = "the read could not go elsewhere, because the sidecar cannot log in as the client"


def latest(sidecar):
    driver = sidecar.app.driver
    return reports.recent_rows(driver.core, driver.now_ms())[0]


async def watch(sidecar, seconds):
    """Asks for reports once a second, as `tidegate status --watch` does."""
    for _ in range(seconds):
        await sidecar.app.driver.refresh_cluster_state()
        await wait(1)


async def scram_client(sidecar, node_id):
    """Returns a client whose login the sidecar cannot repeat."""
    broker = sidecar.brokers[node_id]
    broker.handlers[ApiKey.SASL_HANDSHAKE] = lambda request: {"mechanisms": ["SCRAM-SHA-256"]}
    broker.handlers[ApiKey.SASL_AUTHENTICATE] = lambda request: {"auth_bytes": b"v=proof"}
    client = await sidecar.connect(node_id)
    await client.ask(request(ApiKey.SASL_HANDSHAKE, 1, 8, {"mechanism": "SCRAM-SHA-256"}))
    for message in (b"n,,n=bob,r=nonce", b"c=biws,r=nonce,p=proof"):
        await client.ask(request(ApiKey.SASL_AUTHENTICATE, 1, 9, {"auth_bytes": message}))
    return client


def with_token(cluster_id, offset):
    state = ConsistencyState(cluster_id=cluster_id, consistency_token=offset)
    header = RequestHeader(
        api_key=ApiKey.METADATA, api_version=12, correlation_id=2, client_id="app", consistency_state=state
    )
    return frame(encode_request_header(header) + encode_request(ApiKey.METADATA, 12, {"topics": []}))


@pytest.mark.parametrize("times_out", [False, True])
@in_simulated_time
async def test_dead_controllers(network, caplog, times_out):
    async with simulated(network) as sidecar:
        for broker in sidecar.brokers.values():
            if times_out:
                amend(broker, ApiKey.DESCRIBE_QUORUM, error_code=ErrorCode.REQUEST_TIMED_OUT)
            else:
                ignore(broker, ApiKey.DESCRIBE_QUORUM)
        await watch(sidecar, 5)
        (reason,) = sidecar.app.readiness().reasons
    assert SUSPECTS in reason
    assert "no broker" not in reason
    assert SUSPECTS in caplog.text


@in_simulated_time
async def test_own_broker_behind(network, caplog):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        client = await scram_client(sidecar, 2)
        await sidecar.create_topic()
        response = await client.ask(DESCRIBE_CLUSTER)
        text = latest(sidecar)["text"]
    cause = f"broker 2 had not caught up with the session within 200 ms, and {NO_LOGIN}"
    assert response["error_message"] == f"Tidegate: {cause}; retry"
    assert f"DescribeCluster request failed: {cause}" in caplog.text
    assert text.endswith(f"; broker 2 last seen 1 record behind, and {NO_LOGIN}; answered with an error")


@in_simulated_time
async def test_stale_response_of_own_broker(network, caplog):
    async with simulated(network, consistency={**BRIEF_HOLDS, "on_timeout": "stale"}) as sidecar:
        client = await scram_client(sidecar, 2)
        await sidecar.create_topic()
        await client.ask(METADATA)
    assert f"Metadata response: broker 2 had not caught up with the session in time, and {NO_LOGIN}" in caplog.text


@in_simulated_time
async def test_prompt_broker_takes_no_connection(network):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        client = await sidecar.connect(2)
        await sidecar.create_topic()
        network.listen(*sidecar.brokers[1].address)
        response = await client.ask(DESCRIBE_CLUSTER)
    assert "broker 2 had not caught up" in response["error_message"]
    assert "the read did not reach broker 1, which had caught up" in response["error_message"]


@in_simulated_time
async def test_stale_response_without_head(network, caplog):
    async with simulated(network, consistency={**BRIEF_HOLDS, "on_timeout": "stale"}) as sidecar:
        for broker in sidecar.brokers.values():
            ignore(broker, ApiKey.DESCRIBE_QUORUM)
        await sidecar.create_topic()
        await sidecar.connect(first=METADATA)
    assert "stale Metadata response: the head of the metadata log could not be confirmed in time" in caplog.text


@in_simulated_time
async def test_write_that_waited(network):
    async with simulated(network) as sidecar:
        at(1, sidecar.catch_up)
        await sidecar.create_topic()
        row = latest(sidecar)
    assert row["waited_ms"] >= 1000
    assert "behind" not in row["text"]
    assert row["text"].endswith("; answered when all brokers had the change")


@in_simulated_time
async def test_read_that_waited(network):
    async with simulated(network, broker_count=1, consistency=NO_BARRIER) as sidecar:
        await sidecar.hold_reads()
        at(1, sidecar.catch_up)
        await sidecar.connect(first=METADATA)
        await watch(sidecar, 1)
        row = latest(sidecar)
    assert row["waited_ms"] >= 1000
    assert "behind" not in row["text"]


@pytest.mark.parametrize(
    ("cluster_id", "carries_state", "decision", "ending"),
    [
        (
            "fake",
            True,
            "unproven",
            "is above the head of the metadata log; sent to broker 1, which is expected to refuse it",
        ),
        ("other", True, "unproven", "belongs to another cluster; sent to broker 1, which is expected to refuse it"),
        ("fake", False, "close", "is above the head of the metadata log; connection closed"),
    ],
)
@in_simulated_time
async def test_refused_token(network, cluster_id, carries_state, decision, ending):
    async with simulated(network, carries_state=carries_state) as sidecar:
        await sidecar.connect(first=with_token(cluster_id, 999))
        row = latest(sidecar)
    assert row["decision"] == decision
    assert row["text"].endswith(
        f"(required by the client itself); its consistency token was refused because the token {ending}"
    )


@pytest.mark.parametrize("goal", [{}, {"brokers": 3}, {"require_guarantee": "full"}], ids=str)
@pytest.mark.parametrize("times_out", [False, True])
@pytest.mark.parametrize("timeout_s", [0.5, 30])
@in_simulated_time
async def test_wait_with_dead_controllers(network, timeout_s, times_out, goal):
    cluster = await network.cluster(2)
    for broker in cluster.brokers.values():
        if times_out:
            amend(broker, ApiKey.DESCRIBE_QUORUM, error_code=ErrorCode.REQUEST_TIMED_OUT)
        else:
            ignore(broker, ApiKey.DESCRIBE_QUORUM)
    async with surveying([HostPort(*cluster.brokers[1].address)], ClusterSecurity()) as client:
        with pytest.raises(ClusterUnreachable, match=f"brokers? responds?, .*{SUSPECTS}"):
            await wait_caught_up(client, topics=(), effective=False, timeout_s=timeout_s, **goal)


@in_simulated_time
async def test_wait_does_not_blame_controllers_that_have_returned(network):
    cluster = await network.cluster(2)
    handlers = {broker: dict(broker.handlers) for broker in cluster.brokers.values()}
    for broker, working in handlers.items():
        amend(broker, ApiKey.DESCRIBE_QUORUM, error_code=ErrorCode.REQUEST_TIMED_OUT)
        asyncio.get_running_loop().call_later(25, broker.handlers.update, working)
    async with surveying([HostPort(*cluster.brokers[1].address)], ClusterSecurity()) as client:
        with pytest.raises(NotCaughtUp, match="only 2 of 3 brokers"):
            await wait_caught_up(client, topics=(), effective=False, timeout_s=60, brokers=3)
