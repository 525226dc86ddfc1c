"""With `client.dns.lookup=resolve_canonical_bootstrap_servers_only`, a bootstrap server may be an alias."""

import socket
from pathlib import Path

import pytest

import tidegate
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.kdc import REALM, Kdc, accept_kerberos
from tests.support.sidecar_app import serving
from tidegate.config.changes import changes
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector

LOOKUP = "client.dns.lookup=resolve_canonical_bootstrap_servers_only\n"
ALIAS = "kafka.test"
CANONICAL = "broker-1.test"
FILE = "client.properties"


@pytest.fixture(autouse=True)
async def dns(tmp_path, monkeypatch):
    """Both names lead to the loopback address, whose reverse lookup gives the canonical name."""
    monkeypatch.chdir(tmp_path)
    addresses = {ALIAS: "127.0.0.1", CANONICAL: "127.0.0.1"}

    look_up = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *a, **k: look_up(addresses.get(host, host), *a, **k))
    monkeypatch.setattr(socket, "getnameinfo", lambda address, flags: (CANONICAL, str(address[1])))
    return addresses


def tls_cluster(name, lookup=LOOKUP, ips=()):
    authority = Authority(Path.cwd(), "brokers")
    Path(FILE).write_text(f"security.protocol=SSL\nssl.truststore.location={authority.ca_file}\n{lookup}")
    identity = authority.sign("broker", names=[name], ips=ips)
    return FakeCluster(tls=server_context(Ssl(cert_file=identity.both_file), "none"))


def alias_of(cluster):
    return f"{ALIAS}:{cluster.brokers[1].address.port}"


async def connect(cluster, is_bootstrap=True):
    found = load_cluster(alias_of(cluster), FILE)
    connector = Connector(found.security, timeout_ms=60_000, bootstrap=found.bootstrap_servers if is_bootstrap else ())
    (await connector.connect(found.bootstrap_servers[0])).close()


@pytest.mark.parametrize("name", [CANONICAL, ALIAS])
async def test_certificate_of_either_name(name, caplog):
    async with tls_cluster(name, ips=["127.0.0.1"]) as cluster:
        assert (await tidegate.wait_async(alias_of(cluster), command_config=FILE, effective=False)).brokers == (1,)
        async with serving(alias_of(cluster), cluster={"security": load_cluster("a", FILE).security}) as sidecar:
            assert 1 in sidecar.nodes
    assert "client.dns.lookup" not in caplog.text


@pytest.mark.parametrize(("lookup", "is_bootstrap"), [("", True), (LOOKUP, False)], ids=["unset", "advertised"])
async def test_reverse_lookup_is_not_trusted_otherwise(lookup, is_bootstrap):
    async with tls_cluster(CANONICAL, lookup) as cluster:
        with pytest.raises(BrokerUnavailable, match=f"not for {ALIAS}"):
            await connect(cluster, is_bootstrap)


async def test_canonical_name_must_lead_back(dns):
    dns[CANONICAL] = "127.0.0.2"
    async with tls_cluster(CANONICAL) as cluster:
        with pytest.raises(BrokerUnavailable, match=r"not for 127\.0\.0\.1"):
            await connect(cluster)


async def test_error_has_both_names():
    async with tls_cluster("other.test") as cluster:
        with pytest.raises(BrokerUnavailable, match=f"not for {ALIAS}.*; under its canonical name {CANONICAL}: "):
            await connect(cluster)


@pytest.mark.ci
@pytest.mark.parametrize(("name", "also_in_kdc"), [(CANONICAL, None), (CANONICAL, ALIAS), (ALIAS, CANONICAL)])
async def test_principal_of_either_name(name, also_in_kdc, tmp_path, monkeypatch):
    with Kdc(tmp_path, monkeypatch) as kdc:
        module = f'a.Krb5LoginModule required useKeyTab=true keyTab="{kdc.add("app")}" principal="app@{REALM}";'
        (tmp_path / FILE).write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.jaas.config={module}\n{LOOKUP}")
        if also_in_kdc:
            kdc.add(f"kafka/{also_in_kdc}")
        keytab = tmp_path / "broker.keytab"
        for host in (name, "127.0.0.1"):
            kdc.admin(f"addprinc -randkey kafka/{host}")
            kdc.admin(f"ktadd -k {keytab} kafka/{host}")
        async with FakeCluster() as cluster:
            logins = accept_kerberos(cluster.brokers[1], keytab)
            assert (await tidegate.wait_async(alias_of(cluster), command_config=FILE, effective=False)).brokers == (1,)
    assert logins[0] == (f"app@{REALM}", f"kafka/{name}@{REALM}")


def test_setting_in_clients_file(caplog):
    Path(FILE).write_text(f"security.protocol=SSL\n{LOOKUP}")
    assert load_cluster("a", FILE).security.uses_canonical_names
    assert caplog.messages == []


@pytest.mark.parametrize("before", ["", LOOKUP])
@pytest.mark.parametrize("after", ["", LOOKUP])
def test_reload_follows_the_setting(before, after):
    configs = []
    for lookup in (before, after):
        Path(FILE).write_text(f"security.protocol=SSL\n{lookup}")
        configs.append(from_arguments(bootstrap="a", command_config=FILE))
    assert changes(*configs).config.cluster.security.uses_canonical_names == bool(after)
