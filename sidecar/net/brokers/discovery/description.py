"""Asks one broker for the cluster id and the list of brokers."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import response_fields
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.core.cluster.address_book import AddressBook
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS, BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable


class _Description(NamedTuple):
    cluster: ClusterDescribed
    is_from_metadata: bool


async def describe(connection: BrokerConnection) -> ClusterDescribed:
    """Returns the cluster id and the list of brokers, as one broker reports them. The caller must set a timeout.

    The addresses may come from DescribeCluster, and may then differ from the addresses that clients use. Call
    `advertised` to get addresses to connect to.

    Raises:
        BrokerUnavailable: as for `BrokerConnection.call_newest`, or the server is a controller or lists no brokers.
    """
    return (await _description(connection)).cluster


async def advertised(
    connection: BrokerConnection, book: AddressBook, check: Callable[[str | None], None]
) -> ClusterDescribed:
    """Returns the cluster id and the list of brokers. The brokers' addresses are taken from a Metadata response,
    because clients connect to those addresses.

    ``book`` caches these addresses. An additional Metadata request is sent only if the DescribeCluster response has
    changed, or if the cache is empty or invalid.

    Args:
        check: receives the cluster id, and raises if the id is wrong. This keeps the addresses of another cluster out
            of ``book``.

    Raises:
        BrokerUnavailable: as for `describe`.
    """
    described, is_from_metadata = await _description(connection)
    check(described.cluster_id)
    if is_from_metadata:
        return book.update(described, described.brokers)
    if (known := book.look_up(described)) is not None:
        return known
    metadata = _cluster_in(await connection.call_newest(ApiKey.METADATA, NO_TOPICS))
    return book.update(described, metadata.brokers)


def ensure_broker(connection: BrokerConnection) -> None:
    """Raises `BrokerUnavailable` if the connection leads to a controller's listener, which serves no clients."""
    if ApiKey.METADATA not in connection.versions and ApiKey.VOTE in connection.versions:
        raise BrokerUnavailable("versions", "this is the port of a controller; use the port of a broker")


async def _description(connection: BrokerConnection) -> _Description:
    ensure_broker(connection)
    if connection.version(ApiKey.DESCRIBE_CLUSTER) is not None:
        response = await connection.call_newest(ApiKey.DESCRIBE_CLUSTER, {"include_fenced_brokers": True})
        if not response["error_code"]:
            return _Description(_cluster_in(response), is_from_metadata=False)
    # Fall back to Metadata, which every client relies on. It lacks only the fenced brokers.
    return _Description(_cluster_in(await connection.call_newest(ApiKey.METADATA, NO_TOPICS)), is_from_metadata=True)


def _cluster_in(response: Mapping[str, Any]) -> ClusterDescribed:
    brokers: dict[bool, list[Address]] = {False: [], True: []}
    for found in response["brokers"]:
        node_id = NodeId(found["broker_id"] if "broker_id" in found else found["node_id"])
        brokers[found.get("is_fenced", False)].append(Address(node_id, found["host"], found["port"], found.get("rack")))
    if not brokers[False]:
        raise BrokerUnavailable("protocol", "returned no brokers")
    return ClusterDescribed(
        cluster_id=response.get("cluster_id"),
        controller_id=response.get("controller_id", -1),
        brokers=tuple(brokers[False]),
        fenced=tuple(brokers[True]),
        lists_fenced="is_fenced" in response["brokers"][0],
    )


def cluster_id_in(metadata: bytes, version: int) -> str | None:
    """Returns the cluster id from an encoded Metadata response, or None if the response has no readable id. The brokers
    are not decoded.
    """
    cluster_id: str | None = None
    if (field := response_fields(ApiKey.METADATA, version).get("cluster_id")) is not None:
        with suppress(CodecError):
            cluster_id = field.read(metadata, response_body_offset(metadata, ApiKey.METADATA, version))
    return cluster_id


def ids_differ(found: str | None, expected: str | None) -> bool:
    """Returns whether two cluster ids differ. Returns False if either id is unknown."""
    return bool(found and expected) and found != expected
