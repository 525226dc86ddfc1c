"""What the clients read, write and use: pieces of metadata with one value at a time, as librdkafka sees them."""

import abc
import random
from collections import Counter
from collections.abc import Mapping, Sequence
from concurrent.futures import Future, wait
from typing import Any, ClassVar, Final, TypeVar

from confluent_kafka import KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewPartitions,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
)

from tests.support.histories.commits import commit
from tests.support.histories.judge import ABSENT

TIMEOUT_S: Final = 10.0
PARTITIONS_MAX: Final = 6
LIMIT: Final = "max.message.bytes"
LIMIT_STEP_BYTES: Final = 200
"""The least by which the limit rises; half of it is more than the headers of a batch with one record."""
_NOT_SERVED: Final = (KafkaError.UNKNOWN_TOPIC_OR_PART, KafkaError.NOT_LEADER_FOR_PARTITION)

T = TypeVar("T")


class Register(abc.ABC):
    """One register. All methods but `next_value` raise KafkaException or TimeoutError without an answer."""

    kind: ClassVar[str]
    read_max: ClassVar[int] = 1000
    """How many are read at once."""

    def __init__(self, name: str) -> None:
        self.name = name

    @abc.abstractmethod
    def next_value(self, value: int, rng: random.Random) -> int:
        """Returns what may follow this value."""

    @abc.abstractmethod
    def write(self, admin: AdminClient, before: int, value: int) -> None:
        """Replaces the present value."""

    @abc.abstractmethod
    def use(self, settings: Mapping[str, Any], value: int) -> bool:
        """Returns whether brokers act on this value, for a new client with these settings."""

    @staticmethod
    @abc.abstractmethod
    def read(admin: AdminClient, names: Sequence[str]) -> dict[str, int]:
        """Returns the values of registers of this kind, all from one response of a broker; no value: `ABSENT`."""


class Topic(Register):
    """The number of partitions of a topic, which is created, extended and deleted."""

    kind = "topic"

    def next_value(self, value: int, rng: random.Random) -> int:
        return ABSENT if value and (value == PARTITIONS_MAX or rng.random() < 0.4) else value + 1

    def write(self, admin: AdminClient, before: int, value: int) -> None:
        if value == ABSENT:
            only(admin.delete_topics([self.name]))
        elif before == ABSENT:
            only(admin.create_topics([NewTopic(self.name, value, 1)]))
        else:
            only(admin.create_partitions([NewPartitions(self.name, value)]))

    def use(self, settings: Mapping[str, Any], value: int) -> bool:
        """Commits an offset of the newest partition, and lists its offsets at its leader."""
        newest = TopicPartition(self.name, max(value - 1, 0), 0)
        if value == ABSENT:
            return _commit_is_refused(settings, newest, KafkaError.UNKNOWN_TOPIC_OR_PART, otherwise=None)
        admin = AdminClient(dict(settings))
        # Side by side: the first one must not give the other time.
        listed = admin.list_offsets({newest: OffsetSpec.latest()})
        if _commit_is_refused(settings, newest, KafkaError.UNKNOWN_TOPIC_OR_PART, otherwise=None):
            return False
        try:
            only(listed)
        except KafkaException as error:
            if error.args[0].code() not in _NOT_SERVED:
                raise
            return False
        return True

    @staticmethod
    def read(admin: AdminClient, names: Sequence[str]) -> dict[str, int]:
        return {name: len(topic.partitions) for name, topic in admin.list_topics(timeout=TIMEOUT_S).topics.items()}


