"""The intervals at which brokers and the head are probed."""

from statistics import fmean

import pytest

from tidegate.sidecar.core.cluster.probes.settings import IDLE_HEAD_MS, IDLE_POSITION_MS, ProbeSettings


@pytest.mark.parametrize(
    ("idle_ms", "active_ms", "can_idle"),
    [(100, 100, False), (1000, 1000, False), (1001, 1000, True), (None, 1000, True)],
)
def test_the_active_interval_is_a_second_unless_the_idle_one_is_shorter(idle_ms, active_ms, can_idle):
    settings = ProbeSettings(idle_interval_ms=idle_ms)
    assert (settings.active_interval_ms, settings.can_idle) == (active_ms, can_idle)


@pytest.mark.parametrize(("default_ms", "average_ms"), [(IDLE_POSITION_MS, 20_000), (IDLE_HEAD_MS, 45_000)])
def test_default_intervals_vary_evenly_between_half_and_one_and_a_half_times_their_average(default_ms, average_ms):
    settings = ProbeSettings(idle_interval_ms=None)
    intervals_ms = [settings.idle_ms(default_ms, key) for key in range(5000)]
    assert min(intervals_ms) == average_ms / 2
    assert max(intervals_ms) < 1.5 * average_ms
    assert fmean(intervals_ms) == pytest.approx(average_ms, rel=0.02)
