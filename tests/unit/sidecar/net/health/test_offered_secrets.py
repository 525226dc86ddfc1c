"""When a client's password replaces the sidecar's own: the whole sidecar in simulated time."""

import asyncio
import contextlib
from functools import partial

import pytest

from tests.support.fake_broker import HangUp
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, wait
from tests.unit.sidecar.net.simulated_sidecar import simulated, with_logins
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.net.credentials.login_attempts import PAUSE_S, LoginAttempts

FORMER = "secret"
NEW = "new-secret"
ADOPTED = "the sidecar has changed to a client's secret"
CONNECTED_S = 100
"""By then an idle sidecar has all its connections, so further logins are trials."""
BOTH_IDENTITIES = pytest.mark.parametrize("identity", ["client", "sidecar"])


class Service:
    """Brokers that check alice's password, and a sidecar that takes offers.

    Attributes:
        valid: the passwords that the brokers accept.
        closes: gets a node id and a password, and returns whether that login is closed without a response.
        logins: the time and the password of each login.
        known: the sidecar's view of the cluster.
    """

    def __init__(self, sidecar):
        self.valid = {FORMER}
        self.closes = lambda node_id, password: False
        self.logins = []
        self.in_use = FORMER
        self.brokers = sidecar.brokers
        self.known = sidecar.app.driver.core.cluster
        self.secrets = sidecar.app.offered_secrets(self._changed, ())
        self._passwords = sidecar.cluster.sasl.passwords
        for broker in self.brokers.values():
            broker.on_login = partial(self._before_login, broker.node_id)

    def _before_login(self, node_id, message):
        password = message.decode().rpartition("\0")[2]
        self.logins.append((elapsed_s(), password))
        if self.closes(node_id, password):
            raise HangUp
        self._passwords["alice"] = password if password in self.valid else None

    def _changed(self, in_use, _spares):
        self.in_use = in_use

    def close_next(self, count, password):
        closes = iter([True] * count)
        self.closes = lambda _, tried: tried == password and next(closes, False)

    def close_all_for(self, duration_s):
        until_s = elapsed_s() + duration_s
        self.closes = lambda *_: elapsed_s() < until_s

    def reject_by_closing(self):
        self.closes = lambda _, password: password not in self.valid

    def times(self, password):
        return [at_s for at_s, tried in self.logins if tried == password]

    async def offer(self, password):
        """Returns whether the sidecar takes the password of a client that waits as long as a factory's."""
        result = asyncio.get_running_loop().create_future()
        self.secrets.offer(password, result.set_result)
        return await asyncio.wait_for(result, 3)

    async def restart(self, *node_ids):
        for node_id in node_ids or self.brokers:
            await self.brokers[node_id].stop()
            await self.brokers[node_id].start()


@contextlib.asynccontextmanager
async def service(network, identity, broker_count=3, *, is_logged_in=True):
    arguments = {"listener": {"identity": identity}, "attempts": LoginAttempts(), **with_logins()}
    if not is_logged_in:
        arguments["sasl"].passwords.clear()
    async with simulated(network, broker_count=broker_count, **arguments) as sidecar:
        await wait(CONNECTED_S)
        found = Service(sidecar)
        running = asyncio.create_task(found.secrets.run())
        try:
            yield found
        finally:
            running.cancel()


@BOTH_IDENTITIES
@pytest.mark.parametrize("broker_count", [1, 3])
@in_simulated_time
async def test_one_close_does_not_replace_a_valid_password(network, identity, broker_count, caplog):
    async with service(network, identity, broker_count) as kafka:
        kafka.valid.add(NEW)
        kafka.close_next(1, FORMER)
        assert not await kafka.offer(NEW)
        await wait(2 * PAUSE_S)
        assert (kafka.in_use, kafka.times(NEW)) == (FORMER, [])
    assert ADOPTED not in caplog.text


@BOTH_IDENTITIES
@pytest.mark.parametrize("duration_s", [0.2, 1.5])
@in_simulated_time
async def test_short_fault_does_not_delay_a_rotation(network, identity, duration_s):
    async with service(network, identity) as kafka:
        kafka.valid = {NEW}
        kafka.close_all_for(duration_s)
        kafka.secrets.offer(NEW)
        await wait(3)
        assert kafka.in_use == NEW


@pytest.mark.parametrize("duration_s", [0.2, 1.5])
@in_simulated_time
async def test_short_fault_does_not_replace_a_valid_password(network, duration_s):
    async with service(network, "client") as kafka:
        kafka.valid.add(NEW)
        kafka.close_all_for(duration_s)
        assert not await kafka.offer(NEW)
        await wait(2 * PAUSE_S)
        assert kafka.in_use == FORMER


@in_simulated_time
async def test_earlier_closes_do_not_judge_a_new_offer(network):
    async with service(network, "client") as kafka:
        kafka.valid.add(NEW)
        kafka.close_all_for(10)
        assert not await kafka.offer("wrong")
        await wait(10)
        assert not await kafka.offer(NEW)
        assert kafka.in_use == FORMER


