"""The checks of each kind of write tell a broker that has it from one that does not."""

import pytest

from tests.support.backend import steady
from tests.support.state_client import StateClient
from tests.support.write_script import BROKER, SET, TOPIC, configs, writes
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.codec import decode_request, decode_response, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions
from tidegate.sidecar.core.cluster.checks.write_checks import BeginLogin, CheckResult, Describe
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.cluster.view import Broker
from tidegate.sidecar.core.sessions.apis import TRAITS, Kind, SessionEffect

SHOWN, UNKNOWN, NOT_YET, REFUSED = CheckResult
OLD, NEW = b"o" * 16, b"n" * 16


def as_received(key, response, version=-1):
    version = known_versions(key)[version]
    return decode_response(key, version, encode_response(key, version, response))


def checks_of(key, request, response, version=-1):
    version = known_versions(key)[version]
    request = decode_request(key, version, encode_request(key, version, request))
    return list(WRITES[key].checks(request, as_received(key, response, version)))


def judged(key, request, response, shown):
    (check,) = checks_of(key, request, response)
    return check.judge(as_received(check.api_key, shown))


def test_every_metadata_write_has_a_row():
    keys = {key for key, it in TRAITS.items() if it.kind is Kind.WRITE and it.session_effect is not SessionEffect.NONE}
    assert WRITES.keys() == keys


@pytest.mark.parametrize("oldest", [False, True], ids=["new versions", "oldest versions"])
async def test_a_broker_passes_the_checks_once_it_has_the_write(oldest):
    async def finding(client, checks):
        (check,) = (check for check in checks if isinstance(check, Describe))
        return check.judge((await client.ask(check.api_key, known_versions(check.api_key)[-1], check.request)).body)

    async with (
        Backend(steady(embedded(controllers=1, brokers=2))) as backend,
        await StateClient.open(backend.broker(1).address) as writer,
        await StateClient.open(backend.broker(2).address) as reader,
    ):
        late = backend.broker(2)
        for key, version, request in writes("orders"):
            late.paused = True
            response = await writer.ask(key, version, request)
            assert response.errors() == {0}, request
            checks = checks_of(key, request, response.body, 0 if oldest else version)
            assert await finding(reader, checks) is NOT_YET, request
            late.paused = False
            for broker in backend.brokers.values():
                await broker.publication.wait_effective(backend.head_offset)
            assert await finding(reader, checks) is SHOWN, request


