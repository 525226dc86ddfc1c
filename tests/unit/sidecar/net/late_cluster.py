"""The whole sidecar in front of two fake brokers, of which the second gets every record late."""

import asyncio
import contextlib

from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import simulated
from tidegate.codec.api_keys import ApiKey

JAVA, PYTHON, LIBRDKAFKA = "apache-kafka-java", "kafka-python", "librdkafka"
LATE_S = 0.7
CREATE = request(ApiKey.CREATE_TOPICS, 7, 2, {"topics": [{"name": "orders"}], "timeout_ms": 30_000}, about="job")


class LateCluster:
    """Broker 2 gets each record `LATE_S` after broker 1. The log gets a record every 500 ms."""

    def __init__(self, sidecar):
        self.sidecar = sidecar
        self.written = []
        for broker in sidecar.brokers.values():
            for api_key in (ApiKey.CREATE_TOPICS, ApiKey.INCREMENTAL_ALTER_CONFIGS, ApiKey.CREATE_ACLS):
                broker.handlers[api_key] = self._write
            broker.handlers[ApiKey.DESCRIBE_ACLS] = broker.handlers[ApiKey.LIST_GROUPS] = lambda request: {}
        self._append_no_op()

    def _append(self):
        cluster = self.sidecar.cluster
        cluster.commit(seen_by=(1,))
        asyncio.get_running_loop().call_later(LATE_S, setattr, cluster.brokers[2], "position", cluster.offset)

    def _append_no_op(self):
        self._append()
        asyncio.get_running_loop().call_later(0.5, self._append_no_op)

    def _write(self, request):
        self._append()
        self.written.append(self.sidecar.cluster.offset)
        return {"topics": [{"name": "orders"}]} if request.api_key == ApiKey.CREATE_TOPICS else {}

    async def connect(self, software):
        names = {"client_software_name": software, "client_software_version": "1"}
        return await self.sidecar.connect(1, first=request(ApiKey.API_VERSIONS, 3, 1, names, about="job"))

    @property
    def early(self):
        return self.sidecar.counters.given_up[2, "client_limit"]

    async def is_stale_after(self, client, write=CREATE):
        """Returns whether the late broker lacks the write when it returns. Such a write must have been counted."""
        counted = self.early
        assert await client.ask(write) is not None
        is_stale = self.sidecar.brokers[2].position < self.written[-1]
        assert self.early - counted == is_stale
        return is_stale

    async def bulk_job(self):
        client = await self.connect(JAVA)
        stale = [await self.is_stale_after(client) for _ in range(25)]
        assert not any(stale[:5])
        assert all(stale[-5:])
        return client


@contextlib.asynccontextmanager
async def late_cluster(network, **consistency):
    """Probes are rarer than by default, which only saves processor time."""
    async with simulated(network, consistency=consistency, cluster={"probe": {"min_interval_ms": 50}}) as sidecar:
        yield LateCluster(sidecar)
