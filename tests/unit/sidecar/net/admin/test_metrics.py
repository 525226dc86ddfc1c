"""Metrics: exact names and types, closed label sets, and the values of the counters."""

import re
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.support.recipes import section
from tests.unit.sidecar.net.admin.scraping import NODE, known_sidecar, text_of, value
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.actions import Probe
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed, PositionReceived
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.core.routing.settings import GateSettings
from tidegate.sidecar.core.sessions.bounds import WaitReason
from tidegate.sidecar.core.sidecar import Sidecar
from tidegate.sidecar.net.admin.counters import BUCKETS, Counters, Histogram

ROOT = Path(__file__).parents[5]

TYPES = {
    "broker_visible_offset": "gauge",
    "broker_effective_offset": "gauge",
    "broker_lag_records": "gauge",
    "broker_lag_seconds": "gauge",
    "lag_relative": "gauge",
    "broker_typical_delay_seconds": "gauge",
    "broker_delay_seconds": "histogram",
    "broker_in_flight": "gauge",
    "broker_response_seconds": "gauge",
    "broker_avoided": "gauge",
    "bulk_jobs": "counter",
    "broker_up": "gauge",
    "broker_given_up": "gauge",
    "broker_fenced": "gauge",
    "lists_fenced_brokers": "gauge",
    "stamped_requests": "counter",
    "tokens_read": "counter",
    "consistency_errors": "counter",
    "broker_probe_age_seconds": "gauge",
    "head_offset": "gauge",
    "head_leader_epoch": "gauge",
    "head_age_seconds": "gauge",
    "ready": "gauge",
    "held_requests": "gauge",
    "sessions": "gauge",
    "client_connections": "gauge",
    "broker_connections": "gauge",
    "guarantee": "gauge",
    "carried_identities": "gauge",
    "brokers_without_port": "gauge",
    "certificate_expiration_timestamp_seconds": "gauge",
    "brokers_failing_new_connections": "gauge",
    "broker_certificate_expiration_timestamp_seconds": "gauge",
    "broker_certificate_ending": "gauge",
    "build_info": "gauge",
    "requests": "counter",
    "holds": "counter",
    "stale_reads_prevented": "counter",
    "write_barrier_late_seconds": "histogram",
    "probe_failures": "counter",
    "write_barrier_given_up": "counter",
    "connections_opened": "counter",
    "connections_closed": "counter",
    "bytes": "counter",
    "audit_events_lost": "counter",
    "dropped_bytes": "counter",
    "log_lines_dropped": "counter",
    "internal_errors": "counter",
    "reloads": "counter",
    "last_reload_refused": "gauge",
    "request_seconds": "histogram",
    "held_seconds": "histogram",
    "upstream_seconds": "histogram",
    "sidecar_seconds": "histogram",
    "head_of_line_seconds": "histogram",
}


def test_a_fenced_broker_is_down() -> None:
    core = known_sidecar()
    (address,) = core.cluster.members.addresses.values()
    core.handle(ClusterDescribed("c", 1, (address,), fenced=(Address(NodeId(8), "127.0.0.1", 9093),)), 1200)
    assert value(text_of(core, Counters()), "broker_up", node_id="8") == 0


def test_every_metric_has_its_name_and_type() -> None:
    families = text_string_to_metric_families(text_of(Sidecar(GateSettings()), Counters()))
    ours = {f.name.removeprefix("tidegate_"): f.type for f in families if f.name.startswith("tidegate_")}
    assert ours == TYPES


def test_process_metrics_are_there_too() -> None:
    text = text_of(Sidecar(GateSettings()), Counters())
    assert "process_cpu_seconds_total" in text
    assert "python_gc_collections_total" in text


