"""Decides whether an older object could pass the checks of a write, by counting the records of the metadata log.

A broker first publishes a metadata image, and then applies it. One image can delete a topic and create it again. While
the broker applies this image, the old topic's log passes the check for the new topic. An old ACL passes in the same
way, and so does an old password with the same salt.

An older object needs records of its own. So it is ruled out if too few *spare* records lie between an earlier state of
the broker and the log head. A record is spare unless it certainly belongs to the write itself, or to a write of this
sidecar to other objects. There are two kinds of earlier states:

- The broker had applied the log up to some offset. An older object must have been replaced after this offset.
- The broker lacked the written objects. An older object must also have been created afterwards.

A `Rule` has the numbers for one kind of write, and `write_table` says which API has which `Rule`.
`test_older_objects.py` tries the numbers on all short logs.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.checks.write_checks import (
    REFUSALS,
    Body,
    CheckResult,
    Describe,
    acl_filter,
    acl_subject,
    was_written,
)
from tidegate.sidecar.core.cluster.ids import Offset

Subject = tuple[Any, ...]
"""Identifies one topic, ACL or SCRAM credential."""
Records = Mapping[Subject, int]
"""Maps each object that a write has changed to the number of records that the write has added for the object.

A number may be too low, but never too high.
"""


class Rule(NamedTuple):
    """Says how many records one kind of write adds to the metadata log, and how many an older object needs.

    Attributes:
        records: takes the write's request and response, and returns the write's records.
        only_if_absent: ``records`` is valid only if the objects were absent, because the write may also succeed without
            a record.
        to_replace: the fewest spare records with which an older object can pass, counted from an offset that the
            broker has applied. None if no older object can pass wrongly.
        lookups: takes the write's request, and returns the checks that a broker passes if it lacks all the objects.
        to_come_and_go: the fewest spare records with which an older object can pass, counted from a state in which the
            broker has passed ``lookups``.
        looks_at_image: the broker answers ``lookups`` from its metadata image, and not from what it has applied.
    """

    records: Callable[[Body, Body], Records]
    only_if_absent: bool = False
    to_replace: int | None = None
    lookups: Callable[[Body], list[Describe]] | None = None
    to_come_and_go: int = 0
    looks_at_image: bool = True


class OtherWrite(NamedTuple):
    """The records of another write of this sidecar. All of them lie above the offset ``after``."""

    after: Offset
    records: Records


def rules_out_older(
    rule: Rule, own: Records, others: Iterable[OtherWrite], *, head: Offset, applied: Offset, absent_from: Offset | None
) -> bool:
    """Returns whether only the written objects can pass the checks at a broker at which the write is visible.

    Args:
        own: the records of the write.
        others: writes that are certainly included in ``head``.
        head: a log head that includes the write.
        applied: the broker has applied the log up to this offset.
        absent_from: the broker lacked the objects in a state that included this offset; None if that is not known.
    """
    if rule.to_replace is None or not own:
        return True
    newest_first = sorted(others, key=lambda other: -other.after)
    written = sum(own.values())
    certain = 0 if rule.only_if_absent else written
    if _unexplained(applied, head, own, newest_first) - certain < rule.to_replace:
        return True
    return (
        absent_from is not None and _unexplained(absent_from, head, own, newest_first) - written < rule.to_come_and_go
    )


def _unexplained(since: Offset, head: Offset, own: Records, newest_first: list[OtherWrite]) -> int:
    """Returns at most how many records above ``since``, up to ``head``, do not belong to writes to other objects."""
    fewest = head - since
    counted: dict[Subject, int] = {}
    total = 0
    for other in newest_first:
        for subject, records in other.records.items():
            # Two writes that create the same ACL share one record, so each object counts once.
            if subject not in own and records > counted.get(subject, 0):
                total += records - counted.get(subject, 0)
                counted[subject] = records
        # A write that may have begun below `since` can be subtracted only from a range that begins just as early.
        fewest = min(fewest, head - min(since, other.after) - total)
    return fewest


def _succeeded(result: Body) -> int:
    return int(result["error_code"] == ErrorCode.NONE)


def _absent_if(results: Iterable[Body], is_absent: Callable[[Body], bool]) -> CheckResult:
    """Returns `CheckResult.SHOWN` if all results show that their object is absent. A lookup is never retried."""
    results = list(results)
    if any(result["error_code"] in REFUSALS for result in results):
        return CheckResult.REFUSED
    return CheckResult.SHOWN if results and all(map(is_absent, results)) else CheckResult.UNKNOWN


# Topics


def _created_topics(request: Body, response: Body) -> Records:
    """A new topic is one record, plus one for each partition and for each config."""
    asked = {topic["name"]: topic for topic in request["topics"]}
    records: dict[Subject, int] = {}
    for result in filter(was_written, response["topics"]):
        if (topic := asked.get(result["name"])) is not None:
            partitions = max(result.get("num_partitions", 1), topic["num_partitions"], len(topic["assignments"]), 1)
            configs = {config["name"] for config in topic["configs"] if config["value"] is not None}
            records["topic", result["name"]] = _succeeded(result) * (1 + partitions + len(configs))
    return records


def _created_partitions(request: Body, response: Body) -> Records:
    """Each new partition is one record. Only a request with assignments says how many partitions are new."""
    added = {topic["name"]: len(topic["assignments"] or ()) for topic in request["topics"]}
    return {("topic", each["name"]): _succeeded(each) * (added.get(each["name"]) or 1) for each in response["results"]}


def _deleted_topics(request: Body, response: Body) -> Records:
    return {("topic", each["name"]): _succeeded(each) for each in response["responses"] if each["name"]}


def _lacks_topics(request: Body) -> list[Describe]:
    def judge(response: Body) -> CheckResult:
        return _absent_if(response["topics"], lambda each: each["error_code"] == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)

    names = topic_checks.names(request)
    return [Describe(ApiKey.METADATA, topic_checks.metadata_request(names), judge)] if names else []


# ACLs


def _created_acls(request: Body, response: Body) -> Records:
    results = zip(request["creations"], response["results"], strict=False)
    return {
        acl_subject(acl, "resource_pattern_type"): _succeeded(result) for acl, result in results if was_written(result)
    }


def _deleted_acls(request: Body, response: Body) -> Records:
    matching = (acl for result in response["filter_results"] for acl in result["matching_acls"])
    return {acl_subject(acl, "pattern_type"): _succeeded(acl) for acl in matching}


def _lacks_acls(request: Body) -> list[Describe]:
    def judge(response: Body) -> CheckResult:
        return _absent_if([response], lambda each: not (each["error_code"] or each["resources"]))

    return [Describe(ApiKey.DESCRIBE_ACLS, acl_filter(acl), judge) for acl in request["creations"]]


# SCRAM credentials


def _credentials(request: Body, response: Body) -> Records:
    results = {result["user"]: result for result in filter(was_written, response["results"])}
    upsertions = (each for each in request["upsertions"] if each["name"] in results)
    return {("credential", each["name"], each["mechanism"]): _succeeded(results[each["name"]]) for each in upsertions}


def _lacks_credential(wanted: set[tuple[str, int]], result: Body) -> bool:
    if result["error_code"]:
        return bool(result["error_code"] == ErrorCode.RESOURCE_NOT_FOUND)
    return wanted.isdisjoint((result["user"], each["mechanism"]) for each in result["credential_infos"])


def _lacks_credentials(request: Body) -> list[Describe]:
    wanted = {(each["name"], each["mechanism"]) for each in request["upsertions"]}

    def judge(response: Body) -> CheckResult:
        if response["error_code"]:
            return _absent_if([response], lambda _: False)
        return _absent_if(response["results"], partial(_lacks_credential, wanted))

    users = [{"name": user} for user in sorted({user for user, _ in wanted})]
    is_checked = users and not request["deletions"]
    return [Describe(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS, {"users": users}, judge)] if is_checked else []


# The rules

CREATED_TOPICS: Final = Rule(_created_topics, to_replace=1, lookups=_lacks_topics, to_come_and_go=3)
"""An older topic needs its deletion. To come and go, it also needs a record of its own and one for a partition."""
CREATED_PARTITIONS: Final = Rule(_created_partitions, to_replace=3)
"""A topic never loses partitions, so an older log belongs to a topic that was deleted and created again."""
DELETED_TOPICS: Final = Rule(_deleted_topics)
"""The checks of a deletion find nothing. An image adds only the objects that it contains, so the topic stays gone."""
DELETED_ACLS: Final = Rule(_deleted_acls)
"""A deleted ACL stays gone, for the same reason as in `DELETED_TOPICS`."""
CREATED_ACLS: Final = Rule(
    _created_acls, only_if_absent=True, to_replace=2, lookups=_lacks_acls, to_come_and_go=2, looks_at_image=False
)
"""An older ACL needs its deletion, and either its own creation or that of the new ACL."""
CREDENTIALS: Final = Rule(_credentials, only_if_absent=True, to_replace=0, lookups=_lacks_credentials, to_come_and_go=1)
"""A new password replaces the old one without a deletion, and may keep the salt."""
