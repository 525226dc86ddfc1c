"""Reloading while clients are served: what changes at once, what needs a restart, and what changes nothing."""

import asyncio
import contextlib
import logging
import os
import shutil
import signal
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
import yaml
from click.testing import CliRunner

from tests.support.address import Address
from tests.support.certificates import Authority, Identity
from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import free_ports
from tests.support.sidecar_app import running
from tests.support.state_client import StateClient
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.security.secured import METADATA, until_closed
from tidegate.cli.group import tidegate
from tidegate.codec.api_keys import ApiKey
from tidegate.config.load import from_arguments, load_sidecar
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context
from tidegate.sidecar import app as product
from tidegate.sidecar import logs, reloading
from tidegate.sidecar.app import App
from tidegate.sidecar.core.sessions.levels import Level
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.process import serve

pytestmark = [pytest.mark.ci, pytest.mark.row("6.2")]


class TlsSidecar:
    """A sidecar with TLS for clients, whose configuration and certificates are files."""

    def __init__(self, folder: Path, bootstrap: str) -> None:
        self.authority = Authority(folder)
        self.cert_file, self.key_file = folder / "cert", folder / "key"
        self.use(self.authority.sign("first"))
        self.file = folder / "sidecar.yaml"
        port, admin, first, last = free_ports(4)
        self.bootstrap, self.admin = Address("127.0.0.1", port), Address("127.0.0.1", admin)
        files = {"cert_file": str(self.cert_file), "key_file": str(self.key_file)}
        self.tree: dict[str, Any] = {
            "cluster": {"bootstrap_servers": [bootstrap]},
            "listeners": [
                {
                    "bind": str(self.bootstrap),
                    "node_ports": f"{min(first, last)}-{max(first, last)}",
                    "security": {"protocol": "SSL", "ssl": files},
                }
            ],
            "admin": {"bind": str(self.admin)},
            "limits": {"drain_timeout_ms": 0},
        }
        self.write()
        self.app: App

    def use(self, identity: Identity) -> None:
        self.cert_file.write_text(identity.cert_file.read_text())
        self.key_file.write_text(identity.key_file.read_text())

    def write(self, **sections: Any) -> None:
        self.tree.update(sections)
        self.file.write_text(yaml.safe_dump(self.tree))

    def trust(self, identity: Identity | None = None) -> ssl.SSLContext:
        both_file = None if identity is None else identity.both_file
        return client_context(Ssl(ca_file=self.authority.ca_file, cert_file=both_file))

    async def name(self) -> str:
        """Returns the subject of the certificate that a new client receives."""
        _, writer = await asyncio.open_connection(*self.bootstrap, ssl=self.trust())
        shown = writer.get_extra_info("peercert")
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()
        return str(dict(part[0] for part in shown["subject"])["commonName"])


@pytest.fixture
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(product, "CHECK_INTERVAL_S", 0.02)