def test_cluster_metrics_are_shown() -> None:
    core = known_sidecar()
    assert "tidegate_broker_lag_records{" not in text_of(core, Counters()), "its probe was sent before the head"
    (probe,) = [a for a in core.handle(Tick(), 2000) if isinstance(a, Probe)]
    core.handle(PositionReceived(NODE, probe.sent, 40), 2100)
    text = text_of(core, Counters(), 2600)
    expected = {
        "broker_visible_offset": 40,
        "broker_lag_records": 1,
        "broker_lag_seconds": 1,
        "broker_delay_seconds_count": 0,
        "broker_in_flight": 0,
        "broker_up": 1,
        "broker_probe_age_seconds": 0.5,
    }
    assert {name: value(text, name, node_id="1") for name in expected} == expected
    assert (value(text, "head_offset"), value(text, "head_leader_epoch")) == (41, 3)
    assert value(text, "head_age_seconds") == 1.6
    assert (value(text, "guarantee"), value(text, "ready")) == (0.5, 1), "no position has followed the head"
    assert 'tidegate_broker_effective_offset{node_id="1"}' not in text


def test_unknown_values_have_no_metric() -> None:
    text = text_of(Sidecar(GateSettings()), Counters())
    assert not re.search(r"^tidegate_(head_(offset|leader|age)|broker_)\w*[ {]", text, re.MULTILINE)
    assert value(text, "guarantee") == 0


@pytest.mark.row("6.6")
def test_counters_are_shown_under_their_labels() -> None:
    counters = Counters()
    counters.requests[ApiKey.METADATA, "hold"] = 2
    counters.holds[ApiKey.METADATA, WaitReason.OWN_WRITE.value, "proven"] = 3
    counters.prevented[ApiKey.METADATA] = 4
    counters.probe_failures[1, "timeout"] = 5
    counters.closed["client", "tls_hello"] = 6
    counters.client_bytes_in = 7
    counters.broker_connections[1] = 8
    counters.client_connections = 9
    counters.opened["client"] = 10
    counters.reloads["refused"] = 12
    counters.last_reload_refused = True
    text = text_of(Sidecar(GateSettings()), counters)
    assert value(text, "requests_total", api="Metadata", decision="hold") == 2
    assert value(text, "holds_total", api="Metadata", why="own write", outcome="proven") == 3
    assert value(text, "stale_reads_prevented_total", api="Metadata") == 4
    assert value(text, "probe_failures_total", node_id="1", cause="timeout") == 5
    assert value(text, "connections_closed_total", side="client", cause="tls_hello") == 6
    assert value(text, "bytes_total", side="client", direction="in") == 7
    assert value(text, "broker_connections", node_id="1") == 8
    assert value(text, "client_connections") == 9
    assert value(text, "connections_opened_total", side="client") == 10
    assert value(text, "connections_opened_total", side="broker") == 0
    assert value(text, "carried_identities") == 11
    assert value(text, "ready") == 0
    assert value(text, "held_requests", listener="default") == 13
    assert value(text, "certificate_expiration_timestamp_seconds", file="own.pem") == 14
    assert value(text, "reloads_total", outcome="refused") == 12
    assert value(text, "last_reload_refused") == 1
    assert value(text, "reloads_total", outcome="done") == 0
    assert value(text, "head_of_line_seconds_count", api="Produce") == 0


def test_a_histogram_is_cumulative() -> None:
    counters = Counters()
    for seconds in (0.0005, 0.003, 0.003, 60):
        counters.request_seconds[ApiKey.FETCH].observe(seconds)
    text = text_of(Sidecar(GateSettings()), counters)
    at = {le: value(text, "request_seconds_bucket", api="Fetch", le=le) for le in ("0.0005", "0.0025", "0.005", "+Inf")}
    assert at == {"0.0005": 1, "0.0025": 1, "0.005": 3, "+Inf": 4}
    assert value(text, "request_seconds_count", api="Fetch") == 4
    assert value(text, "request_seconds_sum", api="Fetch") == pytest.approx(60.0065)


