"""Kerberos logins with MIT's KDC and fake brokers; tests/integration/security/test_kerberos.py has Kafka's."""

import asyncio
import contextlib
import signal
import subprocess
import time
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from tests.support.fake_broker import FakeCluster
from tests.support.fake_controllers import FakeControllers
from tests.support.kdc import REALM, Kdc, accept_kerberos, gssapi
from tests.support.programs import program
from tests.support.sidecar_app import serving
from tests.support.state_client import StateClient
from tests.support.tunnels import advertise_inner_names, resolve_only_loopback
from tests.support.waiting import until
from tests.unit.cli.commands import LEVEL, running
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import AddressMapping, HostPort
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.credentials.token_renewal import NoToken
from tidegate.sidecar.reloading import SecurityFiles
from tidegate.sidecar.survey import ClusterUnreachable, surveying, wait_caught_up

pytestmark = pytest.mark.slow

APP = f"app@{REALM}"
SERVICE = "kafka/kafka.test"


@pytest.fixture
def kdc(tmp_path, monkeypatch):
    resolve_only_loopback(monkeypatch)
    with Kdc(tmp_path, monkeypatch) as running:
        # A pause of the machine is no silent KDC.
        monkeypatch.setattr("tidegate.sidecar.net.credentials.kerberos.KDC_TIMEOUT_S", 60)
        yield running


@pytest.fixture
async def broker(kdc):
    """A fake broker with the name kafka.test."""
    async with FakeCluster() as cluster:
        fake, keytab = cluster.brokers[1], kdc.add(SERVICE)
        yield SimpleNamespace(fake=fake, keytab=keytab, logins=accept_kerberos(fake, keytab))


def security(**sasl):
    keys = {f"kerberos_{key}": str(value) for key, value in sasl.items()}
    return {"protocol": "SASL_PLAINTEXT", "sasl": {"mechanism": "GSSAPI", "token_retry_backoff_max_ms": 0, **keys}}


@contextlib.contextmanager
def client(broker, host="kafka.test", **sasl):
    """Provides a function that logs in on a new connection, with the same tickets each time."""
    mapping = AddressMapping.parse(f"{host}:9092={broker.fake.address}")
    connector = Connector(ClusterSecurity.model_validate(security(**sasl)), 60_000, address_map=[mapping])

    async def log_in():
        (await connector.connect(HostPort(host, 9092))).close()

    log_in.connector = connector
    try:
        yield log_in
    finally:
        connector.access.close()


async def fault(broker, **sasl):
    with client(broker, **sasl) as log_in, pytest.raises(BrokerUnavailable) as caught:
        await log_in()
    assert caught.value.cause == "login"
    return str(caught.value)


async def test_a_keytab_leaves_no_ticket_behind(kdc, broker):
    with client(broker, "Kafka.test.", principal="app", keytab_file=kdc.add("app")) as log_in:
        await asyncio.gather(log_in(), log_in(), log_in())
        cache = log_in.connector.access.current().tickets._cache
    assert broker.logins == [(APP, f"{SERVICE}@{REALM}")] * 3
    assert (kdc.issued("AS_REQ", "app"), kdc.issued("TGS_REQ", "app")) == (1, 1)
    assert not list(kdc.folder.glob("*.cache"))
    with pytest.raises(gssapi().exceptions.GSSError):
        gssapi().Credentials(usage="initiate", store={"ccache": cache}).inquire()


async def test_a_keytab_comes_before_the_ticket_of_another_user(kdc, broker):
    kdc.kinit("other", kdc.add("other"))
    with client(broker, principal="app", keytab_file=kdc.add("app")) as log_in:
        await log_in()
    assert "the default ticket cache has no valid ticket of app" in await fault(broker, principal="app")
    assert [principal for principal, _ in broker.logins] == [APP]


@pytest.mark.parametrize("is_named", [False, True])
async def test_a_ticket_cache(kdc, broker, is_named):
    named = {"ticket_cache": kdc.folder / "named.cache"} if is_named else {}
    assert "has no valid ticket; run kinit" in await fault(broker, **named)
    kdc.kinit("app", kdc.add("app"), *(["-c", named["ticket_cache"]] if is_named else []))
    with client(broker, **named) as log_in:
        await log_in()
    assert broker.logins[0][0] == APP


