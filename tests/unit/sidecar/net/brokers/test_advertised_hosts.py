"""Which advertised hosts get a connection, and with it the sidecar's login."""

import pytest

from tests.support.simulated_time import in_simulated_time
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.net.brokers.addresses.advertised_hosts import AdvertisedHosts
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.credentials.access import Access

REAL_RESOLVE = Resolver.resolve
ADDRESSES = {"kafka-1": "10.0.0.1", "kafka-2.prod": "10.0.0.2", "evil.example": "93.184.215.14", "cloud": "8.8.8.8"}


@pytest.fixture(autouse=True)
def addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(host: str, port: int) -> list[tuple[str, int]]:
        return [(ADDRESSES[host], port)]

    monkeypatch.setattr(Resolver, "resolve", staticmethod(resolve))


def hosts(bootstrap: str, *allowed: str) -> AdvertisedHosts:
    return AdvertisedHosts(Access(ClusterSecurity()), [HostPort(bootstrap, 9092)], allowed)


@pytest.mark.parametrize(
    ("bootstrap", "allowed", "host"),
    [
        ("kafka-1", (), "kafka-2.prod"),
        ("cloud", (), "evil.example"),
        ("evil.example", ("*.prod",), "evil.example"),
        ("kafka-1", ("*.PROD",), "kafka-2.prod"),
        ("kafka-1", ("evil.example",), "evil.example"),
    ],
    ids=["private", "public bootstrap", "bootstrap server", "pattern", "allowed public"],
)
async def test_allowed(bootstrap: str, allowed: tuple[str, ...], host: str) -> None:
    assert await hosts(bootstrap, *allowed).resolve(host, 9092, Resolver(60_000)) == [(ADDRESSES[host], 9092)]


async def test_private_clusters_have_no_public_brokers() -> None:
    with pytest.raises(BrokerUnavailable, match=r"public address \(93.184.215.14\).*add it to cluster.allowed_hosts"):
        await hosts("kafka-1").resolve("evil.example", 9092, Resolver(60_000))


async def test_only_listed_hosts_are_allowed() -> None:
    with pytest.raises(BrokerUnavailable, match=r"^kafka-2.prod is not an allowed host"):
        await hosts("kafka-1", "*.staging").resolve("kafka-2.prod", 9092, Resolver(60_000))


@pytest.fixture
def names(addresses, network, monkeypatch):
    monkeypatch.setattr(Resolver, "resolve", REAL_RESOLVE)
    network.names = {"private": ["10.0.0.1"], "public": ["8.8.8.8"], "both": ["8.8.8.8", "10.0.0.1"]}
    network.names |= {"kafka.prod.": ["10.0.0.2"], "cloud": ["8.8.4.4", "8.8.8.8"]}
    return network.names


@pytest.mark.parametrize(
    ("bootstrap", "allowed", "host", "expected"),
    [
        (("private", "public"), ("none",), "public", ["8.8.8.8"]),
        (("private",), ("*.staging", "*.prod"), "kafka.prod.", ["10.0.0.2"]),
        (("private",), (), "both", ["10.0.0.1"]),
        (("unknown", "private", "both"), (), "public", ["8.8.8.8"]),
    ],
    ids=["any bootstrap server", "any pattern", "the private part", "any public address of a bootstrap server"],
)
@in_simulated_time
async def test_one_reason_is_enough_to_allow_an_address(names, bootstrap, allowed, host, expected):
    found = AdvertisedHosts(Access(ClusterSecurity()), [HostPort(each, 9092) for each in bootstrap], allowed)
    assert await found.resolve(host, 9092, Resolver(60_000)) == [(each, 9092) for each in expected]
