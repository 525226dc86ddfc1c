"""A password directory behind the fake brokers, and whether a simulated sidecar has recovered from its rejections."""

from functools import partial
from itertools import pairwise

from tests.support.fake_broker import HangUp
from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.net.brokers.network import wait

OLD, NEW = "secret", "rotated"


class Directory:
    """Checks alice's password for all brokers.

    Attributes:
        valid: the passwords that it accepts.
        rejecting: the brokers that reject all of alice's passwords.
        closes: a rejected login is closed without a response.
        accepted_s, rejected_s: the time of each of alice's logins.
    """

    def __init__(self, sidecar):
        self.valid, self.rejecting, self.closes = {OLD}, set(), False
        self.accepted_s, self.rejected_s = [], []
        self._passwords = sidecar.cluster.sasl.passwords
        for broker in sidecar.brokers.values():
            broker.on_login = partial(self._before_login, broker.node_id)

    def _before_login(self, node_id, message):
        _, user, password = (*message.decode().split("\0"), "", "")[:3]
        if user != "alice":
            return
        is_valid = password in self.valid and node_id not in self.rejecting
        (self.accepted_s if is_valid else self.rejected_s).append(elapsed_s())
        self._passwords[user] = password if is_valid else None
        if self.closes and not is_valid:
            raise HangUp

    @property
    def gaps_s(self):
        return [round(later - earlier, 2) for earlier, later in pairwise(self.rejected_s)]


async def restart(sidecar, *node_ids):
    node_ids = node_ids or tuple(sidecar.brokers)
    for node_id in node_ids:
        await sidecar.brokers[node_id].stop()
    await wait(0.1)
    assert logged_in(sidecar).isdisjoint(node_ids)
    for node_id in node_ids:
        await sidecar.brokers[node_id].start()


async def cut_own_connections(sidecar, *node_ids, api_key=None):
    """Closes the sidecar's own connections, or only those that have carried this API. Clients stay connected."""
    for broker in map(sidecar.brokers.get, node_ids or sidecar.brokers):
        own = {
            each.connection for each in broker.asked if each.principal == "alice" and api_key in (None, each.api_key)
        }
        for number in own & broker._writers.keys():
            broker.hang_up(number)
    await wait(0.1)


async def seconds_until(condition):
    began_s = elapsed_s()
    while not condition():
        assert elapsed_s() < began_s + 120
        await wait(0.05)
    return round(elapsed_s() - began_s, 2)


def is_healthy(sidecar):
    found = sidecar.app.readiness()
    return (found.ready, found.guarantee, found.reasons) == (True, "full", ())


def logged_in(sidecar):
    return set(sidecar.app.driver.core.cluster.logged_in)
