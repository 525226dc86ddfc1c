"""Responses sent before the broker closed the connection reach the client, even behind a held read."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import METADATA, NO_BARRIER, simulated
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import response_body_offset

ACKNOWLEDGED = 70
OUTSTANDING = 71


def produce(correlation_id):
    return request(ApiKey.PRODUCE, 9, correlation_id, {"acks": 1})


@pytest.mark.parametrize("broker_count", [1, 2], ids=["alone", "with another"])
@pytest.mark.parametrize("dies", [False, True], ids=["closes", "dies"])
@in_simulated_time
async def test_acknowledgements_behind_a_held_read_are_delivered(network, broker_count, dies):
    async with simulated(network, broker_count=broker_count, consistency=NO_BARRIER) as sidecar:
        broker = sidecar.brokers[1]
        results = [{}, {}] if dies else [{}]
        broker.handlers[ApiKey.PRODUCE] = lambda _request: results.pop() if results else None
        client = await sidecar.connect(1, first=METADATA)
        await sidecar.hold_reads()
        await client.send(METADATA)
        await client.send(produce(ACKNOWLEDGED) + produce(OUTSTANDING))
        assert (len(sidecar.app.driver.core.gate.held), sidecar.produced(), len(client.responses)) == (1, 2, 1)
        if dies:
            await broker.stop()
        else:
            broker.hang_up(broker.asked_for(ApiKey.PRODUCE)[-1].connection)
        await wait(1)

        _, payload, *acknowledgements = client.responses
        metadata = decode_response(ApiKey.METADATA, 12, payload, response_body_offset(payload, ApiKey.METADATA, 12))
        assert not metadata["brokers"] or broker_count == 2, "no other broker could say more"
        expected = [ACKNOWLEDGED, OUTSTANDING] if dies else [ACKNOWLEDGED]
        assert [int.from_bytes(each[:4]) for each in acknowledgements] == expected
        assert client.closed_s is not None
