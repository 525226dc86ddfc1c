"""When tokens are fetched, and who waits for them, in simulated time."""

import asyncio
import itertools
import logging
import math
import threading

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.support.waiting import until
from tidegate.sidecar.net.credentials import token_renewal
from tidegate.sidecar.net.credentials.sasl import LoginFailed
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Retries, Token, TokenRenewal, in_thread

DOWN, BUSY, HANGS = NoToken("down"), NoToken("busy", is_retriable=True), "hangs"


@pytest.fixture(autouse=True)
def without_threads(monkeypatch):
    monkeypatch.setattr(token_renewal, "in_thread", lambda fetch: fetch())


class Source:
    """Gives its results in turn, and the last for ever; a number is the lifetime of a token."""

    def __init__(self, *results, takes_s=0, **options):
        self.asked_s, self.slept_s, self._takes_s = [], 0, takes_s
        self._results = itertools.chain(results, itertools.repeat(results[-1]))
        self.renewal = TokenRenewal(self._fetch, lambda: elapsed_s() + self.slept_s, **options)

    async def _fetch(self):
        self.asked_s.append(round(elapsed_s(), 6))
        result = next(self._results)
        await asyncio.sleep(9999 if result is HANGS else self._takes_s)
        if isinstance(result, NoToken):
            raise type(result)(str(result), is_retriable=result.is_retriable)
        return Token(f"token {len(self.asked_s)}", elapsed_s() + self.slept_s + result)

    async def login(self, at_s=0, is_trial=False):
        """Returns the token or the failure, and its time."""
        await sleep_until(at_s)
        try:
            return await self.renewal.token(is_trial=is_trial), elapsed_s()
        except LoginFailed as error:
            return str(error), elapsed_s()


@pytest.mark.parametrize(("lifetime_s", "interval_s"), [(100, 50), (0.5, 1), (math.inf, 60)])
@in_simulated_time
async def test_a_token_is_renewed_at_half_of_its_lifetime_but_not_twice_a_second(lifetime_s, interval_s):
    source = Source(lifetime_s)
    assert await source.login() == ("token 1", 0)
    await sleep_until(2.5 * interval_s)
    assert source.asked_s == [0, interval_s, 2 * interval_s]


@in_simulated_time
async def test_a_token_without_any_lifetime_is_a_failure():
    assert await Source(0).login() == (
        "no OAuth token: the new one has expired already; check the clock of this machine",
        0,
    )


@pytest.mark.logs("cannot be renewed, and remains in use")
@in_simulated_time
async def test_the_pauses_of_an_outage_double_up_to_10_s_and_each_outage_is_logged_once(caplog):
    caplog.set_level(logging.INFO)
    source = Source(200, *[DOWN] * 7, 200, DOWN, DOWN, 200, noun="ticket")
    await source.login()
    recovered_s = []
    source.renewal.report_recovery(lambda: recovered_s.append(elapsed_s()))
    await sleep_until(300)
    assert source.asked_s == [0, 100, 101, 103, 107, 115, 125, 135, 145, 245, 246, 248]
    assert recovered_s == [145, 248]
    lines = ["the ticket cannot be renewed, and remains in use until it expires: down", "a new ticket has been fetched"]
    assert caplog.messages == lines * 2


@in_simulated_time
async def test_a_key_that_may_lock_its_account_is_retried_only_every_30_s():
    class RejectedKey(NoToken):
        may_lock_account = True

    source = Source(RejectedKey("wrong key"))
    await source.login()
    await sleep_until(100)
    assert source.asked_s == [0, 1, 3, 7, 15, 31, 61, 91]


@in_simulated_time
async def test_a_longer_configured_pause_holds_in_an_outage_too():
    source = Source(DOWN, retries=Retries(backoff_s=4))
    await source.login()
    await sleep_until(13)
    assert source.asked_s == [0, 4, 12]


@pytest.mark.parametrize("backoff_max_s", [0.5, 2])
@in_simulated_time
async def test_only_the_first_failure_is_retried_and_only_until_the_configured_time(caplog, backoff_max_s):
    caplog.set_level(logging.DEBUG, token_renewal.log.name)
    source = Source(BUSY, retries=Retries(backoff_s=0.25, backoff_max_s=backoff_max_s))
    assert await source.login() == ("no OAuth token: busy", backoff_max_s)
    await sleep_until(backoff_max_s + 2.5)
    retried_s = [each for each in (0, 0.25, 0.75, 1.75) if each < backoff_max_s]
    assert source.asked_s == [*retried_s, backoff_max_s, backoff_max_s + 1]
    assert caplog.messages == ["no OAuth token yet: busy"] * len(retried_s)


