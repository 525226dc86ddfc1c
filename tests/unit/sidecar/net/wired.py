"""`connected` for tests of the relay: every frame is streamed, and the test cuts the bytes itself."""

import itertools
from contextlib import contextmanager
from unittest.mock import patch

from tests.unit.codec.addressed import answer
from tests.unit.sidecar.net.clients.scene import OneConnection, connected
from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, response_body_offset
from tidegate.codec.walk import WALKED
from tidegate.sidecar.net.clients.dispatcher import Dispatcher

FETCH, OPAQUE = (ApiKey.FETCH, 17), (ApiKey.HEARTBEAT, 4)


class Wire(OneConnection):
    """A connection whose client and broker send exactly the given chunks."""

    def ask(self, api):
        body = {"acks": 1} if api[0] == ApiKey.PRODUCE else {} if api[0] in WALKED else None
        self.client.data_received(request(*api, 7, body))

    def answer(self, data, cuts=()):
        """Returns what the client receives."""
        for start, end in itertools.pairwise([0, *sorted(cuts), len(data)]):
            self.client.upstream.data_received(data[start:end])
        return self.transport.taken()

    def is_new(self, data):
        """Sends a request; returns whether the relay did not know it."""
        with patch.object(Dispatcher, "request", autospec=True, side_effect=Dispatcher.request) as asked:
            self.client.data_received(data)
        return asked.called


@contextmanager
def wired(warm=True):
    with connected(kind=Wire, stream_bytes_min=0) as wire:
        if warm:
            # Shows that the broker sends no ConsistencyState.
            wire.ask(OPAQUE)
            wire.answer(response(OPAQUE))
        yield wire
        if wire.client.sent_records:
            # Otherwise the sidecar would go on delivering the departed producer's unanswered requests.
            wire.broker_ends()
        wire.leaves()
        assert {load.in_flight for load in wire.driver.core.cluster.loads.values()} == {0}


def response(api, hosts=(), state=None, error_code=0):
    header = encode_response_header(ResponseHeader(correlation_id=7, consistency_state=state), *api)
    if api[0] not in WALKED:
        return frame(header + bytes(999))
    partition = {"records": b"r" * 3000} if api[0] in (ApiKey.FETCH, ApiKey.SHARE_FETCH) else {}
    partitions = [partition, partition, partition | {"error_code": error_code}]
    value = {
        "responses": [{"partition_responses" if api[0] == ApiKey.PRODUCE else "partitions": partitions}],
        "node_endpoints": [{"node_id": n, "host": host, "port": 9092, "rack": None} for n, host in enumerate(hosts, 1)],
    }
    payload, _ = answer(*api, value)
    return frame(header + payload[response_body_offset(payload, *api) :])
