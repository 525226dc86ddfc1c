"""Until when the followers of one leader cannot have elected another (ARCHITECTURE.md, "The lease check").

A leader reports when each follower's last fetch *arrived*. That alone proves nothing: the fetch may have been delayed
in the network, or queued while the leader was suspended. A follower resets its election timer when it gets a
*response*, and sends its next fetch only then. So a fetch counts once the same follower has fetched again.

Times that a leader reports are called timestamps. All other times are of the sidecar's clock.
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from tidegate.sidecar.core.cluster import head as heads
from tidegate.sidecar.core.cluster.head import QuorumDescription, Voter
from tidegate.sidecar.core.cluster.ids import Seq

FOLLOWS_MS: Final = 1950
"""How long a response keeps a follower from an election: ``controller.quorum.fetch.timeout.ms`` (2000 by default), less
a margin for clocks that run at different rates."""
WAKING_MS: Final = 100
"""Closer timestamps do not prove a second fetch: a leader that resumes may take so long to process its queue."""
FETCH_WAIT_MS: Final = 500
"""How long a leader holds a fetch that finds no new record."""


class HeadProbe(NamedTuple):
    """When a DescribeQuorum request was sent."""

    sent_ms: float
    sent: Seq


@dataclass(frozen=True, slots=True, kw_only=True)
class _Fetch:
    """A follower's fetch, as the first response that showed the fetch reported it.

    Attributes:
        follows_until_ms: the follower starts no election before then, if the fetch was answered.
        probe, learned: the request for that response, and when the response arrived.
    """

    voter: Voter
    follows_until_ms: float
    probe: HeadProbe
    learned: Seq

    def precedes(self, voter: Voter) -> bool:
        """Returns whether the follower has sent another fetch since this one."""
        timestamp = self.voter.last_fetch_ms
        # A held fetch gets a second timestamp when a record arrives, but the follower is not caught up then.
        may_have_been_held = timestamp == self.voter.last_caught_up_ms == voter.last_caught_up_ms
        return voter.last_fetch_ms >= timestamp + WAKING_MS + (FETCH_WAIT_MS if may_have_been_held else 0)


class Followers:
    """The last fetch of each follower in one leader epoch, and the last fetch that is known to have been answered."""

    def __init__(self, leader_epoch: int) -> None:
        self.leader_epoch = leader_epoch
        self._last: dict[int, _Fetch] = {}
        self._answered: dict[int, _Fetch] = {}

    def record(self, response: QuorumDescription, probe: HeadProbe, now: Seq, *, trusts_first: bool) -> None:
        """Records the fetches that a response of this leader shows.

        Args:
            trusts_first: the first known fetch of a follower counts as answered.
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
            # Kafka never lowers a timestamp. After the leader's clock was set back, no fetch would count for as long.
            is_in_future = age_ms <= -WAKING_MS
            if is_in_future or (last is None and trusts_first):
                self._answered[replica_id] = fetch
            elif last is not None and last.precedes(voter):
                self._answered[replica_id] = last
            elif last is not None and (voter.last_fetch_ms >= last.voter.last_fetch_ms or probe.sent <= last.learned):
                # The same fetch, or an overtaken response. Any other lower timestamp is of another clock.
                continue
            self._last[replica_id] = fetch

    def last_proven(self, response: QuorumDescription, probe: HeadProbe) -> HeadProbe | None:
        """Returns the last probe, up to this one, that was sent while a majority still followed this leader.

        If responses or fetches are always slow, that is never the probe of the present response, but an earlier one.
        """
        earlier = {fetch.probe for fetch in self._answered.values() if fetch.probe.sent <= probe.sent}
        for candidate in (probe, *sorted(earlier, reverse=True)):
            following = [n for n, fetch in self._answered.items() if candidate.sent_ms <= fetch.follows_until_ms]
            if heads.has_majority(response, following):
                return candidate
        return None
