"""Reads are proven at an address that a broker's name has left, while clients use it and it shows the position."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.named_brokers import STRICT, host_of, named_brokers
from tests.unit.sidecar.net.brokers.network import wait
from tidegate.codec.api_keys import ApiKey

OLD, NEW = "10.0.0.2", "10.0.1.2"


async def client_left_behind(kafka):
    """Returns a SCRAM client of broker 2 at an address that now refuses connections."""
    client = await kafka.scram_client(2)
    kafka.move(2, NEW)
    kafka.refuse(OLD)
    assert host_of(await kafka.scram_client(2)) == NEW
    return client


def own_wire(kafka, client):
    (wire,) = (wire for wire in kafka.wires_to(OLD) if wire is not client.upstream)
    return wire


@in_simulated_time
async def test_reads_are_proven_after_a_move(network):
    async with named_brokers(network, **STRICT) as kafka:
        client = await client_left_behind(kafka)
        for pause_s in (0, 0.1, 1, 30):
            await wait(pause_s)
            assert (await kafka.reads(client), kafka.guarantee) == (True, "full")
        client.close()
        await wait(21)
        assert kafka.wires_to(OLD) == []


@in_simulated_time
async def test_position_that_moves_between_responses(network):
    async with named_brokers(network, **STRICT) as kafka:
        client = await client_left_behind(kafka)
        respond = kafka.brokers[2].handlers[ApiKey.API_VERSIONS]
        kafka.brokers[2].handlers[ApiKey.API_VERSIONS] = lambda request: kafka.cluster.commit() and respond(request)
        for _ in range(5):
            assert await kafka.reads(client)


@pytest.mark.parametrize("difference", [-5, 5], ids=["behind", "ahead"])
@in_simulated_time
async def test_another_process_proves_nothing(network, difference):
    """The former process of the broker still runs at the old address."""
    async with named_brokers(network, **STRICT) as kafka:
        broker = kafka.brokers[2]
        newest_old = broker.accepted + 1
        client = await client_left_behind(kafka)
        respond = broker.handlers[ApiKey.API_VERSIONS]
        broker.handlers[ApiKey.API_VERSIONS] = lambda request: (
            respond(request)
            | {"finalized_features_epoch": broker.position + difference * (request.connection <= newest_old)}
        )
        await wait(2)
        kafka.cluster.commit()
        assert not await kafka.reads(client)
        assert await kafka.reads(await kafka.scram_client(2))


@in_simulated_time
async def test_silent_address_harms_only_its_clients(network):
    async with named_brokers(network, **STRICT) as kafka:
        client = await client_left_behind(kafka)
        far_end = own_wire(kafka, client).peer
        far_end.pause_reading()
        for _ in range(4):
            assert await kafka.reads(await kafka.scram_client(2))
            await wait(1)
        assert not kafka.sidecar.counters.probe_failures
        far_end.resume_reading()
        await wait(0.1)
        assert await kafka.reads(client)


@pytest.mark.parametrize("end", ["closed", "silent"])
@in_simulated_time
async def test_lost_connection_is_replaced(network, end):
    async with named_brokers(network, **STRICT) as kafka:
        client = await client_left_behind(kafka)
        kafka.serve(OLD, 2)
        far_end = own_wire(kafka, client).peer
        if end == "closed":
            far_end.close()
        else:
            far_end.pause_reading()
        await wait(2 if end == "closed" else 45)
        assert await kafka.reads(client)


@in_simulated_time
async def test_probes_reconnect_elsewhere(network):
    """A balancer closes only the probe connection, and the next lookup has another answer."""
    async with named_brokers(network, **STRICT) as kafka:
        client = await kafka.scram_client(2)
        kafka.move(2, NEW)
        kafka.wires_to(OLD)[0].peer.close()
        await wait(2)
        assert (kafka.probed_host(2), await kafka.reads(client)) == (NEW, True)


@in_simulated_time
async def test_shared_address_closes_no_client(network):
    """Behind a balancer that routes by the name in the TLS handshake, brokers share addresses."""
    async with named_brokers(network, "4.4") as kafka:
        client = await kafka.connect(2)
        kafka.move(2, NEW)
        kafka.serve(OLD, 1)
        kafka.point(1, OLD)
        await wait(50)
        assert (kafka.probed_host(1), await kafka.reached_by(client)) == (OLD, 2)


@in_simulated_time
async def test_address_of_both_names_closes_no_client(network):
    """Kafka 3.9 confirms no address. The balancer drops the probe connection, and one address refuses new ones."""
    async with named_brokers(network) as kafka:
        client = await kafka.connect(2)
        kafka.serve(OLD, 1)
        kafka.point(1, OLD)
        await wait(25)
        kafka.serve(NEW, 2)
        kafka.point(2, OLD, NEW)
        kafka.refuse(OLD)
        kafka.wires_to(OLD)[0].peer.close()
        await wait(50)
        assert (kafka.probed_host(1), kafka.probed_host(2), await kafka.reached_by(client)) == (OLD, NEW, 2)


@in_simulated_time
async def test_late_move_confirms_an_address(network):
    """Kafka 3.9 confirms no address, but DNS is no longer stale when the broker has run for a minute."""
    async with named_brokers(network) as kafka:
        await wait(60)
        kafka.move(2, NEW)
        await wait(25)
        client = await kafka.connect(2)
        kafka.move(2, OLD)
        kafka.move(1, NEW)
        await wait(90)
        assert (kafka.probed_host(1), kafka.probed_host(2), await kafka.reached_by(client)) == (NEW, OLD, 2)
