"""What `/recent` shows of gated reads."""

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.test_gate import at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.exchanges.recent_reads import DECIDED_MAX, DIRECT_MAX, RecentRead
from tidegate.sidecar.core.exchanges.recent_words import sentence
from tidegate.sidecar.core.sessions.bounds import WaitReason


def latest(talk: Conversation) -> RecentRead:
    return talk.core.gate.recent.latest()[0]


def test_a_read_after_a_write_names_it() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, ApiKey.CREATE_TOPICS)
    talk.respond(talk.last[-1])
    talk.wait(3)
    talk.request(client, ApiKey.METADATA)
    talk.head(quorum(11))
    talk.shows(2, 11)
    talk.channel(2, position=11)
    read = latest(talk)
    assert (read.offset, read.why, read.held_why) == (11, WaitReason.OWN_WRITE, WaitReason.OWN_WRITE)
    assert read.write is not None
    assert read.write.api_key == ApiKey.CREATE_TOPICS
    assert read.decided_ms - read.waited_ms - read.write.at_ms == 3
    assert (read.decision, read.node_id, read.answered_ms) == ("route", 2, None)
    talk.respond(talk.last[-1])
    assert sentence(latest(talk)).endswith("; brokers 1 at 10, 2 at 11; answered by 2")


def test_the_position_shown_is_the_one_that_decided() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, ApiKey.CREATE_TOPICS)
    talk.respond(talk.last[-1])
    talk.request(client, ApiKey.METADATA)
    talk.head(quorum(11))
    talk.channel(2, position=11)  # told on the connection itself, before any probe
    read = latest(talk)
    assert (read.offset, read.decision, read.node_id, read.brokers[NodeId(2)].visible) == (11, "route", 2, 11)


def test_an_earlier_read_replaces_the_write_as_the_reason() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    first, second = talk.client(1), talk.client(2)
    talk.request(first, ApiKey.CREATE_TOPICS)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    talk.shows(1, 11)
    talk.request(first, ApiKey.METADATA)
    talk.respond(talk.last[-1])
    assert latest(talk).why is WaitReason.OWN_WRITE
    talk.shows(1, 12)
    talk.request(second, ApiKey.METADATA)
    talk.shows(2, 12)
    assert (latest(talk).offset, latest(talk).why, latest(talk).write) == (12, WaitReason.EARLIER_READ, None)


def test_a_read_that_fails_is_shown() -> None:
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, ApiKey.CREATE_TOPICS)
    talk.respond(talk.last[-1])
    talk.request(client, ApiKey.METADATA)
    talk.head(quorum(11))
    talk.wait(talk.core.gate.settings.wait_timeout_ms)
    assert (latest(talk).decision, latest(talk).node_id, latest(talk).offset) == ("error", None, 11)


def test_only_the_last_reads_are_kept() -> None:
    for fast, kept in ((True, DIRECT_MAX), (False, DECIDED_MAX)):
        talk = Conversation(fast=fast)
        at_rest(talk, 1, 2)
        client = talk.client(1)
        talk.shows(1, 10)
        for _ in range(kept + 5):
            talk.request(client, ApiKey.METADATA)
            talk.respond(talk.last[-1])
        reads = talk.core.gate.recent.latest()
        assert [read.decision for read in reads[:kept]] == ["forward"] * kept
        assert len(reads) < kept + 5
