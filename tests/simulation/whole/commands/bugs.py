"""Patches that break a rule of the exit code. Each comes with the oracle that has to notice it, and with a plan."""

from tests.simulation.whole.commands.plans import Plan
from tidegate.sidecar.core.cluster.obstacles import Obstacles
from tidegate.sidecar.core.routing.writes.doubts import Doubt
from tidegate.sidecar.core.routing.writes.unfound_writes import UnfoundWrite
from tidegate.sidecar.core.routing.writes.verdict import Verdict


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


BUGS = (
    (down_counts_as_restarted, "zero_means_applied", Plan(fault="one pauses while it creates logs")),
    (refused_login_counts_as_done, "zero_means_applied", Plan(fault="one refuses the login")),
    (log_counts_as_still_without_a_head, "zero_means_applied", Plan(hidden="head", fault="all create logs")),
    (assumed_offset_is_trusted, "zero_means_applied", Plan(hidden="head", job="many topics", fault="all lag")),
    (refused_connections_are_ignored, "four_has_a_reason", Plan(fault="the command stops the cluster")),
    (confirmed_brokers_are_awaited, "healthy_clusters_end_at_once", Plan()),
)
