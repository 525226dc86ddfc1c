"""An upgrade waits for a good moment, pauses clients only briefly, and drops nothing that they have handed over."""

import asyncio
import logging
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to
from tests.unit.sidecar.net.clients.stand_ins import Client, Driver, Upstream, about
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.clients.hand_over import HandOver, UpgradeRefused

SLOW_TO_READ = "broker 7 is slow to read records with acks=0"
SLOW_TO_ACT = "a broker is slow to act on a metadata write"


@pytest.fixture
def driver():
    return Driver()


def listener_of(driver, handshakes=0):
    return SimpleNamespace(
        acceptor=SimpleNamespace(pending=handshakes),
        pause=lambda: driver.note("paused"),
        resume=lambda: driver.note("resumed"),
    )


async def upgrade(driver, *listeners):
    """Returns all events of an upgrade."""

    async def check():
        driver.note("checked")

    try:
        await HandOver(driver, listeners or [listener_of(driver)], check).run()
    except UpgradeRefused as refusal:
        driver.note(f"refused: {refusal}")
    else:
        driver.note("done")
    return driver.events


def postponed(left_s, why):
    return f"upgrade postponed for up to {left_s} s, the running version keeps serving: {why}"


@in_simulated_time
async def test_idle_clients_and_those_that_only_wait_for_a_fetch_are_closed_at_once(driver):
    Client(driver, "idle")
    Client(driver, "consumer").sends(ApiKey.FETCH, ago_ms=10_000)
    assert await upgrade(driver) == [(0, "paused"), (0, "idle drained"), (0, "consumer drained"), (0, "done")]


@pytest.mark.parametrize(
    ("ago_ms", "response_s", "paused_s", "closed_s", "cause"),
    [
        pytest.param(99.5, 2, 0, 2, "drained", id="a recent request gets its response in the pause"),
        pytest.param(99.5, 99, 0, 3, "shutdown", id="but has only three seconds for that"),
        pytest.param(100.5, 2, 2, 2, "drained", id="a slow one is waited for before the pause"),
        pytest.param(100.5, 99, 4, 5, "shutdown", id="but only for four seconds, and one more in the pause"),
    ],
)
@in_simulated_time
async def test_requests_in_flight_delay_it_a_little(driver, ago_ms, response_s, paused_s, closed_s, cause):
    Client(driver, "idle")
    at(response_s, Client(driver, "member").sends(ApiKey.JOIN_GROUP, ago_ms).sends(ApiKey.HEARTBEAT).gets_responses)
    assert await upgrade(driver) == about(
        (paused_s, "paused"), (paused_s, "idle drained"), (closed_s, f"member {cause}"), (closed_s, "done")
    )


@pytest.mark.parametrize(("age_ms", "is_open", "is_stuck"), [(3000, True, 0), (3000.5, True, 1), (3500, False, 0)])
@in_simulated_time
async def test_a_produce_older_than_three_seconds_postpones_it(driver, caplog, age_ms, is_open, is_stuck):
    """Its records would be written twice; those of a client that is being closed will be anyway."""
    client = Client(driver, is_open=is_open).sends(ApiKey.JOIN_GROUP, ago_ms=1000)
    at(3.5, client.sends, ApiKey.PRODUCE, age_ms - 500)
    at(4.5, client.gets_responses)
    await upgrade(driver)
    assert caplog.messages == [postponed(116, "broker 7 is slow to acknowledge records")] * is_stuck


@in_simulated_time
async def test_a_produce_is_waited_for_only_until_its_client_would_send_it_again(driver):
    Client(driver).sends(ApiKey.PRODUCE, ago_ms=1000)
    at(5, skip_to, 29.75)
    at(29.9, skip_to, 30)
    assert await upgrade(driver) == [(30, "checked"), *about((34, "paused"), (35, "client shutdown"), (35, "done"))]


@pytest.mark.parametrize("has_client", [True, False])
@in_simulated_time
async def test_records_without_acks_that_take_more_than_a_second_postpone_it(driver, caplog, has_client):
    caplog.set_level(logging.INFO, "tidegate.upgrade")
    upstream = Upstream(undelivered_bytes=100, delivered_bytes=5000)
    if has_client:
        Client(driver, upstream=upstream, sent_acks_zero=True)
    else:
        driver.deliveries.add(upstream)
    at(0.5, upstream.deliver, 99)
    at(1.5, upstream.deliver, 1)
    at(1.5, driver.deliveries.clear)
    closed = [(1.5, "client drained")] * has_client
    assert await upgrade(driver) == about((1.5, "checked"), (1.5, "paused"), *closed, (1.5, "done"))
    assert caplog.messages == [postponed(119, SLOW_TO_READ), "the upgrade goes on"]


