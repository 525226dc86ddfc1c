"""Asks brokers whether topics can be written and read; `sidecar.core.cluster.topic_checks` evaluates the responses."""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, TypeAlias

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster import topic_checks
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.topic_checks import Partition
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable

Call: TypeAlias = Callable[[NodeId, int, Mapping[str, Any]], Coroutine[Any, Any, dict[str, Any]]]
"""Sends a request to a broker, and returns the decoded response; raises BrokerUnavailable."""


async def ask(
    call: Call, api_key: int, requests: Mapping[NodeId, Mapping[str, Any]]
) -> tuple[dict[NodeId, dict[str, Any]], list[str]]:
    """Sends a request to each of these brokers.

    Returns:
        The responses by node id in ascending order, and a clause for each broker that has none.
    """
    found: dict[NodeId, dict[str, Any]] = {}
    missing: list[str] = []

    async def ask_one(node_id: NodeId) -> None:
        try:
            found[node_id] = await call(node_id, api_key, requests[node_id])
        except BrokerUnavailable as error:
            missing.append(f"broker {node_id}: {error}")

    await asyncio.gather(*map(ask_one, requests))
    return dict(sorted(found.items())), missing


async def find_served(
    call: Call, node_ids: Iterable[NodeId], topics: Iterable[str]
) -> tuple[list[Partition], list[str]]:
    """Asks these brokers for the topics, and then the leaders for their offsets.

    Returns:
        The partitions, and what is missing: topics at a broker, leaders, and partitions that a leader does not serve.
    """
    shown, missing = await ask(call, ApiKey.METADATA, dict.fromkeys(node_ids, topic_checks.metadata_request(topics)))
    found: list[Partition] = []
    for node_id, response in shown.items():
        missing += topic_checks.without_leaders(node_id, response)
        found = topic_checks.partitions(response)
    if missing := missing or list(topic_checks.disagreements(shown)):
        return [], missing
    offsets, missing = await ask(call, ApiKey.LIST_OFFSETS, topic_checks.offset_requests(found))
    for node_id, response in offsets.items():
        missing += topic_checks.without_offsets(node_id, response)
    return found, missing
