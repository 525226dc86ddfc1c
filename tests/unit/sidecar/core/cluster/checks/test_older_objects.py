"""Tries the rule for older objects on all short metadata logs.

The logs are the truth here: each operation adds the records that `test_record_counts.py` measures on real Kafka.
"""

from itertools import product
from typing import NamedTuple

import pytest

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.older_objects import CREATED_TOPICS, OtherWrite, rules_out_older
from tidegate.sidecar.core.cluster.checks.write_table import WRITES

OPERATIONS_MAX = 5
OWN = ("the written object",)


class State(NamedTuple):
    """The log after one operation. ``identity`` tells apart objects that pass the same check; None means absent."""

    offset: int
    identity: int | None


def topic(operation, state):
    exists = state.identity is not None
    if operation == "create" and not exists:
        return State(state.offset + 2, state.offset)
    if operation == "change" and exists:
        return State(state.offset + 1, state.identity)
    return None


def acl(operation, state):
    if operation != "create":
        return None
    return State(state.offset + 1, state.offset) if state.identity is None else state


def credential(operation, state):
    return State(state.offset + 1, state.offset) if operation == "create" else None


KINDS = {
    ApiKey.CREATE_TOPICS: (topic, "create", 2),
    ApiKey.CREATE_PARTITIONS: (topic, "change", 1),
    ApiKey.CREATE_ACLS: (acl, "create", 1),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: (credential, "create", 1),
}
"""How each kind of object changes the log, which operation is the write, and how many records the write claims."""


def replay(change, first, operations):
    """Returns the states of a log, and all its operations as writes of the sidecar. None if one is impossible."""
    states, writes, other = [State(100, first)], [], None
    for operation in operations:
        state = states[-1]
        if operation == "no-op":
            after = state._replace(offset=state.offset + 1)
        elif operation == "other":
            after = state._replace(offset=state.offset + 1)
            writes.append(other := OtherWrite(state.offset, {("other", state.offset): 1}))
        elif operation == "other again":
            # Two clients create the same ACL at once. Both found it absent, but only one record is written.
            after = other and state
            writes.append(other)
        elif operation == "delete":
            after = None if state.identity is None else State(state.offset + 1, None)
            writes.append(OtherWrite(state.offset, {OWN: 1}))
        elif (after := change(operation, state)) is not None:
            writes.append(OtherWrite(state.offset, {OWN: after.offset - state.offset}))
        if after is None:
            return None
        states.append(after)
    return states, writes


def faults(api_key, rule):
    """Yields each log in which the rule lets a check count although a broker may still have an older object.

    The broker has applied the log up to ``applied``, and has published the rest as one image.
    """
    change, written, records = KINDS[api_key]
    choices = ("no-op", "other", "other again", "create", "change", "delete")
    for length, first in product(range(1, OPERATIONS_MAX + 1), (None, 0)):
        for operations in product(choices, repeat=length):
            if written not in operations or (log := replay(change, first, operations)) is None:
                continue
            states, writes = log
            head = states[-1]
            for at, operation in enumerate(operations):
                if operation != written or states[at + 1].identity != head.identity:
                    continue
                for index, applied in enumerate(states[: at + 1]):
                    if applied.identity in (None, head.identity):
                        continue
                    absent = [each.offset for each in states[:index] if each.identity is None and rule.lookups]
                    if any(
                        rules_out_older(
                            rule, {OWN: records}, writes, head=head.offset, applied=applied.offset, absent_from=offset
                        )
                        for offset in (None, *absent)
                    ):
                        yield first, operations, at, applied


@pytest.mark.parametrize("api_key", KINDS)
def test_no_short_log_lets_an_older_object_pass(api_key):
    assert next(faults(api_key, WRITES[api_key].rule), None) is None


@pytest.mark.parametrize(
    ("api_key", "number"),
    [
        (ApiKey.CREATE_TOPICS, "to_replace"),
        (ApiKey.CREATE_TOPICS, "to_come_and_go"),
        (ApiKey.CREATE_PARTITIONS, "to_replace"),
        (ApiKey.CREATE_ACLS, "to_replace"),
        (ApiKey.CREATE_ACLS, "to_come_and_go"),
        (ApiKey.ALTER_USER_SCRAM_CREDENTIALS, "to_come_and_go"),
    ],
)
def test_one_more_spare_record_lets_an_older_object_pass(api_key, number):
    rule = WRITES[api_key].rule
    assert next(faults(api_key, rule._replace(**{number: getattr(rule, number) + 1})), None) is not None


def test_every_rule_that_can_pass_wrongly_is_tried():
    assert {key for key, row in WRITES.items() if row.rule and row.rule.to_replace is not None} == KINDS.keys()


@pytest.mark.parametrize(("others", "is_ruled_out"), [(9, True), (7, False)])
def test_the_records_of_the_sidecars_writes_to_other_topics_are_not_spare(others, is_ruled_out):
    writes = [OtherWrite(100, {("topic", number): 2}) for number in range(others)]
    found = rules_out_older(CREATED_TOPICS, {OWN: 2}, writes, head=120, applied=90, absent_from=100)
    assert found is is_ruled_out
