"""When offsets became known, in bounded memory."""

import pytest

from tidegate.sidecar.core.cluster.lateness.timeline import Mark, Timeline


@pytest.mark.parametrize(("count", "kept"), [(512, [*range(512)]), (513, [*range(0, 256, 2), *range(256, 513)])])
def test_a_full_timeline_drops_every_second_offset_of_its_older_half_but_never_the_oldest(count, kept):
    timeline = Timeline()
    for offset in range(count):
        timeline.add(Mark(offset, offset))
    assert [timeline.first_above(offset) for offset in (-1, *kept)] == [*(Mark(each, each) for each in kept), None]
