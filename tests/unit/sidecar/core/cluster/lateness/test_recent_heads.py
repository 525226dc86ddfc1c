"""What the head was a short while ago."""

from types import SimpleNamespace

import pytest

from tidegate.sidecar.core.cluster.lateness.recent_heads import RecentHeads


def heads_of(offsets_by_ms):
    turn = SimpleNamespace()
    heads = RecentHeads(turn)
    for turn.now_ms, offset in offsets_by_ms.items():
        heads.add(offset, keep_ms=1000)
    return heads


def test_a_head_counts_from_the_moment_in_which_it_was_first_known():
    heads = heads_of({100: 10, 200: 11, 300: 11, 400: 9, 500: 12})
    assert [heads.before(ago_ms) for ago_ms in (401, 400, 301, 300, 1, 0)] == [-1, 10, 10, 11, 11, 12]


@pytest.mark.parametrize(("now_ms", "oldest"), [(1199, 10), (1200, -1)])
def test_a_head_is_dropped_once_the_next_one_reaches_far_enough_back(now_ms, oldest):
    heads = heads_of({100: 10, 200: 11, now_ms: 11})
    assert (heads.before(now_ms - 100), heads.before(now_ms - 200)) == (oldest, 11)


def test_a_head_that_does_not_move_is_kept_with_its_first_time():
    assert heads_of({100: 10, 200: 10, 5000: 10}).before(4900) == 10
