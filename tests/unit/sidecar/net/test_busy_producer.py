"""A producer that always has requests in flight gets back to the relay's quick path after a burst of reads."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, instant, simulated
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.net.clients.dispatcher import Dispatcher

UNKNOWN = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
IN_FLIGHT = 900
RECORDS = 4 * IN_FLIGHT
MISSING = [{"topics": [{"name": f"missing-{number}"}], "allow_auto_topic_creation": False} for number in range(20)]
READS = [request(ApiKey.METADATA, 12, 2, body) for body in MISSING]


@pytest.mark.ci
@in_simulated_time
async def test_responses_return_to_the_quick_path(network, monkeypatch):
    dispatched = []
    response = Dispatcher.response

    def count(dispatcher, *arguments):
        dispatched.append(arguments)
        response(dispatcher, *arguments)

    def deny(asked):
        """No response equals an earlier response, so the sidecar has to read each."""
        topics = [{"name": each["name"], "error_code": UNKNOWN} for each in asked.body["topics"] or ()]
        return sidecar.cluster.metadata() | {"topics": topics}

    async with simulated(network) as sidecar:
        sidecar.brokers[1].handlers[ApiKey.METADATA] = deny
        producer = await sidecar.connect(1)
        await producer.ask(ACKS_ONE)
        await producer.ask(READS[0])
        producer.responses.clear()
        receive = producer.data_received

        def refill(data):
            before = len(producer.responses)
            receive(data)
            producer.transport.write(ACKS_ONE * (min(len(producer.responses), RECORDS) - min(before, RECORDS)))

        producer.data_received = refill
        monkeypatch.setattr(Dispatcher, "response", count)
        await producer.send(b"".join(READS) + ACKS_ONE * IN_FLIGHT)
        await instant()
        assert len(producer.responses) == len(READS) + IN_FLIGHT + RECORDS
    # Only the requests that were in flight together with the reads have to be ordered behind them.
    assert len(dispatched) <= len(READS) + IN_FLIGHT