@BOTH_IDENTITIES
@in_simulated_time
async def test_broker_that_closes_probes_replaces_nothing(network, identity):
    async with service(network, identity) as kafka:
        kafka.valid.add(NEW)
        kafka.closes = lambda node_id, _: node_id == 1
        await kafka.restart(1)
        await wait(10)
        assert not await kafka.offer(NEW)
        kafka.logins.clear()
        await wait(2 * PAUSE_S)
        assert (kafka.in_use, kafka.times(NEW)) == (FORMER, [])
        # Most of these are the probe's own attempts.
        assert len(kafka.logins) < 25


@BOTH_IDENTITIES
@pytest.mark.parametrize("closes", [0, 1, 8])
@in_simulated_time
async def test_right_password_outlasts_a_limit_on_logins(network, identity, closes, caplog):
    async with service(network, identity) as kafka:
        kafka.valid = {NEW}
        kafka.close_next(closes, NEW)
        assert await kafka.offer(NEW)
    assert caplog.text.count(ADOPTED) == 1
    assert NEW not in caplog.text


@in_simulated_time
async def test_closes_after_a_rejection_are_limited_too(network):
    async with service(network, "sidecar") as kafka:
        kafka.valid = {NEW}
        kafka.closes = lambda _, password: password == NEW
        kafka.secrets.offer(NEW)
        await wait(PAUSE_S)
        assert len(kafka.times(NEW)) == 30
        kafka.secrets.offer(NEW)
        kafka.close_next(0, NEW)
        await wait(PAUSE_S)
        assert kafka.in_use == NEW


@pytest.mark.parametrize("broker_count", [1, 5])
@in_simulated_time
async def test_lent_login_is_not_rotated_by_closes(network, broker_count):
    async with service(network, "sidecar", broker_count) as kafka:
        kafka.valid = {NEW}
        kafka.reject_by_closing()
        kafka.secrets.offer(NEW)
        for _ in range(5):
            assert not await kafka.offer(NEW)
        await wait(CONNECTED_S + 100 - elapsed_s())
        assert kafka.times(NEW) == []
        assert [round((at_s - CONNECTED_S) / PAUSE_S) for at_s in kafka.times(FORMER)] == [0, 0, 0, 1, 2, 3]


@pytest.mark.parametrize("broker_count", [1, 5])
@pytest.mark.parametrize("waits", [True, False])
@in_simulated_time
async def test_three_closes_rotate_a_login_that_is_not_lent(network, broker_count, waits):
    async with service(network, "client", broker_count) as kafka:
        kafka.valid = {NEW}
        kafka.reject_by_closing()
        if waits:
            assert await kafka.offer(NEW)
        else:
            kafka.secrets.offer(NEW)
            await wait(3)
        assert (kafka.in_use, len(kafka.times(FORMER))) == (NEW, 3)


@in_simulated_time
async def test_spare_is_taken_once_probes_are_closed(network):
    async with service(network, "client") as kafka:
        kafka.reject_by_closing()
        assert not await kafka.offer(NEW)
        kafka.valid = {NEW}
        await kafka.restart()
        await wait(15)
        assert kafka.in_use == NEW


@in_simulated_time
async def test_wrong_spare_is_closed_once_in_30_s(network):
    async with service(network, "client") as kafka:
        kafka.valid = {NEW}
        kafka.reject_by_closing()
        assert not await kafka.offer("wrong")
        await wait(100)
        for password in (FORMER, "wrong"):
            assert [round((at_s - CONNECTED_S) / PAUSE_S) for at_s in kafka.times(password)] == [0, 0, 0, 1, 2, 3]
        assert await kafka.offer(NEW)


@in_simulated_time
async def test_offer_in_an_outage_does_not_wait(network):
    async with service(network, "client", 1) as kafka:
        await kafka.brokers[1].stop()
        assert not await kafka.offer(NEW)
        assert elapsed_s() < CONNECTED_S + 1.5


@in_simulated_time
async def test_result_waits_for_a_real_broker(network):
    """A client that connected sooner would lose its connection together with the stand-in."""
    async with service(network, "sidecar", is_logged_in=False) as kafka:
        kafka.valid = {NEW}
        delay(kafka.brokers[1], ApiKey.DESCRIBE_CLUSTER, 0.3)
        assert await kafka.offer(NEW)
        assert max(kafka.known.logged_in) > 0


@BOTH_IDENTITIES
@in_simulated_time
async def test_undone_rotation_does_not_wait_for_the_pause(network, identity):
    async with service(network, identity) as kafka:
        for password in (NEW, FORMER):
            kafka.valid = {password}
            assert await kafka.offer(password)
        await kafka.restart()
        await wait(6)
        assert set(kafka.known.logged_in) == {1, 2, 3}
