"""Defines the checks for each kind of metadata write. A check is a request that asks a broker for the written object,
together with a function that decides from the response whether the broker has the write.

Each kind of write has a function here, which builds the checks from the write's request and response. `write_table`
says which function belongs to which API. An older object of the same name may pass a check too. `older_objects` decides
when that is ruled out.

This module knows nothing of connections, principals or time. `sidecar.core.routing.writes.broker_checks` sends the
checks.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from decimal import Decimal, InvalidOperation
from enum import IntEnum
from functools import partial
from typing import Any, Final, NamedTuple

from tidegate.codec.acl_names import PATTERN_TYPES
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.view import Broker

Body = Mapping[str, Any]


class CheckResult(IntEnum):
    """The result of a check, which says whether the broker has the write. The combined result of several checks is the
    one with the highest number.
    """

    SHOWN = 0
    UNKNOWN = 1
    """The response does not say whether the broker has the write, and retrying will not help."""
    NOT_YET = 2
    REFUSED = 3
    """The broker refused the check because the principal lacks a permission. The client that made the write may have
    that permission.
    """


@dataclass(frozen=True, slots=True)
class Describe:
    """A check that sends one Kafka request, such as Metadata or DescribeAcls, and evaluates the response with
    ``judge``.

    Attributes:
        node_id: the only broker that can answer the request. If None, the request goes to the broker that is being
            checked.
        as_writer: send the request as the writer's principal. For other principals, the response would omit the object
            without an error.
        in_effect: takes a response that passed this check, and returns the follow-up checks, which confirm that a
            broker has applied the write.
        narrower: returns the checks that replace this check in the final wait, if the response is too long.
    """

    api_key: int
    request: Body
    judge: Callable[[Body], CheckResult]
    node_id: NodeId | None = None
    as_writer: bool = False
    in_effect: "_InEffect | None" = None
    narrower: "Callable[[], Iterable[Describe]] | None" = None


class BeginLogin(NamedTuple):
    """A check that starts a SCRAM login and stops after the broker's first message. The salt in that message shows
    whether the broker has the new password.
    """

    mechanism: str
    username: str
    salt: bytes
    iterations: int

    def judge(self, known: Body) -> CheckResult:
        """Returns `CheckResult.SHOWN` if the salt and iteration count that the broker sent are those of the new
        password, and `NOT_YET` otherwise.

        ``known`` is empty if the broker has no credential for the user.
        """
        return _shown_if((known.get("salt"), known.get("iterations")) == (self.salt, self.iterations))


Check = Describe | BeginLogin | None
"""Any kind of check. None stands for a part of the write that no request can check."""
FurtherChecks = Callable[[Broker, bool], list[Describe]]
"""A function that returns the follow-up checks for one broker, which test whether the broker has fully applied a write.

