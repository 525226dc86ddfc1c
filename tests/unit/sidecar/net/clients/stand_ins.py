"""Stand-ins for the driver and its clients, for the code that ends all connections. They need simulated time."""

import asyncio
from dataclasses import dataclass
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import elapsed_s
from tidegate.sidecar.net.admin.counters import Counters


def about(*expected):
    """Returns pairs of a time and an event that also equal those which polling has delayed a little."""
    return [(pytest.approx(time_s + 0.07, abs=0.071), event) for time_s, event in expected]


class Driver:
    """A sidecar with a `wait_timeout_ms` of 2 s.

    Attributes:
        events: what has happened, each with its time.
    """

    def __init__(self):
        self.clients, self.deliveries, self.events = [], set(), []
        self.counters = Counters()
        self.barrier = SimpleNamespace(pending=SimpleNamespace(is_waiting=False), writes=[])
        gate = SimpleNamespace(barrier=self.barrier, settings=SimpleNamespace(wait_timeout_ms=2000))
        self.core = SimpleNamespace(gate=gate)

    def now_ms(self):
        return asyncio.get_running_loop().time() * 1000

    def note(self, event):
        self.events.append((elapsed_s(), event))


@dataclass(eq=False)
class Upstream:
    """A connection to a broker."""

    node_id: int = 7
    sent_acks_zero: bool = True
    undelivered_bytes: int = 0
    delivered_bytes: int = 0

    def deliver(self, size):
        self.undelivered_bytes -= size
        self.delivered_bytes += size


class Client:
    """A client and its connection in the core.

    Attributes:
        lingers: once it is closed it still forwards requests, until `end`.
    """

    is_open = True
    is_new = awaits_login = is_delivering = sent_acks_zero = lingers = _has_ended = False

    def __init__(self, driver, name="client", **facts):
        self.upstream, self.connection = Upstream(), self
        self._driver, self._name, self._exchanges, self._cause = driver, name, [], None
        vars(self).update(facts)
        driver.clients.append(self)
        driver.counters.client_opened("host")

    def sends(self, api_key, ago_ms=0):
        request = SimpleNamespace(api_key=api_key)
        self._exchanges.append(SimpleNamespace(request=request, arrived_ms=self._driver.now_ms() - ago_ms))
        return self

    def gets_responses(self):
        self._exchanges.clear()
        if not self.is_open:
            self.close("drained")

    def end(self):
        if not self._has_ended:
            self._has_ended = True
            self._driver.counters.client_closed("host", self._cause or "client_closed")

    # What the sidecar calls

    @property
    def in_flight(self):
        return len(self._exchanges)

    @property
    def undelivered_bytes(self):
        return self.upstream.undelivered_bytes

    def all_exchanges(self):
        return self._exchanges

    def awaits_first_response(self):
        return self.is_new

    def closing(self):
        return self._has_ended

    def drain(self, cause):
        self.is_open = False
        if not self._exchanges:
            self.close(cause)

    def close(self, cause):
        if self._cause is None:
            self.is_open, self._cause, self._exchanges = False, cause, []
            self._driver.note(f"{self._name} {cause}")
            if not self.lingers:
                self.end()

    def report(self, event, cause):
        self._driver.note(f"{self._name} {event.name} {cause}")
