"""The histograms and counters of the relay."""

import math

import pytest

from tidegate.sidecar.net.traffic import Histogram, Traffic


def observed(*seconds):
    histogram = Histogram()
    for each in seconds:
        histogram.observe(each)
    return histogram


def test_each_bucket_counts_up_to_and_including_its_bound():
    bounds_ms = [0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10_000]
    at = observed(*(ms / 1000 for ms in bounds_ms))
    above = observed(*(math.nextafter(ms / 1000, math.inf) for ms in bounds_ms))
    assert at.cumulative() == [*range(1, 15), 14]
    assert above.cumulative() == list(range(15))


def test_histograms_add_up():
    histogram = observed(0.001, 20)
    histogram.observe_zeros(3)
    histogram.add(observed(0.001, 0.002))
    assert histogram.cumulative() == [3, 5, *[6] * 12, 7]
    assert histogram.total == pytest.approx(20.004)


def test_all_counters_begin_at_zero():
    traffic = Traffic()
    assert (traffic.client_bytes_in, traffic.broker_bytes_out, traffic.relayed_requests[0, "plain"].value) == (0, 0, 0)