Its arguments are a broker at which the write is visible, and whether that broker reports a metadata offset.
"""
Checks = Iterator[Check]
_InEffect = Callable[[Body], FurtherChecks]

_NO_ID: Final = bytes(16)
REFUSALS: Final = frozenset(
    {
        ErrorCode.TOPIC_AUTHORIZATION_FAILED,
        ErrorCode.GROUP_AUTHORIZATION_FAILED,
        ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    }
)
_TOO_EARLY: Final = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.LEADER_NOT_AVAILABLE})


def was_written(result: Body, *also: int) -> bool:
    """Returns whether one item of a write, such as one topic, succeeded according to its error code. The codes in
    ``also`` count as success too.

    REQUEST_TIMED_OUT counts as success, because the controller continues after the timeout, and some clients ask it not
    to wait at all.
    """
    return result["error_code"] in (ErrorCode.NONE, ErrorCode.REQUEST_TIMED_OUT, *also)


def _shown_if(condition: object) -> CheckResult:
    return CheckResult.SHOWN if condition else CheckResult.NOT_YET


def _result_of_error(result: Body) -> CheckResult | None:
    """Returns the `CheckResult` for the error code in ``result``, or None if there is no error."""
    if not (code := result["error_code"]):
        return None
    return (
        CheckResult.REFUSED if code in REFUSALS else CheckResult.NOT_YET if code in _TOO_EARLY else CheckResult.UNKNOWN
    )


def _worst(results: Iterable[CheckResult]) -> CheckResult:
    return max(results, default=CheckResult.SHOWN)


# Topics


def _log_checks(metadata: Body) -> FurtherChecks:
    """Returns a function that builds ListOffsets checks for a given broker. These checks test whether the broker has
    created its logs for the partitions in the Metadata response ``metadata``.

    The broker has to serve the partitions that it leads, and has to have logs for the partitions that it follows.
    """
    partitions = topic_checks.partitions(metadata)
    to_leaders = topic_checks.offset_requests(partitions)
    to_followers = topic_checks.follower_requests(partitions)

    def judge(node_id: NodeId, response: Body) -> CheckResult:
        return _shown_if(not any(topic_checks.without_offsets(node_id, response)))

    def checks(broker: Broker, has_position: bool) -> list[Describe]:
        if not broker.has_logs:
            return []
        node_id = broker.node_id
        requests = [to_leaders.get(node_id), to_followers.get(node_id) if has_position else None]
        return [Describe(ApiKey.LIST_OFFSETS, request, partial(judge, node_id)) for request in requests if request]

    return checks


def _free_name_checks(metadata: Body) -> FurtherChecks:
    """Returns a function that builds a check of whether the names of deleted topics can be used again. Only clusters
    with ZooKeeper need this check, which is a CreateTopics request.

    With ZooKeeper, a deleted topic keeps its name until its replicas are gone, and only CreateTopics reveals that. The
    check cannot create a topic. It sets ``validate_only``, and it lists one replica twice, which Kafka rejects after it
    has tested the name. Brokers other than the controller return NOT_CONTROLLER.
    """

    def judge(response: Body) -> CheckResult:
        codes = {topic["error_code"] for topic in response["topics"]}
        return CheckResult.REFUSED if codes & REFUSALS else _shown_if(ErrorCode.TOPIC_ALREADY_EXISTS not in codes)

    def checks(broker: Broker, has_position: bool) -> list[Describe]:
        assignments = [{"broker_ids": [broker.node_id] * 2}]
        invalid = {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        gone = [{"name": topic["name"], **invalid} for topic in metadata["topics"] if topic["error_code"]]
        has_zookeeper = ApiKey.STOP_REPLICA in broker.versions
        request = {"topics": gone, "validate_only": True}
        return [Describe(ApiKey.CREATE_TOPICS, request, judge)] if gone and has_zookeeper else []

    return checks


def _topics(judges: Mapping[str, Callable[[Body], CheckResult]], in_effect: _InEffect = _log_checks) -> Checks:
    """Yields a check that sends a Metadata request and tests each topic in the response. ``judges`` maps each topic
    name to the function that tests the topic.

    Yields nothing if ``judges`` is empty.
    """

    def judge(response: Body) -> CheckResult:
        shown = {topic["name"]: topic for topic in response["topics"]}
        return _worst(judges[name](shown[name]) if name in shown else CheckResult.UNKNOWN for name in judges)

    if judges:
        request = topic_checks.metadata_request(judges)
        yield Describe(ApiKey.METADATA, request, judge, in_effect=in_effect)


def _has_different_id(result: Body, topic: Body) -> bool:
    """Returns whether the topic in a write's response and the topic in a Metadata response have different ids.

    Returns False if an id is missing, as in old versions of these APIs.
    """
    return len({result.get("topic_id", _NO_ID), topic.get("topic_id", _NO_ID)} - {_NO_ID}) > 1


def _has_partitions(result: Body, count: int, topic: Body, *, is_extended: bool = False) -> CheckResult:
    # Only new partitions must have a leader, because an older partition may have lost its leader long ago. After
    # CreatePartitions, only the last partition is known to be new.
    first_new = count - 1 if is_extended else 0
    new = [each for each in topic["partitions"] if was_written(result) and each["partition_index"] >= first_new]
    is_complete = len(topic["partitions"]) >= count and all(each["leader_id"] >= 0 for each in new)
    return _result_of_error(topic) or _shown_if(is_complete and not _has_different_id(result, topic))


def created_topics(request: Body, response: Body) -> Checks:
    """Yields the checks of a CreateTopics request."""
    counts = {topic["name"]: max(topic["num_partitions"], len(topic["assignments"])) for topic in request["topics"]}
    judges = {}
    for result in response["topics"]:
        if was_written(result, ErrorCode.TOPIC_ALREADY_EXISTS):
            count = counts.get(result["name"], 1) if was_written(result) else 1
            judges[result["name"]] = partial(_has_partitions, result, max(count, 1))
    return _topics(judges)


def created_partitions(request: Body, response: Body) -> Checks:
    """Yields the checks of a CreatePartitions request."""
    counts = {topic["name"]: topic["count"] for topic in request["topics"]}
    results = [each for each in response["results"] if was_written(each, ErrorCode.INVALID_PARTITIONS)]
    is_extended = partial(_has_partitions, is_extended=True)
    return _topics({each["name"]: partial(is_extended, each, counts.get(each["name"], 1)) for each in results})


def deleted_topics(request: Body, response: Body) -> Checks:
    """Yields the checks of a DeleteTopics request."""

    def is_gone(result: Body, topic: Body) -> CheckResult:
        if topic["error_code"] == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return CheckResult.SHOWN
        return _result_of_error(topic) or _shown_if(_has_different_id(result, topic))

    results = [each for each in response["responses"] if was_written(each, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)]
    return _topics({each["name"]: partial(is_gone, each) for each in results if each["name"]}, _free_name_checks)


def _partitions(judges: Mapping[str, Mapping[int, Callable[[Body], CheckResult]]]) -> Checks:
    """Yields a check that sends a Metadata request and tests individual partitions in the response.
    ``judges[topic][index]`` is the function that tests one partition.

    Topics without partitions are left out. If no topic remains, nothing is yielded.
    """

    def judge(topic: Body) -> CheckResult:
        shown = {partition["partition_index"]: partition for partition in topic["partitions"]}
        own = judges[topic["name"]]
        return _result_of_error(topic) or _worst(
            own[index](shown[index]) if index in shown else CheckResult.NOT_YET for index in own
        )

    return _topics({name: judge for name in judges if judges[name]})


def elections(request: Body, response: Body) -> Checks:
    """Yields the checks of an ElectLeaders request."""

    def is_elected(partition: Body) -> CheckResult:
        replicas, is_unclean = partition["replica_nodes"], request.get("election_type")
        return _shown_if(partition["leader_id"] in (replicas if is_unclean else replicas[:1]))

    return _partitions(
        {
            topic["topic"]: {
                each["partition_id"]: is_elected for each in topic["partition_result"] if was_written(each)
            }
            for topic in response["replica_election_results"]
        }
    )


def reassignments(request: Body, response: Body) -> Checks:
    """Yields the checks of an AlterPartitionReassignments request."""

    def is_assigned(target: list[int] | None, partition: Body) -> CheckResult:
        replicas = partition["replica_nodes"]
        if target is None or set(target) < set(replicas):
            # The reassignment was cancelled, or the broker still lists additional replicas. A reassignment in progress
            # then looks the same as the state before a write that only removes replicas.
            return CheckResult.UNKNOWN
        return _shown_if(list(replicas) == list(target))

    targets = {(t["name"], p["partition_index"]): p["replicas"] for t in request["topics"] for p in t["partitions"]}
    return _partitions(
        {
            topic["name"]: {
                each["partition_index"]: partial(is_assigned, targets.get((topic["name"], each["partition_index"])))
                for each in filter(was_written, topic["partitions"])
            }
            for topic in response["responses"]
        }
    )


# Configs and quotas

BROKER: Final = 4
BROKER_LOGGER: Final = 8
_SOURCES: Final = {2: 1, BROKER: 2, 16: 7, 32: 8}
"""Maps a config resource type to the ``config_source`` that DescribeConfigs reports for a value that was set directly
on the resource.

