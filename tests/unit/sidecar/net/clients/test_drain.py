"""What a shutdown waits for, and how long; it says how many clients it has not been able to wait for."""

import logging

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, ACKS_ZERO, CREATE, FETCH, FEW_PROBES, about, simulated
from tidegate.sidecar.net.clients.drain import until

DRAINING = "draining: 1 client connections are open, waiting up to 30000 ms; a second signal closes them at once"
DELIVERING = "delivering requests to a broker that reads slowly; a second signal drops them"


@pytest.fixture
def drain_log(caplog):
    caplog.set_level(logging.INFO, "tidegate.drain")
    return lambda: [record.message for record in caplog.records if record.name == "tidegate.drain"]


async def shut_down(sidecar, **options):
    """Returns the time at which the sidecar has ended."""
    sidecar.app.stop(**options)
    await sidecar.running
    return elapsed_s()


@in_simulated_time
async def test_ends_at_once_without_clients(network, drain_log):
    async with simulated(network) as sidecar:
        assert await shut_down(sidecar, stay=True) == about(0, 0.05)
    assert drain_log() == []


@pytest.mark.parametrize(("stay", "ended_s"), [(False, 0.5), (True, 5.48)])
@in_simulated_time
async def test_ends_after_last_client(network, drain_log, stay, ended_s):
    async with simulated(network) as sidecar:
        at(0.5, (await sidecar.connect()).close)
        assert await shut_down(sidecar, stay=stay) == about(ended_s)
    assert drain_log() == [DRAINING]


@in_simulated_time
async def test_brief_visit_restarts_the_wait(network):
    async with simulated(network) as sidecar:
        at(0.5, (await sidecar.connect()).close)
        sidecar.app.stop(stay=True)
        await sleep_until(2.01)
        (await sidecar.connect()).close()
        await sidecar.running
        assert elapsed_s() == about(7)


@in_simulated_time
async def test_no_warning_if_all_have_left(network, drain_log):
    async with simulated(network) as sidecar:
        at(0.5, (await sidecar.connect()).close)
        assert await shut_down(sidecar, stay=True, timeout_ms=1000) == about(1)
    assert drain_log()[1:] == []


@pytest.mark.logs("client connections that are still open")
@pytest.mark.parametrize(("signal_s", "closed_s"), [(0.25, 0.25), (99, 3.1)])
@in_simulated_time
async def test_client_that_stays_is_closed(network, drain_log, signal_s, closed_s):
    async with simulated(network) as sidecar:
        client = await sidecar.connect()
        at(signal_s, sidecar.app.stop)
        await shut_down(sidecar, timeout_ms=3000)
        assert client.closed_s == about(closed_s, 0.001)
    assert drain_log()[1:] == ["closing 1 client connections that are still open"]


@pytest.mark.parametrize(("response_s", "ended_s", "cause"), [(1, 1, "drained"), (99, 5, "shutdown")])
@in_simulated_time
async def test_responses_get_five_seconds(network, response_s, ended_s, cause):
    async with simulated(network) as sidecar:
        consumer = await sidecar.waiting_client(FETCH, response_s)
        assert await shut_down(sidecar, timeout_ms=0) == about(ended_s)
        assert sidecar.close_causes == {cause: 1}
        assert len(consumer.responses) == 1 + (cause == "drained")


@pytest.mark.parametrize("has_left", [True, False])
@pytest.mark.parametrize(("read_s", "signal_s"), [(1, 99), (5.5, 99), (99, 1), (99, 6)])
@in_simulated_time
async def test_only_second_signal_drops(network, drain_log, has_left, read_s, signal_s):
    async with simulated(network) as sidecar:
        producer = await sidecar.stalled_producer(has_left=has_left)
        at(read_s, producer.upstream.transmit)
        at(signal_s, sidecar.app.stop)
        assert await shut_down(sidecar, timeout_ms=0) == about(min(read_s, signal_s), 0.35)
        is_delivered = read_s < signal_s
        assert sidecar.produced() == is_delivered
        assert sidecar.counters.dropped_bytes == ({} if is_delivered else {"shutdown": len(ACKS_ZERO)})
    assert (DELIVERING in drain_log()) == (min(read_s, signal_s) > 5)


@pytest.mark.parametrize(("ending", "latest_s"), [("caught up", 10), ("signal", 7.1), ("timeout", 18)])
@pytest.mark.parametrize("barrier", ["on_use", "auto"])
@in_simulated_time
async def test_waits_for_pending_write(network, barrier, ending, latest_s):
    consistency = {"write_barrier": barrier, "wait_timeout_ms": 12_000}
    async with simulated(network, consistency=consistency, cluster={"probe": FEW_PROBES}) as sidecar:
        admin = await sidecar.connect()
        await admin.send(CREATE)
        if ending != "timeout":
            at(7, sidecar.catch_up if ending == "caught up" else sidecar.app.stop)
        assert (12 if ending == "timeout" else 7) <= await shut_down(sidecar, timeout_ms=0) <= latest_s
        assert len(admin.responses) == 2


@pytest.mark.parametrize(("read_s", "ended_s"), [(5.5, 5.5), (99, 6)])
@in_simulated_time
async def test_closing_gets_one_second(network, read_s, ended_s):
    async with simulated(network) as sidecar:
        producer = await sidecar.stalled_producer(ACKS_ONE)
        at(read_s, producer.upstream.transmit)
        assert await shut_down(sidecar, timeout_ms=0) == about(ended_s)


@pytest.mark.parametrize(("timeout_s", "holds"), [(0, False), (0.005, False), (0.5, True)])
@in_simulated_time
async def test_until_keeps_its_timeout(timeout_s, holds):
    assert await until(lambda: elapsed_s() > 0.25, timeout_s) is holds
    assert elapsed_s() <= timeout_s + 1e-6
