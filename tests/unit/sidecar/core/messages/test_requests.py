"""What the sidecar reads in a gated request, and what it sends to the broker."""

import pytest

from tests.unit.sidecar.core.conversation import topics as by_name
from tests.unit.sidecar.core.messages.sample_requests import metadata, payload_of, read
from tidegate.codec import decode_request, encode_request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import RequestHeader, encode_request_header, peek_request, request_body_offset
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Resource
from tidegate.sidecar.core.messages.named import ELEMENTS_MAX
from tidegate.sidecar.core.messages.requests import payload_to_send, read_only_version
from tidegate.sidecar.core.sessions.apis import SessionEffect


@pytest.mark.parametrize("version", [3, 12])
def test_each_request_is_sent_with_its_own_correlation_id(version: int) -> None:
    request = read(metadata("orders", correlation_id=7, version=version))
    for correlation_id in (7, 8):
        sent = payload_to_send(request, correlation_id, read_only=False)
        assert sent == metadata("orders", correlation_id=correlation_id, version=version)


@pytest.mark.parametrize("version", [1, 3, 4, 12])
def test_a_read_only_request_creates_no_topics(version: int) -> None:
    request = read(metadata("orders", version=version))
    sent = payload_to_send(request, -8, read_only=True)
    sent_version = read_only_version(request)
    assert peek_request(sent) == (ApiKey.METADATA, sent_version, -8)
    body = decode_request(ApiKey.METADATA, sent_version, sent, request_body_offset(sent))
    assert body["allow_auto_topic_creation"] is False
    assert [topic["name"] for topic in body["topics"]] == ["orders"]


def test_only_a_request_that_names_topics_may_create_them() -> None:
    assert read(metadata("orders")).topics_end > 0
    assert read(metadata("orders", version=3)).topics_end > 0
    assert read(metadata(None)).topics_end == 0


def test_the_consistency_state_of_the_client_is_read() -> None:
    states = [read(metadata("orders", token=token)).state for token in (1, 2)]
    assert [state and state.consistency_token for state in states] == [1, 2]


def test_large_requests_are_read_like_small_ones() -> None:
    payload = metadata("o" * 2 * PAUSE_BYTES)
    assert read(payload).topics_end > PAUSE_BYTES


@pytest.mark.parametrize(
    ("version", "topics", "lists_all"),
    [(0, [], True), (0, [{"name": "a"}], False), (1, None, True), (1, [], False), (12, None, True), (12, [], False)],
)
def test_a_request_for_all_topics_is_recognised(version: int, topics: list | None, lists_all: bool) -> None:
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=version, correlation_id=1, client_id="")
    payload = encode_request_header(header) + encode_request(ApiKey.METADATA, version, {"topics": topics})
    assert read(payload).lists_all_topics is lists_all


def test_short_reads_that_differ_only_in_the_correlation_id_are_read_once():
    def is_shared(size):
        return read(metadata("a", correlation_id=1).ljust(size)) is read(metadata("a", correlation_id=2).ljust(size))

    assert (is_shared(512), is_shared(513)) == (True, False)
    write = payload_of(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {})
    assert read(write) is not read(write), "it may have a password, which is not kept"


@pytest.mark.parametrize(("client_id", "kept"), [(None, ""), ("c" * 100, "c" * 100), ("c" * 101, "c" * 100)])
def test_the_beginning_of_the_client_id_is_kept(client_id, kept):
    header = RequestHeader(api_key=ApiKey.METADATA, api_version=1, correlation_id=1, client_id=client_id)
    assert read(encode_request_header(header) + encode_request(ApiKey.METADATA, 1, {})).client_id == kept


MANY = [f"topic-{number}" for number in range(ELEMENTS_MAX + 1)]
BY_ID = {"name": None, "topic_id": b"a" * 16}
ID = Names(frozenset({(Resource.TOPIC_ID, "61" * 16)}))


@pytest.mark.parametrize(
    ("named", "names", "may_create"),
    [
        (None, EVERYTHING, False),
        ([BY_ID], ID, False),
        ([{"name": "a"}, BY_ID], by_name("a") | ID, True),
        ([{"name": name} for name in MANY[1:]], by_name(*MANY[1:]), True),
        ([{"name": name} for name in MANY], EVERYTHING, True),
    ],
    ids=["all", "an id", "both", "at the limit", "too many"],
)
def test_what_a_metadata_request_names(named, names, may_create):
    request = read(payload_of(ApiKey.METADATA, 12, {"topics": named}))
    assert (request.names, request.topics_end > 0) == (names, may_create)


def resources(*resource_types):
    return {"resources": [{"resource_type": each, "resource_name": "1"} for each in resource_types]}


@pytest.mark.parametrize(
    ("named", "expected"),
    [
        ([(4, "1")], True),
        ([(8, "1"), (4, "1")], True),
        ([(4, "1"), (2, "1")], False),
        ([(32, "1"), (8, "1")], False),
        ([(4, "1"), (4, "")], False),
        ([(4, "")], False),
        ([], False),
    ],
)
def test_configs_about_one_broker(named, expected):
    body = {"resources": [{"resource_type": kind, "resource_name": name} for kind, name in named]}
    assert read(payload_of(ApiKey.DESCRIBE_CONFIGS, 4, body)).is_about_one_broker is expected


@pytest.mark.parametrize("topics", [None, [{"topic": "orders", "partitions": [0]}]])
def test_log_dirs_are_about_one_broker(topics):
    assert read(payload_of(ApiKey.DESCRIBE_LOG_DIRS, 4, {"topics": topics})).is_about_one_broker


@pytest.mark.parametrize(("types", "is_of_a_broker"), [((2,), False), ((32,), False), ((4, 2), True), ((2, 8), True)])
def test_the_configs_and_loggers_of_a_broker_are_read_there_and_have_to_be_in_effect(types, is_of_a_broker):
    described = read(payload_of(ApiKey.DESCRIBE_CONFIGS, 4, resources(*types)))
    assert (described.pinned, described.effective) == (is_of_a_broker, is_of_a_broker)
    for api_key in (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS):
        effect = read(payload_of(api_key, 1, resources(*types))).session_effect
        assert effect is (SessionEffect.HEAD_EFFECTIVE if is_of_a_broker else SessionEffect.HEAD)


@pytest.mark.parametrize(
    ("version", "types", "is_effective", "is_mixed"),
    [
        (0, [], True, False),
        (1, [], True, True),
        (1, [16, 32], True, False),
        (1, [2, 32], True, True),
        (1, [2, 4], False, False),
    ],
)
def test_groups_and_client_metrics_are_listed_once_they_are_in_effect(version, types, is_effective, is_mixed):
    request = read(payload_of(ApiKey.LIST_CONFIG_RESOURCES, version, {"resource_types": types}))
    assert (request.effective, request.shows_shared_effects, request.mixed) == (is_effective, is_effective, is_mixed)


@pytest.mark.parametrize(("version", "sent_version"), [(1, 4), (3, 4), (4, 4), (8, 8), (12, 12)])
def test_only_the_flag_changes_in_a_read_only_request(version, sent_version):
    body = {"topics": [{"name": "a"}], "include_topic_authorized_operations": True}
    sent = payload_to_send(read(payload_of(ApiKey.METADATA, version, body)), 1, read_only=True)
    assert sent == payload_of(ApiKey.METADATA, sent_version, body | {"allow_auto_topic_creation": False})