The resource types are topic, broker, client metrics and group.
"""
_SOURCE_OF_ALL_BROKERS: Final = 3
_SET, _DELETE, _APPEND, _SUBTRACT = range(4)


def configs(request: Body, response: Body, *, replaces_all: bool) -> Checks:
    """Yields the checks of an AlterConfigs request if ``replaces_all``, and of IncrementalAlterConfigs otherwise."""
    written = {(each["resource_type"], each["resource_name"]) for each in filter(was_written, response["responses"])}
    for resource in request["resources"]:
        kind, name = resource["resource_type"], resource["resource_name"]
        # A broker sets its own log levels before it responds.
        if (kind, name) not in written or kind == BROKER_LOGGER:
            continue
        keys = None if replaces_all else [config["name"] for config in resource["configs"]]
        source = _SOURCE_OF_ALL_BROKERS if (kind, name) == (BROKER, "") else _SOURCES.get(kind)
        yield Describe(
            ApiKey.DESCRIBE_CONFIGS,
            {"resources": [{"resource_type": kind, "resource_name": name, "configuration_keys": keys}]},
            partial(_has_configs, resource["configs"], source, replaces_all=replaces_all),
            node_id=NodeId(int(name)) if kind == BROKER and name.isdecimal() and len(name) <= 10 else None,
        )


def _has_configs(changes: list[Body], source: int | None, response: Body, *, replaces_all: bool) -> CheckResult:
    if source is None or not response["results"]:
        return CheckResult.UNKNOWN
    result = response["results"][0]
    # Version 0 of DescribeConfigs has ``is_default`` instead of ``config_source``.
    own = {c["name"]: c for c in result["configs"] if c.get("config_source") == source or c.get("is_default") is False}
    results = [_has_config(change, own.get(change["name"])) for change in changes]
    if replaces_all:
        named = {change["name"] for change in changes}
        results.append(_shown_if(all(name in named or config["read_only"] for name, config in own.items())))
    return _result_of_error(result) or _worst(results)


def _has_config(change: Body, config: Body | None) -> CheckResult:
    operation = change.get("config_operation", _SET)
    if operation is None:
        # A later write has replaced the key (see `written_objects`).
        return CheckResult.SHOWN
    if operation == _DELETE or change["value"] is None:
        return _shown_if(config is None)
    if config is None:
        return CheckResult.NOT_YET
    if config["is_sensitive"] or config["value"] is None:
        return CheckResult.UNKNOWN
    written, shown = _parsed(change["value"]), _parsed(config["value"])
    if operation == _APPEND:
        return _shown_if(all(item in shown for item in written))
    if operation == _SUBTRACT:
        return _shown_if(not any(item in shown for item in written))
    return _shown_if(written == shown)


def _parsed(value: str) -> list[str | Decimal]:
    """Splits a config value at its commas and normalizes each item, so that a written value can be compared with the
    value that a broker returns.

    Brokers return the value as they have parsed it, for example ``0.5`` for ``.50``, and ``a,b`` for ``a, b``.
    """

    def parsed(item: str) -> str | Decimal:
        try:
            number = Decimal(item)
        except InvalidOperation:
            return item.lower() if item.lower() in ("true", "false") else item
        return number if number.is_finite() else item

    return [parsed(item.strip()) for item in value.split(",") if item.strip()]


def quota_entity(entry: Body) -> frozenset[tuple[str, str | None]]:
    """Returns the entity of an entry in an AlterClientQuotas request or response."""
    return frozenset((part["entity_type"], part["entity_name"]) for part in entry["entity"])


def quotas(request: Body, response: Body) -> Checks:
    """Yields the checks of an AlterClientQuotas request."""

    def has_quotas(changes: list[Body], shown: Body) -> CheckResult:
        values = {value["key"]: value["value"] for entry in shown["entries"] or () for value in entry["values"]}
        return _result_of_error(shown) or _shown_if(
            all(values.get(change["key"]) == (None if change["remove"] else change["value"]) for change in changes)
        )

    written = {quota_entity(entry) for entry in filter(was_written, response["entries"])}
    for entry in request["entries"]:
        if (entity := quota_entity(entry)) in written:
            # Match type 0 is an exact name, 1 the default entity.
            parts = [{"entity_type": t, "match_type": int(name is None), "match": name} for t, name in entity]
            describe = {"components": parts, "strict": True}
            yield Describe(ApiKey.DESCRIBE_CLIENT_QUOTAS, describe, partial(has_quotas, entry["ops"]))


# ACLs, credentials and delegation tokens

_ACL_FIELDS: Final = {
    "resource_type_filter": "resource_type",
    "resource_name_filter": "resource_name",
    "pattern_type_filter": "resource_pattern_type",
    "principal_filter": "principal",
    "host_filter": "host",
    "operation": "operation",
    "permission_type": "permission_type",
}
"""Maps each field of a DescribeAcls request to the corresponding field of CreateAcls.

