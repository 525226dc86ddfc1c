"""Requests whose work grows with the cluster leave the event loop to others. Work is counted in calls, not timed."""

import asyncio
import sys

import pytest

from tests.support.memory_backend import MemoryBackend
from tests.support.state_client import StateClient
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.image import records, sorting
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.backend.metadata.reads.dispatch import READS, handle_read
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes import elections
from tidegate.backend.metadata.writes.dispatch import decide
from tidegate.backend.metadata.writes.write import WriteContext, WriteRequest
from tidegate.backend.net.listener.encoding import decode_body, encode_body
from tidegate.backend.net.quorum import turns
from tidegate.codec import decode_request, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import finish

NAMES = [f"name-{number}" for number in range(200)]
NAMED = [{"name": name} for name in NAMES]
CLIENT = Client(principal="User:ann", can_request_tokens=True)
ANY_ACL = {
    **dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1),
    **dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter")),
}
LARGE = [
    (ApiKey.METADATA, 12, {"topics": None}),
    (ApiKey.METADATA, 9, {"topics": NAMED}),
    (ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"cursor": None}),
    (ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [{"resource_type": 2, "resource_name": name} for name in NAMES[:30]]}),
    (ApiKey.LIST_CONFIG_RESOURCES, 1, {}),
    (ApiKey.DESCRIBE_LOG_DIRS, 4, {"topics": None}),
    (ApiKey.LIST_OFFSETS, 7, {"topics": [{"name": name, "partitions": [{}]} for name in NAMES]}),
    (ApiKey.DESCRIBE_ACLS, 3, ANY_ACL),
    (ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, {}),
    (ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, {}),
    (ApiKey.DESCRIBE_DELEGATION_TOKEN, 3, {"owners": None}),
    (ApiKey.LIST_PARTITION_REASSIGNMENTS, 0, {"topics": None}),
    (ApiKey.ELECT_LEADERS, 2, {"topic_partitions": None}),
    (ApiKey.DELETE_ACLS, 3, {"filters": [ANY_ACL]}),
]
SMALL = {ApiKey.DESCRIBE_CLUSTER, ApiKey.FIND_COORDINATOR, ApiKey.INIT_PRODUCER_ID, ApiKey.LIST_GROUPS}


def everything():
    for number, name in enumerate(NAMES, 1):
        uuid = number.to_bytes(16)
        yield records.TopicRecord(name=name, topic_id=uuid)
        yield records.PartitionRecord(
            partition_id=0, topic_id=uuid, replicas=(1,), isr=(1,), leader=1, leader_epoch=0, partition_epoch=0
        )
        yield records.AccessControlEntryRecord(
            id=uuid,
            resource_type=2,
            resource_name=name,
            pattern_type=3,
            principal="User:ann",
            host="*",
            operation=3,
            permission_type=3,
        )
        yield records.ClientQuotaRecord(
            entity=(records.EntityData(entity_type="user", entity_name=name),), key="producer_byte_rate", value=1.0
        )
        yield records.UserScramCredentialRecord(
            name=name, mechanism=1, salt=b"", stored_key=b"", server_key=b"", iterations=4096
        )
        yield records.DelegationTokenRecord(
            owner="User:ann",
            requester="User:ann",
            renewers=(),
            issue_timestamp=0,
            max_timestamp=1,
            expiration_timestamp=1,
            token_id=name,
        )


@pytest.fixture(scope="module")
def image():
    backend = MemoryBackend()
    backend.commit(everything())
    return backend.image


def respond(image, api_key, version, request):
    if api_key in READS:
        reader = Reader(image=image, effective_image=image, node_id=1, client=CLIENT, tokens=TokenSettings(secret="s"))
        response = yield from handle_read(api_key, version, request, reader)
    else:
        write = WriteRequest(api_key=api_key, api_version=version, body=request, client=CLIENT, broker_id=1)
        context = WriteContext(now_ms=0, new_uuid=bytes, controller_id=3001)
        response = (yield from decide(write, image, context)).response
    yield from encode_body(api_key, version, response)


def longest_step(work):
    """The largest share of the work's calls that lies between two pauses."""
    calls = [0]

    def count(*_):
        calls[-1] += 1

    sys.setprofile(count)
    try:
        calls.extend(0 for _ in work)
    finally:
        sys.setprofile(None)
    return max(calls) / sum(calls)


def test_covers_every_read():
    assert READS - {api_key for api_key, _, _ in LARGE} == SMALL


@pytest.mark.parametrize(("api_key", "version", "body"), LARGE, ids=[f"{key.name}-{v}" for key, v, _ in LARGE])
def test_large_response_pauses(image, api_key, version, body, monkeypatch):
    monkeypatch.setattr(sorting, "RUN_ITEMS", 10)
    request = decode_request(api_key, version, encode_request(api_key, version, body))
    # The first response compiles the encoder.
    finish(respond(image, api_key, version, request))
    assert longest_step(respond(image, api_key, version, request)) < 1 / 20


def test_large_request_pauses():
    payload = encode_request(ApiKey.METADATA, 12, {"topics": NAMED * 30})
    assert finish(decode_body(ApiKey.METADATA, 12, payload, 0)) == decode_request(ApiKey.METADATA, 12, payload)
    assert longest_step(decode_body(ApiKey.METADATA, 12, payload, 0)) < 1 / 20


def test_sort_merges_its_runs():
    numbers = [number * 7919 % 1000 for number in range(1000)]
    assert list(finish(sorting.sort(numbers, key=str, where=bool))) == sorted(range(1, 1000), key=str)


async def test_long_works_share_one_turn(monkeypatch):
    monkeypatch.setattr(turns, "TURN_S", 0)
    steps = []
    queue = asyncio.Lock()

    def work(name):
        for _ in range(3):
            yield
            steps.append(name)

    works = asyncio.gather(*(turns.in_turns(work(name), queue) for name in "abc"))
    while not works.done():
        before = len(steps)
        await asyncio.sleep(0)
        assert len(steps) <= before + 1
    assert "".join(steps) == "abcabcabc"


async def test_small_read_overtakes_a_list(monkeypatch):
    monkeypatch.setattr(turns, "TURN_S", 0)
    async with Backend(embedded(controllers=1, brokers=1)) as backend:
        broker = backend.broker(1)
        await broker.publication.wait_published(await backend.controller.append(list(everything())))
        async with await StateClient.open(broker.address) as large, await StateClient.open(broker.address) as small:
            await large.send(ApiKey.METADATA, 12, {"topics": None})
            listing = asyncio.create_task(large.receive())
            for _ in range(3):
                await small.ask(ApiKey.METADATA, 12, {"topics": NAMED[:1]})
            assert not listing.done()
            await backend.controller.append([records.RemoveTopicRecord(topic_id=(100).to_bytes(16))])
            assert [topic["name"] for topic in (await listing).body["topics"]] == sorted(NAMES)


def test_elections_keep_no_traceback(image):
    finish(respond(image, ApiKey.ELECT_LEADERS, 2, {"topic_partitions": None}))
    assert elections._NOT_NEEDED.__traceback__ is None
