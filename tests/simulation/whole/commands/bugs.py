"""Patches that break a rule of the exit code. Each comes with the oracle that has to notice it, and with a plan."""

from dataclasses import replace

from tests.simulation.whole.commands.plans import Plan
from tidegate.child_sidecar import starting
from tidegate.sidecar.core.cluster.obstacles import Obstacles
from tidegate.sidecar.core.routing.writes.doubts import Doubt
from tidegate.sidecar.core.routing.writes.final_checks import LatestWrites
from tidegate.sidecar.core.routing.writes.unfound_writes import UnfoundWrite
from tidegate.sidecar.core.routing.writes.verdict import Verdict
from tidegate.sidecar.core.routing.writes.write import Write


def _judge(monkeypatch, doubt, applies):
    doubt_at = Verdict._doubt_at

    def wrongly(verdict, broker, writes):
        return doubt if applies(verdict._cluster, broker) else doubt_at(verdict, broker, writes)

    monkeypatch.setattr(Verdict, "_doubt_at", wrongly)


def down_counts_as_restarted(monkeypatch):
    _judge(monkeypatch, Doubt.NONE, lambda _, broker: not broker.up)


def refused_login_counts_as_done(monkeypatch):
    _judge(monkeypatch, Doubt.NONE, lambda cluster, broker: broker.node_id in cluster.obstacles.refused_logins)


def log_counts_as_still_without_a_head(monkeypatch):
    _judge(monkeypatch, Doubt.STILL_LOG, lambda cluster, _: cluster.head_is_refused)


def assumed_offset_is_trusted(monkeypatch):
    monkeypatch.setattr(UnfoundWrite, "write", property(lambda entry: entry._searched))


def refused_connections_are_ignored(monkeypatch):
    monkeypatch.setattr(Obstacles, "record_connection", lambda *_, **__: None)


def confirmed_brokers_are_awaited(monkeypatch):
    _judge(monkeypatch, Doubt.LATE, lambda *_: True)


def open_writes_are_ignored(monkeypatch):
    monkeypatch.setattr(Verdict, "_counts", lambda *_: False)


def silence_is_an_excuse(monkeypatch):
    monkeypatch.setattr(Obstacles, "record_port", lambda *_, **__: None)


def a_later_write_replaces_everything(monkeypatch):
    monkeypatch.setattr(LatestWrites, "is_replaced", lambda *_: True)


def a_deletion_passes_before_the_creation(monkeypatch):
    monkeypatch.setattr(UnfoundWrite, "follow", lambda *_: None)


def a_closing_tunnel_is_awaited(monkeypatch):
    monkeypatch.setattr(Obstacles, "record_port", lambda obstacles, node_id, **_: obstacles.accepting.add(node_id))


def direct_writes_need_a_head(monkeypatch):
    monkeypatch.setattr(Verdict, "whole_log_without_head", None)


def direct_writes_need_a_later_record(monkeypatch):
    monkeypatch.setattr(Write, "waive_effect", lambda _: None)


def every_wait_counts_as_full(monkeypatch):
    monkeypatch.setattr(starting, "_unused_warning", lambda _: starting._UNUSED)


_DIRECT = Plan(hidden="head", bypasses=True)
_ACLS = Plan(hidden="offsets", job="two ACLs, and one deletion")
BUGS = (
    (open_writes_are_ignored, "zero_means_applied", Plan(leaves_after_s=1, fault="one is late")),
    (silence_is_an_excuse, "zero_means_applied", Plan(fault="one pauses", fault_s=7, is_early=True)),
    (a_later_write_replaces_everything, "zero_means_applied", replace(_ACLS, fault="one is late")),
    (a_deletion_passes_before_the_creation, "zero_means_applied", replace(_ACLS, fault="all lag")),
    (a_closing_tunnel_is_awaited, "healthy_means_zero", Plan(fault="one is never reached", tunnel="closes")),
    (down_counts_as_restarted, "zero_means_applied", Plan(fault="one pauses while it creates logs")),
    (refused_login_counts_as_done, "zero_means_applied", Plan(fault="one refuses the login")),
    (log_counts_as_still_without_a_head, "zero_means_applied", Plan(hidden="head", fault="all create logs")),
    (assumed_offset_is_trusted, "zero_means_applied", Plan(hidden="head", job="many topics", fault="all lag")),
    (refused_connections_are_ignored, "four_has_a_reason", Plan(fault="the command stops the cluster")),
    (confirmed_brokers_are_awaited, "healthy_clusters_end_at_once", Plan()),
    (direct_writes_need_a_head, "zero_means_applied", replace(_DIRECT, fault="one is late")),
    (direct_writes_need_a_later_record, "healthy_means_zero", replace(_DIRECT, has_noops=False)),
    (every_wait_counts_as_full, "a_weaker_wait_is_named", _DIRECT),
)
