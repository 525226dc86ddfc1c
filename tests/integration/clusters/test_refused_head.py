"""Brokers refuse DescribeQuorum independently of each other: the controller that they ask authorizes each request."""

import asyncio
from pathlib import Path

import pytest
from kio.schema.describe_quorum.v1 import DescribeQuorumResponse
from kio.schema.errors import ErrorCode

from tests.integration.refused_head import ASKED, BOB, let_describe_cluster
from tests.support.kafka import KafkaCluster
from tests.support.kafka.offsets import DESCRIBE_QUORUM
from tests.support.raw_client import RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.workload.spread import login_settings

pytestmark = pytest.mark.kafka

FAST = {"idle_interval_ms": 100, "timeout_ms": 500}


async def wait_for_bob(kafka: KafkaCluster, expected: ErrorCode) -> None:
    """Returns when the controller responds to bob as expected."""
    async with await RawConnection.open(kafka.sasl_brokers[ASKED], login=BOB) as connection:
        while (await connection.ask(DESCRIBE_QUORUM, DescribeQuorumResponse)).error_code is not expected:
            pass


async def test_head_is_read_through_brokers_that_do_not_refuse(guarded_kafka: KafkaCluster, tmp_path: Path) -> None:
    kafka = guarded_kafka
    await wait_for_bob(kafka, ErrorCode.cluster_authorization_failed)
    silent = [broker_id for broker_id in kafka.brokers if broker_id != ASKED]
    kafka.hold((broker_id, controller_id) for broker_id in silent for controller_id in kafka.controllers)
    settings = login_settings(BOB, tmp_path)
    settings["cluster"]["probe"] = FAST
    with await asyncio.to_thread(SidecarProcess, kafka.sasl_bootstrap, settings=settings) as sidecar:
        admin = SidecarAdmin(sidecar.admin)

        def one_refused() -> bool:
            """Returns whether the broker that can ask the controllers was asked, too."""
            refused = {broker["node_id"] for broker in admin.rows("/brokers") if broker["head_refusal"]}
            assert refused <= {ASKED}
            return bool(refused)

        def all_are_up() -> bool:
            return [broker["state"] for broker in admin.rows("/brokers")] == ["up"] * len(kafka.brokers)

        await asyncio.to_thread(admin.wait_until, all_are_up, "the sidecar does not find all brokers")
        await asyncio.to_thread(admin.wait_until, one_refused, "not all brokers are asked for the head")
        assert admin.get("/readyz")[1]["guarantee"] == "degraded"
        await asyncio.to_thread(let_describe_cluster, kafka, "bob")
        await wait_for_bob(kafka, ErrorCode.none)
        await asyncio.to_thread(kafka.heal)
        await asyncio.to_thread(
            admin.wait_until, lambda: admin.get("/readyz")[1]["guarantee"] == "full", "the guarantee is not full"
        )
