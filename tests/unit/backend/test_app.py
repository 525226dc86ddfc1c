"""A cluster in one process: settings, start and stop, logs and exit codes."""

import asyncio
import errno
import json
import logging
import os
import signal
import socket
from dataclasses import replace
from pathlib import Path
from typing import Final

import aiohttp
import pytest

from tests.support.backend import steady
from tests.support.kafka.ports import free_ports
from tests.support.waiting import PATIENCE_S, until
from tidegate.backend import app
from tidegate.backend import cluster as backend_cluster
from tidegate.backend.app import ready_line
from tidegate.backend.cluster import Backend, StartError
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.image.records import NoOpRecord, TopicRecord
from tidegate.backend.settings_from_config import settings_of
from tidegate.backend.storage.storage import DiskStorage
from tidegate.config.load import load_backend, parse_backend

EXAMPLE: Final = Path(__file__).parents[3] / "config" / "examples" / "backend.yaml"


def free_port() -> int:
    (port,) = free_ports(1)
    return port


def config_text(port: int, admin: int, controller: int | None = None, **keys: str) -> str:
    more = "\n".join(f"{key}: {value}" for key, value in keys.items())
    listen = f'listen: "127.0.0.1:{port}", controller_listen: "127.0.0.1:{controller or free_port()}"'
    return f"""
cluster_id: c
nodes:
  - {{id: 1, roles: [controller, broker], {listen}}}
admin: {{bind: "127.0.0.1:{admin}"}}
{more}
"""


def test_settings_of_the_example_config() -> None:
    settings = settings_of(load_backend(EXAMPLE))
    assert settings.cluster_id == "tidegate-example"
    assert sorted(settings.controllers) == [3001, 3002, 3003]
    assert settings.controllers[3001] == ("127.0.0.1", 9192)
    assert [(node.node_id, node.host, node.port, node.advertised_host) for node in settings.brokers] == [
        (1, "127.0.0.1", 9092, "127.0.0.1"),
        (2, "127.0.0.1", 9093, "127.0.0.1"),
        (3, "127.0.0.1", 9094, "127.0.0.1"),
    ]
    assert (settings.noop_interval_ms, settings.state_wait_ms, settings.admin) == (500, 3000, None)


def test_advertised_host_may_differ_from_listen_address() -> None:
    config = parse_backend(
        """
cluster_id: c
data_dir: null
nodes:
  - {id: 7, roles: [broker], listen: "0.0.0.0:9092", advertised_host: kafka-7, replay_delay_ms: 5, publish_delay_ms: 6}
  - {id: 8, roles: [controller], controller_listen: "127.0.0.1:9093"}
defaults: {num_partitions: 3}
state_wait_ms: 0
""",
        "f",
        {},
    )
    settings = settings_of(config)
    (node,) = settings.brokers
    assert (node.host, node.advertised_host, node.replay_delay_ms, node.publish_delay_ms) == (
        "0.0.0.0",
        "kafka-7",
        5,
        6,
    )
    assert (settings.defaults.num_partitions, settings.state_wait_ms) == (3, 0)


async def test_embedded_cluster_uses_free_ports_and_releases_them() -> None:
    async with Backend(steady(embedded(noop_interval_ms=0))) as backend:
        assert backend.reasons() == []
        assert [backend.broker(node_id).publication.offset for node_id in (1, 2, 3)] == [backend.head_offset] * 3
        ports = [port for _, port in (broker.address for broker in backend.brokers.values())]
        assert len(set(ports)) == 3
        assert backend.bootstrap_servers == ",".join(f"127.0.0.1:{port}" for port in ports)
    for port in ports:
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection("127.0.0.1", port)


async def test_configured_delays_apply_after_start() -> None:
    settings = settings_of(
        parse_backend(
            config_text(free_port(), free_port()).replace("id: 1,", "id: 1, replay_delay_ms: 3600000,"), "f", {}
        )
    )
    async with asyncio.timeout(PATIENCE_S), Backend(settings) as backend:
        assert backend.broker(1).replay_delay_ms.max_ms == 3_600_000
        assert backend.broker(1).is_serving


