"""Reads that meet a broker at the moment when the broker turns out to be overloaded."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.reads.steps import answered, sends
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey


def paused_broker_2(position_of_3, probe_ms=0):
    """The session has written offset 11, which broker 1 lacks. Broker 2 shows it, and has just got its last probe."""
    talk = Conversation(brokers=3)
    at_rest(talk, 1, 2, 3)
    talk.request(talk.client(2), CREATE)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    talk.channel(2, position=11)
    talk.channel(3, position=position_of_3)
    positions = {1: 10, 2: 11, 3: position_of_3}
    for silent in ((), (), (2,)):
        talk.wait(1000)
        talk.now_ms += probe_ms
        for node_id in positions.keys() - silent:
            talk.probed(node_id, positions[node_id])
    return talk


def sent(lines):
    return [line for line in lines if line.startswith("send")]


def test_read_before_a_late_timer_is_sent_once():
    talk = paused_broker_2(position_of_3=11)
    # With a read in flight at broker 3, the next read prefers broker 2.
    other = talk.client(3)
    other.upstream_reported(11)
    assert sent(talk.request(other, METADATA)) == ["send Metadata upstream"]
    client = talk.client(1)
    talk.now_ms += 100
    assert sent(talk.request(client, METADATA)) == ["send Metadata to broker 3"]


def test_stall_limit_ends_the_wait_for_a_quicker_broker():
    talk = paused_broker_2(position_of_3=10)
    producer = talk.client(1)
    answered(talk, sends(talk, producer, ApiKey.PRODUCE))
    talk.wait(200)
    assert talk.request(producer, METADATA) == []
    assert answered(talk, sends(talk, producer, ApiKey.PRODUCE)) == []
    assert sent(talk.wait(100) + talk.settle()) == ["send Metadata upstream"]


@pytest.mark.parametrize(("silent_ms", "moved"), [(20, []), (90, ["send Metadata to broker 3"])])
def test_reads_leave_only_a_silent_broker(silent_ms, moved):
    talk = paused_broker_2(position_of_3=11, probe_ms=40)
    for _ in range(2):
        other = talk.client(3)
        other.upstream_reported(11)
        talk.request(other, METADATA)
    client = talk.client(1)
    for _ in range(2):
        assert sent(talk.request(client, METADATA)) == ["send Metadata to broker 2"]
    # Broker 2's probe is overdue after another 100 ms.
    talk.now_ms += 101 - silent_ms
    talk.respond(talk.last[-2])
    lines = talk.wait(silent_ms) + talk.settle()
    assert talk.core.cluster.view.brokers[2].overloaded
    # A read that moves has to show what the first response has shown.
    lines += talk.head(quorum(11))
    assert sent(lines) == moved
