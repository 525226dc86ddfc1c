"""Probes the brokers after a write of their configs, until they are known to have applied the write.

A stuck broker gets DescribeConfigs only if it has applied the session's writes of its configs (see `fallback`). That
takes two different metadata offsets to confirm, and a stuck broker reports only one. So the sidecar has to find out
while the broker is healthy, even if ``write_barrier`` lets no client wait for the result.
"""

from tidegate.sidecar.core.cluster.view import View
from tidegate.sidecar.core.routing.purgatory import Awaited, DelayedOperation, Probes, Purgatory
from tidegate.sidecar.core.routing.writes.given_up_brokers import GivenUpBrokers
from tidegate.sidecar.core.sessions.session import Session, Sessions


class ConfigWriteProbes(DelayedOperation):
    """Probes the brokers that may lack a write of their configs, for up to ``wait_timeout_ms`` after the last write."""

    def __init__(self, purgatory: Purgatory, sessions: Sessions, given_up: GivenUpBrokers) -> None:
        super().__init__(0.0, 0.0)
        self._purgatory = purgatory
        self._sessions = sessions
        self._given_up = given_up
        self._writers: set[Session] = set()

    def add(self, session: Session) -> None:
        """Starts the probes for a session that has just altered the configs of brokers."""
        purgatory = self._purgatory
        self._writers.add(session)
        self.deadline_ms = purgatory.turn.now_ms + purgatory.settings.wait_timeout_ms
        if self.is_waiting:
            purgatory.wake(self)
        else:
            purgatory.add(self)

    def try_complete(self, woken_by: View) -> None:
        """Ends the probes once the brokers have applied the writes. The brokers in `GivenUpBrokers` are left out."""
        log = self._purgatory.cluster.log
        self._writers = set(filter(self._sessions.is_current, self._writers))
        node_ids = frozenset(
            broker.node_id
            for broker in self._given_up.still_awaited
            if any(session.has_config_write_missing_at(broker, log) for session in self._writers)
        )
        if node_ids:
            probes = Probes(brokers=node_ids, is_relaxed=True)
            self._purgatory.watch(self, Awaited(probes, next_head=True, next_probe=node_ids))
        else:
            self.on_expiration()

    def on_expiration(self) -> None:
        """Ends the probes."""
        self._writers.clear()
        self._purgatory.remove(self)
