"""A cluster of three brokers in memory, made of `backend.metadata` alone: without sockets, log or lag.

For tests of the metadata package by requests and responses. All bodies are encoded and decoded, so a response that does
not fit its API version fails.
"""

import functools
import itertools
from collections.abc import Callable, Iterable
from typing import Any, Final

from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.metadata.access.client import ANONYMOUS_CLIENT, Client
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import (
    Batch,
    BrokerEndpoint,
    ConfigRecord,
    FeatureLevelRecord,
    Record,
    RegisterBrokerRecord,
)
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.backend.metadata.reads.dispatch import handle_read
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes.dispatch import WRITES, decide
from tidegate.backend.metadata.writes.features import METADATA_VERSION, SUPPORTED
from tidegate.backend.metadata.writes.write import WriteContext, WriteRequest
from tidegate.backend.net.listener.encoding import encode_body
from tidegate.codec import decode_request, decode_response, encode_request, encode_response
from tidegate.codec.pausing import finish

CLUSTER_ID: Final = "memory-cluster"
LISTENER: Final = "PLAINTEXT"
STATIC_CONFIGS: Final = {
    "auto.create.topics.enable": "false",
    "default.replication.factor": "1",
    "num.partitions": "1",
    "node.id": "1",
    "process.roles": "broker",
}
CONTROLLER_ID: Final = 3001
NOW_MS: Final = 1_700_000_000_000


def broker(broker_id: int, *, fenced: bool = False, rack: str | None = None) -> RegisterBrokerRecord:
    """The registration of a broker at `host-ID:9092`."""
    return RegisterBrokerRecord(
        broker_id=broker_id,
        incarnation_id=broker_id.to_bytes(16, "big"),
        broker_epoch=broker_id,
        end_points=(BrokerEndpoint(name=LISTENER, host=f"host-{broker_id}", port=9092),),
        features=SUPPORTED,
        fenced=fenced,
        rack=rack,
    )


FRESH: Final[tuple[Record, ...]] = (
    FeatureLevelRecord(name=METADATA_VERSION, feature_level=33),
    broker(1),
    broker(2),
    broker(3),
)
"""The records of a new cluster with three brokers."""
ELR: Final[tuple[Record, ...]] = (
    FeatureLevelRecord(name="eligible.leader.replicas.version", feature_level=1),
    ConfigRecord(resource_type=4, resource_name="", name="min.insync.replicas", value="1"),
)
"""The additional records of a new Kafka 4.4 cluster, which has eligible leader replicas (KIP-966)."""


def read(api_key: int, api_version: int, request: dict[str, Any], reader: Reader) -> dict[str, Any]:
    """The response to a read, as a client decodes it."""
    response = finish(handle_read(api_key, api_version, request, reader))
    return decode_response(api_key, api_version, finish(encode_body(api_key, api_version, response)))


class MemoryBackend:
    """The controller and broker 1 in one; a write is in the image before its response."""

    def __init__(
        self,
        records: Iterable[Record] = FRESH,
        *,
        authorizer: AuthorizerSettings | None = None,
        tokens: TokenSettings | None = None,
    ) -> None:
        self.now_ms = NOW_MS
        self._authorizer = authorizer
        self._tokens = tokens
        self._ids = itertools.count(1)
        self.image = Image.empty(CLUSTER_ID)
        self.commit(records)

    def commit(self, records: Iterable[Record | None]) -> None:
        """Apply records to the image, as one batch."""
        batch = Batch(base_offset=self.image.highest_offset + 1, leader_epoch=1, records=tuple(filter(None, records)))
        self.image = self.image.apply(batch)

    def ask_as(self, user: str | None) -> Callable[[int, int, dict[str, Any]], dict[str, Any]]:
        """`ask` for a user authenticated by password, or for an anonymous client."""
        client = Client() if user is None else Client(principal=f"User:{user}", can_request_tokens=True)
        return functools.partial(self.ask, client=client)

    def ask(
        self, api_key: int, api_version: int, body: dict[str, Any], client: Client = ANONYMOUS_CLIENT
    ) -> dict[str, Any]:
        """Send a request to broker 1 and return the response."""
        request = decode_request(api_key, api_version, encode_request(api_key, api_version, body))
        if api_key in WRITES:
            result = finish(decide(self._write(api_key, api_version, request, client), self.image, self._context()))
            self.commit(result.records)
            response = result.response
        else:
            reader = Reader(
                image=self.image,
                effective_image=self.image,
                node_id=1,
                listener_name=LISTENER,
                client=client,
                authorizer=self._authorizer,
                tokens=self._tokens,
                static_configs=STATIC_CONFIGS,
            )
            return read(api_key, api_version, request, reader)
        return decode_response(api_key, api_version, encode_response(api_key, api_version, response))

    def _write(self, api_key: int, api_version: int, body: dict[str, Any], client: Client) -> WriteRequest:
        return WriteRequest(api_key=api_key, api_version=api_version, body=body, client=client, broker_id=1)

    def _context(self) -> WriteContext:
        return WriteContext(
            now_ms=self.now_ms,
            authorizer=self._authorizer,
            tokens=self._tokens,
            new_uuid=lambda: next(self._ids).to_bytes(4, "big") * 4,
            static_configs=STATIC_CONFIGS,
            controller_id=CONTROLLER_ID,
        )
