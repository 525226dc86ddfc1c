"""Lists the objects of each kind of metadata write, so that each object can be checked against its latest write.

An object is the smallest thing that a later write can replace, such as one ACL or one key of a config. Its *path* is a
tuple, whose first two elements name the resource. A write also replaces all objects whose paths begin with the written
path. So the deletion of a topic replaces the topic's configs.

`write_table` says which function belongs to which API. This module knows nothing of the order of writes.
"""

from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks.older_objects import Subject
from tidegate.sidecar.core.cluster.checks.write_checks import Body, acl_subject, quota_entity, was_written

_TOPIC: Final = 2
"""The resource type of a topic in a config request."""


class WrittenObject(NamedTuple):
    """One object in the decoded request and response of a write.

    Attributes:
        is_changed: the write has replaced the object. If False, the write may still have checks for the object.
        leave_out: edits the request or the response, so that the write's checks ignore the object.
        leave_out_parts: does the same for some parts of the object, given by the next elements of their paths.
    """

    path: Subject
    is_changed: bool
    leave_out: Callable[[], None]
    leave_out_parts: Callable[[Collection[Any]], None] = lambda _: None


Objects = Iterator[WrittenObject]


def _of_result(path: Subject, result: Any) -> WrittenObject:
    """Returns an object that has its own result in the response. A refused object gets no checks."""
    return WrittenObject(path, was_written(result), partial(result.update, error_code=ErrorCode.INVALID_REQUEST))


def topics(request: Body, response: Body, *, results: str) -> Objects:
    """Yields the topics of a CreateTopics or DeleteTopics request. ``results`` is the list in the response."""
    return (_of_result((_TOPIC, each["name"]), each) for each in response[results])


def partition_counts(request: Body, response: Body) -> Objects:
    """Yields the objects of a CreatePartitions request."""
    return (_of_result((_TOPIC, each["name"], "count"), each) for each in response["results"])


def leaders(request: Body, response: Body) -> Objects:
    """Yields the objects of an ElectLeaders request."""
    for topic in response["replica_election_results"]:
        for each in topic["partition_result"]:
            yield _of_result((_TOPIC, topic["topic"], each["partition_id"], "leader"), each)


def assignments(request: Body, response: Body) -> Objects:
    """Yields the objects of an AlterPartitionReassignments request. A new assignment may also replace the leader."""
    for topic in response["responses"]:
        for each in topic["partitions"]:
            yield _of_result((_TOPIC, topic["name"], each["partition_index"]), each)


def configs(request: Body, response: Body, *, replaces_all: bool) -> Objects:
    """Yields the objects of an AlterConfigs request if ``replaces_all``, and of IncrementalAlterConfigs otherwise."""
    results = {(each["resource_type"], each["resource_name"]): each for each in response["responses"]}
    for resource in request["resources"]:
        if (result := results.get(name := (resource["resource_type"], resource["resource_name"]))) is None:
            continue
        whole = _of_result((*name, "configs"), result)
        yield whole._replace(
            is_changed=whole.is_changed and replaces_all, leave_out_parts=partial(_ignore_keys, resource)
        )
        # `_ignore_keys` leaves out single keys.
        for config in () if replaces_all else resource["configs"]:
            yield whole._replace(path=(*whole.path, config["name"]), leave_out=lambda: None)


def _ignore_keys(resource: Any, keys: Collection[str]) -> None:
    # The keys stay in the request, because the check of AlterConfigs fails at a broker that has any other key.
    kept = [config for config in resource["configs"] if config["name"] not in keys]
    resource["configs"] = kept + [{"name": key, "config_operation": None} for key in keys]


def quotas(request: Body, response: Body) -> Objects:
    """Yields each key of each entity in an AlterClientQuotas request."""
    written = {quota_entity(entry) for entry in filter(was_written, response["entries"])}
    for entry in request["entries"]:
        entity = quota_entity(entry)
        for change in entry["ops"]:
            path = ("quota", entity, change["key"])
            yield WrittenObject(path, entity in written, partial(entry["ops"].remove, change))


def created_acls(request: Body, response: Body) -> Objects:
    """Yields the ACLs of a CreateAcls request."""
    for acl, result in zip(request["creations"], response["results"], strict=False):
        yield _of_result(("acl", acl_subject(acl, "resource_pattern_type")), result)


def deleted_acls(request: Body, response: Body) -> Objects:
    """Yields the ACLs that a DeleteAcls request has matched."""
    for result in response["filter_results"]:
        for acl in result["matching_acls"]:
            yield _of_result(("acl", acl_subject(acl, "pattern_type")), acl)


def credentials(request: Body, response: Body) -> Objects:
    """Yields each mechanism of each user in an AlterUserScramCredentials request."""
    written = {result["user"] for result in filter(was_written, response["results"])}
    for changes in (request["deletions"], request["upsertions"]):
        for change in changes:
            path = ("user", change["name"], change["mechanism"])
            yield WrittenObject(path, change["name"] in written, partial(changes.remove, change))


def token(request: Body, response: Body) -> Objects:
    """Yields the delegation token that a request creates, renews or expires."""
    yield _of_result(("token", bytes(request.get("hmac") or response.get("hmac") or b"")), response)


def features(request: Body, response: Body) -> Objects:
    """Yields the features of an UpdateFeatures request."""
    failed = {result["feature"] for result in response.get("results", ()) if not was_written(result)}
    updates = request["feature_updates"]
    for update in updates:
        is_changed = was_written(response) and update["feature"] not in failed
        yield WrittenObject(("feature", update["feature"]), is_changed, partial(updates.remove, update))


def none(request: Body, response: Body) -> Objects:
    """Yields nothing, for a write that no request can check."""
    return iter(())