async def test_a_ticket_in_a_cache_is_renewed(kdc, broker):
    def ticket():
        return subprocess.run([program("klist", "krb5-user")], capture_output=True, check=True).stdout.splitlines()[4]

    # What cannot be renewed in time is lost, so the lifetime is long, and the test asks for the renewal.
    kdc.kinit("app", kdc.add("app"), "-r", "1d")
    first, next_second_s = ticket(), time.time() + 1
    with client(broker) as log_in:
        await log_in()
        assert ticket() == first, "a command that ends soon leaves it alone"
        await until(lambda: time.time() > next_second_s)
        await asyncio.to_thread(log_in.connector.access.current().tickets._renew)
        assert ticket() != first
        kdc.stop()
        await log_in()


async def test_an_expired_ticket_in_a_cache(kdc, broker):
    kdc.kinit("app", kdc.add("app", lifetime_s=2))
    expired_s = time.time() + 3
    await until(lambda: time.time() > expired_s)
    assert "the default ticket cache has no valid ticket; run kinit" in await fault(broker)


async def test_logins_outlast_an_outage_of_the_kdc(kdc, broker, caplog):
    with client(broker, principal="app", keytab_file=kdc.add("app")) as log_in:
        await log_in()
        renewal = log_in.connector.access.current().tickets._renewal

        async def renew():
            renewal._start()
            await renewal._fetching

        await renew()
        assert kdc.issued("AS_REQ", "app") == 2
        kdc.stop()
        await log_in()
        await renew()
        assert "the Kerberos ticket cannot be renewed, and remains in use until it expires: the KDC" in caplog.text
        await log_in()
        kdc.start()
        kdc.new_key("app")
        await renew()
        await log_in()
    assert (len(broker.logins), kdc.issued("AS_REQ", "app")) == (4, 3)


async def test_a_kdc_that_is_away(kdc, broker):
    keytab = kdc.add("app")
    kdc.stop()
    assert "the KDC cannot be reached" in await fault(broker, principal="app", keytab_file=keytab)


@pytest.mark.parametrize("has_ticket", [False, True])
async def test_a_kdc_that_hangs_blocks_nothing(kdc, broker, monkeypatch, has_ticket):
    """The timeout runs on the event loop; the library would give up later, and in other words."""
    sasl = {"principal": "app", "keytab_file": kdc.add("app")}
    if has_ticket:
        kdc.kinit("app", sasl.pop("keytab_file"))
    kdc.signal(signal.SIGSTOP)
    monkeypatch.setattr("tidegate.sidecar.net.credentials.kerberos.KDC_TIMEOUT_S", 0.5)
    assert "the KDC does not respond" in await fault(broker, **sasl)


@pytest.mark.parametrize(("has_ticket", "hangs"), [(False, False), (False, True), (True, True)])
async def test_a_wait_that_ends_first_names_the_kdc(kdc, broker, has_ticket, hangs):
    sasl = {"principal": "app", "keytab_file": kdc.add("app")}
    if has_ticket:
        kdc.kinit("app", sasl.pop("keytab_file"))
    if hangs:
        kdc.signal(signal.SIGSTOP)
    else:
        kdc.stop()
    mapping = AddressMapping.parse(f"kafka.test:9092={broker.fake.address}")
    keys = security(**sasl)
    del keys["sasl"]["token_retry_backoff_max_ms"]
    login = ClusterSecurity.model_validate(keys)
    async with surveying([HostPort("kafka.test", 9092)], login, address_map=[mapping]) as surveyor:
        # On a busy machine the time may end before the login begins.
        for doublings in range(6):
            with pytest.raises(ClusterUnreachable) as caught:
                await wait_caught_up(surveyor, topics=[], effective=False, timeout_s=0.3 * 2**doublings)
            if "KDC" in str(caught.value):
                break
    assert "in time: the login still waits for the KDC" in str(caught.value)


