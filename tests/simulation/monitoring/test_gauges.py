"""The lag and the delay that a sidecar reports agree with the backend's real offsets."""

import pytest

from tests.simulation.monitoring.incidents import BEGIN, LATE_UNTIL, VICTIM, scrapes_of

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.xdist_group("monitoring")]

DELAYS_S = {
    "late-2s": 2,
    "late-8s": 8,
    "late-30s": 30,
    "late-120s": 120,
    "late-2s-busy": 2,
    "late-8s-busy": 8,
    "late-120s-busy": 120,
    "late-2s-3.9": 2,
    "late-2s-linearizable": 2,
}
RECOVERIES = dict.fromkeys([*DELAYS_S, "all-late"], LATE_UNTIL) | {
    "late-with-one-write": 10,
    "given-up": 12,
    "fenced": 12,
    "down": 12,
    "no-controller": 12,
}
STEADY = {
    "late-0.7s": (0.7, LATE_UNTIL),
    "late-0.7s-busy": (0.7, LATE_UNTIL),
    "long-late-0.3s": (0.3, 40),
    "long-late-0.6s": (0.6, 40),
    "long-late-1s": (1, 40),
} | {name: (delay_s, LATE_UNTIL) for name, delay_s in DELAYS_S.items() if "3.9" not in name}
"""The true delay, and the minute of the recovery. Healthy brokers of Kafka 3.9 have a true lag, so 3.9 is left out."""
NOTICE = 2
"""The minutes that a sidecar may take to notice a change."""


def between(name, since, until=1000):
    scrapes = [scrape for scrape in scrapes_of(name) if since <= scrape.minute < until]
    assert scrapes
    return scrapes


def is_true(scrape, node_id):
    """A lag below the half second between two records may be reported as 0, and the reverse."""
    truth = scrape.lags[node_id]
    records = scrape.gauge("lag_records", node_id)
    seconds = scrape.gauge("lag_seconds", node_id)
    if records is None or abs(records - truth.records) > max(2, truth.records / 5):
        return False
    return max(seconds, truth.seconds) < 0.6 or truth.seconds / 2 <= seconds <= truth.seconds * 2


def assert_mostly_true(scrapes):
    for node_id in scrapes[0].lags:
        wrong = [scrape.minute for scrape in scrapes if not is_true(scrape, node_id)]
        assert len(wrong) <= len(scrapes) / 10, f"broker {node_id}"


@pytest.mark.ci
def test_idle_sidecar_shows_lag():
    assert_mostly_true(between("briefly-late", NOTICE))


@pytest.mark.parametrize("name", [*DELAYS_S, "all-late", "healthy-3.9", "healthy-3.9-busy"])
def test_steady_lag(name):
    # The true lag takes as long as the delay to build up.
    assert_mostly_true(between(name, BEGIN + NOTICE + DELAYS_S.get(name, 0) / 60, LATE_UNTIL))


@pytest.mark.parametrize("name", ["given-up", "fenced"])
def test_growing_lag(name):
    assert_mostly_true(between(name, 7, 12))


@pytest.mark.parametrize("name", DELAYS_S)
def test_steady_delay(name):
    for scrape in between(name, BEGIN + 12, LATE_UNTIL):
        delays_s = {node_id: (row["delay_ms"] or 0) / 1000 for node_id, row in scrape.rows.items()}
        assert DELAYS_S[name] / 2 <= delays_s.pop(VICTIM) <= DELAYS_S[name] * 2
        assert max(delays_s.values()) <= 0.1


@pytest.mark.parametrize("name", STEADY)
def test_lag_is_at_least_delay(name):
    delay_s, until = STEADY[name]
    known = [scrape for scrape in between(name, BEGIN + NOTICE, until) if scrape.rows[VICTIM]["delay_ms"]]
    assert len(known) >= 10
    for scrape in known:
        row = scrape.rows[VICTIM]
        assert scrape.gauge("typical_delay_seconds", VICTIM) <= scrape.gauge("lag_seconds", VICTIM), scrape.minute
        assert row["delay_ms"] <= row["lag_ms"] <= 1000 * (delay_s + 0.25), scrape.minute


@pytest.mark.parametrize("name", STEADY)
def test_healthy_brokers_show_no_lag(name):
    for scrape in between(name, NOTICE):
        assert max(scrape.gauge("lag_seconds", node_id) for node_id in (1, 2)) < 0.1, scrape.minute


@pytest.mark.parametrize("name", STEADY)
def test_lag_ends_with_next_round(name):
    """Rounds are at most 68 s apart."""
    for scrape in between(name, STEADY[name][1] + 1.25):
        assert scrape.gauge("lag_seconds", VICTIM) < 0.1, scrape.minute


def test_lag_and_delay_fall():
    assert between("less-late-busy", 3, 4)[-1].gauge("typical_delay_seconds", VICTIM) > 2
    assert max(scrape.gauge("lag_seconds", VICTIM) for scrape in between("less-late-busy", 4.25)) < 1
    assert all(0.35 <= each.gauge("typical_delay_seconds", VICTIM) <= 0.5 for each in between("less-late-busy", 5))


@pytest.mark.parametrize("name", RECOVERIES)
def test_recovery(name):
    for scrape in between(name, RECOVERIES[name] + NOTICE):
        for node_id in scrape.lags:
            assert is_true(scrape, node_id), scrape.minute
            assert (scrape.rows[node_id]["delay_ms"] or 0) <= 100, scrape.minute
            assert scrape.gauge("up", node_id) == 1
            assert not scrape.gauge("given_up", node_id)


@pytest.mark.parametrize("name", ["down", "all-down"])
def test_stopped_broker_has_no_lag(name):
    for scrape in between(name, BEGIN + NOTICE, 12):
        assert scrape.gauge("up", VICTIM) == 0
        for gauge in ("lag_records", "lag_seconds", "typical_delay_seconds"):
            assert scrape.gauge(gauge, VICTIM) is None
