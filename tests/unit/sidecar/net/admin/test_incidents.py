"""Metrics, reports and the log show a condition while it holds, and stop when it ends."""

import logging

import pytest

from tests.support.simulated_time import at, in_simulated_time
from tests.unit.sidecar.net.brokers.network import amend, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.frames import frame
from tidegate.codec.headers import stamp_request

IDLE_DISCOVERY_S = 126
METADATA_WITH_ERROR = request(ApiKey.METADATA, 13, 2, {"topics": []})


def scrape(sidecar):
    lines = sidecar.app._admin._sources.metrics().decode().splitlines()
    samples = (line.removeprefix("tidegate_").rsplit(" ", 1) for line in lines if line.startswith("tidegate_"))
    return {name: float(value) for name, value in samples}


def column(sidecar, path, field):
    return [row[field] for row in sidecar.app._admin._sources.documents[path]()]


@in_simulated_time
async def test_given_up_until_caught_up(network, caplog):
    caplog.set_level(logging.INFO, "tidegate")
    async with simulated(network) as sidecar:
        # The next record proves the write at broker 1.
        at(0.5, lambda: sidecar.cluster.commit(seen_by=(1,)))
        await sidecar.create_topic()
        assert sidecar.brokers[2].position < sidecar.cluster.offset
        assert column(sidecar, "/brokers", "given_up") == [False, True]
        assert column(sidecar, "/recent", "outcome") == ["given_up"]
        await wait(60)
        assert scrape(sidecar)['broker_given_up{node_id="2"}'] == 1
        assert sidecar.app.readiness().guarantee == "full"
        await sidecar.create_topic()
        await sidecar.create_topic()
        sidecar.catch_up()
        await wait(31)
        assert scrape(sidecar)['broker_given_up{node_id="2"}'] == 0
        await wait(30)
        assert [line for line in caplog.messages if "broker 2" in line][-1] == "writes wait for broker 2 again"


@in_simulated_time
async def test_given_up_without_position(network):
    async with simulated(network) as sidecar:
        sidecar.brokers[2].position = None
        await wait(31)
        sidecar.app.driver.core.gate.given_up.add_for(2, ApiKey.CREATE_ACLS)
        assert column(sidecar, "/brokers", "given_up") == [False, True]


@in_simulated_time
async def test_fenced_broker_that_responds(network, caplog):
    caplog.set_level(logging.INFO, "tidegate")
    async with simulated(network) as sidecar:
        for fenced, line in (({2}, "broker 2 was fenced by the controllers"), (set(), "broker 2 is no longer fenced")):
            sidecar.cluster.fenced = fenced
            await wait(IDLE_DISCOVERY_S)
            metrics = scrape(sidecar)
            assert metrics['broker_up{node_id="2"}'] == 1
            assert metrics['broker_fenced{node_id="2"}'] == len(fenced)
            assert caplog.messages.count(line) == 1


@in_simulated_time
async def test_unregistered_broker_has_no_gauges(network):
    async with simulated(network) as sidecar:
        await sidecar.brokers[2].stop()
        sidecar.cluster.fenced = {2}
        await wait(IDLE_DISCOVERY_S)
        assert scrape(sidecar)['broker_up{node_id="2"}'] == 0
        sidecar.cluster.listed = {1: sidecar.brokers[1].address}
        await wait(IDLE_DISCOVERY_S)
        metrics = scrape(sidecar)
        assert [name for name in metrics if 'node_id="2"' in name and "_total" not in name] == []
        assert metrics["lists_fenced_brokers"] == 1


@in_simulated_time
async def test_fencing_is_unknown_on_kafka_3(network):
    async with simulated(network, broker_count=1) as sidecar:
        await sidecar.brokers[1].stop()
        sidecar.brokers[1].versions[ApiKey.DESCRIBE_CLUSTER] = 0, 1
        await sidecar.brokers[1].start()
        await wait(IDLE_DISCOVERY_S)
        assert {name: value for name, value in scrape(sidecar).items() if "fenced" in name} == {
            "lists_fenced_brokers": 0
        }


@in_simulated_time
async def test_no_warning_after_recovery(network, caplog):
    caplog.set_level(logging.INFO, "tidegate")
    async with simulated(network) as sidecar:
        await wait(1)
        for broker in sidecar.brokers.values():
            await broker.stop()
        await wait(20)
        for broker in sidecar.brokers.values():
            await broker.start()
        await wait(10)
        assert "ready again" in caplog.messages
        until_recovery = caplog.messages
        caplog.clear()
        await wait(120)
        assert caplog.messages == []
        *_, count, last = (line for line in until_recovery if line.startswith("broker 1 "))
        assert count.endswith("more in the last minute)")
        assert last.startswith("broker 1 is up")


@pytest.mark.parametrize("carries_state", [True, False])
@in_simulated_time
async def test_counts_stamps_and_tokens(network, carries_state):
    async with simulated(network, carries_state=carries_state) as sidecar:
        client = await sidecar.connect()
        for _ in range(5):
            await client.ask(METADATA)
        stamped = sum(read.state is not None for read in sidecar.reads(1))
        metrics = scrape(sidecar)
        assert metrics["stamped_requests_total"] == metrics["tokens_read_total"] == stamped == 5 * carries_state


@pytest.mark.parametrize(("error", "code"), [("STALE_METADATA", 10_000), ("INCONSISTENT_CLUSTER_ID", 104)])
@in_simulated_time
async def test_counts_refused_stamps(network, error, code):
    async with simulated(network, carries_state=True) as sidecar:
        client = await sidecar.connect()
        codes = iter([code])
        sidecar.brokers[1].handlers[ApiKey.METADATA] = lambda _: (
            sidecar.cluster.metadata() | {"error_code": next(codes, 0)}
        )
        assert (await client.ask(METADATA_WITH_ERROR))["error_code"] == 0
        counted = {name: value for name, value in scrape(sidecar).items() if "consistency_errors" in name and value}
        assert counted == {f'consistency_errors_total{{error="{error}"}}': 1}


@in_simulated_time
async def test_counts_refused_client_state(network):
    async with simulated(network, carries_state=True) as sidecar:
        amend(sidecar.brokers[1], ApiKey.METADATA, error_code=104)
        foreign = ConsistencyState(cluster_id="another", consistency_token=1)
        client = await sidecar.connect()
        assert (await client.ask(frame(stamp_request(METADATA_WITH_ERROR[4:], foreign))))["error_code"] == 104
        metrics = scrape(sidecar)
        assert metrics['consistency_errors_total{error="INCONSISTENT_CLUSTER_ID"}'] == 1
        assert metrics["stamped_requests_total"] == 0


@pytest.mark.parametrize("is_foreign", [True, False], ids=["another cluster", "above the head"])
@in_simulated_time
async def test_refusal_is_not_stale(network, caplog, is_foreign):
    code = 104 if is_foreign else 10_000
    async with simulated(network, carries_state=True) as sidecar:
        amend(sidecar.brokers[1], ApiKey.METADATA, error_code=code)
        state = ConsistencyState(cluster_id="another" if is_foreign else None, consistency_token=10**9)
        client = await sidecar.connect()
        assert (await client.ask(frame(stamp_request(METADATA_WITH_ERROR[4:], state))))["error_code"] == code
        assert scrape(sidecar)['requests_total{api="Metadata",decision="unproven"}'] == 0
    assert "possibly stale" not in caplog.text
