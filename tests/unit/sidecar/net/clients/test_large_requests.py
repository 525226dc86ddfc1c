"""A large request is streamed to the broker, and no other gets between its bytes."""

from tests.unit.sidecar.net.fakes import Harness, catch_up
from tests.unit.sidecar.net.messages import expected_responses, payloads_of, request
from tests.unit.sidecar.net.scripts import apply, strings
from tests.unit.sidecar.net.string_socket import whole
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import Limits


async def test_a_released_read_never_splits_a_large_produce() -> None:
    write = request(ApiKey.CREATE_TOPICS, 7, 1, {})
    read = request(ApiKey.METADATA, 12, 2, {})
    records = bytes(2500)
    produce = request(
        ApiKey.PRODUCE, 9, 3, {"acks": 1, "topic_data": [{"partition_data": [{"index": 0, "records": records}]}]}
    )
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
        harness.opens()
        await apply(harness, ("client_sends", write))
        harness.commits(1)
        await apply(harness, ("broker_responds", 1))
        await apply(harness, ("client_sends", read + produce[:1500]))
        assert len(harness.driver.core.gate.held) == 1
        await catch_up(harness)
        assert not harness.driver.core.gate.held
        await apply(harness, ("client_sends", produce[1500:]))
        assert harness.requests == payloads_of(write + produce + read)
        await apply(harness, ("broker_responds", 2))
        assert harness.responses == expected_responses(payloads_of(write + read + produce))
        harness.leaves()
