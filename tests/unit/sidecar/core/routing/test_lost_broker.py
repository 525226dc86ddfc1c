"""A client's broker closes the connection: what it had answered is delivered before the client's connection ends."""

import pytest

from tests.unit.sidecar.core.conversation import Conversation
from tests.unit.sidecar.core.routing.reads.steps import answered, behind, routed_reads, sends
from tests.unit.sidecar.core.routing.starts import METADATA
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.consistency_state import Rejection
from tidegate.sidecar.core.routing.settings import GateSettings, OnTimeout


def test_acknowledgements_are_delivered_before_the_connection_closes() -> None:
    talk = Conversation()
    client = routed_reads(talk)
    read, produce = talk.last[-1], sends(talk, client, ApiKey.PRODUCE)
    sends(talk, client, ApiKey.PRODUCE)
    assert answered(talk, produce) == []
    assert talk.close_upstream(client) == [], "one response is there, the other never comes"
    assert talk.respond(read) == ["deliver", "close client: broker_closed"]
    assert client.in_flight == 1


@pytest.mark.parametrize("on_timeout", [OnTimeout.ERROR, OnTimeout.CLOSE])
def test_a_held_read_is_refused_without_its_broker(on_timeout: OnTimeout) -> None:
    talk, client = behind(GateSettings(on_timeout=on_timeout))
    read = talk.last[-1]
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    talk.close_upstream(client)
    released, refused = talk.wait(0)
    assert released == "release Metadata: error (broker behind)"
    assert refused.startswith("refuse Metadata")
    assert talk.refuse(read) == ["deliver", "close client: broker_closed"]
    assert not client.in_flight


def test_the_stall_limit_includes_rejections() -> None:
    talk = Conversation(carries_state=True)
    client = routed_reads(talk)
    read = talk.last[-1]
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    since_ms = talk.now_ms
    talk.wait(40)
    assert talk.request(talk.client(1, identity=None), METADATA) == [], "so that its broker is probed often"
    talk.shows(1, 11)
    assert talk.close_channel(2)[-1] == "send Metadata upstream"
    assert talk.reject(read, Rejection.STALE) == ["open channel to 2"]
    assert talk.now_ms < since_ms + 99
    assert talk.wait(since_ms + 99 - talk.now_ms) == []
    assert talk.wait(1)[-1] == "send Metadata upstream"


def test_the_stall_limit_starts_again_after_everything_was_delivered() -> None:
    talk, client = behind()
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    talk.wait(100)
    assert talk.respond(talk.last[-1]) == ["deliver"]
    assert talk.request(client, METADATA) == []
    assert answered(talk, sends(talk, client, ApiKey.PRODUCE)) == []
    assert talk.wait(99) == []
    assert talk.wait(1)[-1] == "send Metadata upstream"
