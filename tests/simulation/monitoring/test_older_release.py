"""Sidecars and rules can be upgraded in either order.

The folder `0.6.0` has the rules of that release, and what its sidecar exported in some incidents: the series that the
alerts read, except counters that stayed 0.
"""

import json
from pathlib import Path

import pytest

from tests.simulation.monitoring.incidents import metrics_of
from tests.simulation.monitoring.prometheus import firing

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.xdist_group("monitoring")]

RELEASE = Path(__file__).with_name("0.6.0")
OLD_RULES = RELEASE / "rules.yaml"


def old_metrics(name):
    series = json.loads((RELEASE / f"{name}.json").read_text())
    return [
        {text: value for text, value in zip(series, values, strict=True) if value is not None}
        for values in zip(*series.values(), strict=True)
    ]


@pytest.mark.parametrize(
    ("name", "alerts"),
    [
        ("long-late-0.3s", {"BrokerLate 3"}),
        ("late-30s", {"BrokerBehind 3"}),
        ("given-up", {"BrokerBehind 3", "WriteBarrierGivenUp 3"}),
        ("unregistered", {"BrokerDown 3"}),
        ("rolling-restart-busy", set()),
    ],
)
def test_old_sidecar_alerts_as_before(name, alerts):
    before = firing(old_metrics(name), rules=OLD_RULES)
    now = firing(old_metrics(name))
    assert now.keys() == before.keys() == alerts
    for alert in alerts:
        assert now[alert] == [pytest.approx(period, abs=0.5) for period in before[alert]]


def test_mixed_fleet_alerts_like_new():
    new = metrics_of("long-late-0.3s")
    assert firing(new, old_metrics("long-late-0.3s")) == firing(new)


@pytest.mark.parametrize("name", ["long-late-0.3s", "long-late-0.6s", "long-late-1s", "long-late-0.3s-30-brokers"])
def test_small_delay_fires_no_later(name):
    ((old_since, _),) = firing(old_metrics("long-late-0.3s"), rules=OLD_RULES)["BrokerLate 3"]
    fired = firing(metrics_of(name))
    ((since, _),) = fired.pop("BrokerLate 3")
    assert since <= old_since
    assert not fired


UNDER_OLD_RULES = {
    "long-late-0.3s": {"BrokerLate 3"},
    "long-late-5s": {"BrokerLate 3"},
    "given-up": {"BrokerBehind 3", "WriteBarrierGivenUp 3"},
    "down-3.9": {"BrokerDown 3"},
    "healthy-3.9": set(),
    "rolling-restart-busy": set(),
    "pauses-busy": set(),
}


@pytest.mark.parametrize("name", UNDER_OLD_RULES)
def test_old_rules_still_work(name):
    assert firing(metrics_of(name), rules=OLD_RULES).keys() == UNDER_OLD_RULES[name]
