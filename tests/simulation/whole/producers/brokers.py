"""The cluster of the producers' seeds. Its brokers take time for records and reads, and keep the partitions' logs.

The backend's listener already behaves like Kafka's: it handles one request of a connection at a time, and drops the
connection's backlog once a response cannot be written.
"""

import asyncio
import contextlib
from collections import defaultdict
from unittest.mock import patch

from tests.simulation.whole.cluster import CLIENT_ID, Cluster, produce_response
from tests.support.simulated_time import elapsed_s
from tidegate.backend.net.broker.apis import BrokerApis
from tidegate.backend.net.listener import listener
from tidegate.codec import decode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import client_id_of, peek_request, read_request_header

LISTING_BYTES = 1 << 19
_PADDING = bytes((1, 100, 0x80, 0x80, 0x20)) + bytes(LISTING_BYTES)
"""One tagged field that nobody knows: the count, the tag, and the size as a varint."""
_NO_RESPONSE = b""


class RecordingCluster(Cluster):
    """Each producer has a partition of its own, which it shares only with its successor.

    Attributes:
        logs: by client id, the time and the number of each record, in the partition's order.
        produce_times_s: by client id, how long a broker takes for a Produce.
        read_s: by node id, how long the broker takes for a Metadata request of these clients. Probes stay quick.
    """

    def __init__(self, note, **named):
        super().__init__(note, controllers=1, **named)
        self.logs = defaultdict(list)
        self.produce_times_s = {}
        self.read_s = {}

    @contextlib.contextmanager
    def like_kafka(self):
        write = listener._Connection._write

        def write_any_response(connection, payload):
            if payload != _NO_RESPONSE:
                write(connection, payload)

        with (
            super().like_kafka(),
            patch.object(BrokerApis, "handle", self._with_slow_reads(BrokerApis.handle)),
            patch.object(listener._Connection, "_write", write_any_response),
        ):
            yield

    def _with_slow_reads(self, handle):
        async def respond(apis, payload, client, **named):
            response = await handle(apis, payload, client, **named)
            if peek_request(payload)[0] != ApiKey.METADATA or not client_id_of(payload).startswith(CLIENT_ID):
                return response
            if client_id_of(payload) in self.produce_times_s:
                await asyncio.sleep(self.read_s.get(apis._node_info.node_id, 0))
            # Padding makes a listing large without the processor time that thousands of topics would take.
            return response[:-1] + _PADDING if _decode(payload)[1]["topics"] is None else response

        return respond

    async def _produce(self, _node_id, payload):
        header, request = _decode(payload)
        records = request["topic_data"][0]["partition_data"][0]["records"]
        self.logs[header.client_id].append((elapsed_s(), int.from_bytes(records[:4], signed=True)))
        await asyncio.sleep(self.produce_times_s[header.client_id])
        return produce_response(header) if request["acks"] else _NO_RESPONSE


def _decode(payload):
    header, at = read_request_header(payload)
    return header, decode_request(header.api_key, header.api_version, payload, at)
