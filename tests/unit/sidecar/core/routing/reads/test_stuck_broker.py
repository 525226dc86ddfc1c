"""A read that is only about one broker goes to that broker, instead of failing because the broker is behind."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.routing.settings import GateSettings, OnTimeout
from tidegate.sidecar.core.sessions.levels import Level

LOG_DIRS = ApiKey.DESCRIBE_LOG_DIRS
SENT = "send DescribeLogDirs upstream"


class Stuck:
    """The session has written offset 20. Broker 2 has applied that offset, and broker 1 stands at ``position``."""

    def __init__(self, position=10, **settings):
        self.talk = talk = Conversation(settings=GateSettings(**settings))
        self.positions = {1: position, 2: 20}
        self.head = 20
        at_rest(talk, 1, 2)
        self.client = talk.client(1)
        talk.request(self.client, CREATE)
        talk.respond(talk.last[-1])
        talk.head(quorum(20))
        self.wait(1100)
        self.positions[2] = 21
        self.head = 21
        self.wait(1100)

    def wait(self, ms):
        """Time passes, and all probes are answered."""
        talk = self.talk
        lines = []
        for _ in range(ms // 50):
            lines += talk.wait(50)
            for node_id in list(talk.probes):
                lines += talk.probed(node_id, self.positions[node_id])
            if talk.head_probes:
                lines += talk.head_response(quorum(self.head))
        return lines

    def read(self, api_key=LOG_DIRS, client=None):
        """Returns how long a read waits, to within 50 ms, and the decision on it."""
        talk = self.talk
        talk.request(client or self.client, api_key)
        read = talk.last[-1]
        while read in talk.core.gate.held:
            self.wait(50)
        if read.channel is not None:
            talk.respond(read)
        return round(read.recent.waited_ms), read.recent.decision


@pytest.mark.parametrize("position", [10, 20], ids=["lacks the write", "lacks the record after it"])
@pytest.mark.parametrize("on_timeout", [OnTimeout.ERROR, OnTimeout.STALE, OnTimeout.FRESHEST])
def test_only_first_read_waits(position, on_timeout):
    stuck = Stuck(position, on_timeout=on_timeout)
    assert [stuck.read() for _ in range(3)] == [(3000, "unproven"), (0, "unproven"), (0, "unproven")]
    assert stuck.read(client=stuck.talk.client(1)) == (0, "unproven")
    assert 1 not in stuck.talk.core.gate.given_up


@pytest.mark.parametrize(
    ("settings", "decision"), [({"level": Level.LINEARIZABLE}, "error"), ({"on_timeout": OnTimeout.CLOSE}, "close")]
)
def test_strict_settings_still_fail(settings, decision):
    assert Stuck(**settings).read() == (3000, decision)


def test_reload_to_close_ends_reads_at_once():
    stuck = Stuck()
    stuck.read()
    stuck.talk.core.reconfigure(GateSettings(on_timeout=OnTimeout.CLOSE), sessions_max=100, session_idle_ms=60_000)
    assert stuck.read() == (3000, "close")


def test_other_reads_of_unrepeatable_login_fail():
    stuck = Stuck()
    assert stuck.read(client=stuck.talk.client(1, identity=None)) == (3000, "unproven")
    assert stuck.read(METADATA, stuck.talk.client(1, identity=None)) == (3000, "error")


def test_read_fails_if_no_broker_has_the_next_record():
    stuck = Stuck(20, wait_timeout_ms=1000)
    stuck.positions[1] = 21
    stuck.talk.request(stuck.client, CREATE)
    stuck.talk.respond(stuck.talk.last[-1])
    stuck.wait(100)
    assert stuck.read() == (1000, "error")


def test_late_broker_is_waited_for():
    stuck = Stuck()
    stuck.talk.request(stuck.client, LOG_DIRS)
    for position in (15, 20):
        stuck.positions[1] = position
        assert SENT not in stuck.wait(1000)
    stuck.positions[1] = 21
    assert SENT in stuck.wait(100)
    assert stuck.talk.last[-1].recent.decision == "forward"


def test_reads_wait_again_once_the_broker_moves():
    stuck = Stuck()
    stuck.read()
    stuck.wait(100)
    stuck.positions[1] = 11
    # This read has the broker probed, long before the next idle probe.
    assert stuck.read() == (0, "unproven")
    stuck.wait(100)
    assert stuck.read() == (3000, "unproven")


def test_position_is_forgotten_with_the_process():
    stuck = Stuck()
    stuck.read()
    stuck.talk.down(1)
    stuck.talk.up(1, at=10)
    assert stuck.read(client=stuck.talk.client(1)) == (3000, "unproven")


def test_position_is_forgotten_with_the_log():
    stuck = Stuck()
    stuck.read()
    assert stuck.talk.core.cluster.log.timed_out_at
    stuck.talk.described(1, 2, cluster_id="another")
    assert not stuck.talk.core.cluster.log.timed_out_at


@pytest.mark.parametrize("token", [None, 10])
def test_response_does_not_lower_the_session(token):
    stuck = Stuck()
    stuck.talk.request(stuck.client, LOG_DIRS)
    assert SENT in stuck.wait(3000)
    stuck.talk.respond(stuck.talk.last[-1], token=token)
    assert stuck.client.session.bound.visible == 20
    lines = stuck.talk.request(stuck.client, METADATA) + stuck.wait(100) + stuck.talk.channel(2, position=21)
    assert [line for line in lines + stuck.wait(100) if line.startswith("send")] == ["send Metadata to broker 2"]
