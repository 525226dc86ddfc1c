"""Alerts and dashboard notice the first incident of a new process: all series come from its real `/metrics`."""

import asyncio
import re
from functools import partial

import pytest

from tests.integration.prometheus import METADATA, wait_behind_the_head
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.monitoring import EVER_FIRED, STARTED, backend_admin, check_query, queries, rules, scrape
from tests.support.raw_client import RawConnection
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tests.unit.sidecar.security.secured import to_cluster
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context
from tidegate.sidecar.core.sessions.apis import GATED_READS, api_name

pytestmark = [pytest.mark.ci, pytest.mark.xdist_group("incidents")]

FIRING = 'group by (alertname) (ALERTS{alertstate="firing"})'
ONCE = "1x40"
UNPROVEN = 'tidegate_requests_total.*"Metadata".*"unproven"'
STALLED_WRITES = 'tidegate_write_barrier_given_up_total.*"(stalled|unproven)"'
DATA_WAITS = 'tidegate_head_of_line_seconds_sum.*"Fetch"'
INCIDENTS = {
    "Down": ("up", "0x40", 2),
    "NotReady": ("tidegate_ready", "0x40", 2),
    "GuaranteeReduced": ("tidegate_guarantee", "0.5x40", 6),
    "NewConnectionsFail": ("tidegate_brokers_failing_new_connections", "3x40", 6),
    "BrokerCertificateEnds": ("tidegate_broker_certificate_ending", ONCE, 2),
    "BrokerDown": ("tidegate_broker_up", "0x40", 7),
    "BrokerFlapping": ("tidegate_broker_up", "0 1 0 1 0 1x35", 5),
    "BrokerFenced": ("tidegate_broker_fenced", ONCE, 6),
    "BrokerBehind": ('tidegate_broker_lag_seconds.node_id="1"', "60x40", 5),
    "AllBrokersBehind": ("tidegate_broker_lag_seconds", "60x40", 5),
    "BrokerLate": ("tidegate_broker_typical_delay_seconds", "0.6x40", 5),
    "ReadsTimeOut": ('tidegate_holds_total.*"DescribeAcls".*"error"', ONCE, 1),
    "ReadsMayBeStale": ('tidegate_requests_total.*"unproven"|tidegate_broker_lag_seconds.node_id="1"', "2x40", 1),
    "DataDelayed": ('tidegate_head_of_line_seconds_sum.*"ShareFetch"', "60+60x40", 7),
    "WriteBarrierGivenUp": ('tidegate_write_barrier_given_up_total.*"late"', ONCE, 1),
    "BrokerWithoutPort": ("tidegate_brokers_without_port", ONCE, 2),
    "LimitReached": ("tidegate_connections_closed_total.*too_many_connections", ONCE, 1),
    "CertificateEnds": ("tidegate_certificate_expiration", "86400x40", 2),
    "ReloadRefused": ('tidegate_reloads_total.*"refused"|tidegate_last_reload_refused', ONCE, 1),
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


@pytest.fixture(scope="module")
def new_sidecar(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("tls"))
    own = authority.sign("own")
    listener = {"security": {"protocol": "SSL", "ssl": {"cert_file": own.both_file}}}

    async def first_scrape():
        async with (
            FakeCluster(3, tls=server_context(Ssl(cert_file=own.both_file), "none")) as cluster,
            serving(str(cluster.brokers[1].address), listener=listener, cluster=to_cluster(authority)) as sidecar,
        ):
            return await scrape_when_full(sidecar)

    # The fake brokers' log stands still, so the sidecar cannot measure a delay.
    return asyncio.run(first_scrape()) | {'tidegate_broker_typical_delay_seconds{node_id="1"}': "0"}


async def scrape_when_full(sidecar):
    await until(lambda: sidecar.app.readiness().guarantee == "full")
    return await asyncio.to_thread(scrape, sidecar.admin)


@pytest.fixture(scope="module")
def new_backend(tmp_path_factory):
    with backend_admin(tmp_path_factory.mktemp("backend")) as admin:
        return scrape(admin)


@pytest.fixture
def expect(tmp_path):
    return partial(check_query, tmp_path)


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
    changed = {series: "2x40" for series in new_sidecar if re.match("|".join(counted.values()), series)}
    young = steady(new_sidecar | {STARTED: "-20"}) | changed
    expect(FIRING, 1, alerts(*counted), young)
    # A refused reload is no single event, but lasts until the files are corrected.
    expect(FIRING, 17, alerts("ReloadRefused"), young)
    # A new Prometheus does not report what an old sidecar counted long ago.
    expect(FIRING, 1, {}, steady(new_sidecar) | changed | {"tidegate_last_reload_refused": "0x40"})


def test_corrected_reload_ends_alert(new_sidecar, expect):
    corrected = {'tidegate_reloads_total{outcome="refused"}': "0 1x40", "tidegate_last_reload_refused": "0 1 0x40"}
    expect(FIRING, 1, alerts("ReloadRefused"), steady(new_sidecar) | corrected)
    expect(FIRING, 2, {}, steady(new_sidecar) | corrected)


async def test_real_timeout_fires(expect):
    # Unless this key is set, reads wait for 20 s while all brokers are behind.
    limit = {"wait_timeout_ms": 3000}
    async with FakeCluster() as cluster, serving(str(cluster.brokers[1].address), consistency=limit) as sidecar:
        cluster.brokers[1].handlers[ApiKey.FETCH] = lambda request: {}
        before = await scrape_when_full(sidecar)
        await wait_behind_the_head(sidecar, cluster)
        after = await asyncio.to_thread(scrape, sidecar.admin)
    series = {name: f"{before.get(name, '_')} {value}" for name, value in after.items()}
    expect(FIRING, 1, alerts("ReadsTimeOut"), series)


def with_changes(first, *changes):
    """Returns steady series, except that those which match the pattern of a change have its values."""
    series = steady(first)
    for pattern, values in changes:
        names = [name for name in first if re.match(pattern, name)]
        assert names, pattern
        series |= dict.fromkeys(names, values)
    return series


def test_pauses_fire_nothing(new_sidecar, expect):
    """Two garbage collections of 250 ms, each of which stalls a thousand clients."""
    counts = "0 1000x5 2000x33"
    lag = ("tidegate_broker_lag_seconds", "0 0.25 0x4 0.25 0x32")
    waits = (DATA_WAITS, "0 100x9 200x29")
    expect(EVER_FIRED, 40, {}, with_changes(new_sidecar, (UNPROVEN, counts), (STALLED_WRITES, counts), waits, lag))


def test_long_job_of_java_fires_nothing(new_sidecar, expect):
    early = ('tidegate_write_barrier_given_up_total.*"client_limit"', "0+100x40")
    expect(EVER_FIRED, 40, {}, with_changes(new_sidecar, early))


@pytest.mark.parametrize("down", ["0 0 0", "stale _ _"], ids=["Kafka 4", "Kafka 3.9"])
def test_slow_rolling_restart_fires_nothing(down, new_sidecar, expect):
    """Each broker is away for three minutes, and clients are stalled in every minute."""
    brokers = [name for name in new_sidecar if name.startswith("tidegate_broker_up")]
    restarts = [(re.escape(name), f"1x{5 * turn} {down} 1x40") for turn, name in enumerate(brokers)]
    minutes = 5 * len(brokers) - 1
    counts = f"0+100x{minutes} {100 * minutes}x40"
    stalls = [(pattern, counts) for pattern in (UNPROVEN, STALLED_WRITES, DATA_WAITS)]
    lists_fenced = ("tidegate_lists_fenced_brokers", "0x40" if "stale" in down else "1x40")
    expect(EVER_FIRED, 40, {}, with_changes(new_sidecar, *restarts, *stalls, lists_fenced))


@pytest.mark.parametrize(("late_node", "fired"), [(1, []), (2, ["WriteBarrierGivenUp"])], ids=["same", "other"])
def test_late_broker_beside_a_restart(late_node, fired, new_sidecar, expect):
    restart = ('tidegate_broker_up.node_id="1"', "1 0 1x38")
    late = (f'tidegate_write_barrier_given_up_total.*"late".*"{late_node}"', "0 2x39")
    expect(EVER_FIRED, 20, alerts(*fired), with_changes(new_sidecar, restart, late))


@pytest.mark.parametrize(
    ("restarts", "others"),
    [
        (('tidegate_broker_up.node_id="1"', " ".join(["1x4 0x2"] * 5)), ["BrokerFlapping"]),
        (("tidegate_head_leader_epoch", " ".join(f"{epoch}x3" for epoch in range(10))), []),
    ],
    ids=["broker", "controller"],
)
def test_endless_restarts_are_not_exempt(restarts, others, new_sidecar, expect):
    stalls = [(pattern, "0+100x40") for pattern in (UNPROVEN, STALLED_WRITES, DATA_WAITS)]
    fired = alerts("ReadsMayBeStale", "WriteBarrierGivenUp", "DataDelayed", *others)
    expect(FIRING, 35, fired, with_changes(new_sidecar, restarts, *stalls))


@pytest.mark.parametrize("others", ["15x40", "_"], ids=["among late brokers", "single broker"])
def test_stuck_broker_is_named(others, new_sidecar, expect):
    lags = ("tidegate_broker_lag_seconds", others), ('tidegate_broker_lag_seconds.node_id="1"', "60+60x40")
    behind = 'group by (node_id) (ALERTS{alertname="TidegateBrokerBehind", alertstate="firing"})'
    expect(behind, 5, {'{node_id="1"}': 1}, with_changes(new_sidecar, *lags))


def test_down_for_days(new_sidecar, new_backend, expect):
    targets = ended(new_sidecar, "0x60"), ended(new_backend, "0x60")
    expect(FIRING, 26 * 60, alerts("Down", "BackendDown"), *targets, interval="30m")
    expect(*queries("Ready sidecars"), 26 * 60, {"{}": 0}, *targets, interval="30m")


def test_lasting_stalls_fire(new_sidecar, expect):
    series = with_changes(new_sidecar, (UNPROVEN, "0+1x40"), (STALLED_WRITES, "0+1x40"))
    expect(FIRING, 4, {}, series)
    expect(FIRING, 5, alerts("ReadsMayBeStale", "WriteBarrierGivenUp"), series)


@pytest.mark.parametrize("on_timeout", ["freshest", "stale"])
async def test_first_stale_response_after_timeout_fires(on_timeout, expect):
    consistency = {"on_timeout": on_timeout, "wait_timeout_ms": 100}
    async with FakeCluster() as cluster, serving(str(cluster.brokers[1].address), consistency=consistency) as sidecar:
        before = await scrape_when_full(sidecar)
        async with await RawConnection.open(sidecar.bootstrap) as client:
            cluster.commit(seen_by=())
            await client.send_bytes(METADATA)
            await client.receive_frame()
        after = await asyncio.to_thread(scrape, sidecar.admin)
    series = {name: f"{before.get(name, '_')} {value}" for name, value in after.items()}
    election = {"tidegate_head_leader_epoch": "1 2"}
    expect(FIRING, 1, alerts("ReadsMayBeStale"), series | election)


def test_sidecar_that_never_started(new_sidecar, expect):
    crashing = {'up{container="tidegate"}': "0x40"}
    expect(FIRING, 1, alerts("Down"), crashing)
    expect(FIRING, 1, {}, {'up{container="database"}': "0x40"})
    expect(*queries("Ready sidecars"), 1, {"{}": 0.5}, steady(new_sidecar), crashing)


@pytest.mark.parametrize(("up", "share"), [("0x40", 0.5), ("stale", 1)], ids=["dead", "scaled down"])
def test_ready_counts_dead_sidecars(up, share, new_sidecar, new_backend, expect):
    expect(
        *queries("Ready sidecars"), 10, {"{}": share}, steady(new_sidecar), ended(new_sidecar, up), ended(new_backend)
    )


def test_dead_node_has_no_leader(new_backend, expect):
    (query,) = queries("Nodes with a leader")
    expect(f"avg({query})", 10, {"{}": 0.5}, steady(new_backend), ended(new_backend))


def test_reads_panel_counts_only_reads(expect):
    decisions = {api_name(key): "forward" if key in GATED_READS else "write" for key in ApiKey}
    series = {f'tidegate_requests_total{{api="{api}",decision="{how}"}}': "0+60x9" for api, how in decisions.items()}
    expect(*queries("Metadata reads by decision"), 9, {'{decision="forward"}': len(GATED_READS)}, series)


def in_pod(series, labels):
    """Returns the series with further labels of their target."""
    labelled = {}
    for text, values in series.items():
        name, _, own = text.removesuffix("}").partition("{")
        if "version=" in labels:
            own = own.replace("version=", "exported_version=")
        labelled[f"{name}{{{labels},{own}}}"] = values
    return labelled


def replaced(old, new, minute=2):
    """Returns the series of two pods with one address; the arguments have the only value of each series."""
    old_series = {name: f"{value}x{minute - 1} stale" for name, value in old.items()}
    new_series = {name: f"_x{minute} {value}x40" for name, value in new.items()}
    return in_pod(old_series, 'pod="old"') | in_pod(new_series, 'pod="new"')


def before_kafka_3(sidecar):
    return sidecar | {"tidegate_lists_fenced_brokers": "0"}


def test_new_pod_at_an_old_address(new_sidecar, expect):
    sidecar = before_kafka_3(new_sidecar)
    expect(EVER_FIRED, 20, {}, replaced(sidecar, sidecar))
    expect(f"min({queries('Brokers that respond')[0]})", 20, {"{}": 1}, replaced(sidecar, sidecar))


@pytest.mark.parametrize("labels", ['pod="a"', 'pod="a",version="v2"'])
def test_pod_reports_an_unlisted_broker(labels, new_sidecar, expect):
    series = with_changes(before_kafka_3(new_sidecar), ('tidegate_broker_up.node_id="1"', "1 stale"))
    expect(FIRING, 10, alerts("BrokerDown"), in_pod(series, labels))


def test_other_program_at_an_old_address(new_sidecar, new_backend, expect):
    targets = [replaced(first, {"up": "0"}) for first in (new_sidecar, new_backend)]
    expect(EVER_FIRED, 10, {}, *targets)
    expect(*queries("Ready sidecars"), 10, {"{}": 1}, *targets, steady(new_sidecar))
    expect(*queries("Nodes with a leader"), 10, {}, *targets)


def test_down_ends_with_its_pod(new_sidecar, new_backend, expect):
    other = in_pod({"up": "_x5 0x40"}, 'pod="new"')
    targets = [in_pod(ended(first, "0x3 stale"), 'pod="old"') | other for first in (new_sidecar, new_backend)]
    expect(FIRING, 4, alerts("Down", "BackendDown"), *targets)
    expect(FIRING, 6, {}, *targets)


def test_corrected_reload_stays_quiet_after_the_end(new_sidecar, expect):
    series = {name: f"{value}x4 stale" for name, value in new_sidecar.items()}
    series['tidegate_reloads_total{outcome="refused"}'] = "0 1x3 stale"
    series["tidegate_last_reload_refused"] = "0 1 0x2 stale"
    expect(FIRING, 7, {}, series)


@pytest.mark.parametrize(
    "title",
    [
        "Held writes that a broker lacked",
        "Stale reads prevented",
        "Consistency tokens received",
        "Reads refused by brokers (KIP-1243)",
    ],
)
def test_old_pods_counts_stay_old(title, new_sidecar, expect):
    query = f"sum({queries(title)[0]})"
    counters = [name for name in new_sidecar if name.startswith("tidegate") and name.partition("{")[0] in query]
    old = new_sidecar | dict.fromkeys(counters, "1000")
    new = new_sidecar | dict.fromkeys(counters, "1") | {STARTED: "590"}
    expect(query, 12, {"{}": len(counters)}, replaced(old, new, minute=10))
