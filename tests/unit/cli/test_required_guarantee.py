"""`--require-guarantee` with fake sidecars and brokers: usage, exit codes, and the moments after a start."""

import asyncio
import json
import time
from contextlib import asynccontextmanager

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import running, settings
from tests.support.waiting import PATIENCE_S, until
from tests.unit.cli.fake_admin import RESPONSES, http_server
from tidegate import wait_async
from tidegate.child_sidecar.starting import start
from tidegate.cli import status
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

pytestmark = pytest.mark.usefixtures("patient")

FULL = {"ready": True, "guarantee": "full", "reasons": []}
STARTING = {"ready": True, "guarantee": "degraded", "reasons": ["no evidence yet"]}


def short_of_full(report):
    """Returns what `/readyz?require_guarantee=full` reports in place of `report`."""
    summary = f"guarantee full is required, but it is {report['guarantee']}"
    return report | {"ready": False, "reasons": [summary, *report["reasons"]]}


def invoke(*arguments):
    return CliRunner().invoke(tidegate, arguments, prog_name="tidegate")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("run", "--bootstrap", "127.0.0.1:9", "--require-guarantee", "full"), "/readyz?require_guarantee=full"),
        (("status", "--watch", "--require-guarantee", "full"), "cannot be combined with --watch"),
        (("wait", "--bootstrap", "127.0.0.1:9", "--require-guarantee", "none"), "'full', 'degraded'"),
        (("wait", "--bootstrap", "127.0.0.1:9", "--require-guarantee", ""), "'full', 'degraded'"),
    ],
)
def test_usage_errors(arguments, message):
    result = invoke(*arguments)
    assert result.exit_code == 2
    assert message in result.stderr


@pytest.mark.parametrize(
    ("report", "fault"),
    [
        (FULL, None),
        (FULL | {"reasons": ["a certificate ends soon"]}, None),
        (FULL | {"ready": False, "reasons": ["draining"]}, "the sidecar is not ready: draining"),
        (short_of_full(FULL | {"guarantee": "none", "reasons": ["a\nb", "c"]}), "it is none: a\\nb; c"),
        (short_of_full(STARTING), "it is degraded: no evidence yet"),
    ],
)
def test_status_judges_by_the_document(report, fault, monkeypatch):
    monkeypatch.setattr(status, "GUARANTEE_VERDICT_S", 0)
    with http_server(RESPONSES | {"/readyz": report}) as admin:
        result = invoke("status", "--admin", admin, "--json", "--require-guarantee", "Full")
    assert result.exit_code == (1 if fault else 0)
    assert result.stderr == (f"tidegate status: guarantee full is required, but {fault}\n" if fault else "")
    assert json.loads(result.stdout)["head"] == RESPONSES["/head"]


def test_status_waits_for_a_sidecar_that_has_just_started(monkeypatch):
    reports = [short_of_full(STARTING)] * 2

    class Responses(dict):
        def get(self, path, default=None):
            return reports.pop() if path == "/readyz" and reports else super().get(path, default)

    monkeypatch.setattr(status, "GUARANTEE_VERDICT_S", PATIENCE_S)
    with http_server(Responses(RESPONSES | {"/readyz": FULL})) as admin:
        result = invoke("status", "--admin", admin, "--require-guarantee", "full")
    assert (result.exit_code, reports) == (0, [])
    assert "ready, guarantee full" in result.stdout


def hold_heads(cluster):
    """Returns the event that lets the brokers answer DescribeQuorum."""
    released = asyncio.Event()

    async def later(request):
        await released.wait()
        return cluster.quorum()

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = later
    return released


async def test_start_waits_for_the_first_head_but_not_for_a_dead_broker():
    async with FakeCluster(3) as cluster:
        await cluster.brokers[3].stop()
        released = hold_heads(cluster)
        config = settings(cluster.brokers[1].address)
        starting = asyncio.create_task(start(lambda free: config, PATIENCE_S, require_guarantee="full"))
        await until(lambda: len(cluster.brokers[1].asked_for(ApiKey.API_VERSIONS)) > 10)
        assert not starting.done()
        released.set()
        app, task = await starting
        assert app.readiness().guarantee == "full"
        app.stop()
        await task


async def test_degraded_is_not_met_before_positions_are_validated():
    async with FakeCluster(1) as cluster:
        cluster.brokers[1].position = cluster.offset + 1000
        released = hold_heads(cluster)
        config = settings(
            cluster={
                "bootstrap_servers": [str(cluster.brokers[1].address)],
                "probe": {"timeout_ms": 60_000, "idle_interval_ms": 20},
            }
        )
        async with running(config) as sidecar:
            await sidecar.ready()
            code, report = await sidecar.get("/readyz?require_guarantee=degraded")
            assert (code, report["guarantee"]) == (503, "degraded")
            released.set()
            await until(lambda: sidecar.app.readiness().guarantee == "none")


async def wait(cluster, *options):
    return await asyncio.to_thread(invoke, "wait", "--bootstrap", str(cluster.brokers[1].address), *options)


