"""Steps of a `Conversation` about reads."""

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tests.unit.sidecar.core.routing.starts import CREATE, METADATA, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.events import ResponseBlocked, ResponseReceived
from tidegate.sidecar.core.exchanges.exchange import Exchange
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.routing.settings import GateSettings


def responded():
    talk = Conversation(brokers=1)
    talk.up(1, at=10)
    talk.all_refuse_head()
    client = talk.client(1)
    talk.request(client, METADATA)
    assert "send Metadata upstream" in talk.shows(1, 10)
    talk.wait(1000)
    assert 1 in talk.probes
    assert talk(ResponseReceived(client.upstream_responded(), b"response")) == []
    return talk, client


def after_a_write(*, validate_only=False):
    """Brokers at offset 10, and a client of broker 1 whose write was acknowledged."""
    talk = Conversation()
    at_rest(talk, 1, 2)
    client = talk.client(1)
    talk.request(client, CREATE)
    talk.last[-1].request.validate_only = validate_only
    talk.respond(talk.last[-1])
    return talk, client


def routed(talk, client, *, at):
    talk.channel(2)
    talk.shows(2, at)
    assert talk.request(client, METADATA, may_create=True) == ["send Metadata to broker 2, read-only"]


def sends(talk: Conversation, client: ClientConnection, api_key: ApiKey) -> Exchange:
    """A request passes to the client's own broker."""
    return client.forward(plain_request(api_key, 9), 1, talk.now_ms)


def answered(talk: Conversation, exchange: Exchange) -> list[str]:
    """Its broker answers; the answer leaves, or waits for its turn."""
    client = exchange.connection
    assert client.upstream_responded() is exchange
    if client.is_next(exchange):
        client.delivered(exchange)
        return []
    client.add_response(exchange, b"answer")
    return talk(ResponseBlocked(client))


def creator(talk: Conversation) -> ClientConnection:
    """A producer that has also created a topic, which no broker has shown yet."""
    at_rest(talk, 1, 2)
    client = talk.client(1)
    sends(talk, client, ApiKey.PRODUCE)
    answered(talk, client.exchanges[0])
    talk.request(client, CREATE)
    talk.respond(talk.last[-1])
    return client


def behind(settings: GateSettings | None = None) -> tuple[Conversation, ClientConnection]:
    """A producer that reads metadata; its own broker is behind, and no other accepts its login."""
    talk = Conversation(settings=settings)
    at_rest(talk, 1, 2)
    admin, client = talk.client(2), talk.client(1, identity=None)
    sends(talk, client, ApiKey.PRODUCE)
    answered(talk, client.exchanges[0])
    talk.request(admin, CREATE)
    talk.respond(talk.last[-1])
    talk.head(quorum(11))
    assert talk.request(client, METADATA) == []
    return talk, client


def routed_reads(talk: Conversation) -> ClientConnection:
    """A producer whose own broker is late: its read of metadata went to another one."""
    client = creator(talk)
    talk.request(client, METADATA, api_version=12)
    talk.head(quorum(11))
    talk.shows(2, 11)
    assert talk.channel(2, position=11)[-1] == "send Metadata to broker 2"
    talk.shows(1, 10)
    return client


def away(talk: Conversation, *node_ids: int, at: int) -> None:
    """The controllers have stopped; the brokers answer probes."""
    while not talk.core.cluster.head_tracker.unavailable:
        talk.wait(500)
        for node_id in node_ids:
            if node_id in talk.probes:
                talk.probed(node_id, at)
