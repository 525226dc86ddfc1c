"""Pipelined reads that cannot be routed wait for a late broker once, while another client keeps the session moving."""

import asyncio

import pytest

from tests.simulation.whole.clients import DIRECT, Register
from tests.simulation.whole.scene import READ, scripted
from tests.support.simulated_time import elapsed_s
from tidegate.codec.api_keys import ApiKey

pytestmark = pytest.mark.slow

MAY_CREATE = ApiKey.METADATA, 12, {"topics": [{"name": "orders"}], "allow_auto_topic_creation": True}
"""As a producer asks. No read follows such a request before its response has come."""


@pytest.mark.parametrize(
    ("read", "is_patched", "level"),
    [
        pytest.param(READ, False, "session", marks=pytest.mark.ci),
        (MAY_CREATE, False, "session"),
        (READ, True, "session"),
        (READ, False, "linearizable"),
    ],
)
@scripted
async def test_eight_at_once(scene, read, is_patched, level):
    await scene.start_cluster(is_patched=is_patched)
    await scene.admin.ask(Register("topic", "orders").write(1, 5000))
    await scene.start_sidecar(late_s=1, level=level)
    await (await scene.connect("bob", route=DIRECT)).ask(*[read] * 8)
    client = await scene.connect("bob")
    began_s = elapsed_s()
    await client.ask(*[read] * 8)
    assert elapsed_s() - began_s < 1.2


@scripted
async def test_steady_stream(scene):
    await scene.start_cluster()
    await scene.start_sidecar(late_s=2.5)
    client = await scene.connect("bob")
    sent = []
    for _ in range(30):
        sent.append(client.send(READ))
        await asyncio.sleep(0.3)
    for each in sent:
        assert (await client.receive(*each))["brokers"]
