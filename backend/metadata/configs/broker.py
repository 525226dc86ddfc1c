"""Defines the configuration keys of brokers. These are the keys that supply the defaults of topic configurations, and a
few other keys that this backend uses.

Kafka's brokers have some 300 more keys, for features that the backend does not have. The numeric ones among them that
Kafka can update dynamically are in `KNOWN_BROKER_CONFIGS`, so that their values are validated and described with the
right type once they are set. This module reads an image's configurations, and handles no requests.
"""

import re
from collections.abc import Mapping
from typing import Final

from tidegate.backend.metadata.configs.keys import INT_MAX, LONG_MAX, ConfigKey, ConfigSource, ConfigType, at_least
from tidegate.backend.metadata.configs.static import STATIC_BROKER_CONFIGS
from tidegate.backend.metadata.configs.topic import TOPIC_CONFIGS, EffectiveConfig, Levels, Synonym, broker_levels
from tidegate.backend.metadata.image.configs import ConfigResourceType, ConfigsImage
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.codec.error_codes import ErrorCode

MIN_INSYNC_REPLICAS: Final = "min.insync.replicas"
ELR_FEATURE: Final = "eligible.leader.replicas.version"


def node_id_of(name: str, subject: str) -> int:
    """Return the node id that a config resource's name stands for. An error message begins with `subject`."""
    if not re.fullmatch(r"[+-]?[0-9]{1,10}", name):
        raise ApiError(ErrorCode.INVALID_REQUEST, f"{subject} must be an integer, but it is: {name}")
    return int(name)


def broker_configs(configs: ConfigsImage, broker_id: int, static: Mapping[str, str]) -> list[EffectiveConfig]:
    """The effective configuration of a broker, ordered by key."""
    levels = broker_levels(configs, broker_id, static)
    names = {*BROKER_CONFIGS, *(name for _, settings in levels for name in settings)}
    return [_effective(name, levels) for name in sorted(names)]


def default_broker_configs(configs: ConfigsImage) -> list[EffectiveConfig]:
    """Return the configuration values that were set dynamically as defaults for all brokers, ordered by key."""
    settings = configs.of(ConfigResourceType.BROKER, "")
    levels = ((ConfigSource.DYNAMIC_DEFAULT_BROKER, settings),)
    return [_effective(name, levels, with_default=False) for name in sorted(settings)]


def validate_broker_configs(changed: Mapping[str, str]) -> None:
    """Validate changes to the dynamic configuration of one broker or of all brokers. As in Kafka, unknown keys are
    accepted.

    Raises:
        ApiError: INVALID_REQUEST for a key that cannot be updated dynamically, or an invalid value.
    """
    static = sorted(STATIC_BROKER_CONFIGS.intersection(changed))
    if static:
        raise ApiError(ErrorCode.INVALID_REQUEST, f"Cannot update these configs dynamically: [{', '.join(static)}]")
    for name, text in changed.items():
        key = KNOWN_BROKER_CONFIGS.get(name)
        if key is not None:
            try:
                key.parse(text)
            except ApiError as error:
                raise ApiError(ErrorCode.INVALID_REQUEST, error.message) from None


def _effective(name: str, levels: Levels, *, with_default: bool = True) -> EffectiveConfig:
    key = KNOWN_BROKER_CONFIGS.get(name)
    synonyms = [
        Synonym(name=name, value=settings[name], source=source) for source, settings in levels if name in settings
    ]
    if with_default and key is not None:
        if key.default is not None:
            synonyms.append(Synonym(name=name, value=key.default, source=ConfigSource.DEFAULT))
        if synonyms and name in _FALLBACKS:
            fallback_name, fallback_default = _FALLBACKS[name]
            synonyms.append(Synonym(name=fallback_name, value=fallback_default, source=ConfigSource.DEFAULT))
    return EffectiveConfig(
        name=name,
        key=key,
        value=key.canonical(synonyms[0].value) if key is not None and synonyms else None,
        synonyms=tuple(synonyms),
        read_only=name not in _DYNAMIC,
    )


def _topic_defaults() -> list[ConfigKey]:
    return [
        ConfigKey(name=row.broker_name, type=row.key.type, default=row.broker_default, check=row.key.check)
        for row in TOPIC_CONFIGS.values()
        if row.broker_name is not None
    ]


