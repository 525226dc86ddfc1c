"""Responses and ports for tests of rewriting."""

from typing import Any, Final

from tidegate.codec import encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import ResponseHeader, encode_response_header
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.messages.addresses import NodePorts


def ports(*node_ids: int, last: int = 19104, **more: Any) -> NodePorts:
    found = NodePorts(19101, last, advertised_host="sidecar", **more)
    found.assign(map(NodeId, node_ids), present=node_ids)
    return found


def response(key: int, version: int, value: dict[str, Any]) -> bytes:
    header = encode_response_header(ResponseHeader(correlation_id=7), key, version)
    return header + encode_response(key, version, value)


def broker(node_id: int) -> dict[str, Any]:
    return {"node_id": node_id, "host": f"kafka-{node_id}", "port": 9092, "rack": None}


KEY: Final = ApiKey.API_VERSIONS


def offered(versions: dict[int, tuple[int, int]], api_version: int = 3, **more: Any) -> bytes:
    apis = [{"api_key": k, "min_version": low, "max_version": high} for k, (low, high) in versions.items()]
    header = encode_response_header(ResponseHeader(correlation_id=7), KEY, api_version)
    return header + encode_response(KEY, api_version, {"error_code": 0, "api_keys": apis, **more})
