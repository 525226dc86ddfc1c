"""A real Prometheus reads a sidecar and a backend: rules and board have data, and a lost broker fires its alert."""

import asyncio
import re
import subprocess
from pathlib import Path
from typing import Any, Final

import aiohttp
import pytest

from tests.integration.prometheus import prometheus, wait_behind_the_head
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.monitoring import PACKAGE, backend_admin, queries, rules
from tests.support.programs import program
from tests.support.sidecar_app import FAST, running, settings
from tests.unit.sidecar.security.secured import to_cluster
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

pytestmark = pytest.mark.slow

THRESHOLD: Final = re.compile(r" (==|<|>) [\d.* ]+?(?= or |$)")
"""The limit in an alert's expression, without which it has a value while all is well."""
RULES_OF_INCIDENTS: Final = (
    "TidegateBrokerFlapping",
    "TidegateBrokerBehind",
    "TidegateBrokerLate",
    "job_node:tidegate_broker_typical_delay:seconds",
)
QUERIES_OF_INCIDENTS: Final = (
    *queries("Average wait of held writes"),
    *queries("Delay behind the fastest broker"),
    *queries("Brokers that writes skip, or that are fenced"),
    queries("Metadata lag in seconds")[1],
    queries("Metadata lag in records")[1],
)
"""These rules and queries have values only in the incidents of `tests/simulation/monitoring`."""


def expressions() -> set[str]:
    """Returns the expressions of rules and board, as they are while all is well."""
    usual = (rule for rule in rules() if rule.get("alert", rule.get("record")) not in RULES_OF_INCIDENTS)
    return set(queries()).difference(QUERIES_OF_INCIDENTS) | {THRESHOLD.sub("", rule["expr"]) for rule in usual}


@pytest.fixture
def backend(tmp_path):
    with backend_admin(tmp_path) as admin:
        yield admin


@pytest.mark.timeout(600)
async def test_a_stopped_broker_fires_its_alert(tmp_path: Path, backend: str) -> None:
    program("prometheus", PACKAGE)
    authority = Authority(tmp_path)
    own = authority.sign("own")
    broker_tls = server_context(Ssl(cert_file=authority.sign("broker").both_file), "none")
    ports = sorted(free_ports(6))
    listeners: list[dict[str, Any]] = [
        {"name": "plain", "bind": f"127.0.0.1:{ports[0]}", "node_ports": f"{ports[1]}-{ports[2]}"},
        {"name": "tls", "bind": f"127.0.0.1:{ports[3]}", "node_ports": f"{ports[4]}-{ports[5]}"},
    ]
    listeners[1]["security"] = {"protocol": "SSL", "ssl": {"cert_file": str(own.both_file)}}
    async with FakeCluster(2, tls=broker_tls) as cluster:
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.FETCH] = lambda request: {}
        section = {"bootstrap_servers": str(cluster.brokers[1].address), "probe": FAST, **to_cluster(authority)}
        config = settings(listeners=listeners, cluster=section)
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
