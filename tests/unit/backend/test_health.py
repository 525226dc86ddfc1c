"""Readiness and metrics of nodes that have a leader, lose it, and find one again."""

import asyncio
from contextlib import AsyncExitStack
from dataclasses import replace

import aiohttp
import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.kafka.ports import HOST, free_ports
from tests.support.waiting import until
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.quorum.health import Health
from tidegate.backend.raft.settings import QuorumSettings


async def get(backend, path):
    host, port = backend.settings.admin
    async with aiohttp.ClientSession() as session, session.get(f"http://{host}:{port}{path}") as response:
        return response.status, await response.text()


async def metrics(backend, node_id):
    _, text = await get(backend, "/metrics")
    return {
        sample.name.removeprefix("tidegate_backend_"): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
        if sample.labels == {"node_id": str(node_id)}
    }


def process(settings, *node_ids):
    return Backend(replace(settings, local=frozenset(node_ids), admin=(HOST, *free_ports(1))))


@pytest.mark.parametrize(
    ("had_contact", "silence_ms", "is_ready"), [(True, 5000, True), (True, 5001, False), (False, 0, False)]
)
def test_ready_during_an_election(had_contact, silence_ms, is_ready):
    settings = QuorumSettings(node_id=1, voters=(1, 2, 3))
    health = Health(settings=settings, leader_id=-1, leader_epoch=1, had_contact=had_contact, silence_ms=silence_ms)
    assert (health.problem is None) is is_ready


async def test_metrics_name_the_leader():
    settings = replace(embedded(controllers=1, brokers=1, noop_interval_ms=0), fetch_timeout_ms=60_000)
    async with process(settings, 3001, 1) as backend:
        for node_id in (3001, 1):
            found = await metrics(backend, node_id)
            assert (found["has_leader"], found["leader_id"], found["leader_epoch"]) == (1, 3001, 1)
            assert found["sync_duration_seconds_count"] > 0
        assert (await metrics(backend, 3001))["leader_last_contact_seconds"] == 0
        assert (await metrics(backend, 1))["broker_lag_records"] == 0


@pytest.mark.ci
async def test_not_ready_without_majority(tmp_path):
    settings = replace(
        embedded(brokers=1, noop_interval_ms=50),
        controllers={11 + index: (HOST, port) for index, port in enumerate(free_ports(3))},
        data_dir=tmp_path,
        election_timeout_ms=200,
        fetch_timeout_ms=400,
    )
    survivors = {node_id: process(settings, node_id) for node_id in (13, 1)}
    async with AsyncExitStack() as stack:
        async with process(settings, 11, 12):
            await asyncio.gather(*map(stack.enter_async_context, survivors.values()))
            await until(lambda: not any(backend.reasons() for backend in survivors.values()))
        await until(lambda: all(backend.reasons() for backend in survivors.values()))
        for node_id, backend in survivors.items():
            status, text = await get(backend, "/readyz")
            assert status == 503
            assert f"node {node_id} has had no contact with a leader for" in text
            found = await metrics(backend, node_id)
            assert (found["has_leader"], found["leader_id"]) == (0, -1)
            assert found["leader_last_contact_seconds"] > 1
            assert "broker_lag_records" not in found
        async with process(settings, 11, 12):
            await until(lambda: not any(backend.reasons() for backend in survivors.values()))
            await survivors[1].stop()


async def test_metrics_are_compressed_on_request():
    async with process(embedded(controllers=1, brokers=1), 3001, 1) as backend, aiohttp.ClientSession() as session:
        host, port = backend.settings.admin
        async with session.get(f"http://{host}:{port}/metrics", headers={"Accept-Encoding": "gzip"}) as response:
            assert response.headers["Content-Encoding"] == "gzip"
            assert "tidegate_backend_has_leader" in await response.text()
