"""How often a rejected secret reaches a broker."""

import asyncio
from contextlib import suppress
from dataclasses import replace

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.net.credentials.sasl import Credentials, LoginFailed, LoginPaused

SECRET = Credentials(mechanism="PLAIN", username="alice", password="old")
OTHER = replace(SECRET, password="new")


async def logins(attempts, rejecting, seconds, secret=SECRET, response_s=0.125, timeout_s=10):
    """Three brokers are wanted every second; returns when each login has reached which broker."""
    reached = []

    async def log_in(broker):
        with suppress(LoginFailed, LoginPaused, TimeoutError):
            async with asyncio.timeout(timeout_s), attempts.attempt(broker, secret):
                reached.append((round(elapsed_s(), 3), broker))
                await asyncio.sleep(response_s)
                if broker in rejecting:
                    raise LoginFailed("rejected")

    for _ in range(seconds):
        await asyncio.gather(asyncio.sleep(1), *map(log_in, (1, 2, 3)))
    return reached


async def after_the_start(secret=SECRET):
    attempts = LoginAttempts()
    await logins(attempts, set(), 1, secret)
    await asyncio.sleep(99)
    return attempts


@in_simulated_time
async def test_rejected_secret_is_tried_once_in_30_s():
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
    assert await logins(await after_the_start(), {1, 2, 3}, 40) == [(100, 1), (100.125, 2), (131, 3)]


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
    await logins(attempts, {1, 2, 3}, 1, replace(first, token="second"))
    assert len(await logins(attempts, set(), 1, replace(first, token=token))) == count


@in_simulated_time
async def test_corrected_mechanism_is_tried_at_once():
    attempts = await after_the_start()
    await logins(attempts, {1, 2, 3}, 1, replace(OTHER, mechanism="OAUTHBEARER"))
    assert len(await logins(attempts, set(), 1, OTHER)) == 3
