"""Responds to DescribeConfigs (32) and ListConfigResources (74) requests.

A topic inherits configurations of the broker that describes it. A broker describes no other broker's configuration.
Errors and messages are those of Kafka 4.4.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import Any, Final

from tidegate.backend.metadata.access.authorizer import AclOperation
from tidegate.backend.metadata.access.config_access import config_authorization_error
from tidegate.backend.metadata.configs.broker import broker_configs, default_broker_configs, node_id_of
from tidegate.backend.metadata.configs.client_metrics import CLIENT_METRICS_CONFIGS
from tidegate.backend.metadata.configs.group import GROUP_CONFIGS
from tidegate.backend.metadata.configs.keys import ConfigSource, ConfigType
from tidegate.backend.metadata.configs.topic import EffectiveConfig, Synonym, effective_configs
from tidegate.backend.metadata.error_responses import Body
from tidegate.backend.metadata.image.configs import ConfigResourceType
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.backend.metadata.image.sorting import sort
from tidegate.backend.metadata.image.topic_names import validate_topic_name
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import Pausing

UNEXPECTED_REQUEST: Final = (
    "This most likely occurs because of a request being malformed by the client library or the message was sent to an "
    "incompatible broker. See the broker logs for more details."
)


def describe_configs(request: Mapping[str, Any], reader: Reader) -> Body:
    """Respond to DescribeConfigs (32). As in Kafka, if one requested resource has an unknown type, every resource in
    the request gets an error.
    """
    resources: list[Mapping[str, Any]] = request["resources"]
    types = {resource["resource_type"] for resource in resources}
    all_known = all(ConfigResourceType.of(number) in _DESCRIBE for number in types)
    result = partial(_result, reader=reader, all_known=all_known, include_synonyms=request["include_synonyms"])
    return {"throttle_time_ms": 0, "results": map(result, resources)}


def _result(resource: Mapping[str, Any], *, reader: Reader, all_known: bool, include_synonyms: bool) -> Body:
    result = {"resource_type": resource["resource_type"], "resource_name": resource["resource_name"]}
    try:
        if not all_known:
            raise ApiError(ErrorCode.INVALID_REQUEST, UNEXPECTED_REQUEST)
        error = config_authorization_error(reader.access, AclOperation.DESCRIBE_CONFIGS, resource)
        if error is not None:
            raise error
        describe = _DESCRIBE[ConfigResourceType.of(resource["resource_type"])]
        configs = _selected(describe(resource["resource_name"], reader), resource["configuration_keys"])
    except ApiError as error:
        return {**result, "error_code": error.code.value, "error_message": error.message or "", "configs": []}
    if not include_synonyms:
        configs = [{**config, "synonyms": []} for config in configs]
    return {**result, "error_code": ErrorCode.NONE.value, "error_message": "", "configs": configs}


def list_config_resources(api_version: int, request: Mapping[str, Any], reader: Reader) -> Pausing[Body]:
    """Respond to ListConfigResources (74) with the resources of the requested types, or of all types if the request
    names none. Version 0 lists only client metrics subscriptions.
    """
    requested = request["resource_types"] if api_version >= 1 else [ConfigResourceType.CLIENT_METRICS]
    types = [ConfigResourceType.of(number) for number in requested] or list(_LISTED)
    if ConfigResourceType.UNKNOWN in types:
        return {"throttle_time_ms": 0, "error_code": ErrorCode.UNSUPPORTED_VERSION.value, "config_resources": []}
    resources = []
    for resource_type in _LISTED:
        if resource_type in types:
            for name in (yield from _names(resource_type, reader)):
                resources.append({"resource_name": name, "resource_type": resource_type.value})
                yield
    return {"throttle_time_ms": 0, "error_code": ErrorCode.NONE.value, "config_resources": resources}


_LISTED: Final = (
    ConfigResourceType.GROUP,
    ConfigResourceType.CLIENT_METRICS,
    ConfigResourceType.BROKER_LOGGER,
    ConfigResourceType.BROKER,
    ConfigResourceType.TOPIC,
)


def _names(resource_type: ConfigResourceType, reader: Reader) -> Pausing[Iterable[str]]:
    match resource_type:
        case ConfigResourceType.TOPIC:
            return (yield from sort(reader.image.topics.by_name))
        case ConfigResourceType.BROKER | ConfigResourceType.BROKER_LOGGER:
            return [str(broker.broker_id) for broker in reader.image.cluster.registered()]
        case _:
            resources = yield from sort(
                reader.image.configs.resources,
                key=lambda resource: resource.resource_name,
                where=lambda resource: resource.resource_type == resource_type,
            )
            return (resource.resource_name for resource in resources)


def _topic(name: str, reader: Reader) -> list[Body]:
    validate_topic_name(name)
    if name not in reader.image.topics.by_name:
        raise ApiError(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, "")
    own = reader.image.configs.of(ConfigResourceType.TOPIC, name)
    effective = effective_configs(own, reader.image.configs, reader.node_id, reader.static_configs)
    return [_effective_entry(config) for config in effective]


def _broker(name: str, reader: Reader) -> list[Body]:
    if not name:
        return [_effective_entry(config) for config in default_broker_configs(reader.image.configs)]
    if node_id_of(name, "Broker id") != reader.node_id:
        raise ApiError(
            ErrorCode.INVALID_REQUEST,
            f"Unexpected broker id, expected {reader.node_id} or empty string, but received {name}",
        )
    configs = broker_configs(reader.image.configs, reader.node_id, reader.static_configs)
    return [_effective_entry(config) for config in configs]


def _broker_logger(name: str, reader: Reader) -> list[Body]:
    """Validate a DescribeConfigs request for the log levels of the broker whose id is `name`. Return an empty list,
    because this backend has none of Kafka's loggers.
    """
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Broker id must not be empty")
    if node_id_of(name, "Broker id") != reader.node_id:
        raise ApiError(
            ErrorCode.INVALID_REQUEST, f"Unexpected broker id, expected {reader.node_id} but received {name}"
        )
    return []


def _client_metrics(name: str, reader: Reader) -> list[Body]:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Client metrics subscription name must not be empty")
    own = reader.image.configs.of(ConfigResourceType.CLIENT_METRICS, name)
    entries = []
    for key in CLIENT_METRICS_CONFIGS.values():
        if key.name in own:
            synonym = Synonym(name=key.name, value=own[key.name], source=ConfigSource.CLIENT_METRICS)
            entries.append(_entry(key.name, synonym.value, key.type, synonym.source, synonyms=(synonym,)))
        else:
            entries.append(_entry(key.name, key.default, key.type, ConfigSource.DEFAULT))
    return entries


def _group(name: str, reader: Reader) -> list[Body]:
    if not name:
        raise ApiError(ErrorCode.INVALID_REQUEST, "Group name must not be empty")
    own = reader.image.configs.of(ConfigResourceType.GROUP, name)
    entries = []
    for row in GROUP_CONFIGS.values():
        key = row.key
        assert key.default is not None
        synonyms = [Synonym(name=row.broker_name, value=key.default, source=ConfigSource.DEFAULT)]
        if key.name in own:
            synonyms.insert(0, Synonym(name=key.name, value=key.canonical(own[key.name]), source=ConfigSource.GROUP))
        entries.append(_entry(key.name, synonyms[0].value, key.type, synonyms[0].source, synonyms=synonyms))
    return entries


_DESCRIBE: Final[Mapping[ConfigResourceType, Callable[[str, Reader], list[Body]]]] = {
    ConfigResourceType.TOPIC: _topic,
    ConfigResourceType.BROKER: _broker,
    ConfigResourceType.BROKER_LOGGER: _broker_logger,
    ConfigResourceType.CLIENT_METRICS: _client_metrics,
    ConfigResourceType.GROUP: _group,
}


def _selected(configs: list[Body], names: Iterable[str] | None) -> list[Body]:
    requested = set(names or ())
    return [config for config in configs if config["name"] in requested] if requested else configs


def _effective_entry(config: EffectiveConfig) -> Body:
    """Build the DescribeConfigs entry for one configuration of a topic or a broker.

    As in Kafka, an unknown key is marked as sensitive, because its value may be a secret.
    """
    return _entry(
        config.name,
        config.value,
        ConfigType.UNKNOWN if config.key is None else config.key.type,
        config.source,
        synonyms=config.synonyms,
        read_only=config.read_only,
        is_sensitive=config.key is None,
    )


def _entry(
    name: str,
    value: str | None,
    config_type: ConfigType,
    source: ConfigSource,
    *,
    synonyms: Iterable[Synonym] = (),
    read_only: bool = False,
    is_sensitive: bool = False,
) -> Body:
    return {
        "name": name,
        "value": value,
        "read_only": read_only,
        "config_source": source.value,
        "is_sensitive": is_sensitive,
        "synonyms": [
            {"name": synonym.name, "value": None if is_sensitive else synonym.value, "source": synonym.source.value}
            for synonym in synonyms
        ],
        "config_type": config_type.value,
        "documentation": None,
    }
