"""The network in memory."""

import asyncio
import socket
from types import SimpleNamespace

import pytest

from tests.support.simulated_time import elapsed_s, skip_to
from tests.unit.sidecar.net.brokers.network import Network
from tidegate.sidecar.net import driver
from tidegate.sidecar.net.brokers import broker_connection, connector, sasl_session
from tidegate.sidecar.net.brokers.addresses import resolver
from tidegate.sidecar.net.brokers.commands import cluster_client, waiter
from tidegate.sidecar.net.brokers.discovery import discovery
from tidegate.sidecar.net.brokers.forwarding import upstream
from tidegate.sidecar.net.brokers.probes import broker_probe, reachability


def _a_little_later():
    """A timer that rounding makes early is set again and again, unless the clock moves meanwhile as real ones do."""
    skip_to(elapsed_s() + 1e-9)
    return asyncio.get_running_loop().time()


@pytest.fixture
def network(monkeypatch):
    """A `Network`; the driver and the modules about brokers read the loop's clock, and draw its `chance`."""
    found = Network()
    for name in ("getaddrinfo", "sock_connect", "create_connection", "create_server"):
        monkeypatch.setattr(asyncio.SelectorEventLoop, name, getattr(found, name))
    monkeypatch.setattr(resolver, "getaddrinfo", lambda host: found.getaddrinfo(host, 0))
    clock = SimpleNamespace(monotonic=lambda: asyncio.get_running_loop().time())
    for module in (broker_connection, broker_probe, connector, reachability, sasl_session, waiter):
        monkeypatch.setattr(module, "time", clock)
    for module in (cluster_client, driver):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=_a_little_later))
    dice = SimpleNamespace(random=lambda: found.chance, uniform=lambda low, high: low + (high - low) * found.chance)
    for module in (broker_probe, discovery, sasl_session):
        monkeypatch.setattr(module, "random", dice)
    sockets = SimpleNamespace(**vars(socket) | {"socket": found.socket})
    for module in (broker_connection, reachability, upstream):
        monkeypatch.setattr(module, "socket", sockets)
    yield found
    for wire in found.wires:
        # A stream that is freed while its transport is open warns.
        wire.peer.ended = wire.peer.ended or ("closed", None)
