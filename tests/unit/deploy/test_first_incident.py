"""Alerts and dashboard notice the first incident of a new process: all series come from its real `/metrics`."""

import asyncio
import json
import re
import subprocess
from urllib.request import ProxyHandler, build_opener

import pytest

from tests.integration.test_monitoring import wait_behind_the_head
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.monitoring import MONITORING, backend_admin, queries, rules
from tests.support.programs import program
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.deploy.test_monitoring import PACKAGE
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.sessions.apis import GATED_READS, api_name

pytestmark = [pytest.mark.ci, pytest.mark.xdist_group("incidents")]

FIRING = 'group by (alertname) (ALERTS{alertstate="firing"})'
ONCE = "1x40"
INCIDENTS = {
    "Down": ("up", "0x40", 2),
    "NotReady": ("tidegate_ready", "0x40", 2),
    "GuaranteeReduced": ("tidegate_guarantee", "0.5x40", 6),
    "BrokerDown": ("tidegate_broker_up", "0x40", 2),
    "BrokerBehind": ("tidegate_broker_lag_seconds", "60x40", 5),
    "BrokerLate": ("tidegate_broker_delay_seconds_count", "10+10x40", 22),
    "ReadsTimeOut": ('tidegate_holds_total.*"DescribeAcls".*"error"', ONCE, 1),
    "ReadsMayBeStale": ('tidegate_requests_total.*"unproven"', ONCE, 1),
    "DataDelayed": ('tidegate_head_of_line_seconds_sum.*"ShareFetch"', "60+60x40", 7),
    "WriteBarrierGivenUp": ("tidegate_write_barrier_given_up_total", ONCE, 1),
    "BrokerWithoutPort": ("tidegate_brokers_without_port", ONCE, 2),
    "LimitReached": ("tidegate_connections_closed_total.*too_many_connections", ONCE, 1),
    "CertificateEnds": ("tidegate_certificate_expiration", "86400x40", 2),
    "ReloadRefused": ('tidegate_reloads_total.*"refused"', ONCE, 1),
    "AuditEventsLost": ("tidegate_audit_events_lost_total", ONCE, 1),
    "LogLinesDropped": ("tidegate_log_lines_dropped_total", ONCE, 1),
    "InternalError": ("tidegate_internal_errors_total", ONCE, 1),
    "BackendDown": ("up", "0x40", 2),
    "BackendNoLeader": ("tidegate_backend_has_leader", "0x40", 2),
    "BackendLeaderChanges": ("tidegate_backend_leader_epoch", "10+1x40", 6),
    "BackendSlowDisk": ('tidegate_backend_sync_duration_seconds_bucket.*le="(10.0|.Inf)"', "1000+100x40", 11),
    "BackendBrokerBehind": ("tidegate_backend_broker_lag_records", "500x40", 6),
}
"""For each alert: the series that change, their values from the second scrape on, and the minute at which it fires."""
STARTED = "process_start_time_seconds"


def scrape(admin):
    """Returns the value of each series. promtool's clock begins at 0, by when the process has run for an hour."""
    with build_opener(ProxyHandler({})).open(f"http://{admin}/metrics") as response:
        lines = response.read().decode().splitlines()
    samples = (line.rsplit(" ", 1) for line in lines if not line.startswith("#"))
    return {name: f"{float(value):f}" for name, value in samples} | {"up": "1", STARTED: "-3600"}


@pytest.fixture(scope="module")
def new_sidecar(tmp_path_factory):
    own = Authority(tmp_path_factory.mktemp("tls")).sign("own")
    listener = {"security": {"protocol": "SSL", "ssl": {"cert_file": own.both_file}}}

    async def first_scrape():
        async with FakeCluster() as cluster, serving(str(cluster.brokers[1].address), listener=listener) as sidecar:
            return await scrape_when_full(sidecar)

    return asyncio.run(first_scrape())


async def scrape_when_full(sidecar):
    await until(lambda: sidecar.app.readiness().guarantee == "full")
    return await asyncio.to_thread(scrape, sidecar.admin)


@pytest.fixture(scope="module")
def new_backend(tmp_path_factory):
    with backend_admin(tmp_path_factory.mktemp("backend")) as admin:
        return scrape(admin)


