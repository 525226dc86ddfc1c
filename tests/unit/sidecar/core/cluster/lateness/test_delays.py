"""The histogram and the history of a broker's delays."""

from tidegate.sidecar.core.cluster.lateness.delays import SLOT_MS, SLOTS, DelayHistory


def test_averages_grow_old_and_the_histogram_stays():
    history = DelayHistory()
    for at_ms, delay_ms in ((0, 2), (10, 4), (2 * SLOT_MS, 3000)):
        history.add(delay_ms, at_ms)
    assert history.averages_ms(3 * SLOT_MS) == [None] * (SLOTS - 4) + [3, None, 3000, None]
    assert history.averages_ms((SLOTS + 2) * SLOT_MS) == [None] * SLOTS
    assert (history.counts, history.total_ms) == ([2, 0, 0, 0, 0, 0, 1, 0], 3006)


def test_a_delay_at_the_limit_of_a_bucket_belongs_to_it():
    history = DelayHistory()
    for delay_ms in (100, 100.5):
        history.add(delay_ms, 0)
    assert history.counts == [0, 0, 1, 1, 0, 0, 0, 0]
