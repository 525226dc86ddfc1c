"""What a shutdown waits for, and how long; it says how many clients it has not been able to wait for."""

import asyncio
import logging
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tests.unit.sidecar.net.clients.stand_ins import Client, Driver, Upstream, about
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.net.clients.drain import (
    STAY_S,
    finish,
    until,
    wait_for_clients,
    wait_for_connections,
    wait_for_writes,
)


@pytest.fixture
def driver(caplog):
    caplog.set_level(logging.INFO, "tidegate.drain")
    return Driver()


def signal_at(time_s):
    """Returns the event of a second signal."""
    stop_now = asyncio.Event()
    at(time_s, stop_now.set)
    return stop_now


def has_taken(time_s):
    """Returns whether the test has taken this long, or up to one interval of polling longer."""
    return time_s - 1e-6 <= elapsed_s() <= time_s + 0.045


@pytest.mark.parametrize(
    ("connected", "warnings"),
    [
        (0, []),
        pytest.param(
            2,
            ["closing 2 client connections that are still open"],
            marks=pytest.mark.logs("client connections that are still open"),
        ),
    ],
)
async def test_clients_that_outlast_the_timeout_are_logged(caplog, connected, warnings):
    counters = Counters()
    counters.client_connections = connected
    await wait_for_clients(SimpleNamespace(counters=counters), 0, 60, asyncio.Event())
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == warnings


@in_simulated_time
async def test_it_stops_when_no_client_has_been_connected_for_five_seconds(driver, caplog):
    at(0.5, Client(driver).end)
    await wait_for_clients(driver, 30_000, STAY_S, asyncio.Event())
    assert elapsed_s() == pytest.approx(5.5, abs=0.05)
    assert caplog.messages == [
        "draining: 1 client connections are open, waiting up to 30000 ms; a second signal closes them at once"
    ]


@in_simulated_time
async def test_a_client_that_comes_and_goes_in_an_instant_starts_that_time_again(driver):
    at(0.5, lambda: Client(driver).end())
    await wait_for_clients(driver, 30_000, 1, asyncio.Event())
    assert has_taken(1.5)


@pytest.mark.parametrize("clients", [0, 1])
@in_simulated_time
async def test_without_a_time_to_stay_it_stops_with_the_last_client(driver, caplog, clients):
    if clients:
        at(0.5, Client(driver).end)
    await wait_for_clients(driver, 30_000, 0, asyncio.Event())
    assert has_taken(0.5 * clients)
    assert len(caplog.messages) == clients


@pytest.mark.parametrize("signal_s", [0.25, 99])
@in_simulated_time
async def test_a_client_that_stays_is_served_until_the_timeout_or_a_second_signal(driver, signal_s):
    Client(driver)
    await wait_for_clients(driver, 1250, STAY_S, signal_at(signal_s))
    assert elapsed_s() == pytest.approx(min(signal_s, 1.25))


@pytest.mark.parametrize(("response_s", "closed_s", "cause"), [(1, 1, "drained"), (99, 5, "shutdown")])
@in_simulated_time
async def test_responses_in_flight_get_five_seconds(driver, caplog, response_s, closed_s, cause):
    at(response_s, Client(driver).sends(ApiKey.FETCH).gets_responses)
    await finish(driver, asyncio.Event())
    assert driver.events == about((closed_s, f"client {cause}"), (closed_s, "client ABORT shutdown"))
    assert not caplog.messages


@pytest.mark.parametrize("has_client", [True, False])
@pytest.mark.parametrize(("delivered_s", "signal_s", "is_logged"), [(1, 99, 0), (5.5, 99, 1), (99, 1, 0), (99, 6, 1)])
@in_simulated_time
async def test_only_a_second_signal_drops_requests_that_a_slow_broker_has_not_read(
    driver, caplog, has_client, delivered_s, signal_s, is_logged
):
    Client(driver, "idle")
    if has_client:
        at(delivered_s, setattr, Client(driver, is_delivering=True), "is_delivering", False)
    else:
        driver.deliveries.add(Upstream())
        at(delivered_s, driver.deliveries.clear)
    await finish(driver, signal_at(signal_s))
    assert has_taken(min(delivered_s, signal_s))
    assert (
        caplog.messages == ["delivering requests to a broker that reads slowly; a second signal drops them"] * is_logged
    )


@pytest.mark.parametrize(("acted_s", "signal_s", "ends_s"), [(0.5, 99, 0.5), (99, 0.25, 0.25), (99, 99, 3)])
@pytest.mark.parametrize("is_held", [True, False])
@in_simulated_time
async def test_writes_are_waited_for_a_second_longer_than_the_wait_timeout(driver, is_held, acted_s, signal_s, ends_s):
    if is_held:
        driver.barrier.writes.append("write")
        at(acted_s, driver.barrier.writes.clear)
    else:
        driver.barrier.pending.is_waiting = True
        at(acted_s, setattr, driver.barrier.pending, "is_waiting", False)
    await wait_for_writes(driver, signal_at(signal_s))
    assert elapsed_s() == pytest.approx(ends_s, abs=0.001 if acted_s > ends_s else 0.03)


@pytest.mark.parametrize(("client_s", "broker_s", "ends_s"), [(0.25, 0.5, 0.5), (0.5, 0.25, 0.5), (0, 99, 1)])
@in_simulated_time
async def test_closed_connections_of_both_sides_get_a_second_to_be_gone(driver, client_s, broker_s, ends_s):
    at(client_s, Client(driver).end)
    driver.counters.broker_connections.update({1: 0, 2: 1})
    at(broker_s, driver.counters.broker_connections.update, {2: 0})
    await wait_for_connections(driver)
    assert has_taken(ends_s)


@in_simulated_time
async def test_what_is_undelivered_at_the_very_end_is_given_up(driver):
    delivery = Upstream()
    delivery.give_up = driver.note
    driver.deliveries.add(delivery)
    await wait_for_connections(driver)
    assert driver.events == [(0, "shutdown")]


@pytest.mark.parametrize(("timeout_s", "holds"), [(0, False), (0.005, False), (0.5, True)])
@in_simulated_time
async def test_a_wait_says_whether_its_condition_came_true_and_never_outlasts_its_timeout(timeout_s, holds):
    assert await until(lambda: elapsed_s() > 0.25, timeout_s) is holds
    assert elapsed_s() <= timeout_s + 1e-6