@in_simulated_time
async def test_a_broker_is_not_slow_because_more_records_keep_coming(driver):
    first, second = (Client(driver, name, sent_acks_zero=True).upstream for name in ("first", "second"))
    first.undelivered_bytes = 100
    for upstream in (first, second):
        at(0.25, setattr, upstream, "undelivered_bytes", 300)
    at(0.5, first.deliver, 100)
    at(0.75, driver.clients.clear)
    listener = listener_of(driver, handshakes=1)
    assert await upgrade(driver, listener) == about((0.5, "paused"), (0.75, "done"))


@in_simulated_time
async def test_requests_that_their_client_would_send_again_are_not_waited_for(driver):
    Client(driver, upstream=Upstream(undelivered_bytes=100))
    driver.deliveries.add(Upstream(sent_acks_zero=False, undelivered_bytes=100))
    assert await upgrade(driver) == [(0, "paused"), (0, "client drained"), (0, "done")]


@in_simulated_time
async def test_it_is_refused_if_records_are_still_undelivered_after_120_s(driver):
    driver.deliveries.add(Upstream(undelivered_bytes=100))
    at(1.5, skip_to, 119.25)
    assert await upgrade(driver) == about((120.25, f"refused: after 120 s, {SLOW_TO_READ}"))


@pytest.mark.parametrize("kind", ["handshake", "is_new", "awaits_login"])
@in_simulated_time
async def test_clients_that_have_just_come_get_a_quarter_of_a_second_to_set_up(driver, kind):
    Client(driver, "old")
    Client(driver, "new", **{kind: True})
    listeners = listener_of(driver), listener_of(driver, handshakes=kind == "handshake")
    assert await upgrade(driver, *listeners) == about(
        (0, "paused"), (0, "paused"), (0.25, "old drained"), (0.25, "new drained"), (0.25, "done")
    )


@pytest.mark.parametrize(("sent_acks_zero", "done_s"), [(True, 4), (False, 3)])
@in_simulated_time
async def test_after_three_seconds_the_pause_lasts_only_for_records_without_acks(driver, sent_acks_zero, done_s):
    Client(driver, "idle")
    at(4, setattr, Client(driver, is_delivering=True, sent_acks_zero=sent_acks_zero), "is_delivering", False)
    driver.deliveries.add(Upstream(sent_acks_zero=False))
    assert (await upgrade(driver))[-1:] == about((done_s, "done"))


@in_simulated_time
async def test_a_broker_need_not_close_its_side_if_it_has_all_records(driver):
    driver.deliveries.add(Upstream())
    assert await upgrade(driver) == about((0, "paused"), (4.5, "done"))


@pytest.mark.parametrize("obstacle", ["a client still writes", "a broker does not read"])
@in_simulated_time
async def test_a_pause_that_cannot_deliver_all_records_ends_and_is_repeated_ten_seconds_later(driver, caplog, obstacle):
    client = Client(driver, sent_acks_zero=True, is_delivering=True, lingers=obstacle == "a client still writes")
    at(1, setattr, client.upstream, "undelivered_bytes", 100 * (not client.lingers))
    at(5, driver.clients.clear)
    assert await upgrade(driver) == about(
        (0, "paused"), (0, "client drained"), (4.5, "resumed"), (14.5, "checked"), (14.5, "paused"), (14.5, "done")
    )
    assert caplog.messages == [postponed(116, SLOW_TO_READ)]


@in_simulated_time
async def test_the_pause_is_not_repeated_while_a_broker_may_not_act_on_a_write(driver, caplog):
    driver.barrier.writes.append("write")
    at(16, driver.barrier.writes.clear)
    assert await upgrade(driver) == about(
        (0, "paused"), (4.5, "resumed"), (16, "checked"), (16, "paused"), (16, "done")
    )
    assert caplog.messages == [postponed(116, SLOW_TO_ACT)]


@in_simulated_time
async def test_waiting_for_the_next_pause_does_not_delay_the_refusal(driver):
    driver.barrier.pending.is_waiting = True
    at(1, skip_to, 118)
    assert await upgrade(driver) == about(
        (0, "paused"), (118, "resumed"), (120, f"refused: after 120 s, {SLOW_TO_ACT}")
    )


@in_simulated_time
async def test_the_ports_accept_again_if_it_is_cancelled_in_the_pause(driver):
    Client(driver).sends(ApiKey.METADATA)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(upgrade(driver), 1)
    assert driver.events == about((0, "paused"), (1, "resumed"))


@in_simulated_time
async def test_it_goes_on_by_itself_if_there_is_nothing_to_check_again(driver):
    driver.deliveries.add(Upstream(undelivered_bytes=100))
    at(1.5, driver.deliveries.clear)
    await HandOver(driver, [], None).run()
    assert elapsed_s() == pytest.approx(1.5, abs=0.1)
