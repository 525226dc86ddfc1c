"""Whatever a test makes a sidecar count must have a label of its own in the metrics, instead of "other"."""

import pytest

from tidegate.sidecar.net.admin.counters import CAUSES, DECISIONS, OUTCOMES, Counters


@pytest.fixture(autouse=True)
def counted(monkeypatch):
    """The counters that the test has made, which are checked after it."""
    made, initialize = [], Counters.__init__

    def remember(counters):
        initialize(counters)
        made.append(counters)

    monkeypatch.setattr(Counters, "__init__", remember)
    yield made
    for counters in made:
        assert {cause for _, cause in (*counters.closed, *counters.probe_failures)} <= CAUSES
        assert {decision for _, decision in counters.requests} <= DECISIONS
        assert {outcome for *_, outcome in counters.holds} <= OUTCOMES
