"""A relay without the rest of the sidecar. What it writes, and what it asks of its dispatcher, is noted in one list."""

import struct

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.sidecar.core.cluster.load import Load
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.sessions.apis import Kind, SessionEffect
from tidegate.sidecar.net.relay import Relay, RequestTemplate
from tidegate.sidecar.net.traffic import Traffic

OPAQUE, SILENT, FETCH = (ApiKey.HEARTBEAT, 4), (ApiKey.PRODUCE, 9), (ApiKey.FETCH, 17)
READ, UNKNOWN = (ApiKey.METADATA, 12), (999, 0)


def asking(api, correlation_id=7, body=b"body"):
    """Returns the frame of a request; its size is that of the body plus 8."""
    return frame(struct.pack(">hhi", *api, correlation_id) + body)


def answering(correlation_id=7, body=b"body"):
    """Returns the frame of a response; its size is that of the body plus 4."""
    return frame(struct.pack(">i", correlation_id) + body)


class Notes:
    """A transport that notes each write under its name."""

    def __init__(self, notes, name, socket=None):
        self.notes, self.name, self.get_extra_info, self.buffered = notes, name, {"socket": socket}.get, 0

    def write(self, data):
        self.notes.append((self.name, data if isinstance(data, list) else bytes(data)))

    writelines = write

    def get_write_buffer_size(self):
        return self.buffered


class LoneRelay:
    """The relay knows `OPAQUE`, `SILENT`, `FETCH` and `READ`, and the time is 2 s.

    Attributes:
        then: by the name of a method of the dispatcher, what that does after it is noted.
    """

    def __init__(self, *, frame_bytes_max=1 << 20, in_flight_max=100, has_broker=True):
        self.now_s, self.notes, self.counters, self.load = 2.0, [], Traffic(), Load()
        self.then = {"request": lambda data, at: min(len(data), at + 4 + int.from_bytes(data[at : at + 4]))}
        self.connection = ClientConnection(1, 1, in_flight_max=in_flight_max)
        self.relay = Relay(self.counters, frame_bytes_max, lambda: self.now_s)
        self.relay.open(self.connection, self.load, _Dispatcher(self))
        self.relay.client.open(Notes(self.notes, "client"))
        if has_broker:
            self.relay.broker.open(Notes(self.notes, "broker"))
        self.read = Request(api_key=READ[0], api_version=READ[1], kind=Kind.READ, session_effect=SessionEffect.NONE)
        self.knows(READ, RequestTemplate(self.read, b"body"))
        self.knows(SILENT, RequestTemplate(plain_request(*SILENT), b"", True))
        self.knows(OPAQUE)
        self.knows(FETCH)

    def knows(self, api, known=None):
        self.relay.remember(api[0] << 16 | api[1], known or RequestTemplate(plain_request(*api)))

    def warmed(self):
        """Has the broker respond once, and show that it sends no ConsistencyState."""
        self.relay.looks_for_state = False
        self.client_sends(asking(OPAQUE))
        self.broker_sends(answering())
        return self

    def client_sends(self, data):
        """Returns what that leads to."""
        self.relay.from_client(data)
        return self.taken()

    def broker_sends(self, data):
        """Returns what that leads to."""
        self.relay.from_broker(data)
        return self.taken()

    def taken(self):
        """Returns the notes since the last call."""
        notes, self.notes[:] = list(self.notes), []
        return notes


class _Dispatcher:
    def __init__(self, owner):
        self._owner = owner

    def __getattr__(self, name):
        def method(*arguments):
            self._owner.notes.append((name, *(str(a) if isinstance(a, Exception) else a for a in arguments)))
            return self._owner.then.get(name, lambda *_: None)(*arguments)

        return method
