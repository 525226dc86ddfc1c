"""What uses and writes name."""

import pytest

from tests.unit.sidecar.core.messages.sample_requests import payload_of
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.sidecar.core.exchanges.names import ALL_OFFSETS, EVERYTHING, Names, Resource, any_of
from tidegate.sidecar.core.messages.named import ELEMENTS_MAX, named_by_use
from tidegate.sidecar.core.messages.requests import read_request

_, PATTERN, ID, TOPIC, GROUP, TRANSACTION, USER = Resource
A, B, G, T, NOBODY = (TOPIC, "a"), (TOPIC, "b"), (GROUP, "g"), (TRANSACTION, "t"), (USER, "")
TWO = [{"name": name, "topic": name, "topic_id": name.encode() * 16, "partitions": [{}, {}]} for name in "ab"]
IDS = (ID, "61" * 16), (ID, "62" * 16)
RECORDS = [{**each, "partition_data": [{"records": b"\x02c" * 5000}]} for each in TWO]


def exactly(*names):
    return Names(frozenset(names))


def beginning(*names):
    return Names(prefixes=frozenset(names))


USES = [
    (ApiKey.PRODUCE, 3, {"topic_data": RECORDS, "transactional_id": "t"}, exactly(A, B, T)),
    (ApiKey.PRODUCE, 13, {"topic_data": RECORDS}, exactly(*IDS)),
    (ApiKey.FETCH, 12, {"topics": TWO}, exactly(A, B)),
    (ApiKey.FETCH, 17, {"topics": TWO}, exactly(*IDS)),
    (ApiKey.LIST_OFFSETS, 7, {"topics": TWO}, exactly(A, B)),
    (ApiKey.OFFSET_COMMIT, 2, {"group_id": "g", "topics": TWO}, exactly(G, A, B)),
    (ApiKey.OFFSET_COMMIT, 10, {"group_id": "g", "topics": TWO}, exactly(G, *IDS)),
    (ApiKey.OFFSET_FETCH, 7, {"group_id": "g", "topics": None}, exactly(G, ALL_OFFSETS)),
    (ApiKey.OFFSET_FETCH, 7, {"group_id": "g", "topics": []}, exactly(G)),
    (ApiKey.OFFSET_FETCH, 9, {"groups": [{"group_id": "g", "topics": None}]}, exactly(G, ALL_OFFSETS)),
    (ApiKey.OFFSET_FETCH, 9, {"groups": [{"group_id": "g", "topics": TWO}]}, exactly(G, A, B)),
    (ApiKey.TXN_OFFSET_COMMIT, 3, {"transactional_id": "t", "group_id": "g", "topics": TWO}, exactly(T, G, A, B)),
    (ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, {"group_id": "g", "subscribed_topic_names": ["a"]}, exactly(G, A)),
    (ApiKey.JOIN_GROUP, 9, {"group_id": "g"}, exactly(G)),
    (ApiKey.INIT_PRODUCER_ID, 4, {"transactional_id": "t"}, exactly(T)),
    (ApiKey.INIT_PRODUCER_ID, 4, {"transactional_id": None}, any_of(TOPIC)),
    (ApiKey.FIND_COORDINATOR, 0, {"key": "g"}, exactly(G)),
    (ApiKey.FIND_COORDINATOR, 4, {"key_type": 1, "coordinator_keys": ["t"]}, exactly(T)),
    (ApiKey.FIND_COORDINATOR, 6, {"key_type": 2, "coordinator_keys": ["t"]}, EVERYTHING),
    (ApiKey.SASL_HANDSHAKE, 0, {}, any_of(USER)),
    (ApiKey.SASL_HANDSHAKE, 1, {}, exactly(NOBODY)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"n,,n=a=2Cb=3D,r=nonce"}, exactly((USER, "a,b="))),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"\0alice\0n,,n=secret,"}, exactly((USER, "alice"))),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"n,,\x01auth=Bearer secret\x01\x01"}, exactly(NOBODY)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"x" * 10_000}, any_of(USER)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"y,a=admin,n=alice,r=1,tokenauth=false"}, exactly((USER, "alice"))),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"n,,n=alice"}, exactly(NOBODY)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"c=biws,r=1,n=alice,p=x"}, exactly(NOBODY)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"n,,m=extension,r=1"}, exactly(NOBODY)),
    (ApiKey.SASL_AUTHENTICATE, 2, {"auth_bytes": b"\0secret"}, exactly(NOBODY)),
    (ApiKey.LIST_GROUPS, 4, {}, EVERYTHING),
    (ApiKey.LIST_OFFSETS, 7, {"topics": [{"name": "a", "partitions": [{}] * (ELEMENTS_MAX - 1)}]}, exactly(A)),
    (ApiKey.LIST_OFFSETS, 7, {"topics": [{"name": "a", "partitions": [{}] * ELEMENTS_MAX}]}, EVERYTHING),
]


@pytest.mark.parametrize(("api_key", "version", "body", "names"), USES, ids=[f"{u[0].name} {u[1]}" for u in USES])
def test_what_a_use_names(api_key, version, body, names):
    assert named_by_use(payload_of(api_key, version, body)) == names


def test_a_use_that_is_cut_short_or_too_new_names_everything():
    payload = payload_of(ApiKey.OFFSET_COMMIT, 9, {"group_id": "g", "topics": TWO})
    assert {named_by_use(payload[:length]) for length in range(len(payload) - 1)} == {EVERYTHING}, "but its tags"
    assert named_by_use(payload[:2] + b"\0\x63" + payload[4:]) == EVERYTHING


