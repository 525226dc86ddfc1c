"""A relay before a controller that withholds one request, and delivers it after the sender's connection has closed."""

import asyncio
import contextlib

from tests.support.kafka.ports import HOST
from tidegate.codec.headers import peek_request


class Withheld:
    """The next request of an API, from the moment at which a test asks for it until the controller has responded."""

    def __init__(self, api_key, *, closes):
        self.api_key = api_key
        self.closes = closes
        self.taken = asyncio.Event()
        self.released = asyncio.Event()
        self.answered = asyncio.Event()

    async def deliver(self):
        """Returns when the controller has responded to the late copy."""
        self.released.set()
        await self.answered.wait()


class LateRelay:
    """Relays requests to `target`; a node has one request in flight on a connection."""

    def __init__(self, target):
        self._target = target
        self._wanted = None
        self._connections = set()

    async def __aenter__(self):
        self._server = await asyncio.start_server(self._accept, HOST, 0)
        self.address = self._server.sockets[0].getsockname()
        return self

    async def __aexit__(self, *_):
        self._server.close()
        for connection in self._connections:
            connection.cancel()
        await asyncio.gather(*self._connections, return_exceptions=True)

    def withhold(self, api_key, *, closes):
        """Keeps the next request of an API. With `closes`, the sender's connection breaks; else it falls silent."""
        self._wanted = Withheld(api_key, closes=closes)
        return self._wanted

    def _accept(self, reader, writer):
        connection = asyncio.create_task(self._relay(reader, writer))
        connection.add_done_callback(lambda _: writer.close())
        self._connections.add(connection)

    async def _relay(self, from_node, to_node):
        with contextlib.suppress(OSError, EOFError):
            from_controller, to_controller = await asyncio.open_connection(*self._target)
            with contextlib.closing(to_controller):
                while not (withheld := self._take(request := await _read_frame(from_node))):
                    to_controller.write(request)
                    to_node.write(await _read_frame(from_controller))
                if withheld.closes:
                    to_node.close()
                await withheld.released.wait()
                to_controller.write(request)
                to_node.write(await _read_frame(from_controller))
                withheld.answered.set()

    def _take(self, request):
        withheld = self._wanted
        if withheld is None or withheld.api_key != peek_request(request[4:])[0]:
            return None
        self._wanted = None
        withheld.taken.set()
        return withheld


async def _read_frame(reader):
    size = await reader.readexactly(4)
    return size + await reader.readexactly(int.from_bytes(size))
