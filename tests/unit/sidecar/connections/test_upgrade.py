"""On SIGUSR2 the process becomes the installed version, and its ports stay open."""

import asyncio
import os
import signal
import socket
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from tests.support.fake_broker import FakeCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.raw_client import RawClientError, RawConnection
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import running, settings
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.connections.process import change, get, refuses, until_port, upgraded
from tests.unit.sidecar.net.traffic import request
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.values import HostPort
from tidegate.sidecar import upgrade
from tidegate.sidecar.net.clients import hand_over


@pytest.fixture
async def cluster():
    async with FakeCluster(2) as found:
        yield found


@pytest.fixture
async def sidecar(cluster):
    with await asyncio.to_thread(SidecarProcess, str(cluster.brokers[1].address)) as found:
        yield found


@pytest.mark.slow
@pytest.mark.ci
async def test_no_connection_is_refused_and_keys_take_effect(sidecar):
    change(sidecar, "consistency", scope="connection")
    for _ in range(2):
        upgrading = asyncio.create_task(upgraded(sidecar))
        while not upgrading.done():
            assert not any(refuses(at) for at in (sidecar.bootstrap, sidecar.admin, *sidecar.nodes.values()))
            await asyncio.sleep(0.02)
        await upgrading
    assert (await asyncio.to_thread(get, sidecar.admin, "/config"))["consistency"]["scope"] == "connection"
    assert [line for line in sidecar.log if "ERROR" in line] == []


@pytest.mark.slow
@pytest.mark.ci
async def test_a_client_that_reconnects_is_served_by_the_next_version(sidecar):
    async with await RawConnection.open(sidecar.nodes[2]) as client:
        await client.api_versions()
        await upgraded(sidecar, "upgrading to tidegate")
        with pytest.raises(RawClientError, match="closed"):
            await client.receive_frame()
    for address in (sidecar.bootstrap, sidecar.nodes[2]):
        async with await RawConnection.open(address) as client:
            assert await client.api_versions()


@pytest.mark.slow
@pytest.mark.ci
async def test_a_broker_keeps_a_spare_port_and_one_that_is_down_stays_refused(cluster, sidecar):
    # Broker 10 would have the port of broker 2, and gets that if it is the first to be listed.
    cluster.listed = {**cluster.addresses(), 10: cluster.brokers[1].address}
    before = await upgraded(sidecar)
    await cluster.brokers[2].stop()
    await until_port(sidecar.nodes[2], refusing=True)
    del cluster.listed[2]
    after = await upgraded(sidecar)
    assert after == before.replace(f" 2={sidecar.nodes[2]}", "")
    assert refuses(sidecar.nodes[2])


@pytest.mark.slow
@pytest.mark.ci
async def test_a_port_that_is_no_longer_configured_is_closed(sidecar):
    (port,) = free_ports(1)
    change(sidecar, "listeners", bind=f"{HOST}:{port}")
    await upgraded(sidecar)
    assert refuses(sidecar.bootstrap)
    async with await RawConnection.open(sidecar.bootstrap._replace(port=port)) as client:
        assert await client.api_versions()


@pytest.mark.slow
@pytest.mark.ci
async def test_it_keeps_serving_if_the_configuration_is_not_accepted(sidecar):
    good = sidecar.file.read_text()
    async with await RawConnection.open(sidecar.bootstrap) as client:
        with socket.create_server((HOST, 0)) as taken:
            for section, keys, reason in (
                ("consistency", {"level": "perfect"}, "consistency.level"),
                ("admin", {"token_file": "/nowhere/token"}, "/nowhere/token"),
                ("admin", {"bind": f"{HOST}:{taken.getsockname()[1]}"}, "change admin.bind"),
            ):
                change(sidecar, section, **keys)
                assert reason in await upgraded(sidecar, "upgrade failed, the running version keeps serving")
                assert await client.api_versions()
                sidecar.file.write_text(good)
    await upgraded(sidecar)


@pytest.mark.slow
@pytest.mark.ci
async def test_it_keeps_serving_if_a_reload_or_an_upgrade_meets_an_applications_file(sidecar, tmp_path):
    (tmp_path / "application.properties").write_text("spring.kafka.security.protocol=PLAINTEXT\n")
    async with await RawConnection.open(sidecar.bootstrap) as client:
        change(sidecar, "cluster", command_config=str(tmp_path / "application.properties"))
        os.kill(sidecar.pid, signal.SIGHUP)
        await asyncio.to_thread(sidecar.wait_for_line, "reload failed.*looks like an application's")
        assert "looks like an application's" in await upgraded(sidecar, "upgrade failed, the running version keeps")
        assert await client.api_versions()


