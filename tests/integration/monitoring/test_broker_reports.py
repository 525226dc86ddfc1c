"""What an operator sees of a given-up, a fenced and an unregistered broker of real Kafka."""

import asyncio
import json

import pytest
from click.testing import CliRunner

from tests.integration.prometheus import prometheus
from tests.support import raw_topics
from tests.support.monitoring import scrape
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.kafka


def run(*words):
    result = CliRunner().invoke(tidegate, list(map(str, words)))
    assert result.exit_code == 0, result.output
    return result.stdout


def survey(kafka, server):
    """Repeats `lag` after a timeout: on a busy machine, a broker may take longer than the command waits."""
    outputs = []

    def is_in_time():
        outputs.append(run("lag", "--bootstrap", server, "--json"))
        return "no response in time" not in outputs[-1]

    kafka.wait_until(is_in_time, "a broker does not respond in time")
    return json.loads(outputs[-1])


async def until_brokers(server, expression, node_ids):
    async def found():
        return {int(each["metric"]["node_id"]) for each in await server.query(expression)}

    async with asyncio.timeout(PATIENCE_S):
        while await found() != node_ids:  # noqa: ASYNC110 - it polls
            await asyncio.sleep(0.2)


async def test_given_up(kafka, topic_name, tmp_path):
    with SidecarProcess(kafka.bootstrap) as sidecar:
        async with prometheus(tmp_path, str(sidecar.admin)) as server:
            await until_brokers(server, "tidegate_broker_up == 1", {1, 2, 3})
            kafka.pause_feed()
            for number in range(4):
                topic = f"{topic_name}-{number}"
                await asyncio.to_thread(raw_topics.create, sidecar.nodes[1], topic, [1])
                assert await asyncio.to_thread(raw_topics.partition, kafka.brokers[3], topic) is None
            assert "writes no longer wait for broker 3, which" in run("status", "--admin", sidecar.admin)
            assert "More than 3 s behind: broker 3." in await asyncio.to_thread(
                run, "lag", "--bootstrap", kafka.bootstrap
            )
            await until_brokers(server, "tidegate_broker_given_up == 1", {3})
            await until_brokers(server, 'ALERTS{alertname="TidegateWriteBarrierGivenUp"}', {3})

            kafka.lag(0)
            await until_brokers(server, "tidegate_broker_given_up == 0", {1, 2, 3})
            assert "given up" not in run("status", "--admin", sidecar.admin)


def test_fenced_then_unregistered(kafka):
    async def unregister():
        async with await StateClient.open((kafka.brokers[1].host, kafka.brokers[1].port)) as client:
            assert (await client.ask(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 3})).errors() == {0}

    with SidecarProcess(kafka.bootstrap) as sidecar:
        admin = SidecarAdmin(sidecar.admin)
        kafka.cut((3, controller_id) for controller_id in kafka.controllers)
        admin.wait_until(lambda: admin.broker(3)["state"] == "fenced", "broker 3 is not fenced")
        # Broker 3 itself does not know that it is fenced.
        for server in (kafka.brokers[1], kafka.brokers[3]):
            found = survey(kafka, server)
            assert [broker["node_id"] for broker in found["brokers"]] == [1, 2]
            (fenced,) = found["fenced_brokers"]
            assert fenced["offset"] == kafka.image_offset(3) == found["head"]["offset"] - fenced["lag_records"]

        kafka.kill(3)
        admin.wait_until(lambda: admin.broker(3)["visible_offset"] is None, "broker 3 is not down")
        assert admin.metric("tidegate_broker_fenced", node_id="3") == 1
        asyncio.run(unregister())
        admin.wait_until(lambda: admin.broker(3) is None, "broker 3 is still listed")
        assert admin.metric("tidegate_lists_fenced_brokers") == 1
        assert [name for name in scrape(sidecar.admin) if 'node_id="3"' in name and "_total" not in name] == []