def acl(resource_type, name, pattern):
    created = {"resource_type": resource_type, "resource_name": name or "", "resource_pattern_type": pattern}
    deleted = {"resource_type_filter": resource_type, "resource_name_filter": name, "pattern_type_filter": pattern}
    return {"creations": [created], "filters": [deleted]}


def config(resource_type, name):
    return {"resources": [{"resource_type": resource_type, "resource_name": name}]}


A_AND_ALL = exactly(A) | EVERYTHING
WRITES = [
    (ApiKey.CREATE_TOPICS, 7, {"topics": TWO}, exactly(A, B)),
    (ApiKey.CREATE_PARTITIONS, 3, {"topics": TWO}, exactly(A, B)),
    (ApiKey.DELETE_TOPICS, 5, {"topic_names": ["a"]}, exactly(A)),
    (ApiKey.DELETE_TOPICS, 6, {"topics": [{"name": "a"}, {"topic_id": b"b" * 16}]}, exactly(A, IDS[1])),
    (ApiKey.ELECT_LEADERS, 2, {"topic_partitions": [{"topic": "a"}]}, exactly(A)),
    (ApiKey.ELECT_LEADERS, 2, {"topic_partitions": None}, EVERYTHING),
    (ApiKey.ALTER_CONFIGS, 2, config(2, "a"), exactly(A)),
    (ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, config(32, "g"), exactly(G)),
    (ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, config(4, "1"), EVERYTHING),
    (ApiKey.ALTER_CONFIGS, 2, {"resources": config(2, "a")["resources"] + config(4, "")["resources"]}, A_AND_ALL),
    (ApiKey.CREATE_ACLS, 3, {"creations": acl(2, "a", 3)["creations"] + acl(4, "", 3)["creations"]}, A_AND_ALL),
    (ApiKey.CREATE_ACLS, 3, acl(5, "t", 3), exactly(T)),
    (ApiKey.CREATE_ACLS, 3, acl(2, "a", 4), beginning(A)),
    (ApiKey.CREATE_ACLS, 3, acl(3, "*", 3), any_of(GROUP)),
    (ApiKey.CREATE_ACLS, 3, acl(4, "kafka-cluster", 3), EVERYTHING),
    (ApiKey.DELETE_ACLS, 3, acl(2, "a", 1), beginning(A)),
    (ApiKey.DELETE_ACLS, 3, acl(2, "a", 2), any_of(TOPIC)),
    (ApiKey.DELETE_ACLS, 3, acl(2, None, 3), any_of(TOPIC)),
    (ApiKey.DELETE_ACLS, 3, acl(1, "a", 3), EVERYTHING),
    (ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, {"deletions": [{"name": "u"}]}, exactly((USER, "u"))),
    (ApiKey.CREATE_DELEGATION_TOKEN, 3, {"renewers": [{}]}, any_of(USER)),
    (
        ApiKey.ALTER_CLIENT_QUOTAS,
        1,
        {"entries": [{"entity": [{"entity_type": "user", "entity_name": None}]}]},
        EVERYTHING,
    ),
    (
        ApiKey.ALTER_CLIENT_QUOTAS,
        1,
        {"entries": [{"entity": [{"entity_type": "user", "entity_name": "u"}]}]},
        exactly((USER, "u")),
    ),
]


@pytest.mark.parametrize(("api_key", "version", "body", "names"), WRITES, ids=[w[0].name for w in WRITES])
def test_what_a_write_names(api_key, version, body, names):
    assert finish(read_request(payload_of(api_key, version, body))).names == names


def test_a_prefix_has_the_names_of_its_kind_that_begin_with_it():
    names = {(TOPIC, "ab"), (TOPIC, "ba"), (GROUP, "ab"), G}
    assert set((beginning(A) | exactly(G, B)).among(names)) == {(TOPIC, "ab"), G}


@pytest.mark.parametrize(
    ("resources", "is_shared", "is_mixed"),
    [
        ([(4, "1")], False, False),
        ([(4, "1"), (2, "a")], False, False),
        ([(4, "")], True, False),
        ([(4, ""), (4, "1")], True, True),
    ],
)
def test_of_brokers_configs_only_the_defaults_are_shared(resources, is_shared, is_mixed):
    body = {"resources": [config(*each)["resources"][0] for each in resources]}
    request = finish(read_request(payload_of(ApiKey.DESCRIBE_CONFIGS, 4, body)))
    assert (request.effective, request.shows_shared_effects, request.mixed) == (True, is_shared, is_mixed)


def test_a_long_search_for_coordinators_is_not_read():
    payload = payload_of(ApiKey.FIND_COORDINATOR, 0, {"key": "g"})
    assert [named_by_use(payload.ljust(PAUSE_BYTES + more)) for more in (0, 1)] == [exactly(G), EVERYTHING]


@pytest.mark.parametrize(("pattern", "named"), [("^a.*", {(PATTERN, "^a.*")}), ("", set()), (None, set())])
def test_subscription_names_its_pattern(pattern, named):
    body = {"group_id": "g", "subscribed_topic_regex": pattern}
    assert named_by_use(payload_of(ApiKey.CONSUMER_GROUP_HEARTBEAT, 1, body)).exact == {(GROUP, "g")} | named
