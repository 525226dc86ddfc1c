"""Which heads count, by when the fetches arrive. A follower may start an election 2 s after its last response."""

from dataclasses import replace

import pytest

from tidegate.sidecar.core.cluster.head import QuorumDescription, Verdict, Voter, advanced
from tidegate.sidecar.core.cluster.leadership import Leadership

SKEW_MS = 1_000_000
HEALTHY = list(range(0, 3001, 500))
"""The fetches before each fault."""


def response_at(now_ms, arrivals):
    """Each fetch finds a new record, so none is held."""
    voters = [Voter(replica_id=0, last_fetch_ms=-1, last_caught_up_ms=SKEW_MS + now_ms)]
    for replica_id, times_ms in enumerate(arrivals, 1):
        fetched_ms = max((SKEW_MS + at_ms for at_ms in times_ms if at_ms <= now_ms), default=-1)
        voters.append(Voter(replica_id=replica_id, last_fetch_ms=fetched_ms, last_caught_up_ms=-1))
    return QuorumDescription(leader_id=0, leader_epoch=5, high_watermark=11, voters=tuple(voters))


def counted(responses):
    """Returns the times of the probes for which a head has counted; takes the responses by their times."""
    leadership = Leadership()
    known = None
    found = []
    for now_ms, response in responses.items():
        verdict = leadership.evaluate(known, response, sent=now_ms, sent_ms=now_ms, now=now_ms + 1, now_ms=now_ms)
        if verdict is Verdict.CONFIRMED:
            known = advanced(known, response, now_ms)
            found.append(leadership.as_of)
    return found


def probed(times_ms, *arrivals):
    return counted({now_ms: response_at(now_ms, arrivals) for now_ms in times_ms})


@pytest.mark.parametrize("interval_ms", [20, 300, 1000])
@pytest.mark.parametrize("delays_ms", [(2100, 2100), (2100, 2250), (1500, 1500), (1100, 2900), (2100,) * 4])
def test_no_head_counts_once_an_election_is_possible(delays_ms, interval_ms):
    found = probed(range(0, 8000, interval_ms), *([*HEALTHY, 3000 + delay_ms] for delay_ms in delays_ms))
    assert 3000 <= max(found) < 5000


def test_heads_count_again_after_the_next_fetch():
    found = probed(range(0, 5500, 100), [*HEALTHY, 5100, 5300], [*HEALTHY, 5200])
    assert [at_ms for at_ms in found if at_ms >= 5000] == [5300, 5400]


@pytest.mark.parametrize(("healthy", "last_ms"), [(1, 4900), (2, 7900)])
def test_five_voters_need_two_followers(healthy, last_ms):
    arrivals = [range(0, 8000, 500)] * healthy + [[*HEALTHY, 4400]] * (4 - healthy)
    assert max(probed(range(0, 8000, 100), *arrivals)) == last_ms


@pytest.mark.parametrize("interval_ms", [20, 300, 700, 1000])
@pytest.mark.parametrize("fetch_interval_ms", [5, 50, 500, 600])
def test_every_head_of_a_healthy_quorum_counts(fetch_interval_ms, interval_ms):
    times_ms = range(130, 6000, interval_ms)
    assert probed(times_ms, range(0, 6000, fetch_interval_ms), []) == list(times_ms)


@pytest.mark.parametrize("fetch_interval_ms", [1000, 1800, 2500, 4000])
def test_slow_quorum_yields_a_head_with_each_fetch(fetch_interval_ms):
    """The longer intervals need a raised ``controller.quorum.fetch.timeout.ms``."""
    fetches_ms = range(0, 6 * fetch_interval_ms, fetch_interval_ms)
    found = probed(range(0, fetches_ms[-1] + 1, 20), fetches_ms, fetches_ms)
    assert set(fetches_ms[:-1]) <= set(found)


@pytest.mark.parametrize(
    ("fetched_ms", "caught_up_ms", "counts"), [(5500, 5100, False), (5500, 5500, True), (5700, 5100, True)]
)
def test_second_timestamp_of_a_held_fetch_is_no_new_fetch(fetched_ms, caught_up_ms, counts):
    def response(now_ms, caught_up_ms):
        found = response_at(now_ms, [[now_ms]])
        leader, follower = found.voters
        return replace(found, voters=(leader, replace(follower, last_caught_up_ms=SKEW_MS + caught_up_ms)))

    responses = {3000: response(3000, 3000), 5100: response(5100, 5100), fetched_ms: response(fetched_ms, caught_up_ms)}
    assert (fetched_ms in counted(responses)) is counts


def test_heads_count_after_the_clock_was_set_back():
    def response(now_ms):
        found = response_at(now_ms, [HEALTHY])
        leader, follower = found.voters
        return replace(found, voters=(replace(leader, last_caught_up_ms=SKEW_MS + now_ms - 60_000), follower))

    times_ms = range(4000, 9000, 1000)
    assert counted({3000: response_at(3000, [HEALTHY])} | {at_ms: response(at_ms) for at_ms in times_ms})[-1] == 8000


def test_voter_that_returns_has_to_fetch_again():
    """Nothing is kept of a voter that was removed."""
    responses = {3000: response_at(3000, [[], HEALTHY]), 3100: response_at(3100, [[]])}
    assert counted(responses | {3200: response_at(3200, [[], HEALTHY])}) == [3000]
