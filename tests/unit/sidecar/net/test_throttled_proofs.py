"""If a quota delays a proof, the log names the quota and blames no healthy broker."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import amend, wait
from tests.unit.sidecar.net.config_writes import ALTER_CONFIG, serve_config_writes
from tests.unit.sidecar.net.simulated_sidecar import METADATA, simulated
from tidegate.codec.api_keys import ApiKey

QUOTA = "a quota has delayed the sidecar's checks"


async def write_throttled(sidecar, *, throttle_ms=2000, stuck=()):
    serve_config_writes(sidecar, shown_s=0.02, stuck=stuck)
    admin = await sidecar.connect(1)
    await wait(1)
    for broker in sidecar.brokers.values():
        amend(broker, ApiKey.API_VERSIONS, throttle_time_ms=throttle_ms)
    await admin.ask(ALTER_CONFIG)
    return admin


@pytest.mark.parametrize("throttle_ms", [2000, 4000])
@in_simulated_time
async def test_held_write(network, caplog, throttle_ms):
    async with simulated(network) as sidecar:
        await write_throttled(sidecar, throttle_ms=throttle_ms)
        assert f"did not wait for brokers 1, 2: {QUOTA}" in caplog.text
        assert "caught up" not in caplog.text
        assert {cause for _, cause in sidecar.counters.given_up} == {"unproven"}


@in_simulated_time
async def test_late_broker_is_still_blamed(network, caplog):
    async with simulated(network) as sidecar:
        await write_throttled(sidecar, stuck=(2,))
        assert "did not wait for broker 2: not known to have caught up" in caplog.text
        assert set(sidecar.counters.given_up) == {(1, "unproven"), (2, "late")}


@in_simulated_time
async def test_pending_write(network, caplog):
    async with simulated(network, consistency={"write_barrier": "on_use"}) as sidecar:
        await write_throttled(sidecar, throttle_ms=4000)
        await wait(4)
        assert f"on brokers 1, 2 within consistency.wait_timeout_ms: {QUOTA}" in caplog.text


@in_simulated_time
async def test_failed_read(network, caplog):
    async with simulated(network, consistency={"level": "linearizable"}) as sidecar:
        admin = await write_throttled(sidecar, throttle_ms=30_000)
        await admin.ask(METADATA)
        assert "request failed: a quota delayed the sidecar's probes" in caplog.text