async def test_wait_fails_on_a_cluster_without_positions():
    async with FakeCluster(2) as cluster:
        for broker in cluster.brokers.values():
            broker.position = None
        assert (await wait(cluster, "--brokers", "1")).exit_code == 0
        result = await wait(cluster, "--require-guarantee", "degraded", "--timeout", "60m")
    assert result.exit_code == 1
    assert "guarantee degraded is required, but it is none: no metadata offset is reported" in result.stderr


async def test_wait_passes_if_only_one_broker_refuses_the_head():
    async with FakeCluster(2) as cluster:
        refusal = {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "topics": []}
        cluster.brokers[1].handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: refusal
        result = await wait(cluster, "--require-guarantee", "full", "--no-effective")
    assert (result.exit_code, result.stderr) == (0, "")


def test_status_sends_the_requirement(monkeypatch):
    monkeypatch.setattr(status, "GUARANTEE_VERDICT_S", 0)
    summary = "guarantee degraded is required, but it is not confirmed yet"
    judged = STARTING | {"ready": False, "reasons": [summary, "why"]}
    with http_server(RESPONSES | {"/readyz": STARTING, "/readyz?require_guarantee=degraded": judged}) as admin:
        result = invoke("status", "--admin", admin, "--require-guarantee", "degraded")
    assert (result.exit_code, result.stderr) == (1, f"tidegate status: {summary}: why\n")
    assert "ready, guarantee degraded: why" in result.stdout.splitlines()


DEGRADED = "/readyz?require_guarantee=degraded"
NO_NOOPS = r"writes no NoOp records .* only when somebody changes its metadata"


@asynccontextmanager
async def refusing_cluster():
    """Yields a cluster that refuses DescribeQuorum and writes no records, and a sidecar's settings for it."""
    async with FakeCluster(2) as cluster:
        cluster.refuses_quorum = True
        yield cluster, settings(cluster={"bootstrap_servers": [str(cluster.brokers[1].address)]})


async def until_refused(app):
    await until(lambda: any("DescribeQuorum is refused" in reason for reason in app.readiness().reasons))


async def status_of(sidecar):
    return await asyncio.to_thread(invoke, "status", "--admin", str(sidecar.admin), "--require-guarantee", "degraded")


async def test_constant_offsets_fail_readyz_and_status(monkeypatch):
    monkeypatch.setattr(status, "GUARANTEE_VERDICT_S", 0)
    async with refusing_cluster() as (_, config), running(config) as sidecar:
        await until_refused(sidecar.app)
        code, report = await sidecar.get(DEGRADED)
        assert (code, report["guarantee"]) == (503, "degraded")
        result = await status_of(sidecar)
        assert result.exit_code == 1
        assert "writes no NoOp records" in result.stderr
        code, report = await sidecar.get("/readyz")
        assert (code, report["guarantee"], len(report["reasons"])) == (200, "degraded", 1)


@pytest.mark.slow
async def test_constant_offsets_fail_run_and_wait():
    async with refusing_cluster() as (cluster, config):
        with pytest.raises(RuntimeError, match=NO_NOOPS):
            await wait_async(str(cluster.brokers[1].address), require_guarantee="degraded", timeout_s=3600)
        with pytest.raises(RuntimeError, match=f"but it is not confirmed yet: .*{NO_NOOPS}"):
            await start(lambda free: config, 2, require_guarantee="degraded")


@pytest.mark.slow
@pytest.mark.parametrize("place", ["readyz", "status"])
async def test_idle_sidecar_notices_moved_offset(place):
    async with refusing_cluster() as (cluster, config), running(config) as sidecar:
        await until_refused(sidecar.app)
        probes = sidecar.app.driver.core.probes
        await until(lambda: probes.is_idle and all(map(probes.has_old_position, cluster.brokers)))
        cluster.commit()
        started_s = time.monotonic()
        if place == "readyz":
            assert (await sidecar.get(DEGRADED))[0] == 200
        else:
            assert (await status_of(sidecar)).exit_code == 0
        assert time.monotonic() - started_s < 3


@pytest.mark.slow
async def test_run_starts_after_a_write():
    async with refusing_cluster() as (cluster, config):
        starting = asyncio.create_task(start(lambda free: config, PATIENCE_S, require_guarantee="degraded"))
        await asyncio.wait([starting], timeout=2)
        assert not starting.done()
        cluster.commit()
        app, task = await asyncio.wait_for(starting, 3)
        app.stop()
        await task


@pytest.mark.slow
async def test_outage_of_controllers_meets_degraded():
    async with FakeCluster(2) as cluster:
        hold_heads(cluster)
        config = settings(cluster={"bootstrap_servers": [str(cluster.brokers[1].address)]})
        async with running(config) as sidecar:
            await sidecar.ready()
            assert (await status_of(sidecar)).exit_code == 0
            assert (await sidecar.get(DEGRADED))[0] == 200
        app, task = await start(lambda free: config, PATIENCE_S, require_guarantee="degraded")
        app.stop()
        await task