The filters of DeleteAcls have the same field names as DescribeAcls. Version 0 of CreateAcls and DeleteAcls has no
pattern type. In that case, DescribeAcls uses its default pattern type too.
"""
_LITERAL: Final = PATTERN_TYPES.index("LITERAL")
_SCRAM: Final = {1: "SCRAM-SHA-256", 2: "SCRAM-SHA-512"}
_LOGINS_MAX: Final = 3
"""The largest number of SCRAM logins that are started to check one write.

Each login needs a new connection to every broker.
"""


def acl_subject(acl: Body, pattern_field: str) -> tuple[Any, ...]:
    """Returns the identity of an ACL. CreateAcls and DeleteAcls have different names for the ``pattern_field``."""
    fields = ("resource_type", "resource_name", "principal", "host", "operation", "permission_type")
    return ("acl", acl.get(pattern_field, _LITERAL), *(acl[name] for name in fields))


def acl_filter(acl: Body) -> Body:
    """Returns the DescribeAcls request that matches exactly this ACL of a CreateAcls request."""
    return {name: acl[its] for name, its in _ACL_FIELDS.items() if its in acl}


def created_acls(request: Body, response: Body) -> Checks:
    """Yields the checks of a CreateAcls request."""
    for acl, result in zip(request["creations"], response["results"], strict=False):
        if was_written(result):
            wanted = acl_filter(acl)
            yield Describe(
                ApiKey.DESCRIBE_ACLS, wanted, lambda shown: _result_of_error(shown) or _shown_if(shown["resources"])
            )


def deleted_acls(request: Body, response: Body) -> Checks:
    """Yields the checks of a DeleteAcls request."""
    for acls, result in zip(request["filters"], response["filter_results"], strict=False):
        if was_written(result):
            yield _lacks_acls(_filter_of_deletion(acls))


def matched_acls(request: Body, response: Body) -> Checks:
    """Yields the final checks of a DeleteAcls request. They pass if a broker lists none of the deleted ACLs.

    Each check lists the ACLs of one filter, because a check for each ACL would take many round trips. Unlike the checks
    of `deleted_acls`, these checks ignore other ACLs that are created later.
    """
    for acls, result in zip(request["filters"], response["filter_results"], strict=False):
        if matched := list(filter(was_written, result["matching_acls"])):
            judge = partial(_lists_none_of, {acl_subject(acl, "pattern_type") for acl in matched})
            narrower = partial(_lacks_each_acl, matched)
            yield Describe(ApiKey.DESCRIBE_ACLS, _filter_of_deletion(acls), judge, narrower=narrower)


def _filter_of_deletion(acls: Body) -> Body:
    return {name: acls[name] for name in _ACL_FIELDS if name in acls}


def _lists_none_of(gone: set[tuple[Any, ...]], shown: Body) -> CheckResult:
    listed = (acl_subject(each | acl, "pattern_type") for each in shown["resources"] for acl in each["acls"])
    return _result_of_error(shown) or _shown_if(gone.isdisjoint(listed))


def _lacks_each_acl(matched: list[Body]) -> Iterator[Describe]:
    for acl in matched:
        yield _lacks_acls({**acl_filter(acl), "pattern_type_filter": acl.get("pattern_type", _LITERAL)})


def _lacks_acls(gone: Body) -> Describe:
    return Describe(
        ApiKey.DESCRIBE_ACLS, gone, lambda shown: _result_of_error(shown) or _shown_if(not shown["resources"])
    )


def credentials(request: Body, response: Body) -> Checks:
    """Yields the checks of an AlterUserScramCredentials request."""
    users = dict.fromkeys(result["user"] for result in filter(was_written, response["results"]))
    changes = [change for change in (*request["deletions"], *request["upsertions"]) if change["name"] in users]

    def judge(shown: Body) -> CheckResult:
        has = {(r["user"], c["mechanism"]): c["iterations"] for r in shown["results"] for c in r["credential_infos"]}
        return _result_of_error(shown) or _shown_if(
            all(has.get((change["name"], change["mechanism"])) == change.get("iterations") for change in changes)
        )

    if changes:
        # This check comes before the logins, because brokers count and log a failed login if the user has no credential
        # yet.
        yield Describe(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, {"users": [{"name": user} for user in users]}, judge)
    for change in [change for change in changes if "salt" in change][-_LOGINS_MAX:]:
        mechanism = _SCRAM.get(change["mechanism"])
        yield BeginLogin(mechanism, change["name"], change["salt"], change["iterations"]) if mechanism else None


def has_a_login_for_each(request: Body) -> bool:
    """Returns whether `credentials` checks each change of an AlterUserScramCredentials request with a login."""
    return not request["deletions"] and len(request["upsertions"]) <= _LOGINS_MAX


def token(request: Body, response: Body) -> Checks:
    """Yields the check of a request that creates, renews or expires a delegation token."""
    hmac = request.get("hmac") or response.get("hmac")
    expiry_ms = None if request.get("expiry_time_period_ms", 0) < 0 else response["expiry_timestamp_ms"]

    def judge(shown: Body) -> CheckResult:
        expiries_ms = (token["expiry_timestamp"] for token in shown["tokens"] if token["hmac"] == hmac)
        return _result_of_error(shown) or _shown_if(next(expiries_ms, None) == expiry_ms)

    if not response["error_code"]:
        yield Describe(ApiKey.DESCRIBE_DELEGATION_TOKEN, {"owners": None}, judge, as_writer=True)


# Features, brokers and controllers


def features(request: Body, response: Body) -> Checks:
    """Yields the check of an UpdateFeatures request."""
    failed = {result["feature"] for result in response.get("results", ()) if not was_written(result)}
    updates = [update for update in request["feature_updates"] if update["feature"] not in failed]

    def judge(shown: Body) -> CheckResult:
        levels = {feature["name"]: feature["max_version_level"] for feature in shown.get("finalized_features", ())}
        return _result_of_error(shown) or _shown_if(
            all(levels.get(update["feature"], 0) == max(update["max_version_level"], 0) for update in updates)
        )

    if was_written(response):
        yield Describe(ApiKey.API_VERSIONS, {"client_software_name": "tidegate", "client_software_version": "0"}, judge)


def never_shown(request: Body, response: Body) -> Checks:
    """Yields None for a write that no request can check, or nothing if the write has failed."""
    # Many responses have an error code only for each item. Any of these items may have been written.
    if "error_code" not in response or was_written(response):
        yield None
