"""A client of a `Conversation` that sends a long series of writes."""

from tests.unit.sidecar.core.conversation import quorum
from tests.unit.sidecar.core.routing.writes.steps import CONFIGS, conversation, recorded
from tidegate.codec.software import Software
from tidegate.sidecar.core.cluster.actions import LogMessage
from tidegate.sidecar.core.routing.settings import Barrier


class Job:
    """Configs, one after the other; each that is held waits for a second."""

    def __init__(self, barrier=Barrier.AUTO, software=Software.JAVA):
        self.talk = conversation(barrier, brokers=1)
        self.talk.software = software
        self.client, self.offset = self.talk.client(1), 10
        self.messages = recorded(self.talk, LogMessage)

    def _is_proven(self):
        talk, self.offset = self.talk, self.offset + 2
        talk.head(quorum(self.offset))
        talk.shows(1, self.offset)
        talk.wait(1000)
        talk.shows(1, self.offset + 1)
        return talk.delivered(self.client)

    def pauses(self, ms):
        if 1 in self.talk.probes:
            self.talk.probed(1, self.offset + 1)
        self.talk.now_ms += ms

    def held(self, count, *, pause_ms=0, client_id="job"):
        held = 0
        for _ in range(count):
            if "deliver" not in self.talk.write(self.client, CONFIGS, {}, {}, client_id=client_id):
                assert self._is_proven()
                held += 1
            self.pauses(pause_ms)
        return held
