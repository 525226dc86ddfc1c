"""When offsets became known, in bounded memory."""

import pytest

from tidegate.sidecar.core.cluster.lateness.timeline import MARKS_MAX, Mark, Timeline


@pytest.mark.parametrize(("count", "kept"), [(512, [*range(512)]), (513, [*range(0, 256, 2), *range(256, 513)])])
def test_a_full_timeline_drops_every_second_offset_of_its_older_half_but_never_the_oldest(count, kept):
    timeline = Timeline()
    for offset in range(count):
        timeline.add(Mark(offset, offset))
    assert [timeline.first_above(offset) for offset in (-1, *kept)] == [*(Mark(each, each) for each in kept), None]


def test_a_timeline_keeps_recent_offsets_and_some_old_ones():
    timeline = Timeline()
    for offset in range(10_000):
        timeline.add(Mark(offset, offset))
    assert len(timeline) <= MARKS_MAX
    assert timeline.first_above(9800).offset == 9801
    assert 9000 < timeline.first_above(9000).offset < 9100
