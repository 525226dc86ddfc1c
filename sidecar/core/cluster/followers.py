"""Computes until what time a KRaft leader is certain to be still the leader. It uses the times of the followers'
fetches, because a follower starts no election shortly after the leader has answered its fetch.

This is the second rule of the lease check (ARCHITECTURE.md, "The lease check"). A follower resets its election timer
when it receives a fetch *response*. But DescribeQuorum reports only when each follower's last fetch *request* arrived
at the leader. That does not show that the follower got a response: the request may have been delayed in the network, or
queued while the leader was suspended.

However, a follower sends its next fetch only after it has received the response to the previous fetch. So a fetch is
known to have been answered once the same follower has fetched again.

Times that the leader reports are called timestamps. All other times are on the sidecar's clock.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster import head as heads
from tidegate.sidecar.core.cluster.head import QuorumDescription, Voter
from tidegate.sidecar.core.cluster.ids import Seq

FOLLOWS_MS: Final = 1950
"""For how long after a fetch response a follower starts no election.

This is ``controller.quorum.fetch.timeout.ms`` (2000 by default), minus a margin for clocks that run at different rates.
"""
WAKING_MS: Final = 100
"""Two fetch timestamps of a follower must be at least this far apart to be taken as two separate fetches.

A leader that resumes after a suspension may need this long to process its queued requests.
"""
FETCH_WAIT_MS: Final = 500
"""How long a leader delays its response to a fetch if it has no new record."""


class HeadProbe(NamedTuple):
    """The time at which a DescribeQuorum request was sent, both in milliseconds and on the sidecar's logical clock
    (`Seq`).
    """

    sent_ms: float
    sent: Seq


@dataclass(frozen=True, slots=True, kw_only=True)
class _Fetch:
    """One fetch that a follower has sent to the leader. The values come from the first DescribeQuorum response that
    reported this fetch.

    Attributes:
        follows_until_ms: if the leader has answered the fetch, the follower starts no election before this time.
        probe: when the DescribeQuorum request was sent.
        learned: the sequence number at which the DescribeQuorum response arrived.
    """

    voter: Voter
    follows_until_ms: float
    probe: HeadProbe
    learned: Seq

    def precedes(self, voter: Voter) -> bool:
        """Returns whether the timestamps in ``voter`` show that the follower has sent another fetch after this
        fetch.
        """
        timestamp = self.voter.last_fetch_ms
        # A fetch that waits at the leader gets a second timestamp when a record arrives. The follower is not caught up
        # at that moment, so its ``last_caught_up_ms`` stays the same.
        may_have_been_held = timestamp == self.voter.last_caught_up_ms == voter.last_caught_up_ms
        return voter.last_fetch_ms >= timestamp + WAKING_MS + (FETCH_WAIT_MS if may_have_been_held else 0)


class Followers:
    """Remembers two fetches of each follower: the latest fetch, and the latest fetch that the leader has certainly
    answered. One instance covers one leader epoch.
    """

    def __init__(self, leader_epoch: int) -> None:
        self.leader_epoch = leader_epoch
        self._last: dict[int, _Fetch] = {}
        self._answered: dict[int, _Fetch] = {}

    def record(self, response: QuorumDescription, probe: HeadProbe, now: Seq, *, trusts_first: bool) -> None:
        """Records the followers' fetch timestamps from a DescribeQuorum response of this epoch's leader.

        Args:
            trusts_first: assume that the leader has answered the first known fetch of each follower.
        """
        leader_ms = heads.leader_time_ms(response)
        voters = {voter.replica_id: voter for voter in response.voters if voter.last_fetch_ms >= 0}
        for replica_id in self._last.keys() - {voter.replica_id for voter in response.voters}:
            del self._last[replica_id]
            self._answered.pop(replica_id, None)
        for replica_id, voter in voters.items():
            age_ms = leader_ms - voter.last_fetch_ms
            until_ms = probe.sent_ms - max(0, age_ms) + FOLLOWS_MS
            fetch = _Fetch(voter=voter, follows_until_ms=until_ms, probe=probe, learned=now)
            last = self._last.get(replica_id)
            # Kafka never lowers a timestamp. If the leader's clock was set back, no further fetch would be visible
            # until the clock has caught up. So a timestamp in the leader's future is taken as an answered fetch.
            is_in_future = age_ms <= -WAKING_MS
            if is_in_future or (last is None and trusts_first):
                self._answered[replica_id] = fetch
            elif last is not None and last.precedes(voter):
                self._answered[replica_id] = last
            elif last is not None and (voter.last_fetch_ms >= last.voter.last_fetch_ms or probe.sent <= last.learned):
                # This is the same fetch as before, or the response has arrived out of order. In any other case, a lower
                # timestamp comes from a different clock.
                continue
            self._last[replica_id] = fetch

    def last_proven(self, response: QuorumDescription, probe: HeadProbe) -> HeadProbe | None:
        """Returns the latest DescribeQuorum request that was sent while a majority of the voters still followed this
        leader.

        The result is ``probe`` itself, an earlier request, or None if the fetches confirm no request. If responses or
        fetches are always slow, the result is never ``probe`` itself, so a read waits for one more response.
        """
        earlier = {fetch.probe for fetch in self._answered.values() if fetch.probe.sent <= probe.sent}
        for candidate in (probe, *sorted(earlier, reverse=True)):
            following = [n for n, fetch in self._answered.items() if candidate.sent_ms <= fetch.follows_until_ms]
            if heads.has_majority(response, following):
                return candidate
        return None
