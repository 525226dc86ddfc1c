"""Sets of names, and which use is the first to name something after a write."""

import pytest

from tests.unit.sidecar.core.conversation import topics
from tidegate.sidecar.core.exchanges.names import EVERYTHING, Names, Resource, Use, any_of

ORDERS, OTHER, GROUP = (Resource.TOPIC, "orders"), (Resource.TOPIC, "other"), (Resource.GROUP, "orders")


def test_a_union_has_the_names_and_the_prefixes_of_both():
    both = topics("orders") | any_of(Resource.GROUP) | topics("a", "b") | any_of(Resource.USER)
    assert len(both) == 5
    assert set(both.among([ORDERS, OTHER, GROUP])) == {ORDERS, GROUP}


def test_a_prefix_matches_only_names_of_its_kind():
    assert list(Names(prefixes=frozenset({(Resource.TOPIC, "ord")})).among([ORDERS, OTHER, GROUP])) == [ORDERS]


def test_everything_is_all_kinds_that_an_acl_can_name():
    # The numbers of ResourceType in Kafka: topic, group, transactional id, user.
    named = [(Resource(number), "x") for number in (2, 3, 5, 7)]
    assert [kind for kind, _ in named] == [Resource.TOPIC, Resource.GROUP, Resource.TRANSACTIONAL_ID, Resource.USER]
    assert set(EVERYTHING.among([*named, (Resource.TOPIC_ID, "ab")])) == set(named)


@pytest.mark.parametrize(
    ("written", "changes_partitions", "fields", "is_first"),
    [
        (4, False, {}, True),
        (5, False, {}, False),
        (6, True, {"is_metadata": True}, False),
        (6, False, {}, False),
        (6, True, {}, True),
    ],
)
def test_first_use_since_a_write(written, changes_partitions, fields, is_first):
    use = Use(since={ORDERS: 5}, before=9, **fields)
    assert use.is_first(ORDERS, written, changes_partitions=changes_partitions) is is_first
