"""Lists the metadata writes, and says for each how the sidecar checks that a broker has the write.

This module only puts together the checks of `write_checks` and the rules of `older_objects`.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks import older_objects, write_checks
from tidegate.sidecar.core.cluster.checks.older_objects import Rule
from tidegate.sidecar.core.cluster.checks.write_checks import Body, Checks


class Row(NamedTuple):
    """Says how to check one kind of write. It is a row of the table `WRITES`.

    Attributes:
        checks: takes the write's request and response, and yields the checks. The write is visible at a broker that
            passes all of them, in this order.
        rule: says when an older object could pass the checks. None if the checks never confirm that a broker has
            applied the write, because the change is visible before it is applied, or cannot be checked at all. The
            checks are then sent only if the cluster does not report the log head or the brokers' metadata offsets.
        checks_everything: takes the write's request, and returns False if the checks miss a part of this request.
    """

    checks: Callable[[Body, Body], Checks]
    rule: Rule | None
    checks_everything: Callable[[Body], bool] = lambda _: True

    def shows_effect(self, request: Body) -> bool:
        """Returns whether a broker that passes the checks has also applied the write, unless an older object passed."""
        return self.rule is not None and self.checks_everything(request)


WRITES: Final[Mapping[int, Row]] = {
    ApiKey.CREATE_TOPICS: Row(write_checks.created_topics, older_objects.CREATED_TOPICS),
    ApiKey.CREATE_PARTITIONS: Row(write_checks.created_partitions, older_objects.CREATED_PARTITIONS),
    ApiKey.DELETE_TOPICS: Row(write_checks.deleted_topics, older_objects.DELETED_TOPICS),
    ApiKey.ELECT_LEADERS: Row(write_checks.elections, rule=None),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: Row(write_checks.reassignments, rule=None),
    ApiKey.ALTER_CONFIGS: Row(partial(write_checks.configs, replaces_all=True), rule=None),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: Row(partial(write_checks.configs, replaces_all=False), rule=None),
    ApiKey.ALTER_CLIENT_QUOTAS: Row(write_checks.quotas, rule=None),
    ApiKey.CREATE_ACLS: Row(write_checks.created_acls, older_objects.CREATED_ACLS),
    ApiKey.DELETE_ACLS: Row(write_checks.deleted_acls, older_objects.DELETED_ACLS),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: Row(
        write_checks.credentials, older_objects.CREDENTIALS, write_checks.has_a_login_for_each
    ),
    ApiKey.CREATE_DELEGATION_TOKEN: Row(write_checks.token, rule=None),
    ApiKey.RENEW_DELEGATION_TOKEN: Row(write_checks.token, rule=None),
    ApiKey.EXPIRE_DELEGATION_TOKEN: Row(write_checks.token, rule=None),
    ApiKey.UPDATE_FEATURES: Row(write_checks.features, rule=None),
    ApiKey.UNREGISTER_BROKER: Row(write_checks.never_shown, rule=None),
    ApiKey.ADD_RAFT_VOTER: Row(write_checks.never_shown, rule=None),
    ApiKey.REMOVE_RAFT_VOTER: Row(write_checks.never_shown, rule=None),
    ApiKey.UNREGISTER_CONTROLLER: Row(write_checks.never_shown, rule=None),
}
"""Maps the API key of each metadata write to the `Row` that says how to check the write.

A test makes sure that this table has all metadata writes of `sidecar.core.sessions.apis`.
"""