async def test_port_in_use_fails_the_start() -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        backend = Backend(settings_of(parse_backend(config_text(port, free_port()), "f", {})))
        with pytest.raises(StartError, match=f"cannot listen on 127.0.0.1:{port}: Address already in use; free the"):
            await backend.start()
        backend = Backend(settings_of(parse_backend(config_text(free_port(), port), "f", {})))
        with pytest.raises(StartError, match=f"cannot listen on 127.0.0.1:{port}: Address already in use"):
            await backend.start()


async def test_broker_waits_for_controllers(monkeypatch, caplog):
    monkeypatch.setattr(backend_cluster, "PROGRESS_INTERVAL_S", 0.01)
    caplog.set_level(logging.INFO, "tidegate.app")
    settings = replace(embedded(brokers=1), controllers={11: ("127.0.0.1", free_port())})
    broker = Backend(replace(settings, local=frozenset({1})))
    starting = asyncio.create_task(broker.start())
    await until(lambda: caplog.text.count("node 1 has had no contact with a leader since it started") > 2)
    assert "still starting: broker 1 has replayed 0 of 0 records" in caplog.text
    async with Backend(replace(settings, local=frozenset({11}))):
        await starting
        assert broker.broker(1).is_serving
        await broker.stop()


async def test_sigterm_ends_a_start(monkeypatch, caplog):
    monkeypatch.setattr(backend_cluster, "PROGRESS_INTERVAL_S", 0.01)
    caplog.set_level(logging.INFO, "tidegate.app")
    nodes = [
        {"id": 1, "roles": ["broker"], "listen": f"127.0.0.1:{free_port()}"},
        {"id": 11, "roles": ["controller"], "controller_listen": f"127.0.0.1:{free_port()}"},
    ]
    config = parse_backend(json.dumps({"cluster_id": "c", "nodes": nodes, "local": [1]}), "f", {})
    lines = []
    serving = asyncio.create_task(app.serve(config, lines.append))
    await until(lambda: "still starting" in caplog.text)
    os.kill(os.getpid(), signal.SIGTERM)
    assert await asyncio.wait_for(serving, PATIENCE_S) == 0
    assert lines == []


