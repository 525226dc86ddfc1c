"""The soak test's verdict on memory."""

from tests.soak.samples import GROWTH_MAX, growth, level_at_end

HALF_AN_HOUR_S = 1800
MB = 1_000_000


def test_memory_that_has_warmed_up_is_level_despite_a_peak() -> None:
    samples = [50 * MB + min(number, 150) * 20_000 for number in range(360)]
    samples[340] = 90 * MB
    assert level_at_end(samples, HALF_AN_HOUR_S) == (
        True,
        "memory is level: +0.0% from the third quarter to the last, 53.0 MB at the end",
    )


def test_a_slow_leak_is_not_level_though_it_is_within_the_limit_of_growth() -> None:
    samples = [50 * MB + number * 10_000 for number in range(360)]
    assert growth(samples) < GROWTH_MAX
    assert level_at_end(samples, HALF_AN_HOUR_S)[0] is False


def test_a_short_run_gets_no_verdict() -> None:
    assert level_at_end([50 * MB, 60 * MB, 70 * MB, 80 * MB], 300)[0] is None
