"""Change, then use, where DescribeQuorum is refused: the sidecar is bob, who may not describe the cluster."""

import asyncio
from functools import partial

import pytest

from tests.integration.both_routes import LAG_MS, compare
from tests.integration.refused_head import BOB
from tests.support.change_then_use import CASES
from tests.support.matrix import every_kafka_nightly
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.state_client import StateClient
from tests.support.workload.spread import login_settings
from tests.support.write_script import writes
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.kafka, every_kafka_nightly, pytest.mark.usefixtures("guarded_kafka")]


def test_change_can_be_used_at_once(kafka, tmp_path, topic_name):
    def lag():
        # Else the highest position would nearly always include the write.
        kafka.lag_everywhere(LAG_MS / 3)
        kafka.lag(LAG_MS)

    with SidecarProcess(kafka.sasl_bootstrap, settings=login_settings(BOB, tmp_path)) as sidecar:
        compare(kafka, sidecar, CASES, topic_name, settle=partial(kafka.wait_caught_up, effective=True), lag=lag)
        assert SidecarAdmin(sidecar.admin).get("/readyz")[1]["guarantee"] == "degraded"


async def test_every_kind_of_write_is_proven_by_its_object(kafka, tmp_path, topic_name):
    settings = login_settings(BOB, tmp_path) | {"consistency": {"write_barrier": "visible"}}
    with await asyncio.to_thread(SidecarProcess, kafka.sasl_bootstrap, settings=settings) as sidecar:
        kafka.lag_everywhere(50)
        async with await StateClient.open(sidecar.nodes[1]) as alice:
            await alice.ask(ApiKey.SASL_HANDSHAKE, 1, {"mechanism": "PLAIN"})
            await alice.ask(ApiKey.SASL_AUTHENTICATE, 1, {"auth_bytes": b"\0alice\0alice-secret"})
            token = {"max_lifetime_ms": -1}
            hmac = (await alice.ask(ApiKey.CREATE_DELEGATION_TOKEN, 2, token)).body["hmac"]
            script = [
                *writes(topic_name),
                (ApiKey.RENEW_DELEGATION_TOKEN, 2, {"hmac": hmac, "renew_period_ms": 600_000}),
                (ApiKey.EXPIRE_DELEGATION_TOKEN, 2, {"hmac": hmac, "expiry_time_period_ms": -1}),
            ]
            for write in script:
                assert (await alice.ask(*write)).errors() == {0}, write
        proven = SidecarAdmin(sidecar.admin).metric("tidegate_holds_total", why="write barrier", outcome="proven")
        assert proven == 1 + len(script), sidecar.log_tail()
