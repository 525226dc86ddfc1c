"""Requests for the token of a session, or to merge one from elsewhere into it.

What a session requires may be a promise, so such a request waits, as a read does, until a later head has turned that
into an offset. The same head tells whether a token from elsewhere names a record that exists
(ARCHITECTURE.md, "Promises"). Where reads are not gated, because no broker has a position, a token is passed
on unchecked and binds no session.
"""

from typing import Final

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset
from tidegate.sidecar.core.cluster.state import Cluster
from tidegate.sidecar.core.exchanges.actions import TokenAnswered, TokenRefusal
from tidegate.sidecar.core.exchanges.events import TokenRequested
from tidegate.sidecar.core.exchanges.turn import Turn
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Sessions

PENDING_MAX: Final = 100
"""Beyond these, the oldest is answered with a refusal."""


class TokenRequests:
    """The requests that have no response yet, each with its bound and its deadline, the oldest first."""

    def __init__(self, cluster: Cluster, sessions: Sessions, turn: Turn) -> None:
        self._cluster = cluster
        self._sessions = sessions
        self._turn = turn
        self._pending: dict[TokenRequested, tuple[Bound, float]] = {}

    def add(self, request: TokenRequested, wait_timeout_ms: int) -> None:
        """Takes a request; `answer` responds to it, at once if possible."""
        self._pending[request] = self._bound(request), self._turn.now_ms + wait_timeout_ms

    def _bound(self, request: TokenRequested) -> Bound:
        """Returns what the session requires now, without promises on brokers: a later head includes what they had."""
        turn = self._turn
        bound = self._sessions.of(request.session_name, turn.seq, turn.now_ms).bound.capture()
        for promise in (*bound.brokers.values(), *bound.effective_brokers.values()):
            bound.after_head(promise.seq, WaitReason.EARLIER_READ)
        if request.merged != UNKNOWN_OFFSET:
            bound.require_client_token(request.merged, turn.seq, self._cluster.view.head)
        return bound

    def reset(self) -> None:
        """The log is another one, where the offsets so far mean nothing."""
        for request, (_, deadline_ms) in self._pending.items():
            self._pending[request] = self._bound(request), deadline_ms

    def answer(self) -> None:
        """Responds to the requests that need not wait any longer."""
        done = [(request, result) for request in self._pending if (result := self._result(request)) is not None]
        for request, result in done:
            del self._pending[request]
            session = self._sessions.find(request.session_name)
            if session is not None and not isinstance(result, TokenRefusal) and not self._has_no_positions:
                # If it was evicted, the next one of that name starts with the head, which includes this.
                session.bound.at_least(request.merged)
            self._turn.add(TokenAnswered(request, result))

    @property
    def _has_no_positions(self) -> bool:
        # Brokers that reject this sidecar may show positions to another, which would trust a token that is too low.
        return self._cluster.promises_nothing and bool(self._cluster.logged_in)

    def _result(self, request: TokenRequested) -> Offset | TokenRefusal | None:
        bound, deadline_ms = self._pending[request]
        if self._has_no_positions:
            return max(bound.visible, request.merged, Offset(0))
        if self._cluster.view.head is not None:
            bound.resolve_head(self._cluster.view.head)
        if self._cluster.head_tracker.unavailable:
            bound.do_without_head(self._cluster.highest_position)
        if bound.unreachable:
            return TokenRefusal.UNREACHED
        if not bound.head_promised:
            return max(bound.visible, bound.effective)
        is_late = deadline_ms <= self._turn.now_ms or len(self._pending) > PENDING_MAX
        return TokenRefusal.UNCONFIRMED if is_late else None

    def wakeup_ms(self) -> float:
        """Returns the next deadline."""
        return min((deadline_ms for _, deadline_ms in self._pending.values()), default=float("inf"))

    @property
    def awaits_head(self) -> bool:
        """Whether a request waits for the head."""
        return bool(self._pending)
