"""Asks one broker which cluster it belongs to, and which brokers that has."""

from contextlib import suppress

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.fields import response_fields
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS, BrokerConnection
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable


async def describe(connection: BrokerConnection) -> ClusterDescribed:
    """Returns the cluster as this broker describes it.

    Raises:
        BrokerUnavailable: it does not respond, is a controller, or lists no brokers.
    """
    if ApiKey.METADATA not in connection.versions and ApiKey.VOTE in connection.versions:
        raise BrokerUnavailable("versions", "this is the port of a controller; use the port of a broker")
    response = None
    if connection.version(ApiKey.DESCRIBE_CLUSTER) is not None:
        response = await connection.call_newest(ApiKey.DESCRIBE_CLUSTER, {"include_fenced_brokers": True})
    if response is None or response["error_code"]:
        # What every client relies on; it lacks only the fenced brokers.
        response = await connection.call_newest(ApiKey.METADATA, NO_TOPICS)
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
    """Returns the cluster id of a Metadata response, if it has one, without decoding its brokers."""
    cluster_id: str | None = None
    if (field := response_fields(ApiKey.METADATA, version).get("cluster_id")) is not None:
        with suppress(CodecError):
            cluster_id = field.read(metadata, response_body_offset(metadata, ApiKey.METADATA, version))
    return cluster_id


def ids_differ(found: str | None, expected: str | None) -> bool:
    """Returns whether two cluster ids are both known, and not the same."""
    return bool(found and expected) and found != expected
