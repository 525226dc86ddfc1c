"""A controller with its log and registered brokers, for tests of the controller."""

import asyncio
from types import TracebackType
from typing import Any, Final, Self

from tests.support.quorum import SoloQuorum
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.image.records import BrokerEndpoint
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.controller.active_controller import Registration
from tidegate.backend.net.controller.controller import Controller, TopicDefaults, new_uuid
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.net.listener.supported_apis import FEATURES
from tidegate.codec.api_keys import ApiKey

LOG_DIR: Final = bytes([1] * 16)
TIMEOUT_S: Final = 60


class Cluster:
    """A controller with its log; brokers are only registrations."""

    def __init__(
        self, *, noop_interval_ms: int = 0, session_timeout_ms: int = 9000, security: Security = NO_SECURITY
    ) -> None:
        self.quorum = SoloQuorum("cluster-a")
        self.noop_interval_ms = noop_interval_ms
        self.session_timeout_ms = session_timeout_ms
        self.security = security
        self.epochs: dict[int, int] = {}

    async def __aenter__(self) -> Self:
        await self.quorum.__aenter__()
        self.controller = Controller(
            self.quorum.log,
            "cluster-a",
            TopicDefaults(num_partitions=2, replication_factor=1),
            FEATURES,
            noop_interval_ms=self.noop_interval_ms,
            session_timeout_ms=self.session_timeout_ms,
            token_check_interval_ms=10,
            security=self.security,
        )
        self.running = asyncio.create_task(self.controller.run())
        async with asyncio.timeout(TIMEOUT_S):
            await self.wait_until_active()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.running.cancel()
        await asyncio.gather(self.running, return_exceptions=True)
        await self.quorum.__aexit__(kind, error, trace)

    async def wait_until_active(self) -> None:
        while not self.controller.is_active:  # noqa: ASYNC110 - the controller has no event for it
            await asyncio.sleep(0.001)

    async def open(self, *broker_ids: int) -> None:
        for broker_id in broker_ids:
            await self.register(broker_id)
            await self.heartbeat(broker_id)

    async def register(self, broker_id: int, incarnation_id: bytes | None = None) -> None:
        point = BrokerEndpoint(name="PLAINTEXT", host="127.0.0.1", port=9092)
        self.epochs[broker_id] = await self.controller.register(
            Registration(
                broker_id=broker_id,
                incarnation_id=new_uuid() if incarnation_id is None else incarnation_id,
                end_points=(point,),
                log_dir=LOG_DIR,
                features=FEATURES,
            )
        )

    async def heartbeat(self, broker_id: int, *, shutting_down: bool = False) -> bool:
        """Send the heartbeat of a caught-up broker; returns whether it is fenced."""
        controller = self.controller
        return await controller.heartbeat(
            broker_id, self.epochs[broker_id], controller.image.highest_offset, shutting_down=shutting_down
        )

    def let_session_expire(self, broker_id: int) -> None:
        """Make the broker's last heartbeat an hour older."""
        self.controller._active.last_heartbeat_s[broker_id] -= 3600

    async def create(self, *names: str, replicas: int = -1, validate_only: bool = False) -> int:
        """Create topics; returns the error code of the first."""
        topic = {"num_partitions": -1, "replication_factor": replicas, "assignments": [], "configs": []}
        topics = [{"name": name, **topic} for name in names]
        body = {"topics": topics, "timeout_ms": 1000, "validate_only": validate_only}
        written = await self.write(ApiKey.CREATE_TOPICS, 7, body)
        code: int = written["topics"][0]["error_code"]
        return code

    async def write(self, api_key: ApiKey, api_version: int, body: dict[str, Any]) -> dict[str, Any]:
        """Send a write; returns the response after checking that everything is committed."""
        request = WriteRequest(api_key=api_key, api_version=api_version, body=body, client=Client(), broker_id=1)
        written = await self.controller.write(request)
        assert written.offset == self.quorum.log.high_watermark - 1
        return written.response

    async def batches_from(self, offset: int) -> list[int]:
        """The number of records in each batch of the log from an offset on."""
        return [len(batch.records) for batch in (await self.quorum.log.fetch(offset, 100)).batches]

    def leaders(self, name: str) -> list[int]:
        return [partition.leader for partition in self.controller.image.topics.by_name[name].partitions]