def test_forwarded_requests_count_as_upstream_time() -> None:
    counters = Counters()
    for seconds in (0.0005, 0.003):
        counters.forwarded_seconds[ApiKey.FETCH].observe(seconds)
    counters.request_seconds[ApiKey.FETCH].observe(2)
    counters.upstream_seconds[ApiKey.FETCH].observe(1.5)
    counters.sidecar_seconds[ApiKey.FETCH].observe(0.5)
    text = text_of(Sidecar(GateSettings()), counters)
    parts = ("request", "upstream", "sidecar")
    assert {value(text, f"{part}_seconds_count", api="Fetch") for part in parts} == {3}
    sums = [value(text, f"{part}_seconds_sum", api="Fetch") for part in parts]
    assert sums == pytest.approx([2.0035, 1.5035, 0.5])
    assert value(text, "sidecar_seconds_bucket", api="Fetch", le="0.0005") == 2


def test_unknown_api_keys_share_one_name() -> None:
    counters = Counters()
    for api_key in (20_001, 20_002):
        counters.requests[api_key, "plain"] = 1
        counters.request_seconds[api_key].observe(1)
    text = text_of(Sidecar(GateSettings()), counters)
    assert value(text, "requests_total", api="Unknown", decision="plain") == 2
    assert value(text, "request_seconds_count", api="Unknown") == 2


def test_unknown_label_values_become_other(counted) -> None:
    counters = Counters()
    counted.remove(counters)
    counters.requests[ApiKey.FETCH, "whim"] = 1
    counters.closed["client", "whim"] = 1
    counters.closed["client", "fancy"] = 1
    text = text_of(Sidecar(GateSettings()), counters)
    assert "whim" not in text
    assert value(text, "requests_total", api="Fetch", decision="other") == 1
    assert value(text, "connections_closed_total", side="client", cause="other") == 2


def test_histograms_add_up() -> None:
    one, other = Histogram(), Histogram()
    one.observe(0.001)
    other.observe(0.001)
    other.observe(99)
    one.add(other)
    assert one.cumulative()[0] == 0
    assert one.cumulative()[1] == 2
    assert one.cumulative()[-1] == 3
    assert len(one.cumulative()) == len(BUCKETS) + 1
    assert one.total == pytest.approx(99.002)


def test_every_metric_has_its_line_in_the_documentation() -> None:
    page = section(ROOT / "docs/reference/metrics.md", "Metrics")
    total = {name: f"{name}_total" if kind == "counter" else name for name, kind in TYPES.items()}
    assert set(re.findall(r"`tidegate_(\w+)`", page)) == set(total.values())


def test_a_new_sidecar_has_had_no_errors_and_names_its_python():
    text = text_of(Sidecar(GateSettings()), Counters())
    assert (value(text, "internal_errors_total"), value(text, "audit_events_lost_total")) == (0, 0)
    assert "python_info{" in text


def test_the_delays_of_a_broker_are_in_seconds():
    core = known_sidecar()
    core.cluster.delays.record({NODE: 250}, 1000)
    text = text_of(core, Counters())
    assert value(text, "broker_typical_delay_seconds", node_id="1") == 0.25
    assert value(text, "broker_delay_seconds_sum", node_id="1") == 0.25
    assert [value(text, "broker_delay_seconds_bucket", node_id="1", le=le) for le in ("0.1", "0.25")] == [0, 1]


@pytest.mark.parametrize(
    ("name", "labels"),
    [
        ("holds_total", {"api": "Metadata", "why": "broker behind", "outcome": "close"}),
        ("holds_total", {"api": "DescribeAcls", "why": "own write", "outcome": "error"}),
        ("requests_total", {"api": "Metadata", "decision": "unproven"}),
        ("head_of_line_seconds_sum", {"api": "ShareFetch"}),
        ("write_barrier_given_up_total", {"node_id": "1", "cause": "late"}),
        ("connections_closed_total", {"side": "client", "cause": "too_many_held"}),
        ("reloads_total", {"outcome": "refused"}),
    ],
)
def test_alert_series_start_at_zero(name, labels):
    assert value(text_of(known_sidecar(), Counters()), name, **labels) == 0
