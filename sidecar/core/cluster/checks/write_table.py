"""Lists the metadata writes, and says for each how the sidecar checks that a broker has the write.

This module only puts together the checks of `write_checks`, the objects of `written_objects`, and the rules of
`older_objects`.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks import older_objects, write_checks, written_objects
from tidegate.sidecar.core.cluster.checks.older_objects import Rule
from tidegate.sidecar.core.cluster.checks.write_checks import Body, Checks
from tidegate.sidecar.core.cluster.checks.written_objects import Objects


class Row(NamedTuple):
    """Says how to check one kind of write. It is a row of the table `WRITES`.

    Attributes:
        checks: takes the write's request and response, and yields the checks. The write is visible at a broker that
            passes all of them, in this order.
        objects: takes the write's request and response, and yields the objects that a later write can replace.
        rule: says when an older object could pass the checks. None if the checks never confirm that a broker has
            applied the write, because the change is visible before it is applied, or cannot be checked at all. The
            checks are then sent only if the cluster does not report the log head or the brokers' metadata offsets.
        checks_everything: takes the write's request, and returns False if the checks miss a part of this request.
        topic_results: the list in the response that has a result for each topic, if one check asks for all these
            topics. `FinalChecks` splits a long list.
        final_checks: takes the place of ``checks`` in `FinalChecks`, if ``checks`` cannot leave out single objects.
    """

    checks: Callable[[Body, Body], Checks]
    objects: Callable[[Body, Body], Objects]
    rule: Rule | None
    checks_everything: Callable[[Body], bool] = lambda _: True
    topic_results: str | None = None
    final_checks: Callable[[Body, Body], Checks] | None = None

    def shows_effect(self, request: Body) -> bool:
        """Returns whether a broker that passes the checks has also applied the write, unless an older object passed."""
        return self.rule is not None and self.checks_everything(request)


def _configs(*, replaces_all: bool) -> Row:
    checks = partial(write_checks.configs, replaces_all=replaces_all)
    return Row(checks, partial(written_objects.configs, replaces_all=replaces_all), rule=None)


_TOKEN: Final = Row(write_checks.token, written_objects.token, rule=None)
_NEVER_SHOWN: Final = Row(write_checks.never_shown, written_objects.none, rule=None)

WRITES: Final[Mapping[int, Row]] = {
    ApiKey.CREATE_TOPICS: Row(
        write_checks.created_topics,
        partial(written_objects.topics, results="topics"),
        older_objects.CREATED_TOPICS,
        topic_results="topics",
    ),
    ApiKey.CREATE_PARTITIONS: Row(
        write_checks.created_partitions,
        written_objects.partition_counts,
        older_objects.CREATED_PARTITIONS,
        topic_results="results",
    ),
    ApiKey.DELETE_TOPICS: Row(
        write_checks.deleted_topics,
        partial(written_objects.topics, results="responses"),
        older_objects.DELETED_TOPICS,
        topic_results="responses",
    ),
    ApiKey.ELECT_LEADERS: Row(
        write_checks.elections, written_objects.leaders, rule=None, topic_results="replica_election_results"
    ),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: Row(
        write_checks.reassignments, written_objects.assignments, rule=None, topic_results="responses"
    ),
    ApiKey.ALTER_CONFIGS: _configs(replaces_all=True),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: _configs(replaces_all=False),
    ApiKey.ALTER_CLIENT_QUOTAS: Row(write_checks.quotas, written_objects.quotas, rule=None),
    ApiKey.CREATE_ACLS: Row(write_checks.created_acls, written_objects.created_acls, older_objects.CREATED_ACLS),
    ApiKey.DELETE_ACLS: Row(
        write_checks.deleted_acls,
        written_objects.deleted_acls,
        older_objects.DELETED_ACLS,
        final_checks=write_checks.matched_acls,
    ),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: Row(
        write_checks.credentials,
        written_objects.credentials,
        older_objects.CREDENTIALS,
        write_checks.has_a_login_for_each,
    ),
    ApiKey.CREATE_DELEGATION_TOKEN: _TOKEN,
    ApiKey.RENEW_DELEGATION_TOKEN: _TOKEN,
    ApiKey.EXPIRE_DELEGATION_TOKEN: _TOKEN,
    ApiKey.UPDATE_FEATURES: Row(write_checks.features, written_objects.features, rule=None),
    ApiKey.UNREGISTER_BROKER: _NEVER_SHOWN,
    ApiKey.ADD_RAFT_VOTER: _NEVER_SHOWN,
    ApiKey.REMOVE_RAFT_VOTER: _NEVER_SHOWN,
    ApiKey.UNREGISTER_CONTROLLER: _NEVER_SHOWN,
}
"""Maps the API key of each metadata write to the `Row` that says how to check the write.

A test makes sure that this table has all metadata writes of `sidecar.core.sessions.apis`.
"""