class Config(Register):
    """The limit of a topic for records, which only rises. The topic is created with the first value."""

    kind = "config"
    read_max = 5  # librdkafka always asks for all configs of a topic.

    def next_value(self, value: int, rng: random.Random) -> int:
        return value + LIMIT_STEP_BYTES + rng.randint(1, 9)

    def write(self, admin: AdminClient, before: int, value: int) -> None:
        if before == ABSENT:
            only(admin.create_topics([NewTopic(self.name, 1, 1, config={LIMIT: str(value)})]))
            return
        entry = ConfigEntry(LIMIT, str(value), incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource(ConfigResource.Type.TOPIC, self.name, incremental_configs=[entry])
        only(admin.incremental_alter_configs([resource]))

    def use(self, settings: Mapping[str, Any], value: int) -> bool:
        """Produces a record that no earlier limit admits."""
        errors: list[KafkaError | None] = []
        with Producer({**settings, "message.timeout.ms": int(TIMEOUT_S * 1000)}) as producer:
            # Else librdkafka may look the topic up only after a second, which would give the brokers time.
            producer.list_topics(self.name, timeout=TIMEOUT_S)
            record = bytes(value - LIMIT_STEP_BYTES // 2)
            producer.produce(self.name, record, on_delivery=lambda error, _: errors.append(error))
            producer.flush()
        if errors[0] is not None and errors[0].code() != KafkaError.MSG_SIZE_TOO_LARGE:
            raise KafkaException(errors[0])
        return errors[0] is None

    @staticmethod
    def read(admin: AdminClient, names: Sequence[str]) -> dict[str, int]:
        values = {}
        asked = admin.describe_configs([ConfigResource(ConfigResource.Type.TOPIC, name) for name in names])
        for resource, future in asked.items():
            try:
                values[resource.name] = int(future.result(TIMEOUT_S)[LIMIT].value)
            except KafkaException as error:
                if error.args[0].code() != KafkaError.UNKNOWN_TOPIC_OR_PART:
                    raise
        return values


class Acl(Register):
    """An ACL, which is created and deleted."""

    kind = "acl"

    def next_value(self, value: int, rng: random.Random) -> int:
        return 1 - value

    def write(self, admin: AdminClient, before: int, value: int) -> None:
        if value == ABSENT:
            only(admin.delete_acls([_rule(AclBindingFilter, self.name)]))
        else:
            only(admin.create_acls([_rule(AclBinding, self.name)]))

    def use(self, settings: Mapping[str, Any], value: int) -> bool:
        """Commits an offset as bob. A topic without an ACL is open to him, so he learns that it does not exist."""
        bob = {**settings, **login("bob")}
        denied, unknown = KafkaError.TOPIC_AUTHORIZATION_FAILED, KafkaError.UNKNOWN_TOPIC_OR_PART
        return _commit_is_refused(bob, TopicPartition(self.name, 0, 0), denied, otherwise=unknown) == bool(value)

    @staticmethod
    def read(admin: AdminClient, names: Sequence[str]) -> dict[str, int]:
        return Counter(rule.name for rule in admin.describe_acls(_rule(AclBindingFilter, None)).result(TIMEOUT_S))


KINDS: Final[tuple[type[Register], ...]] = (Topic, Config, Acl)


def erase_all(admin: AdminClient, prefix: str) -> None:
    """Removes all registers whose names have this prefix, as far as this broker knows them."""
    topics = [name for name in admin.list_topics(timeout=TIMEOUT_S).topics if name.startswith(prefix)]
    wait(
        [
            *(admin.delete_topics(topics).values() if topics else ()),
            *admin.delete_acls([_rule(AclBindingFilter, None)]).values(),
        ]
    )


def login(user: str) -> dict[str, str]:
    """Returns the settings of a client of the SASL listeners."""
    credentials = {"sasl.username": user, "sasl.password": f"{user}-secret"}
    return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", **credentials}


def only(futures: dict[Any, "Future[T]"]) -> T:
    """Returns the result of the only future of an admin call."""
    (future,) = futures.values()
    return future.result(TIMEOUT_S)


def _commit_is_refused(
    settings: Mapping[str, Any], partition: TopicPartition, code: int, *, otherwise: int | None
) -> bool:
    """Returns whether a commit ends with the first error code or the second, None for success; raises any other."""
    servers = settings["bootstrap.servers"]
    error = commit(servers, settings["sasl.username"], partition.topic, partition.partition, timeout_s=TIMEOUT_S)
    found = error.value or None
    if found not in (code, otherwise):
        raise KafkaException(KafkaError(error.value))
    return found == code


def _rule(form: Any, topic: str | None) -> Any:
    where = (ResourceType.TOPIC, topic, ResourcePatternType.LITERAL)
    return form(*where, "User:anybody", "*", AclOperation.READ, AclPermissionType.ALLOW)
