"""TCP relays on loopback that make brokers respond late or hang, and record where requests go.

    with SlowBrokers(cluster.brokers) as relays:
        relays.delay(2, 200)
        ... clients and sidecars at relays.bootstrap ...

Every broker has a relay, so that all are equally far away. Responses name the relays instead of the brokers, and are
otherwise unchanged. The brokers' own traffic is not delayed: a slow broker is not late with its metadata.
"""

import asyncio
import contextlib
import threading
import time
from collections import Counter
from functools import partial

from tests.support.address import Address
from tests.support.kafka.ports import HOST
from tests.support.kafka.relay import Rule
from tidegate.codec.api_keys import ApiKey


class SlowBrokers:
    """The relays, on an event loop in a thread of their own.

    Attributes:
        nodes: the relay's address for each broker.
    """

    def __init__(self, brokers):
        self.nodes = {}
        self._brokers = brokers
        self._rules = {node_id: Rule() for node_id in brokers}
        self._requests = []
        self._servers = []
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="slow brokers", daemon=True)

    def __enter__(self):
        self._thread.start()
        self._run(self._listen())
        return self

    def __exit__(self, *_):
        self._run(self._close())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    @property
    def bootstrap(self):
        return ",".join(map(str, self.nodes.values()))

    def delay(self, node_id, delay_ms):
        """Delays each response of a broker, also those that wait already. With None, the broker hangs."""
        self._loop.call_soon_threadsafe(self._rules[node_id].set, delay_ms)

    def requests_with(self, text):
        """Returns how many requests that contain `text` each broker has received."""
        return Counter(node_id for node_id, request in list(self._requests) if text.encode() in request)

    def probes(self):
        """Returns how many ApiVersions requests of a sidecar's own each broker has received."""
        versions = (each for each in list(self._requests) if int.from_bytes(each[1][4:6]) == ApiKey.API_VERSIONS)
        return Counter(node_id for node_id, request in versions if request.startswith(b"\0\x08tidegate", 12))

    def _run(self, coroutine):
        asyncio.run_coroutine_threadsafe(coroutine, self._loop).result()

    async def _listen(self):
        for node_id in self._brokers:
            server = await asyncio.start_server(partial(self._serve, node_id), HOST, 0)
            self._servers.append(server)
            self.nodes[node_id] = Address(*server.sockets[0].getsockname())

    async def _close(self):
        for server in self._servers:
            server.close()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    async def _serve(self, node_id, from_client, to_client):
        with contextlib.closing(to_client), contextlib.suppress(OSError, asyncio.CancelledError):
            from_broker, to_broker = await asyncio.open_connection(*self._brokers[node_id])
            responses = asyncio.Queue()
            try:
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self._forward_requests(node_id, from_client, to_broker))
                    tasks.create_task(self._queue_responses(from_broker, responses))
                    tasks.create_task(self._forward_responses(node_id, responses, to_client))
            except* (OSError, EOFError):
                pass  # One side has closed the connection.
            finally:
                to_broker.close()

    async def _forward_requests(self, node_id, reader, writer):
        while True:
            request = await _read_frame(reader)
            self._requests.append((node_id, request))
            writer.write(request)

    async def _queue_responses(self, reader, responses):
        while True:
            response = await _read_frame(reader)
            for node_id, broker in self._brokers.items():
                response = response.replace(_encoded(broker), _encoded(self.nodes[node_id]))
            responses.put_nowait((time.monotonic(), response))

    async def _forward_responses(self, node_id, responses, writer):
        while True:
            arrival_s, response = await responses.get()
            await self._rules[node_id].wait_until_due(arrival_s)
            writer.write(response)


def _encoded(address):
    """In every response that names a broker, the port follows the host."""
    return address.host.encode() + address.port.to_bytes(4)


async def _read_frame(reader):
    size = await reader.readexactly(4)
    return size + await reader.readexactly(int.from_bytes(size))
