"""Passes each metadata read to the handler of its API. The handler builds the response from the broker's metadata
image.

Handlers are pure functions: the response depends only on the arguments, and its lists are sorted. The caller decides
which image is recent enough.

No read may stop the event loop, however large the cluster. So a handler yields while it selects and sorts, and returns
an iterator for each array that grows with the cluster. The elements are built as `codec.compiled.piecewise_encoder`
reads them; the image is immutable, so they all reflect the same metadata offset.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from tidegate.backend.metadata.access.cluster_access import cluster_authorization_error
from tidegate.backend.metadata.error_responses import Body
from tidegate.backend.metadata.reads.acls import describe_acls
from tidegate.backend.metadata.reads.cluster import describe_cluster, describe_log_dirs
from tidegate.backend.metadata.reads.configs import describe_configs, list_config_resources
from tidegate.backend.metadata.reads.groups import find_coordinator, list_groups
from tidegate.backend.metadata.reads.quotas import describe_client_quotas
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.reads.records import init_producer_id, list_offsets
from tidegate.backend.metadata.reads.scram import describe_user_scram_credentials
from tidegate.backend.metadata.reads.tokens import describe_delegation_token
from tidegate.backend.metadata.reads.topics import describe_topic_partitions, metadata
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import Pausing


def handle_read(api_key: int, api_version: int, request: Mapping[str, Any], reader: Reader) -> Pausing[Body]:
    """Call the handler of the request's API, and return the response body. A client that lacks a required permission on
    the cluster gets an error response instead.

    Args:
        api_key: The API.
        api_version: The version of the request and the response.
        request: The decoded request body.
        reader: The images and settings of the broker, and the client.

    Raises:
        KeyError: The API is not in `READS`.
    """
    handler = _HANDLERS[api_key]
    error = cluster_authorization_error(api_key, api_version, request, reader.access)
    response = handler(api_version, request, reader) if error is None else error
    return response if isinstance(response, dict) else (yield from response)


_HANDLERS: Final[dict[int, Callable[[int, Mapping[str, Any], Reader], Body | Pausing[Body]]]] = {
    ApiKey.METADATA: metadata,
    ApiKey.LIST_OFFSETS: lambda _, request, reader: list_offsets(request, reader),
    ApiKey.INIT_PRODUCER_ID: lambda _version, _request, _reader: init_producer_id(),
    ApiKey.FIND_COORDINATOR: find_coordinator,
    ApiKey.LIST_GROUPS: lambda _version, _request, _reader: list_groups(),
    ApiKey.DESCRIBE_ACLS: lambda _, request, reader: describe_acls(request, reader),
    ApiKey.DESCRIBE_LOG_DIRS: lambda _, request, reader: describe_log_dirs(request, reader),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: lambda _, request, reader: describe_delegation_token(request, reader),
    ApiKey.DESCRIBE_CLIENT_QUOTAS: lambda _, request, reader: describe_client_quotas(request, reader),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: lambda _, request, reader: describe_user_scram_credentials(request, reader),
    ApiKey.DESCRIBE_CLUSTER: describe_cluster,
    ApiKey.DESCRIBE_CONFIGS: lambda _, request, reader: describe_configs(request, reader),
    ApiKey.LIST_CONFIG_RESOURCES: list_config_resources,
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: describe_topic_partitions,
}
READS: Final = frozenset(_HANDLERS)
"""The API keys that `handle_read` accepts."""
