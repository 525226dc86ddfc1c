"""The names and IP addresses of the brokers, and what can happen to them. Knows nothing of the sidecar.

name ── DNS ──> IP address ── route ──> the socket on which the broker listens
"""

import asyncio
import itertools
import socket

from tests.simulation.whole.network import DROPS, REFUSES

PORT = 9092
NAMED_BROKERS = {node_id: (f"broker-{node_id}.kafka.test", PORT) for node_id in (1, 2, 3)}
RESOLVER_TIMEOUT_S = 5
"""The default of resolv.conf."""
SLOW_S = 40
"""After an outage, the first name server stays dead for so long, and each answer comes after its timeout."""


class Hosts:
    """Gives each broker of a cluster an IP address, and answers the loop's lookups.

    Attributes:
        addresses: the IP addresses that lead to each broker now, by node id. DNS may say something else.
    """

    def __init__(self, cluster, lookup_s):
        self.addresses = {}
        self._cluster = cluster
        self._lookup_s = lookup_s
        self._loop = asyncio.get_running_loop()
        self._loop.look_up = self._look_up
        self._unused = (f"10.0.1.{number}" for number in itertools.count(1))
        self._answers = {}
        self._is_dns_down = False
        self._slow_until_s = 0
        for node_id in NAMED_BROKERS:
            self.assign(node_id, self.new_addresses())
            self.publish(node_id)

    def new_addresses(self, count=1):
        return list(itertools.islice(self._unused, count))

    def assign(self, node_id, addresses):
        """Lets new connections to these addresses reach the broker."""
        self.addresses[node_id] = addresses
        for address in addresses:
            self._loop.routes[address, PORT] = self._cluster.ports[node_id]

    def retire(self, addresses, *, drops):
        """Lets these addresses refuse new connections, or drop their packets. Open connections go on."""
        self._cluster.note(f"new connections to {addresses} are {'dropped' if drops else 'refused'}")
        for address in addresses:
            self._loop.routes[address, PORT] = DROPS if drops else REFUSES

    def publish(self, node_id):
        """Lets DNS answer with the broker's present addresses, one at a time."""
        name, _ = NAMED_BROKERS[node_id]
        self._answers[name] = itertools.cycle(self.addresses[node_id])
        self._cluster.note(f"{name} resolves to {self.addresses[node_id]}")

    async def stop_dns(self, duration_s):
        with self._cluster.period("without DNS"):
            self._is_dns_down = True
            await asyncio.sleep(duration_s)
            self._is_dns_down = False
        self._slow_until_s = self._loop.time() + SLOW_S
        self._cluster.note(f"lookups are slow for {SLOW_S} s")

    async def _look_up(self, name):
        if self._is_dns_down:
            await asyncio.sleep(RESOLVER_TIMEOUT_S)
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        if self._loop.time() < self._slow_until_s:
            await asyncio.sleep(RESOLVER_TIMEOUT_S)
        address = next(self._answers[name])
        await asyncio.sleep(self._lookup_s)
        return address
