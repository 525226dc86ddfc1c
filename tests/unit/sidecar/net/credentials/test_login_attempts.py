"""How often a rejected secret reaches a broker."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.net.credentials.sasl import Credentials, LoginClosed, LoginFailed, LoginPaused

SECRET = Credentials(mechanism="PLAIN", username="alice", password="old")
OTHER = replace(SECRET, password="new")
SCRAM = replace(SECRET, mechanism="SCRAM-SHA-512")
OAUTH = Credentials(mechanism="OAUTHBEARER", token="first", tokens=object())
KERBEROS = Credentials(mechanism="GSSAPI", tickets=object())


async def logins(attempts, rejecting, seconds, secret=SECRET, response_s=0.125, timeout_s=10, error=LoginFailed):
    """Three brokers are wanted every second; returns when each login has reached which broker."""
    reached = []

    async def log_in(broker):
        with suppress(error, LoginPaused, TimeoutError):
            async with asyncio.timeout(timeout_s), attempts.attempt(broker, secret):
                reached.append((round(elapsed_s(), 3), broker))
                await asyncio.sleep(response_s)
                if broker in rejecting:
                    raise error("rejected")

    for _ in range(seconds):
        await asyncio.gather(asyncio.sleep(1), *map(log_in, (1, 2, 3)))
    return reached


async def after_the_start(secret=SECRET):
    attempts = LoginAttempts()
    await logins(attempts, set(), 1, secret)
    await asyncio.sleep(99)
    return attempts


@in_simulated_time
async def test_secret_that_was_never_accepted_is_tried_once_in_30_s():
    reached = await logins(LoginAttempts(pauses_all=True), {1, 2, 3}, 100)
    assert [time_s for time_s, _ in reached] == [0, 31, 62, 93]


@in_simulated_time
async def test_other_secret_is_tried_at_once():
    attempts = LoginAttempts(pauses_all=True)
    await logins(attempts, {1, 2, 3}, 1)
    assert len(await logins(attempts, set(), 1, OTHER)) == 3
    assert attempts.is_rejected(SECRET)
    assert not attempts.is_rejected(OTHER)


@in_simulated_time
async def test_one_rejecting_broker_keeps_no_other_out():
    attempts = LoginAttempts(pauses_all=True)
    await logins(attempts, {1}, 35)
    assert [broker for _, broker in await logins(attempts, {1}, 2)] == [2, 3, 2, 3]


@in_simulated_time
async def test_every_login_is_tried_until_the_first_is_accepted():
    assert len(await logins(LoginAttempts(), {1, 2, 3}, 2)) == 6


@in_simulated_time
async def test_revoked_secret_is_tried_at_a_second_broker():
    assert await logins(await after_the_start(), {1, 2, 3}, 5) == [(100, 1), (100.125, 2)]


@pytest.mark.parametrize(
    ("accepted", "rejected", "times_s"),
    [
        pytest.param(SECRET, OTHER, [0, 31, 62, 93], id="password that was never accepted"),
        pytest.param(SECRET, SECRET, [0, 0, 6, 13, 27, 55, 86], id="revoked password"),
        pytest.param(SECRET, KERBEROS, [0, 31, 62, 93], id="ticket that was never accepted"),
        pytest.param(KERBEROS, KERBEROS, [0, 0, 6, 13, 27, 55, 86], id="ticket that has worked"),
        pytest.param(SECRET, SCRAM, [0, 1, 3, 7, 15, 31, 62, 93], id="SCRAM"),
        pytest.param(SECRET, OAUTH, [0, 1, 3, 7, 15, 31, 62, 93], id="OAuth"),
    ],
)
@in_simulated_time
async def test_pause_is_as_long_as_the_rejections_have_lasted(accepted, rejected, times_s):
    reached = await logins(await after_the_start(accepted), {1, 2, 3}, 100, rejected)
    assert [int(time_s) - 100 for time_s, _ in reached] == times_s


@in_simulated_time
async def test_pause_is_short_again_after_an_acceptance():
    attempts = await after_the_start()
    await logins(attempts, {1, 2, 3}, 100)
    await logins(attempts, set(), 40)
    await asyncio.sleep(10)
    began_s = elapsed_s()
    assert [int(time_s - began_s) for time_s, _ in await logins(attempts, {1, 2, 3}, 10)] == [0, 0, 6]


@in_simulated_time
async def test_pause_for_one_rejecting_broker_grows_although_the_others_accept():
    reached = await logins(await after_the_start(), {1}, 120)
    assert [round(time_s - 100) for time_s, broker in reached if broker == 1] == [0, 6, 13, 27, 55, 86, 117]


@in_simulated_time
async def test_acceptance_ends_a_series_of_closed_logins():
    attempts = await after_the_start()
    for _ in range(5):
        assert len(await logins(attempts, {3}, 1, error=LoginClosed)) == 3
        await asyncio.sleep(3)


@in_simulated_time
async def test_overlapping_closed_logins_start_no_pause():
    attempts = LoginAttempts()
    await logins(attempts, set(), 1)
    assert await logins(attempts, {1, 2, 3}, 1, error=LoginClosed) == [(1, 1), (1, 2), (1, 3)]
    assert len(await logins(attempts, set(), 1)) == 3


@in_simulated_time
async def test_broker_that_rejected_only_at_the_start_is_paused_like_the_others():
    attempts = LoginAttempts()
    await logins(attempts, {3}, 2)
    await logins(attempts, set(), 40)
    assert [broker for _, broker in await logins(attempts, {3}, 4)].count(3) == 1


@in_simulated_time
async def test_broker_that_accepts_again_is_not_paused_for_another_broker():
    attempts = await after_the_start()
    await logins(attempts, {3}, 1)
    await logins(attempts, set(), 40)
    assert [broker for _, broker in await logins(attempts, {1}, 2)] == [1, 2, 3, 2, 3]


@in_simulated_time
async def test_logins_run_concurrently_after_the_first_is_accepted():
    assert await logins(await after_the_start(), set(), 1) == [(100, 1), (100.125, 2), (100.125, 3)]


@in_simulated_time
async def test_hanging_login_delays_the_next_by_a_second():
    assert await logins(await after_the_start(), set(), 1, response_s=60) == [(100, 1), (101, 2), (102, 3)]


@in_simulated_time
async def test_slow_rejection_of_a_new_secret_is_awaited():
    assert await logins(await after_the_start(), {1, 2, 3}, 1, OTHER, response_s=4) == [(100, 1)]


@in_simulated_time
async def test_cancelled_login_uses_up_the_attempt():
    attempts = await after_the_start()
    await logins(attempts, {1, 2, 3}, 1, OTHER)
    assert len(await logins(attempts, {1, 2, 3}, 50, OTHER, timeout_s=0.1)) == 1


@pytest.mark.parametrize(("token", "count"), [("second", 0), ("third", 3)])
@in_simulated_time
async def test_only_a_new_token_ends_the_pause(token, count):
    first = Credentials(mechanism="OAUTHBEARER", token="first", tokens=object())
    attempts = await after_the_start(first)
    await logins(attempts, {1, 2, 3}, 20, replace(first, token="second"))
    assert len(await logins(attempts, set(), 1, replace(first, token=token))) == count


@in_simulated_time
async def test_corrected_mechanism_is_tried_at_once():
    attempts = await after_the_start()
    await logins(attempts, {1, 2, 3}, 1, replace(OTHER, mechanism="OAUTHBEARER"))
    assert len(await logins(attempts, set(), 1, OTHER)) == 3


PRECHECK = replace(SECRET, is_precheck=True)


@pytest.mark.parametrize("fault", [{}, {"response_s": 60, "timeout_s": 0.5}], ids=["close", "hang"])
@in_simulated_time
async def test_precheck_without_a_result_stops_only_further_prechecks_until_a_login_is_accepted(fault):
    attempts = await after_the_start()
    assert await logins(attempts, {1, 2, 3}, 5, PRECHECK, error=LoginClosed, **fault) == [(100, 1)]
    began_s = elapsed_s()
    assert (await logins(attempts, set(), 1))[0] == (began_s, 1)
    assert len(await logins(attempts, set(), 1, PRECHECK)) == 3


@pytest.mark.parametrize(("is_doubted", "waits_s"), [(False, 0), (True, 5)])
@in_simulated_time
async def test_login_overtakes_a_hanging_precheck_unless_a_rejection_is_likely(is_doubted, waits_s):
    attempts = await after_the_start()
    await logins(attempts, {1, 2, 3} if is_doubted else set(), 1)
    await asyncio.sleep(60)
    async with attempts.attempt(3, PRECHECK):
        began_s = elapsed_s()
        async with attempts.attempt(3, SECRET):
            assert elapsed_s() - began_s == pytest.approx(waits_s, abs=0.01)


@in_simulated_time
async def test_rejected_prechecks_are_paused_like_other_logins():
    assert await logins(await after_the_start(), {1, 2, 3}, 5, PRECHECK) == [(100, 1), (100.125, 2)]