@pytest.fixture
async def at(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> AsyncIterator[TlsSidecar]:
    caplog.set_level(logging.INFO)
    async with FakeCluster(1) as cluster:
        at = TlsSidecar(tmp_path, str(cluster.brokers[1].address))
        async with running(load_sidecar(at.file), source=at.file) as sidecar:
            await sidecar.ready()
            at.app = sidecar.app
            yield at
            await sidecar.end()


def said(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.name == "tidegate.reload"]


@pytest.mark.row("5.1")
async def test_only_new_clients_get_the_new_certificate(at: TlsSidecar, caplog: pytest.LogCaptureFixture) -> None:
    async with await StateClient.open(at.bootstrap, at.trust()) as client:
        assert (await client.ask(*METADATA)).body["cluster_id"] == "fake"
        assert await at.name() == "first"
        at.use(at.authority.sign("second"))
        await at.app.reload()
        assert await at.name() == "second"
        assert (await client.ask(*METADATA)).body["cluster_id"] == "fake"
    assert said(caplog) == ["reloaded (SIGHUP)"]
    assert at.app.driver.counters.reloads == {"done": 1}


async def test_revoked_certificates_lose_their_connections(at: TlsSidecar) -> None:
    app, mallory = at.authority.sign("app"), at.authority.sign("mallory")
    (listener,) = at.tree["listeners"]
    listener["security"]["client_auth"] = "required"
    listener["security"]["ssl"]["ca_file"] = str(at.authority.ca_file)
    at.write()
    await at.app.reload()
    async with await StateClient.open(at.bootstrap, at.trust(mallory)) as client:
        await client.ask(*METADATA)
        listener["security"]["ssl"]["crl_file"] = str(at.authority.revoke(mallory))
        at.write()
        await at.app.reload()
        await until_closed(client)
    with pytest.raises((OSError, asyncio.IncompleteReadError)):
        async with await StateClient.open(at.bootstrap, at.trust(mallory)) as client:
            await client.ask(*METADATA)
    async with await StateClient.open(at.bootstrap, at.trust(app)) as client:
        await client.ask(*METADATA)
        await at.app.reload()
        await client.ask(*METADATA)
        listener["security"]["allowed_clients"] = ["billing"]
        at.write()
        await at.app.reload()
        await until_closed(client)


async def test_clients_are_verified_again_one_after_the_other(at: TlsSidecar, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tidegate.sidecar.net.clients.listener.CLOSING_S", 3600)
    (listener,) = at.tree["listeners"]
    listener["security"] |= {"client_auth": "required", "allowed_clients": ["app"]}
    listener["security"]["ssl"]["ca_file"] = str(at.authority.ca_file)
    at.write()
    await at.app.reload()
    trust = at.trust(at.authority.sign("app"))
    async with (
        await StateClient.open(at.bootstrap, trust) as first,
        await StateClient.open(at.bootstrap, trust) as second,
    ):
        for client in (first, second):
            await client.ask(*METADATA)
        listener["security"]["allowed_clients"] = ["billing"]
        at.write()
        await at.app.reload()
        await until_closed(first)
        await second.ask(*METADATA)


@pytest.mark.logs("its certificate was verified with a former")
async def test_no_handshake_outlives_a_revocation(at: TlsSidecar, caplog: pytest.LogCaptureFixture) -> None:
    mallory = at.authority.sign("mallory")
    (listener,) = at.tree["listeners"]
    listener["security"]["client_auth"] = "required"
    listener["security"]["ssl"]["ca_file"] = str(at.authority.ca_file)
    at.write()
    await at.app.reload()
    reader, writer = await asyncio.open_connection(*at.bootstrap)
    acceptor = at.app._listeners[0].acceptor
    await until(lambda: acceptor.pending == 1)
    await asyncio.sleep(0)  # The handshake takes the present context in its first step.
    listener["security"]["ssl"]["crl_file"] = str(at.authority.revoke(mallory))
    at.write()
    await at.app.reload()
    await writer.start_tls(at.trust(mallory), server_hostname="127.0.0.1")
    async with asyncio.timeout(PATIENCE_S):
        assert await reader.read() == b""
    writer.close()
    assert "its certificate was verified with a former ca_file or crl_file" in caplog.text


@pytest.mark.row("5.1")
@pytest.mark.usefixtures("quick")
async def test_a_changed_file_is_reloaded_by_itself(at: TlsSidecar, caplog: pytest.LogCaptureFixture) -> None:
    at.use(at.authority.sign("second"))
    await until(lambda: len(said(caplog)) == 1)
    assert await at.name() == "second"
    assert said(caplog)[0].startswith(f"reloaded ({at.cert_file}, {at.key_file} changed)")
    at.write(limits={"drain_timeout_ms": 0, "connections": 77})
    await until(lambda: len(said(caplog)) == 3)
    assert at.app.driver.limits.connections == 77
    assert said(caplog)[2] == "applied: limits.connections"


@pytest.mark.logs("changed, but not applied until a restart")
async def test_reload_names_what_changed_and_what_needs_a_restart(
    at: TlsSidecar, caplog: pytest.LogCaptureFixture
) -> None:
    token = at.file.with_name("token")
    token.write_text("a-token")
    at.write(
        consistency={"level": "eventual", "scope": "connection", "wait_timeout_ms": 177},
        limits={"drain_timeout_ms": 0, "sessions": 7, "held_requests": 3},
        admin={"bind": str(at.admin), "token_file": str(token)},
        state_file=str(at.file.with_name("state")),
    )
    await at.app.reload()
    core = at.app.driver.core
    assert core.gate.purgatory.settings.level is Level.EVENTUAL
    assert core.gate.purgatory.settings.level is Level.EVENTUAL
    assert (core.gate.purgatory.settings.wait_timeout_ms, core.sessions._sessions_max) == (177, 7)
    assert core.gate.purgatory.settings.held_requests_max == 3
    assert said(caplog)[1].startswith("applied: consistency.level, consistency.wait_timeout_ms, ")
    assert said(caplog)[2] == "changed, but not applied until a restart: consistency.scope, state_file"
    assert at.app.driver.counters.reloads == {"needs_restart": 1}
    headers = {"Authorization": "Bearer a-token"}
    async with aiohttp.ClientSession() as session:
        async with session.get(f"http://{at.admin}/config") as response:
            assert response.status == 401
        async with session.get(f"http://{at.admin}/config", headers=headers) as response:
            shown = await response.json()
    consistency = shown["consistency"]
    assert (consistency["level"], consistency["scope"], shown["state_file"]) == ("eventual", "service", None)


@pytest.mark.logs("the cluster id changed")
async def test_new_bootstrap_servers_lead_to_their_cluster(at: TlsSidecar) -> None:
    async with FakeCluster(1, cluster_id="other") as other:
        at.write(cluster={"bootstrap_servers": [str(other.brokers[1].address)]})
        await at.app.reload()
        await until(lambda: at.app.driver.core.cluster.members.cluster_id == "other")


async def test_the_log_level_changes_where_it_is_configured(at: TlsSidecar, monkeypatch: pytest.MonkeyPatch) -> None:
    configured: list[tuple[str, str]] = []
    monkeypatch.setattr(logs, "configure", lambda level, form, out: configured.append((level, form)))
    await at.app.reload()
    assert configured == []
    at.write(logging={"level": "debug", "format": "json"})
    await at.app.reload()
    assert configured == [("debug", "json")]


async def test_the_audit_log_is_turned_on_and_off(at: TlsSidecar) -> None:
    path = at.file.with_name("audit.log")
    for file, count in ((path, 1), (None, 1), (path, 2)):
        at.write(logging={"audit_file": None if file is None else str(file)})
        await at.app.reload()
        async with await StateClient.open(at.bootstrap, at.trust()) as client:
            with pytest.raises(asyncio.IncompleteReadError):
                await client.ask(ApiKey.UNREGISTER_BROKER, 0, {"broker_id": 5})
        await until(lambda count=count: path.read_text().count("\n") == count)  # type: ignore[misc]  # bound now
    assert at.app.driver.counters.reloads == {"done": 3}


async def test_certificates_are_reloaded_without_the_audit_folder(at: TlsSidecar) -> None:
    folder = at.file.with_name("logs")
    folder.mkdir()
    at.write(logging={"audit_file": str(folder / "audit.log")})
    await at.app.reload()
    shutil.rmtree(folder)
    at.use(at.authority.sign("second"))
    await at.app.reload()
    assert await at.name() == "second"


@pytest.mark.parametrize("broken", ["configuration", "key", "audit", "entangled", "gone", "pipe", "pipe as key"])
async def test_an_invalid_file_changes_nothing(at: TlsSidecar, caplog: pytest.LogCaptureFixture, broken: str) -> None:
    before = at.app.config
    contexts = [listener.acceptor and listener.acceptor.context for listener in at.app._listeners]
    at.tree["limits"]["connections"] = 5
    if broken == "configuration":
        at.write(consistency={"level": "perfect"})
        words = f"{at.file}:"
    elif broken == "key":
        at.write()
        at.key_file.write_text(at.authority.sign("other").key_file.read_text())
        words = f"{at.key_file}: is not the private key of the first certificate in {at.cert_file}"
    elif broken == "audit":
        at.write(logging={"audit_file": str(at.file.parent)})
        words = f"{at.file.parent}: cannot be opened for logging.audit_file: Is a directory"
    elif broken == "entangled":
        security = {"protocol": "SSL", "ssl": {"ca_file": str(at.authority.ca_file)}}
        at.write(cluster={**at.tree["cluster"], "security": security})
        words = "the new one needs a restart (cluster.security.ssl.ca_file: has no effect"
    elif broken.startswith("pipe"):
        at.write()
        file = at.file if broken == "pipe" else at.key_file
        file.unlink()
        os.mkfifo(file)
        words = f"{file}: is a pipe"
    else:
        at.file.unlink()
        words = f"{at.file}: cannot be read"
    await at.app.reload()
    assert at.app.config is before
    assert at.app.driver.limits is before.limits
    assert [listener.acceptor and listener.acceptor.context for listener in at.app._listeners] == contexts
    assert at.app.driver.counters.reloads == {"refused": 1}
    (line,) = said(caplog)
    assert line.startswith(f"reload failed, the previous configuration stays in use: {words}")
    assert await at.name() == "first"


async def test_a_password_file_that_is_a_pipe_does_not_hang_a_reload(tmp_path, caplog):
    password, pipe = tmp_path / "password", tmp_path / "pipe"
    password.write_text("secret")
    os.mkfifo(pipe)
    at = TlsSidecar(tmp_path, "127.0.0.1:1")

    def log_in_with(file):
        sasl = {"mechanism": "PLAIN", "username": "sidecar", "password_file": str(file)}
        at.write(cluster={**at.tree["cluster"], "security": {"protocol": "SASL_PLAINTEXT", "sasl": sasl}})

    log_in_with(password)
    counters = Counters()
    reloader = reloading.Reloader(SimpleNamespace(config=load_sidecar(at.file)), at.file, counters)
    log_in_with(pipe)
    await reloader.reload("a test")
    assert counters.reloads == {"refused": 1}
    assert f"{pipe}: is a pipe" in caplog.text


async def test_sighup_reloads(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    async with FakeCluster(1) as cluster:
        at = TlsSidecar(tmp_path, str(cluster.brokers[1].address))
        ready = asyncio.Event()
        task = asyncio.create_task(serve(load_sidecar(at.file), lambda line: ready.set(), at.file))
        async with asyncio.timeout(PATIENCE_S):
            await ready.wait()
            at.write(limits={"drain_timeout_ms": 0, "connections": 9})
            os.kill(os.getpid(), signal.SIGHUP)
            await until(lambda: "applied: limits.connections" in said(caplog))
            os.kill(os.getpid(), signal.SIGTERM)
            await task


async def test_without_a_file_the_arguments_are_read_again(tmp_path: Path) -> None:
    at = TlsSidecar(tmp_path, "h:1")
    config = load_sidecar(at.file)
    assert list(reloading.watched_files(config, None)) == [at.cert_file, at.key_file]
    obeyed: list[Any] = []

    class App:
        def __init__(self) -> None:
            self.config = config

        def reconfigure(self, config: Any, secured: Any) -> None:
            obeyed.append((config, secured))

    reloader = reloading.Reloader(App(), None, Counters())
    at.write(limits={"connections": 4})
    await reloader.check_files()
    await reloader.check_files()
    assert obeyed == []
    at.use(at.authority.sign("second"))
    await reloader.check_files()
    assert obeyed == [], "it may be written still"
    await reloader.check_files()
    assert [found for found, _ in obeyed] == [config]
    await reloader.check_files()
    assert len(obeyed) == 1


@pytest.mark.logs("reload failed")
async def test_the_file_of_command_config_is_reloaded_and_failures_are_counted(tmp_path, monkeypatch):
    file = tmp_path / "client.properties"
    counters = Counters()
    logins = []
    text = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=app\nsasl.password="
    file.write_text(f"{text}old")
    app = SimpleNamespace(
        config=from_arguments(bootstrap="127.0.0.1:9", command_config=file),
        reconfigure=lambda _, files: logins.append(files.access.credentials.password),
    )
    reloader = reloading.Reloader(app, None, counters)
    for password in ("", "rotated"):
        file.write_text(text + password)
        await reloader.check_files()
        await reloader.check_files()
        assert counters.last_reload_refused == (password == "")
    monkeypatch.setattr(reloading, "SecurityFiles", None)
    with pytest.raises(TypeError):
        await reloader.reload("a bug")
    assert (logins, counters.reloads) == (["rotated"], {"refused": 2, "done": 1})


@pytest.mark.logs("the new configuration weakens security")
async def test_half_a_file_gets_a_warning(at, caplog):
    token = at.file.with_name("token")
    token.write_text("a-token")
    del at.tree["admin"]
    half = yaml.safe_dump(at.tree) + f"admin:\n  bind: {at.admin}\n"
    at.file.write_text(f"{half}  token_file: {token}\nlogging:\n  audit_file: {token}.log\n")
    await at.app.reload()
    assert "weakens" not in caplog.text
    at.file.write_text(half)
    await at.app.reload()
    assert "weakens security: admin.token_file is off; logging.audit_file is off" in caplog.text


@pytest.mark.logs("has a certificate that expired on")
async def test_expired_certificate_is_reported(at, caplog):
    assert "expired on" not in caplog.text
    at.use(at.authority.sign("old", age_days=1000))
    await at.app.reload()
    assert f"{at.cert_file}: has a certificate that expired on" in caplog.text


def test_check_reports_expired_certificate(tmp_path):
    at = TlsSidecar(tmp_path, "127.0.0.1:1")
    at.use(at.authority.sign("old", age_days=1000))
    logging.getLogger().handlers.clear()
    result = CliRunner().invoke(tidegate, ["check", "--files", str(at.file)])
    assert result.exit_code == 0
    assert result.stderr.startswith(f"{at.cert_file}: has a certificate that expired on")


async def test_hung_reload_stops_no_client(at, caplog, monkeypatch):
    pipe = at.file.with_name("client.properties")
    os.mkfifo(pipe)
    good = at.tree["cluster"]
    at.write(cluster={**good, "command_config": str(pipe)})
    monkeypatch.setattr(reloading, "LOAD_TIMEOUT_S", 0.2)
    hung = at.app.reload()
    with await asyncio.to_thread(pipe.open, "w"):
        assert await at.name() == "first"
        await hung
        assert "a file is a pipe without a writer, or its disk hangs" in caplog.text
        monkeypatch.undo()
        at.write(cluster=good)
        at.use(at.authority.sign("second"))
        await at.app.reload()
        assert await at.name() == "second"


async def test_file_completed_during_a_reload(at, monkeypatch):
    load_chain = ssl.SSLContext.load_cert_chain

    def complete_file(*arguments, **named):
        monkeypatch.undo()
        at.write(limits={"drain_timeout_ms": 0, "connections": 77})
        load_chain(*arguments, **named)

    monkeypatch.setattr(ssl.SSLContext, "load_cert_chain", complete_file)
    await at.app.reload()
    await until(lambda: at.app.config.limits.connections == 77)
