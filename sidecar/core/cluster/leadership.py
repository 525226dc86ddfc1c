"""Checks of DescribeQuorum responses that need the responses before them.

`sidecar.core.cluster.head` checks each response by itself. Two cases take more than one:

- **A leader that was suspended.** When it resumes, it stamps the queued fetches with its present time, so it seems to
  have a majority although another leader may have been elected. After a silence long enough for an election its
  responses count only once a majority has fetched after the first of them. Before the first head no silence can be
  measured, so the same holds after a slow response. If the sidecar is silent itself, they are `tentative` until then.
- **A recreated log.** The cluster was formatted again with the same cluster id, and starts with a low epoch and offset.
  The offset of one leader never goes back, and a deposed leader loses its lease: a leader that keeps the lease in a
  lower epoch leads another log. So does a leader whose head stays below a position that had replaced a refused head.
"""

from collections import deque
from functools import partial
from typing import Final

from tidegate.sidecar.core.cluster import head as heads
from tidegate.sidecar.core.cluster.head import HEDGE_MS, LEASE_MS, QuorumDescription, Verdict
from tidegate.sidecar.core.cluster.ids import NEVER, UNKNOWN_OFFSET, Offset, Seq
from tidegate.sidecar.core.cluster.view import Head

SILENCE_MS: Final = 1400.0
"""Voters start an election two seconds (``controller.quorum.fetch.timeout.ms``) after their last fetch, and fetch at
least every half second."""
WAKING_MS: Final = 100
"""How long a leader that resumes may take to process the queued fetches."""


class Leadership:
    """Remembers what earlier responses have shown."""

    def __init__(self) -> None:
        self._confirmed_ms = float("-inf")
        self._learned: Seq = NEVER
        self._awake_ms: int | None = None
        self._awake_epoch = -1
        self._awake_learned: Seq = NEVER
        self._other_log_ms: float | None = None
        self._responded_ms = float("-inf")
        self._round_trips_ms: deque[float] = deque(maxlen=2)
        self._has_followers = True
        # The position that replaced a refused head, and when a leader's head was first found below that position.
        self._position: Offset = UNKNOWN_OFFSET
        self._position_learned: Seq = NEVER

    def is_in_doubt(self, now_ms: float) -> bool:
        """Returns whether another leader may have been elected since the last response that counted."""
        return self._has_followers and now_ms - self._confirmed_ms > SILENCE_MS

    def evaluate(
        self,
        known: Head | None,
        response: QuorumDescription,
        *,
        sent: Seq,
        sent_ms: float,
        now: Seq,
        now_ms: float,
        pauses: bool = False,
    ) -> Verdict:
        """Returns whether a response may replace the known head.

        Args:
            known: the present head.
            sent, sent_ms: when the request was sent.
            now, now_ms: when the response arrived.
            pauses: the sidecar asks so rarely that it misses suspensions, and whole epochs.
        """
        # Where every response is slow, that alone is no silence: else none would ever count.
        usual_ms = 0.0 if pauses else min(now_ms - sent_ms, min(self._round_trips_ms, default=0.0))
        self._round_trips_ms.append(now_ms - sent_ms)
        # A slow response may have been delayed on its way back, while its leader was already suspended.
        responded_ms = sent_ms + min(self._round_trips_ms)
        if now_ms - usual_ms - self._responded_ms > SILENCE_MS:
            # That the voters have fetched since an old response says nothing about a suspension after it.
            self._awake_ms = None
        if response.leader_epoch == self._awake_epoch:
            self._responded_ms = max(self._responded_ms, responded_ms)
        self._has_followers = len(response.voters) > 1
        is_followed = partial(self._is_followed, response, responded_ms, sent, now)
        verdict = heads.evaluate(known, response)
        if verdict is Verdict.DEPOSED and response.high_watermark >= 0 and heads.lease_holds(response):
            if self._other_log_ms is None:
                self._other_log_ms = now_ms
            elif sent_ms - self._other_log_ms > LEASE_MS:
                verdict = Verdict.REGRESSED
        elif verdict is Verdict.CONFIRMED and known is not None:
            is_same = known.leader_epoch == response.leader_epoch
            is_lower = response.high_watermark - 1 < known.offset
            if is_lower and is_same and sent > self._learned:
                verdict = Verdict.REGRESSED
            elif is_lower and known.leader_epoch < 0:
                # The position may just have overtaken this response, or the leader may have been suspended.
                is_later = self._was_sent_after(known.offset, sent, now)
                verdict = Verdict.REGRESSED if is_followed() and is_later else Verdict.NO_LEASE
            elif (is_same or pauses) and self.is_in_doubt(now_ms) and not is_followed():
                # The highest position, which replaces a head that is refused, is no earlier response of a leader.
                verdict = Verdict.TENTATIVE if pauses and known.leader_epoch >= 0 else Verdict.NO_LEASE
        elif verdict is Verdict.CONFIRMED and known is None:
            is_suspect = now_ms - sent_ms > HEDGE_MS or self._awake_ms is not None
            if is_suspect and not is_followed():
                verdict = Verdict.NO_LEASE
        if verdict in (Verdict.CONFIRMED, Verdict.REGRESSED):
            self._confirmed_ms, self._learned = max(sent_ms, self._confirmed_ms), now
            self._awake_ms = self._other_log_ms = None
        elif verdict is Verdict.TENTATIVE:
            self._learned, self._other_log_ms = now, None
        return verdict

    def _was_sent_after(self, position: Offset, sent: Seq, now: Seq) -> bool:
        """Returns whether this position was certainly known when the request was sent."""
        if position != self._position:
            self._position = position
            self._position_learned = now
        return sent > self._position_learned

    def _is_followed(self, response: QuorumDescription, responded_ms: float, sent: Seq, now: Seq) -> bool:
        """Returns whether a majority has fetched since the first response after the silence."""
        awake_ms = heads.leader_time_ms(response) + WAKING_MS
        # Another leader has another clock.
        is_other_leader = self._awake_epoch != response.leader_epoch
        # If the leader's clock was set back, no fetch would count until that clock had reached `_awake_ms` again.
        # An earlier leader time may also just be an overtaken response. So the clock counts as set back only if the
        # request was sent after the response that set `_awake_ms` had arrived, which was at `_awake_learned`.
        if self._awake_ms is None or is_other_leader or (sent > self._awake_learned and awake_ms < self._awake_ms):
            self._awake_ms = awake_ms
            self._awake_epoch = response.leader_epoch
            self._awake_learned = now
            self._responded_ms = responded_ms
        return heads.is_followed(response, self._awake_ms)
