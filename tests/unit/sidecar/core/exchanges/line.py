"""A `ClientConnection` that a test drives by hand."""

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.cluster.view import Channel
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Exchange, Request
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect


def channel(channel_id: int, node_id: int) -> Channel:
    return Channel(channel_id=channel_id, node_id=NodeId(node_id), established=Seq(1), position=-1, load=Load())


class Line:
    """A connection to broker 1, and another channel to broker 2."""

    def __init__(self, *, connected: bool = True) -> None:
        self.connection = ClientConnection(1, NodeId(1))
        self.upstream = channel(1, 1)
        self.other = channel(2, 2)
        self._seq = 10
        if connected:
            self.connection.upstream_opened(self.upstream)

    def queue(self, kind: Kind, *, may_create: bool = False, payload: bytes = b"1234") -> Exchange:
        self._seq += 1
        request = Request(
            api_key=ApiKey.METADATA,
            api_version=1,
            kind=kind,
            session_effect=SessionEffect.BROKER,
            topics_end=int(may_create),
            payload=payload,
        )
        return self.connection.enqueue(request, 0, Seq(self._seq), 1.0)

    def plain(self) -> Exchange:
        request = Request(api_key=ApiKey.PRODUCE, api_version=1, kind=Kind.PLAIN, session_effect=SessionEffect.NONE)
        return self.connection.forward(request, 0, 1.0)

    def goes(self, exchange: Exchange, where: Channel) -> None:
        eligible = self.connection.eligible()
        assert eligible is not None
        assert eligible[0] is exchange
        self.connection.sent(exchange, where, 2.0)

    def answered(self, exchange: Exchange) -> None:
        if exchange.channel is self.upstream:
            assert self.connection.upstream_responded() is exchange
        self.connection.settle(exchange)
        self.connection.add_response(exchange, b"answer")


class Relay:
    """Produce requests that were forwarded without exchanges, by their correlation ids."""

    def __init__(self, line, *correlation_ids):
        self._ids = list(correlation_ids)
        line.connection.relayed = self

    @property
    def count(self):
        return len(self._ids)

    def pop(self):
        return plain_request(ApiKey.PRODUCE, 9), self._ids.pop(0), 0.5


def follows(line, *, may_create=False):
    """A read takes the fast path."""
    request = Request(
        api_key=ApiKey.METADATA,
        api_version=1,
        kind=Kind.READ,
        session_effect=SessionEffect.BROKER,
        topics_end=int(may_create),
    )
    return line.connection.send_read(request, 0, Seq(5), 3.0, line.upstream)
