"""A plain TCP relay in front of the brokers, which knows nothing of Kafka. It shows what any proxy costs a producer."""

import asyncio
import contextlib

_FIRST_PORT = 29_000


class _End(asyncio.Protocol):
    """One socket of a relayed connection. It passes on data and back-pressure, and its end closes the other socket."""

    def __init__(self, other=None):
        self.transport = None
        self.other = other

    def connection_made(self, transport):
        self.transport = transport
        if self.other is None:
            transport.pause_reading()
        else:
            self.other.other = self
            self.other.transport.resume_reading()

    def data_received(self, data):
        self.other.transport.write(data)

    def pause_writing(self):
        self.other.transport.pause_reading()

    def resume_writing(self):
        self.other.transport.resume_reading()

    def connection_lost(self, _error):
        self.other.transport.close()


@contextlib.asynccontextmanager
async def relaying(loop, brokers):
    """Yields the relay's address for each broker. The relay stands still whenever the sidecar does."""
    tasks = []

    async def connect(accepted, broker):
        _, client_end = await loop.connect_accepted_socket(_End, accepted)
        transport, _ = await loop.create_connection(lambda: _End(client_end), *broker)
        return transport

    def accept(listening, broker):
        tasks.append(loop.create_task(connect(listening.accept()[0], broker)))

    addresses = {node_id: ("127.0.0.1", _FIRST_PORT + node_id) for node_id in brokers}
    with contextlib.ExitStack() as stack:
        for node_id, address in addresses.items():
            listening = stack.enter_context(contextlib.closing(loop.socket()))
            listening.bind(address)
            listening.listen(100)
            loop.sidecar_context.run(loop.add_reader, listening, accept, listening, brokers[node_id])
        yield addresses
    for task in tasks:
        # A closing socket with unsent requests reads nothing, so a broker could wait forever to write a listing.
        (await task).abort()