@in_simulated_time
async def test_without_configured_retries_a_failure_is_final():
    source = Source(BUSY)
    assert (await source.login(), source.asked_s) == (("no OAuth token: busy", 0), [0])


@pytest.mark.parametrize(
    ("options", "outcome"),
    [
        ({}, ("no OAuth token: none came within 30 s", 30)),
        ({"retries": Retries(attempt_s=40)}, ("no OAuth token: none came within 40 s", 40)),
        ({"timeout": (10, "silence")}, ("no OAuth token: silence", 10)),
    ],
)
@in_simulated_time
async def test_a_source_that_hangs_is_given_up(options, outcome):
    assert await Source(HANGS, **options).login() == outcome


@in_simulated_time
async def test_no_login_waits_for_a_source_that_is_known_to_fail():
    source = Source(DOWN, HANGS)
    assert [await source.login(0), await source.login(5)] == [("no OAuth token: down", 0), ("no OAuth token: down", 5)]
    assert source.asked_s == [0, 1]


@in_simulated_time
async def test_a_token_that_expires_while_the_machine_sleeps_is_awaited_and_then_renewed_on_its_own_schedule():
    source = Source(100, takes_s=2)
    assert await source.login() == ("token 1", 2)
    source.slept_s = 92
    assert await source.login(10) == ("token 2", 12)
    await sleep_until(70)
    assert source.asked_s == [0, 10, 62]


@in_simulated_time
async def test_a_source_is_awaited_only_while_it_is_asked_and_there_is_no_valid_token():
    source, awaited = Source(20, HANGS), []
    assert not source.renewal.is_awaited
    await source.login()
    for at_s in (5, 19, 20, 40.5):
        await sleep_until(at_s)
        awaited.append(source.renewal.is_awaited)
    assert awaited == [False, False, True, False]


@pytest.mark.parametrize("closed_s", [1, 3], ids=["within a fetch", "between two"])
@in_simulated_time
async def test_a_closed_renewal_fetches_nothing_and_leaves_no_task(closed_s):
    source = Source(100, takes_s=2)
    first = asyncio.create_task(source.login())
    await sleep_until(closed_s)
    source.renewal.close()
    gone = "no OAuth token: the login is no longer configured"
    assert await first == ((gone, 1) if closed_s == 1 else ("token 1", 2))
    assert await source.login(200) == (gone, 200)
    assert source.asked_s == [0]


@in_simulated_time
async def test_trial_starts_no_retries():
    source = Source(DOWN, 100, takes_s=1)
    assert await source.login(is_trial=True) == ("no OAuth token: down", 1)
    assert await source.login(30, is_trial=True) == ("token 2", 31)
    assert source.asked_s == [0, 30]


@in_simulated_time
async def test_client_inherits_no_failure_of_a_trial():
    source = Source(DOWN, 100)
    await source.login(is_trial=True)
    assert await source.login(0.5) == ("token 2", 0.5)


@in_simulated_time
async def test_token_of_a_trial_is_renewed_once_needed():
    source = Source(100)
    await source.login(is_trial=True)
    assert await source.login(10) == ("token 1", 10)
    await sleep_until(110)
    assert source.asked_s == [0, 50, 100]


async def test_a_fetch_does_not_keep_the_process_alive_and_may_end_after_it_was_given_up():
    goes_on, threads = threading.Event(), []

    def fetch():
        threads.append(threading.current_thread())
        goes_on.wait()

    fetching = in_thread(fetch)
    await until(lambda: threads)
    fetching.cancel()
    await asyncio.sleep(0)
    goes_on.set()
    threads[0].join()
    assert threads[0].daemon


@pytest.mark.parametrize("kind", [KeyError, TimeoutError])
async def test_an_unexpected_exception_is_reported_without_its_text(kind, monkeypatch):
    monkeypatch.setattr(token_renewal, "in_thread", in_thread)

    def fetch():
        raise kind("secret")

    renewal = TokenRenewal(fetch)
    try:
        with pytest.raises(LoginFailed, match=f"no OAuth token: unexpected {kind.__name__} in .*, line") as caught:
            await renewal.token()
    finally:
        renewal.close()
    assert "secret" not in str(caught.value)
