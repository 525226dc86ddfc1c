"""A real Prometheus that scrapes a sidecar, and traffic for the metrics."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import aiohttp
import pytest
import yaml

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.monitoring import PACKAGE, rules
from tests.support.programs import program
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar_app import ServingSidecar
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey

INTERVAL: Final = "1s"
METADATA: Final = request(ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})
FETCH: Final = request(
    ApiKey.FETCH,
    12,
    {
        "max_wait_ms": 0,
        "min_bytes": 0,
        "isolation_level": 0,
        "session_id": 0,
        "topics": [],
        "forgotten_topics_data": [],
    },
)


class Prometheus:
    """A running Prometheus."""

    def __init__(self, url: str, session: aiohttp.ClientSession) -> None:
        self._url, self._session = url, session

    async def query(self, expression: str) -> list[dict[str, Any]]:
        """Returns the samples of an expression; none while Prometheus starts."""
        with contextlib.suppress(aiohttp.ClientConnectionError):
            async with self._session.get(f"{self._url}/api/v1/query", params={"query": expression}) as response:
                answer = await response.json(content_type=None) if response.status != 503 else None
                if answer is not None:
                    assert answer["status"] == "success", (expression, answer)
                    return list(answer["data"]["result"])
        return []


@contextlib.asynccontextmanager
async def prometheus(folder: Path, *targets: str) -> AsyncIterator[Prometheus]:
    """Runs Prometheus with the rules, whose alerts fire at once."""
    groups = [{"name": "all", "rules": [{k: v for k, v in rule.items() if k != "for"} for rule in rules()]}]
    (folder / "rules.yaml").write_text(yaml.safe_dump({"groups": groups}))
    config = {
        "global": {"scrape_interval": INTERVAL, "scrape_timeout": INTERVAL, "evaluation_interval": INTERVAL},
        "rule_files": ["rules.yaml"],
        "scrape_configs": [{"job_name": "sidecar", "static_configs": [{"targets": list(targets)}]}],
    }
    async with run_prometheus(folder, config) as server:
        yield server


@contextlib.asynccontextmanager
async def run_prometheus(folder, config):
    """Runs Prometheus with this configuration, and with its data and log in the folder."""
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(config))
    (port,) = free_ports(1)
    command = [
        program("prometheus", PACKAGE),
        f"--config.file={folder}/prometheus.yaml",
        f"--storage.tsdb.path={folder}/data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with (folder / "log").open("w") as log:
        process = await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)
    try:
        async with aiohttp.ClientSession() as session:
            yield Prometheus(f"http://127.0.0.1:{port}", session)
    finally:
        process.kill()
        await process.wait()


async def wait_behind_the_head(sidecar: ServingSidecar, cluster: FakeCluster) -> None:
    """Makes a fetch wait behind a read that no broker can answer, and another read time out."""
    async with (
        await RawConnection.open(sidecar.bootstrap) as consumer,
        await RawConnection.open(sidecar.bootstrap) as admin,
    ):
        await consumer.send_bytes(METADATA + FETCH)
        await consumer.receive_frame()
        await consumer.receive_frame()
        (session,) = sidecar.app.driver.core.sessions
        await until(lambda: not session.bound.brokers)
        session.bound.visible = cluster.commit(seen_by=())
        gate = sidecar.app.driver.core.gate
        patient = gate.purgatory.settings
        gate.reconfigure(replace(patient, wait_timeout_ms=300))
        await consumer.send_bytes(METADATA + FETCH)
        await admin.send_bytes(METADATA)
        await consumer.receive_frame()
        await consumer.receive_frame()
        with pytest.raises(RawClientError):
            await admin.receive_frame()
        gate.reconfigure(patient)
        for broker in cluster.brokers.values():
            broker.position = cluster.offset
