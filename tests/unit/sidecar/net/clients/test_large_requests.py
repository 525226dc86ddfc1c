"""A large request is streamed to the broker, and no other gets between its bytes."""

from tests.unit.sidecar.net.clients.scene import connected
from tests.unit.sidecar.net.messages import expected_responses, payloads_of, request
from tidegate.codec.api_keys import ApiKey


async def test_a_released_read_never_splits_a_large_produce() -> None:
    write = request(ApiKey.CREATE_TOPICS, 7, 1, {})
    read = request(ApiKey.METADATA, 12, 2, {})
    records = bytes(2500)
    produce = request(
        ApiKey.PRODUCE, 9, 3, {"acks": 1, "topic_data": [{"partition_data": [{"index": 0, "records": records}]}]}
    )
    with connected(checks_bytes=True) as scene:
        await scene.sends(write)
        scene.commits(1)
        await scene.responds()
        await scene.sends(read + produce[:1500])
        assert len(scene.driver.core.gate.held) == 1
        await scene.catch_up()
        assert not scene.driver.core.gate.held
        await scene.sends(produce[1500:])
        assert scene.requests == payloads_of(write + produce + read)
        await scene.responds(2)
        assert scene.responses == expected_responses(payloads_of(write + read + produce))
