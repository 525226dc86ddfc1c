"""Checks the effect of an ACL or a credential whose write was acknowledged at once.

The next read of its session waits until a broker acts upon it. Without a check only the next record of the log would
show that, so a job that reads between its writes would wait twice as long as it has to.
"""

from typing import Final

from tidegate.sidecar.core.cluster.view import Broker, View
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.routing.purgatory import DelayedOperation, Probes, awaited_at
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerChecks, EffectChecks, WriteChecks
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason
from tidegate.sidecar.core.sessions.session import Session

ACCESS_WRITES_MAX: Final = 8
"""A session with more of them in a row is not reading in between, so its later ones are not checked."""


class AccessWrite(DelayedOperation):
    """One such write. It has nothing probed until the probes of others have found it at a broker."""

    def __init__(
        self, questions: BrokerChecks, given_up: GivenUpBrokers, session: Session, write: Exchange, payload: bytes
    ) -> None:
        purgatory = self._purgatory = questions.purgatory
        super().__init__(purgatory.turn.now_ms, purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms)
        self._given_up = given_up
        self._session = session
        self._received = purgatory.turn.seq
        self._effect = EffectChecks(questions, write, WriteChecks(write.request, payload))
        self._bound = Bound()
        self._bound.after_head(self._received, WaitReason.OWN_WRITE, effective=True)

    def try_complete(self, woken_by: View) -> None:
        """Asks the brokers that show the write, and tells the session once all act upon it."""
        bound, purgatory = self._bound, self._purgatory
        for head in (woken_by.head, purgatory.cluster.view.head):
            bound.resolve_confirmed_head(head)
        behind = [broker for broker in self._given_up.still_awaited if not self._has(broker)]
        showing = [broker for broker in behind if bound.is_shown_by(broker)]
        if not behind or not self._session.can_prove_effect:
            self.on_expiration()
        elif (retry_ms := self._effect.ask(self, showing)) is None:
            purgatory.pause(self)
        else:
            awaited, is_found = awaited_at(bound, behind), any(map(bound.is_shown_by, self._given_up.still_awaited))
            purgatory.watch(self, awaited if is_found else awaited._replace(probes=Probes()), retry_ms)

    def on_expiration(self) -> None:
        """Tells the session which brokers act upon the write."""
        self._purgatory.remove(self)
        if self._session.effect_proven(self._received, filter(self._has, self._purgatory.cluster.with_position)):
            self._purgatory.wake_all()
        self._effect.clear()

    def _has(self, broker: Broker) -> bool:
        return self._bound.is_met_by(broker) or self._effect.has_passed(broker)
