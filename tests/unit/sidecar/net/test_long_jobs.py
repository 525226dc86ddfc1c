"""With default settings, a write returns before a late broker has it only to spare the client's other calls, and is
then counted.
"""

import asyncio

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay
from tests.unit.sidecar.net.late_cluster import CREATE, JAVA, LIBRDKAFKA, PYTHON, late_cluster
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.recent_words import write_sentence

pytestmark = pytest.mark.ci

CONFIGURE = request(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, 3, {"resources": [{"resource_type": 2}]}, about="job")
READ = request(ApiKey.DESCRIBE_ACLS, 2, 4, {}, about="job")
PLAIN = request(ApiKey.LIST_GROUPS, 4, 5, {}, about="job")
FETCH = request(ApiKey.FETCH, 12, 6, {}, about="job")


@in_simulated_time
async def test_without_the_barrier_the_late_broker_lacks_a_write(network):
    async with late_cluster(network, write_barrier="none") as late:
        await (await late.connect(LIBRDKAFKA)).ask(CREATE)
        assert late.sidecar.brokers[2].position < late.written[-1]


@in_simulated_time
async def test_separate_programs_with_one_client_id_keep_the_barrier(network):
    async with late_cluster(network) as late:
        for _ in range(25):
            program = await late.connect(LIBRDKAFKA)
            assert not await late.is_stale_after(program)
            program.close()


@pytest.mark.parametrize("software", [LIBRDKAFKA, JAVA])
@in_simulated_time
async def test_an_operator_that_rewrites_configs_every_three_seconds_keeps_the_barrier(network, software):
    async with late_cluster(network) as late:
        operator = await late.connect(software)
        # The first round is long enough to be a bulk job.
        for _ in range(15):
            await operator.ask(CONFIGURE)
        for _ in range(6):
            await asyncio.sleep(3)
            for write in (CONFIGURE, CONFIGURE, CONFIGURE, CREATE):
                assert not await late.is_stale_after(operator, write)


@pytest.mark.parametrize("software", [LIBRDKAFKA, PYTHON, "sarama"])
@in_simulated_time
async def test_a_script_that_creates_25_topics_keeps_the_barrier(network, software):
    async with late_cluster(network) as late:
        script = await late.connect(software)
        assert not any([await late.is_stale_after(script) for _ in range(25)])
        assert late.sidecar.app.driver.core.gate.barrier.bulk_jobs.count == 1


@in_simulated_time
async def test_the_recent_writes_name_the_cause_of_an_early_return(network):
    async with late_cluster(network) as late:
        await late.bulk_job()
        first, *_, last = map(write_sentence, late.sidecar.app.driver.core.gate.barrier.recent.kept)
    assert first.endswith("answered when all brokers had the change")
    assert last.endswith("were known to have the change, so that the client's other calls do not fail")


@in_simulated_time
async def test_java_is_recognised_by_its_second_request_for_versions(network):
    async with late_cluster(network) as late:
        client = await late.sidecar.connect(1, first=request(ApiKey.API_VERSIONS, 0, 1, {}, about="job"))
        names = {"client_software_name": JAVA, "client_software_version": "1"}
        await client.ask(request(ApiKey.API_VERSIONS, 3, 1, names, about="job"))
        assert any([await late.is_stale_after(client) for _ in range(20)])


@pytest.mark.parametrize("first", [None, READ, PLAIN], ids=["write", "read", "plain request"])
@pytest.mark.parametrize("pause_s", [0.9, 1.1])
@in_simulated_time
async def test_a_request_of_any_kind_after_a_pause_ends_the_bulk_job_of_java(network, first, pause_s):
    async with late_cluster(network) as late:
        client = await late.bulk_job()
        # The relay must not learn to forward these requests by itself.
        for each in (PLAIN, READ, PLAIN, READ):
            await client.ask(each)
        await asyncio.sleep(pause_s)
        if first is not None:
            await client.ask(first)
        assert await late.is_stale_after(client) is (pause_s < 1)


@pytest.mark.parametrize(("slow", "api_key"), [(READ, ApiKey.DESCRIBE_ACLS), (PLAIN, ApiKey.LIST_GROUPS)])
@in_simulated_time
async def test_the_wait_for_a_slow_response_is_no_pause(network, slow, api_key):
    async with late_cluster(network) as late:
        client, second = await late.bulk_job(), await late.connect(JAVA)
        for broker in late.sidecar.brokers.values():
            delay(broker, api_key, 1.5)
        await client.ask(slow)
        assert await late.is_stale_after(client)
        await second.send(slow)
        await asyncio.sleep(1.2)
        assert await late.is_stale_after(client)


@in_simulated_time
async def test_neither_a_consumer_nor_a_closed_connection_hides_a_pause(network):
    async with late_cluster(network) as late:
        consumer, gone = await late.connect(JAVA), await late.connect(JAVA)
        client = await late.bulk_job()
        delay(late.sidecar.brokers[1], ApiKey.LIST_GROUPS, 60)
        await gone.send(PLAIN)
        gone.accepted().close("client_reset")
        for _ in range(15):
            await consumer.ask(FETCH)
            await asyncio.sleep(0.1)
        assert not await late.is_stale_after(client)


async def most_open_requests(client, requests):
    """Sends a request every 180 ms, and returns how many were open at most."""
    most = 0
    for number, each in enumerate(requests, start=1):
        most = max(most, number - len(client.responses) + 1)
        await client.send(each)
        await asyncio.sleep(0.18)
    return most


@pytest.mark.parametrize("later", [CREATE, READ, PLAIN], ids=["writes", "reads", "plain requests"])
@in_simulated_time
async def test_held_writes_do_not_fill_a_connection_of_kafka_python(network, later):
    async with late_cluster(network) as late:
        assert await most_open_requests(await late.connect(PYTHON), [CONFIGURE, *[later] * 6] * 3) == 4
        assert late.early


@pytest.mark.parametrize(("software", "barrier"), [(LIBRDKAFKA, "auto"), (PYTHON, "effective")])
@in_simulated_time
async def test_other_pipelined_writes_are_held(network, software, barrier):
    async with late_cluster(network, write_barrier=barrier) as late:
        assert await most_open_requests(await late.connect(software), [CONFIGURE] * 20) > 5
        assert not late.early


@in_simulated_time
async def test_three_open_writes_of_kafka_python_are_held(network):
    async with late_cluster(network) as late:
        client = await late.connect(PYTHON)
        await client.send(CREATE + CREATE)
        await client.ask(CREATE)
        assert late.sidecar.brokers[2].position >= late.written[0]
        assert not late.early
