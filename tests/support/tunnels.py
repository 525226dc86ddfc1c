"""Fake brokers as they look from outside their network: they advertise names that do not resolve."""

import socket

from tests.support.address import Address
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver


def resolve_only_loopback(monkeypatch, *aliases):
    """Keeps the names of a test from the machine's name server; `aliases` lead to loopback."""

    async def resolve(host, port):
        if host not in ("127.0.0.1", *aliases):
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return [("127.0.0.1", port)]

    monkeypatch.setattr(Resolver, "resolve", staticmethod(resolve))


def advertise_inner_names(cluster):
    """Returns the mappings that lead to the brokers."""
    cluster.listed = {node_id: Address(f"kafka-{node_id}.test", 9092) for node_id in cluster.brokers}
    return [f"{cluster.listed[node_id]}={broker.address}" for node_id, broker in cluster.brokers.items()]


def as_options(mappings):
    return [word for mapping in mappings for word in ("--map-address", mapping)]