@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.parametrize("signum", [signal.SIGHUP, signal.SIGUSR2, signal.SIGTERM])
async def test_signals_during_an_upgrade_do_not_kill_the_process(sidecar, signum):
    await upgraded(sidecar, "upgrading to tidegate")
    await asyncio.sleep(0.15)
    os.kill(sidecar.pid, signum)
    if signum != signal.SIGTERM:
        await until(lambda: sum("tidegate ready" in line for line in sidecar.log) >= 2)
        sidecar.terminate()
    assert await asyncio.to_thread(sidecar.wait) == 0


@pytest.mark.logs("upgrade failed, the running version keeps serving")
@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (["/nowhere/tidegate"], "cannot run /nowhere"),
        (["true"], "printed no message"),
        (["sleep", "600"], "did not check"),
    ],
)
async def test_an_installed_version_that_does_not_work_is_not_used(cluster, monkeypatch, caplog, command, reason):
    monkeypatch.setattr(upgrade, "_command", lambda: command)
    if command[0] == "sleep":
        monkeypatch.setattr(upgrade, "TRIAL_TIMEOUT_S", 0.05)
    async with running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        upgrade.Upgrader(sidecar.app).start()
        await until(lambda: reason in caplog.text)
        assert not sidecar.task.done()


async def test_slow_requests_are_waited_for_while_others_are_served_but_fetches_are_not(cluster, monkeypatch):
    for name in ("SLOW_REQUESTS_S", "RESPONSES_S", "PAUSE_S"):
        monkeypatch.setattr(hand_over, name, 10 * PATIENCE_S)
    monkeypatch.setattr(hand_over, "SLOW_REQUEST_MS", 0.0)
    broker, joined = cluster.brokers[1], asyncio.Event()

    async def join(ask):
        await joined.wait()
        return {}

    broker.handlers |= {ApiKey.LIST_GROUPS: join, ApiKey.FETCH: lambda ask: None}
    async with running(settings(broker.address)) as sidecar:
        await sidecar.ready()
        port = sidecar.bootstrap._replace(port=sidecar.first_port)
        async with await RawConnection.open(port) as member, await RawConnection.open(port) as consumer:
            await member.send_bytes(request(ApiKey.LIST_GROUPS, 3, {}))
            await consumer.send_bytes(request(ApiKey.FETCH, 12, {}))
            await until(lambda: broker.asked_for(ApiKey.LIST_GROUPS) and broker.asked_for(ApiKey.FETCH))
            sidecar.app.hand_over()
            async with await RawConnection.open(port) as another:
                assert await another.api_versions()
            joined.set()
            assert await member.receive_frame()
            await asyncio.wait_for(sidecar.task, PATIENCE_S)
        assert not refuses(port)
        for each in sidecar.app.for_successor:
            each.socket.close()


@pytest.mark.slow
@pytest.mark.ci
async def test_an_upgrade_does_not_need_the_bootstrap_server(cluster, sidecar):
    await cluster.brokers[1].stop()
    await until_port(sidecar.nodes[1], refusing=True)
    await upgraded(sidecar)
    for address in (sidecar.bootstrap, sidecar.nodes[2]):
        async with await RawConnection.open(address) as client:
            assert await client.api_versions()


@pytest.mark.parametrize(("former", "expected"), [("127.0.0.1:1", ["127.0.0.1:2", "[::1]:3"]), ("127.0.0.1:9", [])])
def test_brokers_are_inherited_only_with_the_same_bootstrap_servers(monkeypatch, former, expected):
    monkeypatch.setenv("TIDEGATE_UPGRADE_BROKERS", f"{former} 127.0.0.1:2,nonsense,[::1]:3")
    config = SimpleNamespace(cluster=SimpleNamespace(bootstrap_servers=[HostPort("127.0.0.1", 1)]))
    assert list(map(str, upgrade.inherited_brokers(config))) == expected
    assert "TIDEGATE_UPGRADE_BROKERS" not in os.environ


@pytest.mark.slow
@pytest.mark.ci
async def test_a_sidecar_without_standard_streams_ends_in_order(sidecar):
    sidecar.terminate()
    await asyncio.to_thread(sidecar.wait)
    command = ["sh", "-c", 'exec "$@" <&- >&- 2>&-', "sh", sys.executable, "-P", "-m", "tidegate", "run", "--config"]
    process = await asyncio.create_subprocess_exec(*command, sidecar.file)
    try:
        await until_port(sidecar.nodes[2], refusing=False)
    finally:
        process.terminate()
    assert await asyncio.wait_for(process.wait(), PATIENCE_S) == 0