@pytest.mark.parametrize(
    ("result", "topic", "finding"),
    [
        ({"topic_id": NEW}, {"topic_id": NEW, "partitions": [{}, {}]}, SHOWN),
        ({"topic_id": NEW}, {"topic_id": OLD, "partitions": [{}, {}]}, NOT_YET),
        ({}, {"topic_id": NEW, "partitions": [{}]}, NOT_YET),
        ({}, {"partitions": [{}, {"leader_id": -1}]}, NOT_YET),
        ({}, {"error_code": ErrorCode.TOPIC_AUTHORIZATION_FAILED}, REFUSED),
        ({}, {"error_code": ErrorCode.UNKNOWN_SERVER_ERROR}, UNKNOWN),
        ({"error_code": ErrorCode.REQUEST_TIMED_OUT}, {"error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}, NOT_YET),
        ({"error_code": ErrorCode.TOPIC_ALREADY_EXISTS}, {"partitions": [{"leader_id": -1}]}, SHOWN),
    ],
)
def test_a_new_topic_beside_a_refused_one(result, topic, finding):
    request = {"topics": [{"name": "t", "num_partitions": 2}, {"name": "refused"}]}
    response = {"topics": [{"name": "t", **result}, {"name": "refused", "error_code": ErrorCode.POLICY_VIOLATION}]}
    assert judged(ApiKey.CREATE_TOPICS, request, response, {"topics": [{"name": "t", **topic}]}) is finding


@pytest.mark.parametrize(("shown_id", "finding"), [(OLD, NOT_YET), (NEW, SHOWN)])
def test_a_deleted_topic_may_be_made_again_at_once(shown_id, finding):
    response, shown = {"responses": [{"name": "t", "topic_id": OLD}]}, {"topics": [{"name": "t", "topic_id": shown_id}]}
    assert judged(ApiKey.DELETE_TOPICS, {}, response, shown) is finding


@pytest.mark.parametrize(
    ("value", "config", "finding"),
    [
        ("secret", {"value": None, "is_sensitive": True}, UNKNOWN),
        ("1", {"value": "1", "config_source": 5}, NOT_YET),
        ("9223372036854775807", {"value": "9223372036854775806"}, NOT_YET),
        ("0.0001", {"value": "1.0E-4"}, SHOWN),
        ("sNaN", {"value": "sNaN"}, SHOWN),
        ("1e99999999999999999999", {"value": "1"}, NOT_YET),
    ],
)
def test_the_value_of_a_config(value, config, finding):
    request, response = (
        configs(TOPIC, "t", (SET, "k", value)),
        {"responses": [{"resource_type": 2, "resource_name": "t"}]},
    )
    shown = {"results": [{"configs": [{"name": "k", "config_source": 1, **config}]}]}
    assert judged(ApiKey.INCREMENTAL_ALTER_CONFIGS, request, response, shown) is finding


def test_only_with_zookeeper_the_name_of_a_deleted_topic_is_tried():
    (check,) = checks_of(ApiKey.DELETE_TOPICS, {}, {"responses": [{"name": "t"}]})
    gone = {"topics": [{"name": "t", "error_code": ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}]}
    assert check.in_effect(gone)(Broker(node_id=1, versions={ApiKey.CREATE_TOPICS: (0, 7)}), False) == []
    (tried,) = check.in_effect(gone)(Broker(node_id=1, versions={ApiKey.STOP_REPLICA: (0, 4)}), False)
    assert (tried.request["validate_only"], tried.request["topics"][0]["assignments"]) == (
        True,
        [{"broker_ids": [1, 1]}],
    )
    (topic,) = tried.request["topics"]
    assert topic["num_partitions"] == topic["replication_factor"] == -1, "as the protocol demands with assignments"
    codes = ("TOPIC_ALREADY_EXISTS", "INVALID_REPLICA_ASSIGNMENT", "NOT_CONTROLLER", "TOPIC_AUTHORIZATION_FAILED")
    results = [tried.judge({"topics": [{"error_code": ErrorCode[code]}]}) for code in codes]
    assert results == [NOT_YET, SHOWN, SHOWN, REFUSED]


def test_only_a_broker_itself_describes_its_configs():
    response = {"responses": [{"resource_type": BROKER, "resource_name": "2"}]}
    (check,) = checks_of(ApiKey.INCREMENTAL_ALTER_CONFIGS, configs(BROKER, "2", (SET, "k", "v")), response)
    assert check.node_id == 2


def test_a_login_begins_only_with_new_credentials_and_only_with_a_few():
    new = [{"name": f"u{n}", "mechanism": 2, "iterations": 4096, "salt": b"s"} for n in range(5)]
    request = {"upsertions": new, "deletions": [{"name": "gone", "mechanism": 1}]}
    response = {"results": [{"user": name} for name in ("gone", *(each["name"] for each in new))]}
    _, *logins = checks_of(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, request, response)
    assert logins == [BeginLogin("SCRAM-SHA-512", name, b"s", 4096) for name in ("u2", "u3", "u4")]
    shows_effect = WRITES[ApiKey.ALTER_USER_SCRAM_CREDENTIALS].shows_effect
    assert shows_effect({"upsertions": new[:3], "deletions": []})
    assert not shows_effect(request | {"deletions": []})
    assert not shows_effect(request | {"upsertions": []})


def tokens(*expiries_ms):
    return {"tokens": [{"hmac": b"other"}, *({"hmac": b"h", "expiry_timestamp": ms} for ms in expiries_ms)]}


@pytest.mark.parametrize(
    ("key", "written", "response", "before", "after"),
    [
        (ApiKey.CREATE_DELEGATION_TOKEN, {}, {"hmac": b"h", "expiry_timestamp_ms": 5}, tokens(), tokens(5)),
        (ApiKey.RENEW_DELEGATION_TOKEN, {"hmac": b"h"}, {"expiry_timestamp_ms": 9}, tokens(5), tokens(9)),
        (ApiKey.EXPIRE_DELEGATION_TOKEN, {"hmac": b"h", "expiry_time_period_ms": -1}, {}, tokens(9), tokens()),
        (
            ApiKey.UPDATE_FEATURES,
            {"feature_updates": [{"feature": "f", "max_version_level": 1}]},
            {},
            {},
            {"finalized_features": [{"name": "f", "max_version_level": 1}]},
        ),
    ],
)
def test_tokens_and_features(key, written, response, before, after):
    assert [judged(key, written, response, shown) for shown in (before, after)] == [NOT_YET, SHOWN]


@pytest.mark.parametrize(("leaders", "finding"), [((-1, 1), SHOWN), ((1, -1), NOT_YET), ((1,), NOT_YET)])
def test_new_partitions_do_not_wait_for_an_old_one_that_is_offline(leaders, finding):
    request, response = {"topics": [{"name": "t", "count": 2}]}, {"results": [{"name": "t"}]}
    partitions = [{"partition_index": index, "leader_id": leader} for index, leader in enumerate(leaders)]
    shown = {"topics": [{"name": "t", "partitions": partitions}]}
    assert judged(ApiKey.CREATE_PARTITIONS, request, response, shown) is finding


def test_a_leader_that_was_never_probed_is_asked_for_offsets():
    (check,) = checks_of(ApiKey.CREATE_TOPICS, {"topics": [{"name": "t"}]}, {"topics": [{"name": "t"}]})
    shown = as_received(ApiKey.METADATA, {"topics": [{"name": "t", "partitions": [{"leader_id": 1}]}]})
    assert check.in_effect(shown)(Broker(node_id=1), True)[0].api_key == ApiKey.LIST_OFFSETS
    assert check.in_effect(shown)(Broker(node_id=1, versions={ApiKey.METADATA: (0, 12)}), True) == []


DENIED = {"error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED}


@pytest.mark.parametrize(("key", "results"), [(ApiKey.CREATE_TOPICS, "topics"), (ApiKey.CREATE_PARTITIONS, "results")])
def test_a_topic_that_only_the_response_names_needs_one_partition(key, results):
    shown = {"topics": [{"name": "t", "partitions": [{"leader_id": 0}]}]}
    assert judged(key, {}, {results: [{"name": "t"}]}, shown) is SHOWN


def test_every_partition_of_a_new_topic_needs_a_leader():
    partitions = [{"partition_index": 0, "leader_id": -1}, {"partition_index": 1, "leader_id": 1}]
    request, shown = (
        {"topics": [{"name": "t", "num_partitions": 2}]},
        {"topics": [{"name": "t", "partitions": partitions}]},
    )
    assert judged(ApiKey.CREATE_TOPICS, request, {"topics": [{"name": "t"}]}, shown) is NOT_YET


@pytest.mark.parametrize(
    ("target", "finding"), [([1, 2], SHOWN), ([2, 1], NOT_YET), ([1, 3], NOT_YET), ([1], UNKNOWN), (None, UNKNOWN)]
)
def test_a_reassignment_cannot_be_seen_if_it_is_cancelled_or_has_replicas_left_to_remove(target, finding):
    request = {"topics": [{"name": "t", "partitions": [{"replicas": target}]}]}
    response = {"responses": [{"name": "t", "partitions": [{}]}]}
    shown = {"topics": [{"name": "t", "partitions": [{"replica_nodes": [1, 2]}]}]}
    assert judged(ApiKey.ALTER_PARTITION_REASSIGNMENTS, request, response, shown) is finding


def config_checks(kind=TOPIC, name="t", *, operation=SET, value="v", key=ApiKey.INCREMENTAL_ALTER_CONFIGS, **result):
    response = {"responses": [{"resource_type": kind, "resource_name": name, **result}]}
    resource = {"resource_type": kind, "resource_name": name}
    change = {"name": "k", "value": value} | ({} if key == ApiKey.ALTER_CONFIGS else {"config_operation": operation})
    return checks_of(key, {"resources": [resource | {"configs": [change]}]}, response)


def described(*entries, version=-1):
    return as_received(ApiKey.DESCRIBE_CONFIGS, {"results": [{"configs": entries}]}, version)


@pytest.mark.parametrize(
    ("kind", "name", "source"),
    [(2, "t", 1), (4, "1", 2), (4, "", 3), (16, "m", 7), (32, "g", 8)],
    ids=["topic", "broker", "all brokers", "client metrics", "group"],
)
def test_a_config_has_to_come_from_the_resource_that_it_was_set_on(kind, name, source):
    (check,) = config_checks(kind, name)
    findings = {each: check.judge(described({"name": "k", "value": "v", "config_source": each})) for each in range(9)}
    assert findings == dict.fromkeys(range(9), NOT_YET) | {source: SHOWN}


@pytest.mark.parametrize(("is_default", "finding"), [(False, SHOWN), (True, NOT_YET)])
def test_without_a_source_a_config_counts_unless_it_is_the_default(is_default, finding):
    (check,) = config_checks()
    config = {"name": "k", "value": "v", "is_default": is_default, "is_sensitive": False}
    assert check.judge({"results": [{"error_code": 0, "configs": [config]}]}) is finding


def test_log_levels_and_configs_that_were_refused_are_not_checked():
    assert config_checks(8, "1") == config_checks(**DENIED) == []


def test_configs_cannot_be_judged_without_a_result_or_of_an_unknown_kind_of_resource():
    (of_topic,), (of_unknown,) = config_checks(), config_checks(64)
    assert [of_topic.judge({"results": []}), of_unknown.judge(described())] == [UNKNOWN, UNKNOWN]


@pytest.mark.parametrize(("name", "node_id"), [("2147483647", 2**31 - 1), ("21474836470", None), ("one", None)])
def test_the_name_of_a_broker_resource_is_a_node_id_only_with_up_to_ten_digits(name, node_id):
    assert [check.node_id for check in config_checks(BROKER, name)] == [node_id]


@pytest.mark.parametrize(
    ("operation", "value", "shown", "finding"),
    [
        pytest.param(1, "v", {"value": "v"}, NOT_YET, id="deleted, whatever the value"),
        pytest.param(0, None, {"value": "v"}, NOT_YET, id="set to null"),
        pytest.param(0, "v", {"value": None}, UNKNOWN, id="not shown"),
        pytest.param(0, "v", {"value": "hidden", "is_sensitive": True}, UNKNOWN, id="sensitive"),
        pytest.param(2, "a,b", {"value": "a,c"}, NOT_YET, id="half appended"),
        pytest.param(3, "a,b", {"value": "b,c"}, NOT_YET, id="half subtracted"),
    ],
)
def test_each_operation_on_a_config_has_to_be_shown_whole(operation, value, shown, finding):
    (check,) = config_checks(operation=operation, value=value)
    assert check.judge(described({"name": "k", "config_source": 1, **shown})) is finding


@pytest.mark.parametrize(
    ("key", "finding"), [(ApiKey.ALTER_CONFIGS, NOT_YET), (ApiKey.INCREMENTAL_ALTER_CONFIGS, SHOWN)]
)
def test_only_alter_configs_removes_the_configs_that_it_does_not_name(key, finding):
    (check,) = config_checks(key=key)
    assert check.judge(described(*({"name": name, "value": "v", "config_source": 1} for name in "kl"))) is finding


def test_all_quotas_of_exactly_that_entity_have_to_be_shown():
    entity = [{"entity_type": "user", "entity_name": "u"}]
    values = [{"key": key, "value": 1.0} for key in "ab"]
    request, response = {"entries": [{"entity": entity, "ops": values}]}, {"entries": [{"entity": entity}]}
    (check,) = checks_of(ApiKey.ALTER_CLIENT_QUOTAS, request, response)
    assert check.request == {"components": [{"entity_type": "user", "match_type": 0, "match": "u"}], "strict": True}
    findings = [check.judge({"error_code": 0, "entries": [{"values": values[:count]}]}) for count in (1, 2)]
    assert findings == [NOT_YET, SHOWN]


@pytest.mark.parametrize(
    ("key", "items", "results"),
    [(ApiKey.CREATE_ACLS, "creations", "results"), (ApiKey.DELETE_ACLS, "filters", "filter_results")],
)
def test_only_the_acls_that_a_response_confirms_are_checked(key, items, results):
    (check,) = checks_of(key, {items: [{"operation": n} for n in (3, 4, 5)]}, {results: [DENIED, {}]})
    assert (check.request["operation"], check.as_writer) == (4, False)


def test_all_credentials_have_to_be_shown_and_each_is_tried_with_its_mechanism():
    new = [{"name": "u", "mechanism": mechanism, "iterations": 4096, "salt": b"s"} for mechanism in (1, 2)]
    check, *logins = checks_of(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, {"upsertions": new}, {"results": [{"user": "u"}]})
    shown = [{"error_code": 0, "results": [{"user": "u", "credential_infos": new[:count]}]} for count in (1, 2)]
    assert list(map(check.judge, shown)) == [NOT_YET, SHOWN]
    assert [login.mechanism for login in logins] == ["SCRAM-SHA-256", "SCRAM-SHA-512"]


def test_a_token_that_expires_after_0_ms_is_still_shown_and_only_to_its_writer():
    request, response = {"hmac": b"h", "expiry_time_period_ms": 0}, {"expiry_timestamp_ms": 9}
    (check,) = checks_of(ApiKey.EXPIRE_DELEGATION_TOKEN, request, response)
    assert (check.judge(as_received(check.api_key, tokens(9))), check.as_writer) == (SHOWN, True)


@pytest.mark.parametrize(
    ("levels", "finding"), [({"raised": 2}, SHOWN), ({"raised": 2, "off": 1}, NOT_YET), ({}, NOT_YET)]
)
def test_all_features_that_were_updated_have_to_be_shown_and_one_at_level_0_is_not_listed(levels, finding):
    updates = [{"feature": name, "max_version_level": n} for name, n in (("raised", 2), ("off", 0), ("failed", 3))]
    response = {"results": [{"feature": "raised"}, {"feature": "off"}, {"feature": "failed", **DENIED}]}
    (check,) = checks_of(ApiKey.UPDATE_FEATURES, {"feature_updates": updates}, response, version=1)
    shown = {"finalized_features": [{"name": name, "max_version_level": n} for name, n in levels.items()]}
    assert check.judge(as_received(ApiKey.API_VERSIONS, shown)) is finding


def test_no_response_shows_that_a_broker_was_unregistered():
    assert [checks_of(ApiKey.UNREGISTER_BROKER, {}, response) for response in ({}, DENIED)] == [[None], []]


def test_of_several_results_a_refusal_counts_first_then_one_that_may_change():
    names = ("shown", "absent", "late", "denied")
    (check,) = checks_of(ApiKey.CREATE_TOPICS, {}, {"topics": [{"name": name} for name in names]})
    shown = {"name": "shown", "partitions": [{}]}
    late = {"name": "late", "error_code": ErrorCode.LEADER_NOT_AVAILABLE}
    responses = ([shown], [shown, late], [shown, late, {"name": "denied", **DENIED}])
    findings = [check.judge(as_received(ApiKey.METADATA, {"topics": topics})) for topics in responses]
    assert [finding.name for finding in findings] == ["UNKNOWN", "NOT_YET", "REFUSED"]


def test_an_id_of_zeros_is_none_so_the_topic_may_be_shown_with_any():
    response, shown = (
        {"topics": [{"name": "t", "topic_id": bytes(16)}]},
        {"name": "t", "topic_id": NEW, "partitions": [{}]},
    )
    assert judged(ApiKey.CREATE_TOPICS, {}, response, {"topics": [shown]}) is SHOWN
