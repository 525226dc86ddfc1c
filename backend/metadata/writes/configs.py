"""Handles IncrementalAlterConfigs (44) and AlterConfigs (33), which change the configurations of topics, brokers,
groups and client metrics.

Validates first as Kafka's brokers do before they forward, then as its controller does (`config_changes`). Each resource
succeeds or fails by itself. Errors and messages are those of Kafka 4.4.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from tidegate.backend.metadata.access.authorizer import Access, AclOperation
from tidegate.backend.metadata.access.config_access import config_authorization_error
from tidegate.backend.metadata.configs.broker import KNOWN_BROKER_CONFIGS, node_id_of, validate_broker_configs
from tidegate.backend.metadata.configs.keys import ConfigType
from tidegate.backend.metadata.image.configs import ConfigResourceType
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import Record
from tidegate.backend.metadata.writes.config_changes import Change, OpType, alter_configs
from tidegate.backend.metadata.writes.write import ControllerResult, WriteContext, WriteRequest, error_fields
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

LOG_LEVELS: Final = ("DEBUG", "ERROR", "FATAL", "INFO", "TRACE", "WARN")
ROOT_LOGGER: Final = "root"
_BROKER_TYPES: Final = (ConfigResourceType.BROKER, ConfigResourceType.BROKER_LOGGER)
_OPERATIONS: Final = {OpType.APPEND: "append", OpType.SUBTRACT: "subtract"}


def incremental_alter_configs(request: WriteRequest, image: Image, context: WriteContext) -> ControllerResult:
    """Handle IncrementalAlterConfigs (44), which changes only the configuration keys that the request names."""
    return _alter_all(request, image, context, _incremental)


def alter_configs_in_full(request: WriteRequest, image: Image, context: WriteContext) -> ControllerResult:
    """Handle AlterConfigs (33), which replaces the complete configuration of each requested resource."""
    return _alter_all(request, image, context, _replacement)


Changes = tuple[list[Change], list[Change]]
"""The changes in the request, and the deletions that they imply."""


def _incremental(resource: Mapping[str, Any], _: Image) -> Changes:
    changes = [Change(config["name"], config["config_operation"], config["value"]) for config in resource["configs"]]
    return changes, []


def _replacement(resource: Mapping[str, Any], image: Image) -> Changes:
    changes = [Change(config["name"], OpType.SET, config["value"]) for config in resource["configs"]]
    omitted = set(image.configs.of(resource["resource_type"], resource["resource_name"])) - {c.name for c in changes}
    return changes, [Change(name, OpType.DELETE, None) for name in sorted(omitted)]


def _alter_all(
    request: WriteRequest,
    image: Image,
    context: WriteContext,
    changes_of: Callable[[Mapping[str, Any], Image], Changes],
) -> ControllerResult:
    resources: list[Mapping[str, Any]] = request.body["resources"]
    counts = Counter((resource["resource_type"], resource["resource_name"]) for resource in resources)
    access = context.access(request.client, image)
    records: list[Record] = []
    responses = []
    for resource in resources:
        error = None
        try:
            if counts[resource["resource_type"], resource["resource_name"]] > 1:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Each resource must appear at most once.")
            records += _altered(request, image, access, resource, changes_of(resource, image))
        except ApiError as api_error:
            error = api_error
        responses.append(
            {
                **error_fields(error),
                "resource_type": resource["resource_type"],
                "resource_name": resource["resource_name"],
            }
        )
    return ControllerResult(
        records=tuple(records),
        response={"throttle_time_ms": 0, "responses": responses},
    )


def _altered(
    request: WriteRequest, image: Image, access: Access, resource: Mapping[str, Any], changes: Changes
) -> tuple[Record, ...]:
    name: str = resource["resource_name"]
    requested, implied = changes
    if len({change.name for change in requested}) < len(requested):
        raise ApiError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
    nulls = [change.name for change in requested if change.value is None and change.operation != OpType.DELETE]
    if nulls:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Null value not supported for : {', '.join(nulls)}")
    resource_type = ConfigResourceType.of(resource["resource_type"])
    is_broker_config = request.api_key == ApiKey.INCREMENTAL_ALTER_CONFIGS and resource_type in _BROKER_TYPES
    if is_broker_config and not access.allows_on_cluster(AclOperation.ALTER_CONFIGS):
        # Kafka's broker rejects this before it forwards, without a message.
        raise ApiError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, None)
    match resource_type:
        case ConfigResourceType.BROKER_LOGGER if request.api_key == ApiKey.INCREMENTAL_ALTER_CONFIGS:
            _check_loggers(name, requested, request.broker_id)
            return ()
        case ConfigResourceType.UNKNOWN | ConfigResourceType.BROKER_LOGGER:
            raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown resource type {resource['resource_type']}")
        case ConfigResourceType.BROKER:
            _check_broker(image, name, [*requested, *implied], request.broker_id)
        case _:
            pass
    error = config_authorization_error(access, AclOperation.ALTER_CONFIGS, resource)
    if error is not None:
        raise error
    return alter_configs(image, resource_type, name, [*requested, *implied], newly_created=False)


def _check_broker(image: Image, name: str, changes: Iterable[Change], broker_id: int) -> None:
    """Validate changes to a broker's configuration. These are the checks that a Kafka broker makes before it forwards
    such changes to the controller.

    A request may change only the configuration of the broker that received it, or the default for all brokers.
    """
    if name and node_id_of(name, "Node id") != broker_id:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unexpected broker id, expected {broker_id}, but received {name}")
    after = dict(image.configs.of(ConfigResourceType.BROKER, name))
    for change in changes:
        match change.operation:
            case OpType.SET:
                assert change.value is not None
                after[change.name] = change.value
            case OpType.DELETE:
                after.pop(change.name, None)
            case OpType.APPEND | OpType.SUBTRACT as operation:
                key = KNOWN_BROKER_CONFIGS.get(change.name)
                if key is None:
                    raise ApiError(ErrorCode.INVALID_CONFIG, f"Unknown config name: {change.name}")
                if key.type is not ConfigType.LIST:
                    raise ApiError(
                        ErrorCode.INVALID_CONFIG,
                        f"Config value {_OPERATIONS[OpType(operation)]} is not allowed for config key: {change.name}",
                    )
            case _:
                raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown operations type {change.operation}")
    validate_broker_configs(after)


def _check_loggers(name: str, changes: Iterable[Change], broker_id: int) -> None:
    """Validate changes of log levels as Kafka does. The backend has none of Kafka's loggers, so even a valid change
    fails.
    """
    if node_id_of(name, "Node id") != broker_id:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Unexpected node id. Expected {broker_id}, but received {name}")
    for change in changes:
        match change.operation:
            case OpType.SET if change.value not in LOG_LEVELS:
                raise ApiError(
                    ErrorCode.INVALID_CONFIG,
                    f"Cannot set the log level of {change.name} to {change.value} as it is not a supported log level. "
                    f"Valid log levels are {', '.join(LOG_LEVELS)}",
                )
            case OpType.DELETE if change.name == ROOT_LOGGER:
                raise ApiError(ErrorCode.INVALID_REQUEST, "Removing the log level of the root logger is not allowed")
            case OpType.SET | OpType.DELETE:
                raise ApiError(ErrorCode.INVALID_CONFIG, f"Logger {change.name} does not exist!")
            case OpType.APPEND | OpType.SUBTRACT as operation:
                raise ApiError(
                    ErrorCode.INVALID_REQUEST,
                    f"{OpType(operation).name} operation is not allowed for the BROKER_LOGGER resource",
                )
            case _:
                raise ApiError(ErrorCode.INVALID_REQUEST, f"Unknown operation type {change.operation}")
