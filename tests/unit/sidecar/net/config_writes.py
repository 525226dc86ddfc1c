"""A config write at fake brokers, which only a later record of the metadata log can prove."""

import asyncio

from tests.unit.sidecar.net.messages import request
from tidegate.codec.api_keys import ApiKey

_TOPIC = {"resource_type": 2, "resource_name": "orders"}
_RESOURCE = _TOPIC | {"configs": [{"name": "retention.ms", "value": "1000"}]}
ALTER_CONFIG = request(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, 10, {"resources": [_RESOURCE]})


def serve_config_writes(sidecar, *, shown_s=0, next_record_s=0.5, stuck=()):
    """Lets broker 1 take writes. All brokers but the ``stuck`` show a write and the next record after these times."""
    loop = asyncio.get_running_loop()
    following = tuple(sidecar.brokers.keys() - stuck)

    def alter(_request):
        offset = sidecar.cluster.commit(seen_by=())
        for node_id in following:
            loop.call_later(shown_s, setattr, sidecar.brokers[node_id], "position", offset)
        loop.call_later(next_record_s, lambda: sidecar.cluster.commit(seen_by=following))
        return {"responses": [_TOPIC]}

    sidecar.brokers[1].handlers[ApiKey.INCREMENTAL_ALTER_CONFIGS] = alter