async def test_ipv6_addresses_are_shown_as_clients_take_them() -> None:
    port, admin, controller = free_port(), free_port(), free_port()
    text = config_text(port, admin, controller).replace("127.0.0.1", "[::1]")
    try:
        socket.create_server(("::1", port), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6")
    async with Backend(settings_of(parse_backend(text, "f", {}))) as backend:
        assert ready_line(backend) == (
            f"tidegate backend ready: bootstrap [::1]:{port}, brokers 1=[::1]:{port}, "
            f"controllers 1=[::1]:{controller}, admin [::1]:{admin}"
        )


async def test_admin_listener_serves_health_and_metrics() -> None:
    port, admin, controller = free_port(), free_port(), free_port()
    settings = settings_of(parse_backend(config_text(port, admin, controller), "f", {}))
    # A NoOpRecord could move the offset after the metrics have shown it.
    async with Backend(replace(settings, noop_interval_ms=0)) as backend:
        assert ready_line(backend) == (
            f"tidegate backend ready: bootstrap 127.0.0.1:{port}, brokers 1=127.0.0.1:{port}, "
            f"controllers 1=127.0.0.1:{controller}, admin 127.0.0.1:{admin}"
        )
        async with aiohttp.ClientSession(f"http://127.0.0.1:{admin}") as session:

            async def get(path: str) -> tuple[int, str]:
                async with session.get(path) as response:
                    return response.status, await response.text()

            assert await get("/other") == (404, "404: Not Found")
            async with session.post("/livez") as refused, session.head("/readyz?verbose") as head:
                assert (refused.status, refused.headers["Allow"]) == (405, "GET,HEAD")
                assert (head.status, head.content_type, await head.read()) == (200, "application/json", b"")
            assert await get("/livez") == (200, '{"status": "live"}')
            assert await get("/readyz") == (200, '{"ready": true, "reasons": []}')
            status, text = await get("/metrics")
            assert status == 200
            offset = backend.broker(1).publication.offset
            assert f'tidegate_backend_broker_visible_offset{{node_id="1"}} {offset:.1f}' in text.splitlines()
            assert 'tidegate_backend_broker_serving{node_id="1"} 1.0' in text.splitlines()
            assert "tidegate_backend_log_lines_dropped_total " in text
            await backend.broker(1).stop()
            status, text = await get("/readyz")
            assert (status, json.loads(text)["reasons"]) == (503, ["broker 1 is not serving"])
            _, text = await get("/metrics")
            assert 'tidegate_backend_broker_serving{node_id="1"} 0.0' in text.splitlines()
            assert "tidegate_backend_broker_lag_records{" not in text


def test_sigterm_exits_with_0() -> None:
    lines: list[str] = []

    def stop(line: str) -> None:
        lines.append(line)
        os.kill(os.getpid(), signal.SIGTERM)

    assert asyncio.run(app.serve(parse_backend(config_text(free_port(), free_port()), "f", {}), stop)) == 0
    assert lines[0].startswith("tidegate backend ready: bootstrap 127.0.0.1:")


async def test_sighup_does_not_stop_the_process(caplog):
    caplog.set_level(logging.INFO, "tidegate.app")
    config = parse_backend(config_text(free_port(), free_port()), "f", {})
    serving = asyncio.create_task(app.serve(config, lambda _: os.kill(os.getpid(), signal.SIGHUP)))
    await until(lambda: "reloaded (SIGHUP): no certificates are configured" in caplog.text)
    assert not serving.done()
    os.kill(os.getpid(), signal.SIGTERM)
    assert await serving == 0


def test_failed_node_exits_with_1(monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture) -> None:
    def fail(storage: DiskStorage) -> None:
        raise OSError(28, "No space left on device")

    def fill_disk(line: str) -> None:
        monkeypatch.setattr(DiskStorage, "sync", fail)

    config = parse_backend(config_text(free_port(), free_port(), noop_interval_ms="1"), "f", {})
    assert asyncio.run(app.serve(config, fill_disk)) == 1
    assert "node 1: replica: OSError(28, 'No space left on device')" in caplog.text


@pytest.mark.parametrize("when", ["starting", "running"])
def test_full_disk_names_the_remedy(when, tmp_path, monkeypatch, caplog):
    pwrite = os.pwrite
    lines = []

    def write(descriptor, data, position):
        # The first batch with the listener's name is the broker's registration.
        if lines or (when == "starting" and b"PLAINTEXT" in data):
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return pwrite(descriptor, data, position)

    monkeypatch.setattr(os, "pwrite", write)
    config = parse_backend(config_text(free_port(), free_port(), noop_interval_ms="1", data_dir=str(tmp_path)), "f", {})
    if when == "running":
        assert asyncio.run(app.serve(config, lines.append)) == 1
    else:
        with pytest.raises(StartError, match="No space left"):
            asyncio.run(app.serve(config, lines.append))
    assert "cannot write: No space left on device. Free some space" in caplog.text
    assert "unexpected" not in caplog.text
    monkeypatch.undo()
    assert asyncio.run(app.serve(config, lambda _: os.kill(os.getpid(), signal.SIGTERM))) == 0


@pytest.mark.parametrize(
    ("call", "number", "content", "exit_code"),
    [
        ("mkdir", errno.ENOSPC, None, 1),
        ("pwrite", errno.ENOSPC, b"cluster.id", 1),
        ("pwrite", errno.EDQUOT, b"cluster.id", 1),
        ("pwrite", errno.EIO, b"cluster.id", 1),
        ("pwrite", errno.ENOSPC, b"PLAINTEXT", 1),
        ("mkdir", errno.EACCES, None, 2),
        ("mkdir", errno.EROFS, None, 2),
    ],
)
def test_exit_code_tells_a_full_disk_from_a_wrong_setup(
    call, number, content, exit_code, tmp_path, monkeypatch, capsys
):
    real = getattr(os, call)

    def fail(*arguments, **keywords):
        if content is None or content in bytes(arguments[1]):
            raise OSError(number, os.strerror(number))
        return real(*arguments, **keywords)

    config = parse_backend(config_text(free_port(), free_port(), data_dir=str(tmp_path)), "f", {})
    with monkeypatch.context() as patched:
        patched.setattr(os, call, fail)
        assert app.run(config) == exit_code
    assert os.strerror(number) in capsys.readouterr().err


async def test_metadata_survives_a_restart(tmp_path: Path) -> None:
    text = config_text(free_port(), free_port(), data_dir=str(tmp_path))
    async with Backend(settings_of(parse_backend(text, "f", {}))) as backend:
        offset = await backend.controller.append([TopicRecord(name="orders", topic_id=bytes([1] * 16))])
        epoch = backend.controllers[1].epoch
    async with Backend(settings_of(parse_backend(text, "f", {}))) as backend:
        image = backend.broker(1).publication.image
        assert "orders" in image.topics.by_name
        assert image.highest_offset > offset
        assert backend.controllers[1].epoch > epoch
    with pytest.raises(StartError, match=r"meta\.properties.* c\b.*another"):
        await Backend(settings_of(parse_backend(text.replace("cluster_id: c", "cluster_id: another"), "f", {}))).start()


async def test_restart_writes_no_snapshot(tmp_path, monkeypatch):
    monkeypatch.setattr("tidegate.backend.net.quorum.snapshots.SNAPSHOT_RECORDS", 20)
    settings = replace(embedded(controllers=1, brokers=1, noop_interval_ms=0), data_dir=tmp_path)
    async with Backend(settings) as backend:
        await backend.controller.append([TopicRecord(name=f"t{n}", topic_id=bytes([n] * 16)) for n in range(1, 100)])
        await until(lambda: len(list(tmp_path.rglob("*.checkpoint"))) == 2)
    before = set(tmp_path.rglob("*.checkpoint*"))
    async with Backend(settings) as backend:
        for _ in range(40):
            await backend.controller.append([NoOpRecord()])
    assert set(tmp_path.rglob("*.checkpoint*")) == before


async def test_corrupt_file_is_reported_at_start(tmp_path: Path) -> None:
    text = config_text(free_port(), free_port(), data_dir=str(tmp_path))
    async with Backend(settings_of(parse_backend(text, "f", {}))):
        pass
    (segment,) = (tmp_path / "node-1" / "__cluster_metadata-0").glob("*.log")
    content = bytearray(segment.read_bytes())
    content[30] ^= 1
    segment.write_bytes(content)
    with pytest.raises(StartError, match=r"00000000000000000000\.log is damaged at byte \d+: "):
        await Backend(settings_of(parse_backend(text, "f", {}))).start()


def test_port_in_use_exits_with_2(capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        assert app.run(parse_backend(config_text(port, free_port()), "f", {})) == 2
    assert capsys.readouterr().err == (
        f"tidegate: cannot listen on 127.0.0.1:{port}: Address already in use; "
        "free the port or change it in the configuration\n"
    )


def test_unhandled_exceptions_are_logged(caplog: pytest.LogCaptureFixture) -> None:
    loop = asyncio.new_event_loop()
    with caplog.at_level(logging.ERROR):
        app._unexpected(loop, {"message": "a callback", "exception": ValueError("x")})
    loop.close()
    assert caplog.messages == ["unexpected, please report: a callback"]
