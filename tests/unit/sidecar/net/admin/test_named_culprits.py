"""Warnings name the client that they are about, and `/readyz` names a broker that is given up."""

import struct

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import NO_BARRIER, ORDERS, PEER, simulated
from tidegate.codec.api_keys import ApiKey

any_client_id = pytest.mark.parametrize(
    ("client_id", "shown"), [("orders-7", "orders-7"), ("a\nWARNING \u202e%s", r"'a\nWARNING \u202e%s'")]
)


def create(client_id=""):
    return request(ApiKey.CREATE_TOPICS, 7, 3, {**ORDERS, "timeout_ms": 600_000}, about=client_id)


def line_with(caplog, phrase):
    (line,) = (each for each in caplog.messages if phrase in each)
    return line


@any_client_id
@in_simulated_time
async def test_a_write_that_returned_early(network, caplog, client_id, shown):
    async with simulated(network, consistency={"write_barrier": "visible"}) as sidecar:
        await (await sidecar.connect(1)).ask(create(client_id))
    assert line_with(caplog, "did not wait for broker 2").startswith(f"connection from {PEER} (client {shown}): ")


@any_client_id
@pytest.mark.parametrize(("on_timeout", "phrase"), [("stale", "possibly stale"), ("error", "request failed")])
@in_simulated_time
async def test_a_read_that_timed_out(network, caplog, client_id, shown, on_timeout, phrase):
    async with simulated(network, consistency={**NO_BARRIER, "on_timeout": on_timeout}) as sidecar:
        await sidecar.hold_reads()
        await sidecar.connect(first=request(ApiKey.DESCRIBE_CLUSTER, 1, 2, {"endpoint_type": 1}, about=client_id))
    assert line_with(caplog, phrase).startswith(f"connection from {PEER} (client {shown})")


@in_simulated_time
async def test_a_read_that_is_too_large_to_check(network, caplog):
    async with simulated(network) as sidecar:
        client = await sidecar.connect(first=None)
        await client.send(struct.pack(">ihhih3s", 2**21, ApiKey.METADATA, 7, 1, 3, b"app"))
    assert line_with(caplog, "may be stale").startswith(f"connection from {PEER} (client app) sent")


@in_simulated_time
async def test_readiness_names_a_given_up_broker_while_it_is_live(network):
    async with simulated(network, consistency={"write_barrier": "visible"}) as sidecar:
        await (await sidecar.connect(1)).ask(create())
        found = sidecar.app.readiness().requiring("full")
        assert (found.ready, found.guarantee) == (True, "full")
        (reason,) = found.reasons
        assert reason.startswith("writes no longer wait for broker 2, ")
        sidecar.catch_up()
        await wait(60)
        assert sidecar.app.readiness().reasons == ()
