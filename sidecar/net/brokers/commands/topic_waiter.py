"""Sends the requests with which `tidegate wait --topic` checks its topics. `TopicReadiness` evaluates the responses."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster import topic_readiness
from tidegate.sidecar.core.cluster.checks import topic_checks
from tidegate.sidecar.core.cluster.checks.topic_checks import Body
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.cluster.topic_readiness import OFFSETS_TOPIC, TopicReadiness
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.commands.cluster_client import ClusterClient

PARTITION_LISTS_MAX: Final = 8
"""How many brokers are asked for Metadata at once. Decoding more responses in a row would let other requests time
out.
"""
_OPTIONAL: Final[Mapping[int, str]] = {
    ApiKey.LIST_OFFSETS: "serves its partitions",
    ApiKey.DESCRIBE_CONFIGS: "has as many replicas in sync as min.insync.replicas requires",
}
"""The APIs that a broker does not have to support, each with the fact that its response would confirm."""


class TopicWaiter:
    """Asks the brokers about the topics that are not ready yet.

    Attributes:
        readiness: what the responses have shown so far.
    """

    def __init__(self, client: ClusterClient, topics: Sequence[str]) -> None:
        self.readiness = TopicReadiness(topics)
        self._client = client
        self._unsupported: dict[tuple[int, NodeId], str] = {}

    @property
    def unproven(self) -> list[str]:
        """A message for each fact about the topics that could not be checked."""
        return [*(text for _, text in sorted(self._unsupported.items())), *self.readiness.unproven.values()]

    async def unlisted(self, node_ids: Sequence[NodeId]) -> list[str]:
        """Returns a message for each topic that a broker does not list with all leaders, or lists differently."""
        readiness = self.readiness
        turn = asyncio.Semaphore(PARTITION_LISTS_MAX)

        async def ask(node_id: NodeId) -> list[str]:
            async with turn:
                if not (names := readiness.unlisted(node_id)):
                    return []
                request = topic_checks.metadata_request(names)
                return await self._ask(node_id, ApiKey.METADATA, request, readiness.metadata_received)

        missing = [clause for clauses in await asyncio.gather(*map(ask, node_ids)) for clause in clauses]
        return [*missing, *readiness.drop_disputed()]

    async def unserved(self, node_ids: Sequence[NodeId]) -> list[str]:
        """Returns a message for each partition that its leader does not serve, or that has too few replicas in sync.

        Call this only after `unlisted` has returned no message.
        """
        readiness, requests = self.readiness, self.readiness.offset_requests()
        silent = set(requests)

        def offsets_received(node_id: NodeId, response: Body) -> list[str]:
            silent.remove(node_id)
            return readiness.offsets_received(node_id, response)

        def configs_received(_: NodeId, response: Body) -> list[str]:
            return readiness.configs_received(response, self._client.api_versions)

        asking = (self._ask(n, ApiKey.LIST_OFFSETS, requests[n], offsets_received) for n in sorted(requests))
        missing = [clause for clauses in await asyncio.gather(*asking) for clause in clauses]
        readiness.leaders_asked(silent)
        if names := readiness.unsynced():
            request = topic_checks.configs_request(names)
            missing += await self._ask(node_ids[0], ApiKey.DESCRIBE_CONFIGS, request, configs_received)
        return missing

    async def without_groups(self, node_ids: Sequence[NodeId]) -> list[str]:
        """Returns a message if the brokers are too few to create the topic that consumer groups need. Returns no
        message if that cannot be found out.
        """
        call, asked = self._client.call, node_ids[0]
        with suppress(BrokerUnavailable):
            listed = await call(asked, ApiKey.METADATA, topic_checks.metadata_request([OFFSETS_TOPIC]))
            if topic_readiness.lacks_offsets_topic(listed):
                configs = await call(asked, ApiKey.DESCRIBE_CONFIGS, topic_readiness.offsets_replicas_request(asked))
                return topic_readiness.too_few_brokers_for_groups(configs, len(node_ids))
        return []

    async def _ask(
        self, node_id: NodeId, api_key: int, request: Body, evaluate: Callable[[NodeId, Body], list[str]]
    ) -> list[str]:
        """Sends a request, and returns the problems that ``evaluate`` finds in the response, or why there is none."""
        try:
            response = await self._client.call(node_id, api_key, request)
        except BrokerUnavailable as error:
            if error.cause != "versions" or api_key not in _OPTIONAL:
                return [f"broker {node_id}: {error}"]
            # Waiting would not help. A metadata-only broker never supports ListOffsets, and some services have no
            # configs.
            self._unsupported[api_key, node_id] = f"that broker {node_id} {_OPTIONAL[api_key]}: {error}"
            response = {"topics": [], "results": []}
        return evaluate(node_id, response)
