"""Serves the admin route `/token`. A *session* is a group of clients that see each other's writes. Its *consistency
token* is the metadata offset that a broker must have reached to answer the session's reads. The route returns this
token. A caller can also *merge* a token from another process into the session, whose reads then require that offset
too.

The session's `Bound` can have promises, whose offsets are not known yet. A request then waits, as a read does, until a
later head of the metadata log has resolved them. The same head tells whether a token from another process refers to a
record that exists (ARCHITECTURE.md, "Promises").

If no broker reports its metadata offset, reads cannot be checked. A token is then passed on unchecked, and does not
affect the session.
"""

from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset
from tidegate.sidecar.core.cluster.view import View
from tidegate.sidecar.core.exchanges.actions import Outcome, TokenAnswered, TokenRefusal
from tidegate.sidecar.core.exchanges.events import TokenRequested
from tidegate.sidecar.core.routing.purgatory import NEXT_HEAD, DelayedOperation, Purgatory
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Sessions


class TokenRequest(DelayedOperation):
    """One request to `/token`. It waits in the `Purgatory` if it needs the head of the metadata log."""

    def __init__(self, purgatory: Purgatory, sessions: Sessions, request: TokenRequested) -> None:
        now_ms = purgatory.turn.now_ms
        super().__init__(now_ms, now_ms + purgatory.settings.wait_timeout_ms, WaitReason.TOKEN)
        self.request = request
        self._purgatory = purgatory
        self._cluster = purgatory.cluster
        self._sessions = sessions
        self._answered: Offset | TokenRefusal = TokenRefusal.UNCONFIRMED
        self._set_bound(sessions.of(request.session_name, purgatory.turn.seq, now_ms).bound.capture())

    def begin(self) -> None:
        """Responds at once if the result is known, and otherwise adds the request to the `Purgatory`. Refuses the
        request if the purgatory is full.
        """
        if (result := self._result()) is not None:
            self._answer(result)
        elif not self._purgatory.add(self, NEXT_HEAD):
            self.on_expiration()

    def on_reset(self) -> None:
        """Makes the request wait for the head of the new metadata log, because the former log was replaced.

        The session is not looked up again, because it may have ended.
        """
        bound = Bound()
        bound.after_head(self._purgatory.turn.seq, WaitReason.NEW_SESSION)
        self._set_bound(bound)

    def _set_bound(self, bound: Bound) -> None:
        """Stores ``bound``, the required metadata offsets from which the token will be computed. If the caller has sent
        a token to merge, adds that token to ``bound``.

        Each promise on a broker also gets a promise on a later log head, which includes all that the broker had.
        """
        self._bound = bound
        for promise in (*bound.brokers.values(), *bound.effective_brokers.values()):
            bound.after_head(promise.seq, WaitReason.EARLIER_READ)
        if self.request.merged != UNKNOWN_OFFSET:
            bound.require_client_token(self.request.merged, self._purgatory.turn.seq, self._cluster.view.head)

    def try_complete(self, woken_by: View) -> None:
        """Responds to the request if its result is now known."""
        if (result := self._result()) is not None:
            self._answer(result)

    def _result(self) -> Offset | TokenRefusal | None:
        bound, cluster, merged = self._bound, self._cluster, self.request.merged
        # Do not take this shortcut if the brokers reject this sidecar's login. They may report their offsets to another
        # sidecar, which would trust a token that is too low.
        if cluster.has_no_offsets and cluster.logged_in:
            return max(bound.visible, merged, Offset(0))
        if cluster.view.head is not None:
            bound.resolve_head(cluster.view.head)
        # The brokers' offsets may be below what the session has seen. So a request that needs the head anyway does not
        # use them.
        needs_head = bound.strict_seq or bound.failed_write_seq or bound.all_reads_seq or bound.client_token_seq
        if cluster.head_tracker.unavailable and not needs_head:
            bound.fall_back_to_highest_offset(cluster.highest_position)
        elif self._purgatory.is_outage:
            bound.relax_for_outage(cluster.highest_position)
        if bound.unreachable:
            return TokenRefusal.UNREACHED
        if bound.head_promised:
            return None
        # If the session was evicted, its successor starts with the log head, which includes the merged offset.
        if (session := self._sessions.find(self.request.session_name)) is not None:
            session.bound.at_least_applied(merged)
        return bound.image_offset

    def on_expiration(self) -> None:
        """Refuses the request, because the sidecar could not learn the head of the metadata log in time. It needs the
        head to compute or check the token.
        """
        self._purgatory.complete(self, Outcome.GIVEN_UP)

    def on_complete(self, outcome: Outcome) -> None:
        """Sends the response, which is either the token or a refusal."""
        self._purgatory.turn.add(TokenAnswered(self.request, self._answered))

    def on_abort(self) -> None:
        """Refuses the request, because an exception has interrupted it."""
        self._purgatory.turn.add(TokenAnswered(self.request, TokenRefusal.UNCONFIRMED))

    def _answer(self, result: Offset | TokenRefusal) -> None:
        self._answered = result
        self._purgatory.complete(self, Outcome.PROVEN)
