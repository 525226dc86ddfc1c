"""The commands log in with the krb5.conf of a company: a trusted realm, several KDCs, and files named for Java."""

import asyncio
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import tidegate
from tests.support.fake_broker import FakeCluster
from tests.support.kdc import REALM, Kdc, accept_kerberos
from tests.support.waiting import PATIENCE_S

pytestmark = pytest.mark.slow

SERVICE = f"kafka/127.0.0.1@{REALM}"
MODULE = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="{}" principal="{}";'


@pytest.fixture
def kdc(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.auth.login.config=login.conf")
    with Kdc(tmp_path, monkeypatch) as running:
        write_login(running.add("app"), f"app@{REALM}")
        yield running


@pytest.fixture
async def logins(kdc):
    async with FakeCluster() as cluster:
        broker = cluster.brokers[1]
        (kdc.folder / "client.properties").write_text(
            f"bootstrap.servers={broker.address}\nsecurity.protocol=SASL_PLAINTEXT"
        )
        yield accept_kerberos(broker, kdc.add(SERVICE))


def write_login(keytab, principal):
    Path("login.conf").write_text(f"KafkaClient {{ {MODULE.format(keytab, principal)} }};")


async def succeeds(name, *arguments):
    command = [sys.executable, "-m", "tidegate", name, "--command-config", "client.properties", *arguments]
    done = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=3 * PATIENCE_S)
    assert done.returncode == 0, done.stderr
    return done


@pytest.mark.ci
async def test_krb5_conf_from_kafka_opts(kdc, logins, monkeypatch):
    monkeypatch.delenv("KRB5_CONFIG")
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.krb5.conf=krb5.conf", prepend=" ")
    done = await succeeds("run", "--", "sh", "-c", "echo ${KRB5_CONFIG-unset}")
    assert set(logins) == {(f"app@{REALM}", SERVICE)}
    assert done.stdout == "unset\n"


async def test_unrelated_krb5_conf(kdc, logins, monkeypatch):
    (kdc.folder / "other.conf").write_text("[libdefaults]\ndns_lookup_kdc = false\ndns_lookup_realm = false\n")
    monkeypatch.setattr("tidegate.sidecar.net.credentials.kerberos.SYSTEM_KRB5_CONF", str(kdc.config))
    monkeypatch.delenv("KRB5_CONFIG")
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.krb5.conf=other.conf", prepend=" ")
    await tidegate.wait_async(command_config="client.properties", effective=False)
    assert set(logins) == {(f"app@{REALM}", SERVICE)}


async def test_krb5_config_comes_first(logins, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Djava.security.krb5.conf=login.conf", prepend=" ")
    assert (
        "-Djava.security.krb5.conf: is ignored, because KRB5_CONFIG"
        in (await succeeds("wait", "--no-effective")).stderr
    )


@pytest.mark.ci
async def test_user_of_a_trusted_realm(kdc, logins, monkeypatch, tmp_path_factory):
    trust = f"addprinc -pw shared-secret krbtgt/{REALM}@CORP.TEST"
    kdc.admin(trust)
    with Kdc(tmp_path_factory.mktemp("corp"), monkeypatch, "CORP.TEST") as corp:
        corp.admin(trust)
        write_login(corp.add("ann"), "ann@CORP.TEST")
        # The first file has the default realm, which is the brokers'.
        monkeypatch.setenv("KRB5_CONFIG", f"{kdc.config}:{corp.config}")
        await succeeds("wait", "--no-effective")
    assert set(logins) == {("ann@CORP.TEST", SERVICE)}


async def test_first_of_two_kdcs_hangs(kdc, logins):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        first = f"    kdc = 127.0.0.1:{silent.getsockname()[1]}\n"
        kdc.config.write_text(kdc.config.read_text().replace("    kdc = ", f"{first}    kdc = "))
        await asyncio.gather(
            succeeds("wait", "--no-effective", "--timeout", "2m"), succeeds("lag"), succeeds("run", "--", "true")
        )
    assert set(logins) == {(f"app@{REALM}", SERVICE)}
