"""A write is a request that changes metadata. On the active controller, this module passes each write to the handler
for the write's API. The handler returns the response and the records to commit.

`decide` changes nothing. The controller appends the records of each result in order, and calls `decide` for the next
write with an image that includes them, committed or not. It sends the response when these records and all earlier ones
are committed, even if the result has no records. If it loses the leadership before that, the response is NOT_CONTROLLER
and the write may or may not take effect. Of a write with several batches, only the first batches may take effect.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from tidegate.backend.metadata.access.cluster_access import cluster_authorization_error
from tidegate.backend.metadata.error_responses import error_response
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.writes.acls import create_acls, delete_acls
from tidegate.backend.metadata.writes.configs import alter_configs_in_full, incremental_alter_configs
from tidegate.backend.metadata.writes.elections import elect_leaders
from tidegate.backend.metadata.writes.features import update_features
from tidegate.backend.metadata.writes.partitions import create_partitions
from tidegate.backend.metadata.writes.quotas import alter_client_quotas
from tidegate.backend.metadata.writes.reassignments import alter_partition_reassignments, list_partition_reassignments
from tidegate.backend.metadata.writes.registrations import unregister_broker
from tidegate.backend.metadata.writes.scram import alter_user_scram_credentials
from tidegate.backend.metadata.writes.tokens import (
    create_delegation_token,
    expire_delegation_token,
    renew_delegation_token,
)
from tidegate.backend.metadata.writes.topics import create_topics, delete_topics
from tidegate.backend.metadata.writes.write import (
    BATCH_TOO_LARGE,
    RECORDS_PER_WRITE_MAX,
    ControllerResult,
    WriteContext,
    WriteRequest,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import Pausing


def decide(request: WriteRequest, image: Image, context: WriteContext) -> Pausing[ControllerResult]:
    """Call the handler for the request's API, and return the response and the records to commit. `image` is the
    cluster's metadata before this request.

    Long work yields regularly, so that the event loop can run other work.

    Raises:
        KeyError: The API is not in `WRITES`.
    """
    handler = _HANDLERS[request.api_key]
    access = context.access(request.client, image)
    error = cluster_authorization_error(request.api_key, request.api_version, request.body, access)
    if error is not None:
        return ControllerResult(records=(), response=error)
    result = handler(request, image, context)
    if not isinstance(result, ControllerResult):
        result = yield from result
    if len(result.records) > RECORDS_PER_WRITE_MAX and request.api_key not in _UNLIMITED:
        error = error_response(request.api_key, request.api_version, request.body, *BATCH_TOO_LARGE)
        return ControllerResult(records=(), response=error)
    return replace(result, records=()) if request.body.get("validate_only") else result


_HANDLERS: Final[
    dict[int, Callable[[WriteRequest, Image, WriteContext], ControllerResult | Pausing[ControllerResult]]]
] = {
    ApiKey.CREATE_TOPICS: create_topics,
    ApiKey.DELETE_TOPICS: delete_topics,
    ApiKey.ALTER_CONFIGS: alter_configs_in_full,
    ApiKey.CREATE_PARTITIONS: create_partitions,
    ApiKey.CREATE_ACLS: create_acls,
    ApiKey.DELETE_ACLS: lambda request, image, _: delete_acls(request, image),
    ApiKey.ALTER_CLIENT_QUOTAS: lambda request, image, _: alter_client_quotas(request, image),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: lambda request, image, _: alter_user_scram_credentials(request, image),
    ApiKey.INCREMENTAL_ALTER_CONFIGS: incremental_alter_configs,
    ApiKey.CREATE_DELEGATION_TOKEN: create_delegation_token,
    ApiKey.RENEW_DELEGATION_TOKEN: renew_delegation_token,
    ApiKey.EXPIRE_DELEGATION_TOKEN: expire_delegation_token,
    ApiKey.ELECT_LEADERS: lambda request, image, _: elect_leaders(request, image),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: lambda request, image, _: alter_partition_reassignments(request, image),
    ApiKey.LIST_PARTITION_REASSIGNMENTS: lambda request, image, _: list_partition_reassignments(request, image),
    ApiKey.UPDATE_FEATURES: update_features,
    ApiKey.UNREGISTER_BROKER: lambda request, image, _: unregister_broker(request, image),
}
_UNLIMITED: Final = (ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.UNREGISTER_BROKER)
"""The APIs whose results may have more than `RECORDS_PER_WRITE_MAX` records.

AlterPartitionReassignments writes up to two records for a partition, and limits the number of partitions instead.
UnregisterBroker is committed in several batches.
"""
WRITES: Final = frozenset(_HANDLERS)
"""The API keys that `decide` accepts."""