@pytest.fixture
def expect(tmp_path):
    """Has promtool check the samples of an expression, given the series of each target, scraped once a minute."""

    def check(expression, minute, samples, *targets):
        series = []
        # promtool is slow to load series, and no rule reads most of them.
        used = set(re.findall(r"\w+", expression + (MONITORING / "rules.yaml").read_text()))
        for number, target in enumerate(targets):
            for text, values in target.items():
                name, _, labels = text.removesuffix("}").partition("{")
                if name in used:
                    series.append({"series": f'{name}{{job="a",instance="{number}",{labels}}}', "values": values})
        expected = [{"labels": labels, "value": value} for labels, value in samples.items()]
        query = {"expr": expression, "eval_time": f"{minute}m", "exp_samples": expected}
        test = {"interval": "1m", "input_series": series, "promql_expr_test": [query]}
        file = tmp_path / "test.json"
        file.write_text(json.dumps({"rule_files": [str(MONITORING / "rules.yaml")], "tests": [test]}))
        command = [program("promtool", PACKAGE), "test", "rules", file]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    return check


def alerts(*names):
    return {f'{{alertname="Tidegate{name}"}}': 1 for name in names}


def steady(first):
    return {name: f"{value}x40" for name, value in first.items()}


def ended(first, up="0x40"):
    return {name: f"{value} stale" for name, value in first.items()} | {"up": f"1 {up}"}


def test_new_processes_raise_no_alert(new_sidecar, new_backend, expect):
    expect("count_over_time(ALERTS[30m])", 30, {}, steady(new_sidecar), steady(new_backend))


@pytest.mark.parametrize("name", [rule["alert"].removeprefix("Tidegate") for rule in rules() if "alert" in rule])
def test_first_incident_fires(name, new_sidecar, new_backend, expect):
    pattern, values, minute = INCIDENTS[name]
    first = new_backend if name.startswith("Backend") else new_sidecar
    changed = {series: f"{value} {values}" for series, value in first.items() if re.match(pattern, series)}
    expect(FIRING, minute, alerts(name), steady(first) | changed)


def test_incident_before_first_scrape(new_sidecar, expect):
    counted = {name: pattern for name, (pattern, _, _) in INCIDENTS.items() if "_total" in pattern}
    changed = {series: ONCE for series in new_sidecar if re.match("|".join(counted.values()), series)}
    young = steady(new_sidecar | {STARTED: "-20"}) | changed
    expect(FIRING, 1, alerts(*counted), young)
    expect(FIRING, 17, {}, young)
    # A new Prometheus does not report what an old sidecar counted long ago.
    expect(FIRING, 1, {}, steady(new_sidecar) | changed)


async def test_real_timeout_fires(expect):
    # Unless this key is set, reads wait for 20 s while all brokers are behind.
    limit = {"wait_timeout_ms": 3000}
    async with FakeCluster() as cluster, serving(str(cluster.brokers[1].address), consistency=limit) as sidecar:
        cluster.brokers[1].handlers[ApiKey.FETCH] = lambda request: {}
        before = await scrape_when_full(sidecar)
        await wait_behind_the_head(sidecar, cluster)
        after = await asyncio.to_thread(scrape, sidecar.admin)
    series = {name: f"{before.get(name, '_')} {value}" for name, value in after.items()}
    expect(FIRING, 1, alerts("ReadsTimeOut", "ReadsMayBeStale"), series)


def test_sidecar_that_never_started(new_sidecar, expect):
    crashing = {'up{container="tidegate"}': "0x40"}
    expect(FIRING, 1, alerts("Down"), crashing)
    expect(FIRING, 1, {}, {'up{container="database"}': "0x40"})
    expect(*queries("Ready"), 1, {"{}": 0.5}, steady(new_sidecar), crashing)


@pytest.mark.parametrize(("up", "share"), [("0x40", 0.5), ("stale", 1)], ids=["dead", "scaled down"])
def test_ready_counts_dead_sidecars(up, share, new_sidecar, new_backend, expect):
    expect(*queries("Ready"), 10, {"{}": share}, steady(new_sidecar), ended(new_sidecar, up), ended(new_backend))


def test_dead_node_has_no_leader(new_backend, expect):
    (query,) = queries("Nodes with a leader")
    expect(f"avg({query})", 10, {"{}": 0.5}, steady(new_backend), ended(new_backend))


def test_reads_panel_counts_only_reads(expect):
    decisions = {api_name(key): "forward" if key in GATED_READS else "write" for key in ApiKey}
    series = {f'tidegate_requests_total{{api="{api}",decision="{how}"}}': "0+60x9" for api, how in decisions.items()}
    expect(*queries("Metadata reads by decision"), 9, {'{decision="forward"}': len(GATED_READS)}, series)
