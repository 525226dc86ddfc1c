"""A leader is asked for its new partitions only while the response stays short."""

import pytest

from tidegate.sidecar.core.cluster.known_topics import LedPartitions


@pytest.mark.parametrize(("count", "is_asked"), [(374, True), (375, False)])
def test_the_name_of_a_topic_counts_once_towards_the_size_of_the_response(count, is_asked):
    led, name = LedPartitions(), "n" * 32
    for index in range(count):
        led.add(name, index)
    assert led.partitions == ({name: list(range(count))} if is_asked else {})
