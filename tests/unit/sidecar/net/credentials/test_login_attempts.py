"""How often a rejected secret reaches a broker."""

import asyncio
from contextlib import suppress

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tidegate.sidecar.net.credentials.login_attempts import PAUSE_S, LoginAttempts
from tidegate.sidecar.net.credentials.sasl import Credentials, LoginFailed

SECRET = Credentials(mechanism="PLAIN", username="alice", password="old")


async def logins(attempts, rejecting, seconds, secret=SECRET):
    """Three brokers are wanted every second; returns when each login has reached which broker."""
    reached = []

    async def log_in(broker):
        with suppress(LoginFailed):
            async with attempts.attempt(broker, secret):
                reached.append((elapsed_s(), broker))
                await asyncio.sleep(0.125)
                if broker in rejecting:
                    raise LoginFailed("rejected")

    for _ in range(seconds):
        await asyncio.gather(asyncio.sleep(1), *map(log_in, (1, 2, 3)))
    return reached


@in_simulated_time
async def test_rejected_secret_is_tried_once_in_30_s():
    reached = await logins(LoginAttempts(PAUSE_S), {1, 2, 3}, 100)
    assert [time_s for time_s, _ in reached] == [0, 31, 62, 93]


@in_simulated_time
async def test_other_secret_is_tried_at_once():
    attempts = LoginAttempts(PAUSE_S)
    await logins(attempts, {1, 2, 3}, 1)
    other = Credentials(mechanism="PLAIN", username="alice", password="new")
    assert len(await logins(attempts, set(), 1, other)) == 3
    assert attempts.is_rejected(SECRET)
    assert not attempts.is_rejected(other)


@in_simulated_time
async def test_one_rejecting_broker_keeps_no_other_out():
    attempts = LoginAttempts(PAUSE_S)
    await logins(attempts, {1}, 35)
    assert [broker for _, broker in await logins(attempts, {1}, 2)] == [2, 3, 2, 3]


@in_simulated_time
async def test_without_a_pause_every_login_is_tried():
    assert len(await logins(LoginAttempts(), {1, 2, 3}, 2)) == 6
