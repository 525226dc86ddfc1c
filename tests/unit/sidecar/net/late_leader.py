"""A topic that all fake brokers of a `SimulatedSidecar` list, although its leader does not serve it yet."""

from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode

LIST_TOPICS = request(ApiKey.METADATA, 8, 2, {"topics": None}, about="reader")
"""This version has no topic ids."""


class LateLeader:
    """Broker 2 leads the topic "orders", and answers ListOffsets with an error unless `serves` is set."""

    def __init__(self, sidecar):
        self.serves = False
        topic = {"name": "orders", "partitions": [{"partition_index": 0, "leader_id": 2}]}
        for broker in sidecar.brokers.values():
            broker.handlers[ApiKey.METADATA] = lambda request: {**sidecar.cluster.metadata(), "topics": [topic]}
        sidecar.brokers[2].handlers[ApiKey.LIST_OFFSETS] = self._list_offsets
        sidecar.brokers[2].versions[ApiKey.LIST_OFFSETS] = (1, 7)

    def _list_offsets(self, request):
        error_code = ErrorCode.NONE if self.serves else ErrorCode.NOT_LEADER_OR_FOLLOWER
        return {"topics": [{"name": "orders", "partitions": [{"error_code": error_code}]}]}