async def test_a_stop_after_the_connections_have_ended_prevents_the_exec(cluster, monkeypatch):
    monkeypatch.setattr(upgrade.systemd, "pass_on", lambda sockets: pytest.fail("the stop is lost"))
    monkeypatch.setattr(signal, "pthread_sigmask", lambda how, signals: None)
    async with running(settings(cluster.brokers[1].address)) as sidecar:
        await sidecar.ready()
        sidecar.app.hand_over()
        await asyncio.wait_for(sidecar.task, PATIENCE_S)
        assert not refuses(sidecar.bootstrap)
        asyncio.get_running_loop().call_soon(sidecar.app.stop)
        await upgrade.Upgrader(sidecar.app).complete()
        assert refuses(sidecar.bootstrap)


@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.parametrize("taken", ["a spare node port", "the same port of another host", "all new node ports"])
async def test_it_keeps_serving_if_the_next_version_could_not_listen(sidecar, taken):
    last = int(yaml.safe_load(sidecar.file.read_text())["listeners"][0]["node_ports"].partition("-")[2])
    (free,) = free_ports(1)
    address = {"a spare node port": (HOST, last), "all new node ports": (HOST, free)}.get(taken)
    if address is None and sys.platform != "linux":
        pytest.skip("only Linux has further loopback addresses")
    host, port = address or ("127.0.0.2", sidecar.admin.port)
    if taken == "all new node ports":
        change(sidecar, "listeners", node_ports=f"{free}-{free}")
    else:
        change(sidecar, "listeners", node_ports=f"{sidecar.nodes[1].port}-{last - 1}")
        change(sidecar, "admin", bind=f"{host}:{port}")
    with socket.create_server((host, port)):
        assert "keeps serving: tidegate: cannot listen on" in await upgraded(sidecar, "upgrad")
    async with await RawConnection.open(sidecar.bootstrap) as client:
        assert await client.api_versions()


@pytest.mark.slow
@pytest.mark.ci
async def test_it_keeps_serving_if_a_broker_would_get_no_port(sidecar):
    first, last = free_ports(2)
    change(sidecar, "listeners", node_ports=f"{first}-{last}")
    with socket.create_server((HOST, first)):
        assert "for each broker: 1 of 2 are free" in await upgraded(sidecar, "upgrad")
    await upgraded(sidecar)


@pytest.mark.slow
@pytest.mark.ci
@pytest.mark.parametrize("kind", ["a pipe", "a file"])
async def test_a_configuration_on_standard_input_must_be_readable_again(cluster, tmp_path, kind):
    port, admin, first, last = free_ports(4)
    file, log = tmp_path / "client.properties", tmp_path / "log"
    file.write_text(f"bootstrap.servers={cluster.brokers[1].address}\n")
    ports = ("--listen", f"{HOST}:{port}", "--admin", f"{HOST}:{admin}", "--node-ports", f"{first}-{last}")
    command = (sys.executable, "-P", "-m", "tidegate", "run", "--command-config", "/dev/stdin", *ports)
    more = ("--bootstrap", str(cluster.brokers[1].address))
    read_end, write_end = os.pipe()
    with os.fdopen(write_end, "wb") as pipe:
        pipe.write(file.read_bytes())
    with os.fdopen(read_end) as pipe, file.open() as given, log.open("w") as errors:
        stdin = pipe if kind == "a pipe" else given
        process = await asyncio.create_subprocess_exec(*command, *more, stdin=stdin, stderr=errors)
    try:
        await until(lambda: "tidegate ready" in log.read_text())
        process.send_signal(signal.SIGUSR2)
        await until(lambda: "upgrade failed" in log.read_text() or log.read_text().count("tidegate ready") == 2)
        is_refused = "keeps serving: /dev/stdin cannot be read a second time" in log.read_text()
        assert is_refused == (kind == "a pipe" or sys.platform != "linux")
        assert is_refused or "upgrade failed" not in log.read_text()
    finally:
        process.terminate()
        await asyncio.wait_for(process.wait(), PATIENCE_S)


def test_a_file_behind_a_descriptor_that_the_sockets_replace_cannot_be_read_again(tmp_path):
    with (tmp_path / "sidecar.yaml").open("w") as file:
        source = Path(f"/dev/fd/{file.fileno()}")
        config = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": ["127.0.0.1:1"]}})
        assert upgrade._reread_fault(config, source).startswith(f"{source} cannot be read a second time")
