"""Defines the arguments and the result of write handlers. A write handler is a controller's function that processes one
kind of request to change metadata.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, final

from tidegate.backend.metadata.access.authorizer import Access, AuthorizerSettings
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.error_responses import Body
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import PartitionChangeRecord, Record, TopicRecord, Uuid
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.codec.error_codes import ErrorCode

RECORDS_PER_WRITE_MAX: Final = 10000
"""The maximum number of records that Kafka's controller writes for one request."""
BATCH_TOO_LARGE: Final = (ErrorCode.POLICY_VIOLATION, "Unable to perform excessively large batch operation.")
"""Kafka's error for a request that needs more than `RECORDS_PER_WRITE_MAX` records."""
RECORDS_PER_BATCH: Final = 200
"""The number of records after which `in_batches` starts a new batch, where a split is allowed.

The controller proposes one batch in each iteration of the event loop.
"""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class WriteRequest:
    """A request to change metadata, as a broker forwards it to the controller.

    Attributes:
        api_key: The API.
        api_version: The version of the request and the response.
        body: The decoded request body.
        client: The client that sent the request.
        broker_id: The broker that received the request; only that broker's configuration can be changed.
    """

    api_key: int
    api_version: int
    body: Mapping[str, Any]
    client: Client
    broker_id: int


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class WriteContext:
    """The inputs of a write handler other than the request and the metadata image, such as the current time and the
    controller's settings.

    Attributes:
        now_ms: The wall clock time in milliseconds since 1970.
        new_uuid: Returns a new random id.
        num_partitions: The default number of partitions.
        replication_factor: The default replication factor.
        authorizer: The authorizer's settings; None without an authorizer.
        has_logins: Whether clients log in to the brokers, with SASL or with a certificate.
        tokens: The delegation token settings; None if delegation tokens are disabled.
        controller_id: The node id of the controller, for error messages.
        static_configs: The static configuration of the brokers, for CreateTopics responses.
    """

    now_ms: int
    new_uuid: Callable[[], Uuid]
    num_partitions: int = 1
    replication_factor: int = 1
    authorizer: AuthorizerSettings | None = None
    has_logins: bool = False
    tokens: TokenSettings | None = None
    controller_id: int = -1
    static_configs: Mapping[str, str] = field(default_factory=dict)

    def access(self, client: Client, image: Image) -> Access:
        """Return an `Access` object, which checks the client's permissions against the ACLs in `image`."""
        return Access(client=client, acls=image.acls, settings=self.authorizer)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerResult:
    """The result of a write handler: the records to commit, and the response to the client (Kafka's ControllerResult).

    Attributes:
        records: The records to commit, in the batches of `in_batches`; empty if nothing changes.
        response: The response body. It may depend on earlier writes, so it must not be sent before these records and
            all earlier ones are committed, even if `records` is empty.
    """

    records: tuple[Record, ...]
    response: Body


def in_batches(records: Iterable[Record | None]) -> Iterator[tuple[Record, ...]]:
    """Split the records of one request into batches, and yield the batches in the order in which they must be
    committed.

    Kafka commits a CreateTopics request as a whole, but reports each topic separately. So a new batch may begin before
    a new topic, or before the changes of another partition, and nowhere else. A None in `records` becomes an empty
    batch, at which the caller may yield to the event loop.
    """
    batch: list[Record] = []
    for record in records:
        if record is None:
            yield ()
            continue
        if len(batch) >= RECORDS_PER_BATCH and _may_be_split(batch[-1], record):
            yield tuple(batch)
            batch = []
        batch.append(record)
    if batch:
        yield tuple(batch)


def _may_be_split(before: Record, after: Record) -> bool:
    match before, after:
        case PartitionChangeRecord(), PartitionChangeRecord():
            return (before.topic_id, before.partition_id) != (after.topic_id, after.partition_id)
        case _, TopicRecord() | PartitionChangeRecord():
            return True
        case _:
            return False


def error_fields(error: ApiError | None) -> Body:
    """Return the response fields `error_code` and `error_message` for `error`. If `error` is None, the fields report
    success.
    """
    if error is None:
        return {"error_code": ErrorCode.NONE.value, "error_message": None}
    return {"error_code": error.code.value, "error_message": error.message}