_FALLBACKS: Final = {
    row.broker_name: row.broker_fallback
    for row in TOPIC_CONFIGS.values()
    if row.broker_name is not None and row.broker_fallback is not None
}
_STATIC: Final = (
    ConfigKey(name="advertised.listeners", type=ConfigType.LIST, default=None),
    ConfigKey(name="auto.create.topics.enable", type=ConfigType.BOOLEAN, default="true"),
    ConfigKey(name="broker.id", type=ConfigType.INT, default="-1"),
    ConfigKey(name="default.replication.factor", type=ConfigType.INT, default="1"),
    ConfigKey(name="delete.topic.enable", type=ConfigType.BOOLEAN, default="true"),
    ConfigKey(
        name="log.flush.scheduler.interval.ms", type=ConfigType.LONG, default=_FALLBACKS["log.flush.interval.ms"][1]
    ),
    ConfigKey(name="log.retention.hours", type=ConfigType.INT, default="168"),
    ConfigKey(name="log.roll.hours", type=ConfigType.INT, default="168"),
    ConfigKey(name="log.roll.jitter.hours", type=ConfigType.INT, default="0"),
    ConfigKey(name="node.id", type=ConfigType.INT, default=None, check=at_least(0)),
    ConfigKey(name="num.partitions", type=ConfigType.INT, default="1", check=at_least(1)),
    ConfigKey(name="process.roles", type=ConfigType.LIST, default=None),
)
BROKER_CONFIGS: Final = {key.name: key for key in sorted((*_topic_defaults(), *_STATIC), key=lambda key: key.name)}
"""Name to key, ordered by name."""


def _number(name: str, config_type: ConfigType, default: float | str, least: int | None) -> ConfigKey:
    check = None if least is None else at_least(least)
    return ConfigKey(name=name, type=config_type, default=str(default), check=check)


_INT, _LONG, _DOUBLE = ConfigType.INT, ConfigType.LONG, ConfigType.DOUBLE
_THROTTLES: Final = (
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
"""What kafka-reassign-partitions sets while it runs. Kafka describes these without a default."""
_UNUSED: Final = (
    *(ConfigKey(name=name, type=_LONG, default=None, check=at_least(0)) for name in _THROTTLES),
    _number("background.threads", _INT, 10, 1),
    _number("group.consumer.assignment.interval.ms", _INT, 1000, 0),
    _number("group.coordinator.cached.buffer.max.bytes", _INT, 1048588, 524288),
    _number("group.share.assignment.interval.ms", _INT, 1000, 0),
    _number("group.streams.assignment.interval.ms", _INT, 1000, 0),
    _number("log.cleaner.backoff.ms", _LONG, 15000, 0),
    _number("log.cleaner.dedupe.buffer.size", _LONG, 134217728, None),
    _number("log.cleaner.io.buffer.load.factor", _DOUBLE, "0.9", None),
    _number("log.cleaner.io.buffer.size", _INT, 524288, 0),
    _number("log.cleaner.io.max.bytes.per.second", _DOUBLE, "1.7976931348623157E308", None),
    _number("log.cleaner.threads", _INT, 1, 0),
    _number("max.connection.creation.rate", _INT, INT_MAX, 0),
    _number("max.connections", _INT, INT_MAX, 0),
    _number("max.connections.per.ip", _INT, INT_MAX, 0),
    _number("num.io.threads", _INT, 8, 1),
    _number("num.network.threads", _INT, 3, 1),
    _number("num.recovery.threads.per.data.dir", _INT, 2, 1),
    _number("num.replica.fetchers", _INT, 1, 1),
    _number("producer.id.expiration.ms", _INT, 86400000, 1),
    _number("remote.fetch.max.wait.ms", _INT, 500, 1),
    _number("remote.list.offsets.request.timeout.ms", _LONG, 30000, 1),
    _number("remote.log.index.file.cache.total.size.bytes", _LONG, 1073741824, 1),
    _number("remote.log.manager.copier.thread.pool.size", _INT, 10, 1),
    _number("remote.log.manager.copy.max.bytes.per.second", _LONG, LONG_MAX, 1),
    _number("remote.log.manager.expiration.thread.pool.size", _INT, 10, 1),
    _number("remote.log.manager.fetch.max.bytes.per.second", _LONG, LONG_MAX, 1),
    _number("remote.log.manager.follower.thread.pool.size", _INT, 2, 1),
    _number("remote.log.reader.threads", _INT, 10, 1),
    _number("share.coordinator.cached.buffer.max.bytes", _INT, 1048588, 524288),
)
"""The numeric dynamic broker configurations of Kafka 4.4 that are not defaults of topic configurations."""
_DYNAMIC: Final = frozenset(key.name for key in (*_topic_defaults(), *_UNUSED))
KNOWN_BROKER_CONFIGS: Final = {**BROKER_CONFIGS, **{key.name: key for key in _UNUSED}}
"""`BROKER_CONFIGS`, and the keys that the backend only validates."""
