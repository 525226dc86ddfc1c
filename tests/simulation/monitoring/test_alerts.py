"""Each incident fires its alerts in time and without a gap, ends them soon after the recovery, and fires no others."""

from typing import NamedTuple

import pytest

from tests.simulation.monitoring.incidents import BEGIN, LATE_UNTIL, metrics_of, scrapes_of
from tests.simulation.monitoring.prometheus import firing

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.xdist_group("monitoring")]


class Expected(NamedTuple):
    """The alerts of an incident.

    Attributes:
        recovery: the minute at which the incident ends.
        alerts: the minutes after its beginning within which each has to fire.
        linger: the minutes after the recovery within which all have to end.
        events: alerts for single events, which may come and go during the incident.
    """

    recovery: float
    alerts: dict
    linger: float = 3
    events: tuple = ()


LATE = {"BrokerLate 3": 15}
BEHIND = {"BrokerBehind 3": 7}
GIVEN_UP = {"WriteBarrierGivenUp 3": 2}
DOWN = {"BrokerDown 3": 7}
REFUSING = {"NewConnectionsFail": 6}
STALE = ("ReadsMayBeStale",)
SLIGHTLY_LATE = {"BrokerLate 3": 28}

EXPECTED = {
    "late-0.7s-busy": Expected(LATE_UNTIL, LATE),
    "late-2s": Expected(LATE_UNTIL, LATE),
    "late-8s": Expected(LATE_UNTIL, LATE),
    "late-30s": Expected(LATE_UNTIL, LATE | BEHIND),
    "late-120s": Expected(LATE_UNTIL, LATE | BEHIND),
    "late-2s-busy": Expected(LATE_UNTIL, LATE),
    "late-8s-busy": Expected(LATE_UNTIL, LATE | GIVEN_UP, 8, STALE),
    "late-120s-busy": Expected(LATE_UNTIL, LATE | BEHIND | GIVEN_UP, 8, STALE),
    "late-2s-3.9": Expected(LATE_UNTIL, LATE),
    "late-2s-linearizable": Expected(LATE_UNTIL, LATE),
    "long-late-0.3s": Expected(40, SLIGHTLY_LATE, 10),
    "long-late-0.6s": Expected(40, SLIGHTLY_LATE, 10),
    "long-late-1s": Expected(40, SLIGHTLY_LATE),
    "long-late-5s": Expected(40, LATE),
    "late-with-one-write": Expected(10, {"BrokerLate 3": 8} | {"WriteBarrierGivenUp 3": 3}),
    "all-late": Expected(LATE_UNTIL, {"AllBrokersBehind": 7}),
    "all-late-2s": Expected(LATE_UNTIL, {"AllBrokersBehind": 7}),
    "given-up": Expected(12, BEHIND | GIVEN_UP),
    "fenced": Expected(12, BEHIND | {"BrokerFenced 3": 8}),
    "fenced-3.9": Expected(12, BEHIND),
    "down": Expected(12, DOWN),
    "down-3.9": Expected(12, DOWN),
    "refusing": Expected(12, REFUSING, 2),
    "refusing-busy": Expected(12, REFUSING, 2),
    "often-away": Expected(37, {"BrokerFlapping 3": 17}, 10),
    "unregistered-later": Expected(12, DOWN, 5),
    "unregistered-3.9": Expected(62, DOWN, 5),
    "all-down": Expected(12, {"NotReady": 2, "GuaranteeReduced": 7, "BrokerDown 1": 7, "BrokerDown 2": 7} | DOWN),
    "no-controller": Expected(12, {"GuaranteeReduced": 7}),
    "no-controller-busy": Expected(12, {"GuaranteeReduced": 7}, 8, ("ReadsTimeOut", *STALE)),
}
HARMLESS = (
    "healthy-3.9",
    "healthy-3.9-busy",
    "late-with-many-writes",
    "briefly-refusing",
    "unregistered",
    "rolling-restart",
    "rolling-restart-3.9",
    "rolling-restart-busy",
    "two-rolling-restarts",
    "pauses",
    "pauses-busy",
)


@pytest.mark.parametrize("name", EXPECTED)
def test_incident(name):
    expected = EXPECTED[name]
    fired = firing(metrics_of(name))
    assert fired.keys() - set(expected.events) == expected.alerts.keys(), fired
    for alert, periods in fired.items():
        since, until = periods[-1]
        assert until <= expected.recovery + expected.linger, fired
        if alert in expected.alerts:
            assert len(periods) == 1, fired
            assert BEGIN < since <= BEGIN + expected.alerts[alert], fired
            assert until >= expected.recovery, fired


@pytest.mark.parametrize("name", HARMLESS)
def test_no_alert(name):
    assert firing(metrics_of(name), [scrape.backend for scrape in scrapes_of(name)]) == {}


def test_refusals_fire_after_five_minutes():
    ((since, _),) = firing(metrics_of("refusing"))["NewConnectionsFail"]
    assert since >= BEGIN + 5


def test_backend_node_without_leader():
    ((since, until),) = firing([scrape.backend for scrape in scrapes_of("fenced")])["BackendNoLeader 3"]
    assert since <= BEGIN + 2
    assert 12 <= until <= 13
