"""Responses sent before the broker closed the connection reach the client, even behind a held read."""

import struct
from collections.abc import AsyncIterator
from typing import Final

import pytest
from kio.schema.metadata.v12 import MetadataResponse

from tests.support.fake_broker import FakeCluster, FakeRequest
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import PATIENT
from tests.support.sidecar_app import FAST, ServingSidecar, serving
from tests.support.waiting import until
from tests.unit.sidecar.net.traffic import held_read, mine, request
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.interfaces import ClientHandle

ACKNOWLEDGED: Final = 70
OUTSTANDING: Final = 71


@pytest.fixture(params=[1, 2], ids=["alone", "with another"])
async def cluster(request: pytest.FixtureRequest) -> AsyncIterator[FakeCluster]:
    async with FakeCluster(request.param) as found:
        yield found


@pytest.fixture
async def sidecar(cluster: FakeCluster) -> AsyncIterator[ServingSidecar]:
    async with serving(str(cluster.brokers[1].address), consistency=PATIENT, cluster={"probe": FAST}) as found:
        yield found


def produce(correlation_id: int) -> bytes:
    return request(ApiKey.PRODUCE, 9, {"acks": 1}, correlation_id=correlation_id)


def outstanding(client: ClientHandle) -> int:
    """Returns the number of requests without a response from the client's broker."""
    return len(client.connection.upstream_in_flight) + client.connection.relayed.count


@pytest.mark.parametrize("dies", [False, True], ids=["closes", "dies"])
async def test_acknowledgements_behind_a_held_read_are_delivered(
    sidecar: ServingSidecar, cluster: FakeCluster, *, dies: bool
) -> None:
    broker = cluster.brokers[1]
    responses: list[dict[str, object]] = [{}, {}] if dies else [{}]

    def respond(_: FakeRequest) -> dict[str, object] | None:
        return responses.pop() if responses else None

    broker.handlers[ApiKey.PRODUCE] = respond
    async with await RawConnection.open(sidecar.nodes[1]) as client:
        await held_read(sidecar, cluster, client)
        (inside,) = sidecar.app.driver.clients
        await client.send_bytes(produce(ACKNOWLEDGED) + produce(OUTSTANDING))
        await until(lambda: len(broker.asked_for(ApiKey.PRODUCE)) == 2 and outstanding(inside) == (not dies))
        if dies:
            await broker.stop()
        else:
            broker.hang_up(mine(cluster)[-1].connection)
        metadata = await client.receive(MetadataResponse)
        assert not metadata.brokers or len(cluster.brokers) == 2, "no other broker could say more"
        assert struct.unpack_from(">i", await client.receive_frame())[0] == ACKNOWLEDGED
        if dies:
            assert struct.unpack_from(">i", await client.receive_frame())[0] == OUTSTANDING
        with pytest.raises(RawClientError, match="closed"):
            await client.receive_frame()
