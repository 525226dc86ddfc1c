"""The whole sidecar delays the first request for a stranger's new topic, and not a connection's later listing."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.late_leader import LIST_TOPICS, LateLeader
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import simulated
from tidegate.codec.api_keys import ApiKey


def offsets_of(name):
    return request(ApiKey.LIST_OFFSETS, 5, 3, {"topics": [{"name": name, "partitions": [{}]}]}, about="reader")


@pytest.mark.parametrize("has_asked_before", [False, True])
@in_simulated_time
async def test_request_for_offsets_waits_instead_of_the_listing(network, has_asked_before):
    async with simulated(network) as sidecar:
        lister, reader = await sidecar.connect(1), await sidecar.connect(2)
        await lister.ask(LIST_TOPICS)
        leader = LateLeader(sidecar)
        if has_asked_before:
            # The relay now forwards this connection's ListOffsets requests without the core.
            await reader.ask(offsets_of("another"))
        sidecar.cluster.commit(seen_by=(1,))
        lister.responses.clear()
        reader.responses.clear()

        await lister.send(LIST_TOPICS)
        await wait(0.01)
        assert b"orders" in b"".join(lister.responses)

        await reader.send(offsets_of("orders"))
        await wait(1)
        assert not reader.responses
        leader.serves = True
        sidecar.catch_up()
        await wait(0.6)
        assert len(reader.responses) == 1
