"""A relay between two sockets in memory."""

import itertools
from contextlib import contextmanager
from unittest.mock import patch

from tests.unit.codec.addressed import answer
from tests.unit.sidecar.net.fakes import Harness
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.scripts import strings
from tests.unit.sidecar.net.string_socket import whole
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.frames import frame
from tidegate.codec.headers import ResponseHeader, encode_response_header, response_body_offset
from tidegate.codec.walk import WALKED
from tidegate.config.sidecar import Limits
from tidegate.sidecar.net.clients.dispatcher import Dispatcher

FETCH, OPAQUE = (ApiKey.FETCH, 17), (ApiKey.HEARTBEAT, 4)


class Wire(Harness):
    """A harness whose client and broker send exactly the given chunks."""

    def ask(self, api):
        body = {"acks": 1} if api[0] == ApiKey.PRODUCE else {} if api[0] in WALKED else None
        self.client.data_received(request(*api, 7, body))

    def answer(self, data, cuts=()):
        """Returns what the client receives."""
        for start, end in itertools.pairwise([0, *sorted(cuts), len(data)]):
            self.client.upstream.data_received(data[start:end])
        return self._socket.taken()

    def is_new(self, data):
        """Sends a request; returns whether the relay did not know it."""
        with patch.object(Dispatcher, "request", autospec=True, side_effect=Dispatcher.request) as asked:
            self.client.data_received(data)
        return asked.called


@contextmanager
def wired(warm=True):
    with (
        strings(),
        patch("tidegate.sidecar.net.relay.STREAM_BYTES_MIN", 0),
        patch("tidegate.sidecar.net.clients.dispatcher.STREAM_BYTES_MIN", 0),
    ):
        wire = Wire(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        wire.opens()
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
