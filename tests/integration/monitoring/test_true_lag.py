"""What a real Prometheus learns from an idle sidecar about a broker of real Kafka that is two seconds late."""

import asyncio
from contextlib import contextmanager
from statistics import mean, median

import pytest

from tests.integration.prometheus import prometheus
from tests.support.kafka import KafkaCluster
from tests.support.sidecar import SidecarProcess

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

FEED_MS = 1300
"""The delay of each fetch. A record also waits for the fetch before, so it is two seconds late on average."""
SCRAPES = 24
SCRAPE_S = 5
FIRING = 'ALERTS{alertname="TidegateBrokerLate", alertstate="firing"}'


@contextmanager
def late_kafka(feed_ms):
    # By default a broker drops a fetch of metadata after two seconds.
    patient = {"controller.quorum.request.timeout.ms": 30_000, "controller.quorum.fetch.timeout.ms": 30_000}
    with KafkaCluster(controllers=1, brokers=2, node_overrides={2: patient}) as kafka:
        kafka.lag(feed_ms)
        yield kafka


def true_records(kafka):
    return kafka.head().offset - kafka.image_offset(2)


async def by_broker(server, expression):
    return {int(each["metric"]["node_id"]): float(each["value"][1]) for each in await server.query(expression)}


async def until_brokers(server, expression, node_ids, limit_s):
    async with asyncio.timeout(limit_s):
        while set(await by_broker(server, expression)) != node_ids:  # noqa: ASYNC110 - Prometheus is another process
            await asyncio.sleep(0.5)


@pytest.fixture
def kafka():
    with late_kafka(FEED_MS) as cluster:
        yield cluster


async def test_gauges_and_alert(kafka, tmp_path):
    with SidecarProcess(kafka.bootstrap) as sidecar:
        async with prometheus(tmp_path, str(sidecar.admin)) as server:
            await until_brokers(server, 'tidegate_broker_lag_records{node_id="2"} > 0', {2}, limit_s=120)
            truths = []
            records = []
            seconds = []
            for _ in range(SCRAPES):
                await asyncio.sleep(SCRAPE_S)
                truths.append(await asyncio.to_thread(true_records, kafka))
                records.append(await by_broker(server, "tidegate_broker_lag_records"))
                seconds.append(await by_broker(server, "tidegate_broker_lag_seconds"))
            truth = round(mean(truths))
            print(f"{truths=}\n{records=}\n{seconds=}")  # noqa: T201 - explains a failure
            assert truth >= 3
            assert sum(abs(each.get(2, 0) - truth) <= 2 for each in records) >= 0.9 * SCRAPES
            true_s = 1.5 * FEED_MS / 1000
            assert sum(true_s / 2 <= each.get(2, 0) <= 2 * true_s for each in seconds) >= 0.9 * SCRAPES
            assert median(each[1] for each in records if 1 in each) <= 1
            await until_brokers(server, FIRING, {2}, limit_s=180)

            kafka.lag(0)
            await until_brokers(server, "tidegate_broker_lag_seconds < 0.5", {1, 2}, limit_s=120)
            await until_brokers(server, "tidegate_broker_typical_delay_seconds > 0.1", set(), limit_s=120)
