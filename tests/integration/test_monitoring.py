"""A real Prometheus reads a sidecar and a backend: rules and board have data, and a lost broker fires its alert."""

import asyncio
import contextlib
import re
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import aiohttp
import pytest
import yaml

from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.monitoring import PACKAGE, backend_admin, queries, rules
from tests.support.programs import program
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.waiting import until
from tests.unit.sidecar.net.test_wire import request
from tests.unit.sidecar.running import Running, running, settings
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.slow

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
THRESHOLD: Final = re.compile(r" (==|<|>) [\d.* ]+?(?= or |$)")
"""The limit in an alert's expression, without which it has a value while all is well."""
RULES_OF_INCIDENTS: Final = (
    "TidegateBrokerFlapping",
    "TidegateBrokerBehind",
    "TidegateBrokerLate",
    "job_node:tidegate_broker_typical_delay:seconds",
)
QUERIES_OF_INCIDENTS: Final = (
    *queries("Their average wait"),
    *queries("Brokers that are given up or fenced"),
    queries("Metadata lag of brokers")[1],
    queries("Metadata lag in records")[1],
)
"""These rules and queries have values only in the incidents of `tests/simulation/monitoring`."""


def expressions() -> set[str]:
    """Returns the expressions of rules and board, as they are while all is well."""
    usual = (rule for rule in rules() if rule.get("alert", rule.get("record")) not in RULES_OF_INCIDENTS)
    return set(queries()).difference(QUERIES_OF_INCIDENTS) | {THRESHOLD.sub("", rule["expr"]) for rule in usual}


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


async def wait_behind_the_head(sidecar: Running, cluster: FakeCluster) -> None:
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
        patient = gate.settings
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


@pytest.fixture
def backend(tmp_path):
    with backend_admin(tmp_path) as admin:
        yield admin


@pytest.mark.timeout(600)
async def test_a_stopped_broker_fires_its_alert(tmp_path: Path, backend: str) -> None:
    program("prometheus", PACKAGE)
    own = Authority(tmp_path).sign("own")
    ports = sorted(free_ports(6))
    listeners: list[dict[str, Any]] = [
        {"name": "plain", "bind": f"127.0.0.1:{ports[0]}", "node_ports": f"{ports[1]}-{ports[2]}"},
        {"name": "tls", "bind": f"127.0.0.1:{ports[3]}", "node_ports": f"{ports[4]}-{ports[5]}"},
    ]
    listeners[1]["security"] = {"protocol": "SSL", "ssl": {"cert_file": str(own.both_file)}}
    async with FakeCluster(2) as cluster:
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.FETCH] = lambda request: {}
        config = settings(cluster.brokers[1].address, listeners=listeners)
        async with running(config) as sidecar, prometheus(tmp_path, str(config.admin.bind), backend) as server:
            await sidecar.ready()
            missing = expressions()
            while missing:
                await wait_behind_the_head(sidecar, cluster)
                missing = {expression for expression in missing if not await server.query(expression)}
            down = 'ALERTS{alertname="TidegateBrokerDown", alertstate="firing"}'
            assert await server.query(down) == []
            await cluster.brokers[2].stop()
            while not (fired := await server.query(down)):  # noqa: ASYNC110 - another process has no event
                await asyncio.sleep(0.1)
            assert [alert["metric"]["node_id"] for alert in fired] == ["2"]


async def test_promtool_finds_no_fault_in_the_metrics() -> None:
    async with FakeCluster(2) as cluster:
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.FETCH] = lambda request: {}
        config = settings(cluster.brokers[1].address)
        async with running(config) as sidecar, aiohttp.ClientSession() as session:
            await sidecar.ready()
            await wait_behind_the_head(sidecar, cluster)
            async with session.get(f"http://{config.admin.bind}/metrics") as response:
                metrics = await response.read()
    command = [program("promtool", PACKAGE), "check", "metrics"]
    result = await asyncio.to_thread(
        subprocess.run, command, input=metrics, capture_output=True, timeout=60, check=False
    )
    assert (result.returncode, result.stdout + result.stderr) == (0, b"")