async def test_wrong_keytabs(kdc, broker):
    keytab, old = kdc.add("app"), kdc.folder / "old.keytab"
    old.write_bytes(keytab.read_bytes())
    kdc.new_key("app")
    assert f"the key in {old} is wrong or out of date" in await fault(broker, principal="app", keytab_file=old)
    assert f"{broker.keytab} has no key of app" in await fault(broker, principal="app", keytab_file=broker.keytab)
    kdc.admin("delprinc -force app")
    assert f"Client '{APP}' not found in Kerberos database" in await fault(broker, principal="app", keytab_file=keytab)
    for file, reason in ((kdc.config, "is not a keytab"), (kdc.folder / "none", "cannot be read")):
        with pytest.raises(ConfigError, match=f"{file}: {reason}"):
            await fault(broker, principal="app", keytab_file=file)


async def test_reload_locks_no_account(kdc, monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.core.cluster.new_connections.PAUSE_S_MAX", 0.05)
    monkeypatch.setattr("tidegate.sidecar.net.credentials.token_renewal.LOCKABLE_RETRY_S_MAX", 0.01)
    monkeypatch.setattr("tidegate.sidecar.net.credentials.token_renewal.RETRY_S_MIN", 0.01)
    outdated = kdc.folder / "outdated.keytab"
    outdated.write_bytes(kdc.add("app").read_bytes())
    keytab = kdc.new_key("app")
    kdc.admin("addpol -maxfailure 3 lockout")
    kdc.admin("modprinc -policy lockout app")
    async with FakeCluster() as cluster:
        fake = cluster.brokers[1]
        accept_kerberos(fake, kdc.add("kafka/127.0.0.1"))
        section = {"security": security(principal="app", keytab_file=keytab)}
        async with serving(str(fake.address), cluster=section) as sidecar:
            app = sidecar.app
            wrong = ClusterSecurity.model_validate(security(principal="app", keytab_file=outdated))
            wrong_cluster = app.config.cluster.model_copy(update={"security": wrong})
            config = app.config.model_copy(update={"cluster": wrong_cluster})
            await until(lambda: app.readiness().guarantee == "full")
            app.reconfigure(config, SecurityFiles(config, app.config))
            await until(lambda: "out of date" in str(app.readiness().reasons))
            accepted = fake.accepted
            await until(lambda: fake.accepted > accepted + 6)
            kdc.kinit("app", keytab)

            keytab.replace(outdated)
            await until(lambda: "new connections" not in str(app.readiness().reasons))


async def test_an_unknown_service(kdc, broker):
    with client(broker, principal="app", keytab_file=kdc.add("app"), service_name="other") as log_in:
        with pytest.raises(BrokerUnavailable, match=r"for other/kafka\.test: the KDC does not know this service"):
            await log_in()
        accept_kerberos(broker.fake, kdc.add("other/kafka.test"))
        await log_in()


async def test_a_host_that_the_library_would_rename(kdc, broker):
    kdc.configure(qualify_shortname="elsewhere.test")
    logins = accept_kerberos(broker.fake, kdc.add("kafka/short"))
    with client(broker, "short", principal="app", keytab_file=kdc.add("app")) as log_in:
        await log_in()
        kdc.stop()
        await log_in()
    assert logins == [(APP, f"kafka/short@{REALM}")] * 2


@pytest.mark.parametrize(
    ("clock", "kdc_timesync", "reason"),
    [
        ("+20m", 0, "the clocks of this machine and of the KDC differ"),
        ("-30h", 1, "the clocks of this machine and of the KDC differ"),
        ("+20m", 1, "and that its clock agrees with the KDC's"),
    ],
    ids=["refused by the KDC", "expired at once", "refused by the broker"],
)
async def test_a_skewed_clock(kdc, broker, clock, kdc_timesync, reason):
    keytab = kdc.add("app")
    kdc.stop()
    kdc.configure(kdc_timesync=kdc_timesync)
    kdc.start(clock)
    assert reason in await fault(broker, principal="app", keytab_file=keytab)


async def test_a_broker_with_another_key(kdc, broker):
    accept_kerberos(broker.fake, kdc.add("kafka/other.test"))
    found = await fault(broker, principal="app", keytab_file=kdc.add("app"))
    assert f"login as '{APP}' failed: invalid; the KDC has issued the ticket, so check that the broker has" in found


@pytest.mark.parametrize("proof", [b"", b"made up"])
async def test_a_broker_must_prove_that_it_has_the_key(kdc, broker, proof):
    response = {"error_code": 0, "error_message": None, "auth_bytes": proof}
    broker.fake.handlers[ApiKey.SASL_AUTHENTICATE] = lambda _request: response
    assert "response does not verify" in await fault(broker, principal="app", keytab_file=kdc.add("app"))


async def test_each_connection_of_a_sidecar_has_the_ticket_for_its_broker(kdc):
    async with FakeCluster(2) as cluster:
        about = {
            "address_map": advertise_inner_names(cluster),
            "security": security(principal="app", keytab_file=kdc.add("app")),
        }
        logins = {n: accept_kerberos(fake, kdc.add(f"kafka/kafka-{n}.test")) for n, fake in cluster.brokers.items()}
        sections = {"cluster": about, "consistency": {"level": "linearizable"}}
        async with serving("kafka-1.test:9092", listener={"identity": "sidecar"}, **sections) as sidecar:
            for late, prompt in ((1, 2), (2, 1)):
                cluster.commit(seen_by=(prompt,))
                async with await StateClient.open(sidecar.nodes[late]) as client:
                    await client.ask(ApiKey.DESCRIBE_TRANSACTIONS, 0, {"transactional_ids": []})
                    routed = await client.ask(ApiKey.METADATA, 12, {"topics": [], "allow_auto_topic_creation": False})
                    assert routed.body["cluster_id"] == "fake"
    for node_id, found in logins.items():
        assert set(found) == {(APP, f"kafka/kafka-{node_id}.test@{REALM}")}
        assert len(found) >= 3, "a probe, a client, and a routed read"


async def test_changes_logs_in_to_controllers(kdc):
    (file := kdc.folder / "client.yaml").write_text(str(security(principal="app", keytab_file=kdc.add("app"))))
    async with FakeControllers() as controllers:
        controllers.append(LEVEL)
        logins = accept_kerberos(controllers.nodes[1], kdc.add("kafka/127.0.0.1"))
        async with running(controllers, "--since", "0", "--command-config", file) as output:
            assert b"group.version" in await output.readline()
    assert logins[0][0] == APP


def test_check_opens_the_keytab_without_the_kdc(kdc):
    file, keytab = kdc.folder / "client.properties", kdc.add("app")
    file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.kerberos.keytab={keytab}")
    kdc.stop()
    assert CliRunner().invoke(tidegate, ["check", "--files", str(file)]).exit_code == 0
    keytab.write_text("BQIAAABH")
    assert "is not a keytab" in CliRunner().invoke(tidegate, ["check", "--files", str(file)]).stderr


async def test_a_renewal_sends_no_kerberos_message_twice(kdc, broker):
    """Kafka has a replay cache, so the login in place must not repeat the login on the second socket."""
    logins = accept_kerberos(broker.fake, broker.keytab, lifetime_ms=3_600_000)
    with client(broker, principal="app", keytab_file=kdc.add("app")) as log_in:
        connection = await log_in.connector.connect(HostPort("kafka.test", 9092))
        await connection.log_in_again()
        assert await connection.api_versions()
        connection.close()
    firsts = broker.fake.asked_for(ApiKey.SASL_AUTHENTICATE)[::3]
    assert (len(logins), [each.connection for each in firsts]) == (3, [1, 2, 1])
    assert len({bytes(each.body["auth_bytes"]) for each in firsts}) == 3


def test_only_a_rejected_key_counts_toward_a_lockout(kdc):
    from tidegate.sidecar.net.credentials import gss

    outdated = kdc.folder / "outdated.keytab"
    outdated.write_bytes(kdc.add("app").read_bytes())
    kdc.new_key("app")
    for principal, may_lock_account in (("app", True), ("nobody", False)):
        with pytest.raises(NoToken) as caught, contextlib.closing(gss.Keytab(outdated, principal)) as keytab:
            keytab.renew(None)
        assert caught.value.may_lock_account is may_lock_account
