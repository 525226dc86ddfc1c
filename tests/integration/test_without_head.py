"""Change, then use, where DescribeQuorum is refused: the sidecar is bob, who may not describe the cluster."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest

from tests.integration.test_refused_head import BOB, guarded_kafka  # noqa: F401  # a fixture
from tests.support.change_then_use import CASES, Access, failures, late_group, prepare
from tests.support.matrix import every_kafka_nightly
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.state_client import StateClient
from tests.support.workload.spread import login_settings
from tests.support.write_script import writes
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.kafka, every_kafka_nightly, pytest.mark.usefixtures("guarded_kafka")]

ROUNDS = 20 if os.environ.get("TIDEGATE_NIGHTLY") else 2
DIRECT_ROUNDS_MAX = 8
LAG_MS = 600


def compare(kafka, sidecar, cases, prefix, *, settle, lag, rounds=ROUNDS):
    """Asserts that each case fails directly, and in no round through the sidecar."""
    direct, through = (Access(nodes, kafka.lagging_broker) for nodes in (kafka.sasl_brokers, sidecar.nodes))
    names = {case: [f"{prefix}-{case.__name__}-{n}" for n in range(rounds + DIRECT_ROUNDS_MAX)] for case in cases}
    late_group(direct)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda case: prepare(direct, case, names[case], settle), cases))
    lag()
    failed = {case.__name__: failures(through, case, names[case][:rounds]) for case in cases}
    assert not any(failed.values()), f"{failed}\n{sidecar.log_tail()}"
    for case in cases:
        assert any(failures(direct, case, [name]) for name in names[case][rounds:]), case.__name__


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
