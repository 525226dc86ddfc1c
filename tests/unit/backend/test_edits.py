"""Edits of the configuration, moved directories and backups: each works, or is refused with its cause."""

import asyncio
import json
import logging
import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.backend import steady
from tests.support.backend_processes import BackendProcesses
from tests.support.kafka.ports import HOST, free_ports
from tests.support.recipes import ROOT, blocks
from tests.support.waiting import until
from tidegate.backend.cluster import Backend, StartError
from tidegate.backend.cluster_settings import BrokerNode, ClusterSettings
from tidegate.backend.metadata.image.records import NoOpRecord, TopicRecord
from tidegate.backend.net.controller.controller import new_uuid
from tidegate.backend.net.quorum import snapshots
from tidegate.backend.storage.errors import StorageError
from tidegate.backend.storage.restore import restore

THREE = (11, 12, 13)


@pytest.fixture
def data(tmp_path):
    return tmp_path / "data"


def cluster(data_dir, controllers=(13,), brokers=(1,)):
    """Each call gives all nodes new addresses."""
    return ClusterSettings(
        cluster_id="c",
        controllers={node_id: (HOST, *free_ports(1)) for node_id in controllers},
        brokers=tuple(BrokerNode(node_id=node_id) for node_id in brokers),
        data_dir=data_dir,
        noop_interval_ms=0,
        election_timeout_ms=200,
    )


def process(settings, *node_ids):
    return Backend(replace(settings, local=frozenset(node_ids)))


async def run(settings, *new_topics):
    """Starts the cluster, creates topics and stops it; returns all its topics."""
    async with Backend(settings) as backend:
        offset = await backend.controller.append([TopicRecord(name=name, topic_id=new_uuid()) for name in new_topics])
        await until(lambda: all(driver.high_watermark > offset for driver in backend.network.drivers.values()))
        publication = next(iter(backend.brokers.values())).publication
        await publication.wait_published(offset)
        return sorted(publication.image.topics.by_name)


def files(folder):
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


def restored(source, settings):
    restore(
        source, settings.data_dir, cluster_id=settings.cluster_id, voters=settings.controllers, local=settings.local_ids
    )
    return settings


@pytest.mark.parametrize(
    ("before", "after", "brokers"),
    [((13,), THREE, (1,)), (THREE, (11,), (1,)), ((13,), (1, 13), (1,)), ((1,), (2,), (2,))],
    ids=["added", "removed", "role", "id"],
)
async def test_other_voters_are_refused(data, before, after, brokers):
    await run(cluster(data, before), "orders")
    stored = files(data)
    with pytest.raises(StartError) as refusal:
        await run(cluster(data, after, brokers))
    assert f"controllers {list(before)}, but the configuration has {list(after)}" in str(refusal.value)
    assert files(data) == stored


@pytest.mark.parametrize("node_id", [1, 11, 13])
async def test_each_process_refuses(data, node_id):
    await run(cluster(data), "orders")
    with pytest.raises(StartError, match="Changing the controllers"):
        await process(cluster(data, THREE), node_id).start()


@pytest.mark.parametrize("brokers", [(1, 2), (1,), (1, 2, 3), (4, 5), (13,)])
async def test_brokers_may_change(data, brokers):
    await run(cluster(data, brokers=(1, 2)), "orders")
    assert await run(cluster(data, brokers=brokers)) == ["orders"]


async def test_data_dir_may_move(data, tmp_path, caplog):
    await run(cluster(data), "orders")
    moved = data.rename(tmp_path / "moved")
    assert await run(cluster(moved)) == ["orders"]
    with pytest.raises(StartError, match="Set data_dir to the directory above"):
        await run(cluster(moved / "node-13"))
    with pytest.raises(StartError, match="Not a directory"):
        await run(cluster(moved / "node-13/meta.properties"))
    caplog.clear()
    with caplog.at_level(logging.INFO, "tidegate.storage"):
        assert await run(cluster(data)) == []
    assert f"controller 13 starts without data in {data}" in caplog.text


@pytest.mark.ci
@pytest.mark.parametrize("older_release", [False, True])
async def test_lost_directories(data, tmp_path, older_release):
    await run(cluster(data, THREE), "orders")
    shutil.rmtree(data / "node-11")
    assert await run(cluster(data, THREE)) == ["orders"]
    shutil.rmtree(data / "node-11")
    shutil.rmtree(data / "node-12")
    if older_release:
        for node_id in (1, 13):
            (data / f"node-{node_id}/__cluster_metadata-0/high-watermark").unlink()
    with pytest.raises(StartError, match=r"the controllers \[11, 12\] lack"):
        await run(cluster(data, THREE))
    assert await run(restored(data, cluster(tmp_path / "new", THREE))) == ["orders"]


@pytest.mark.ci
async def test_voter_outlives_empty_majority(data, tmp_path):
    settings = steady(cluster(data, THREE))
    await run(settings, "orders")
    async with process(replace(settings, data_dir=tmp_path / "empty"), 11, 12, 1) as others:
        await others.controller.append([NoOpRecord()] * 100)
        async with process(settings, 13) as survivor:
            await until(survivor.failed.is_set)
    assert await run(restored(data / "node-13", cluster(tmp_path / "new"))) == ["orders"]


async def put_back_the_controller(data, restarts=1):
    """Leaves the controller with the topic `old`, and the broker also with `new-0` and so on."""
    await run(cluster(data), "old")
    backup = shutil.copytree(data / "node-13", data.parent / "backup")
    for number in range(restarts):
        await run(cluster(data), f"new-{number}")
    shutil.rmtree(data / "node-13")
    backup.rename(data / "node-13")


async def test_restored_controller_is_refused(data):
    await put_back_the_controller(data)
    with pytest.raises(StartError, match=r"controllers \[13\] lack\. The controllers were restored"):
        await run(cluster(data))


@pytest.mark.parametrize("noops", [1, 20], ids=["shorter log", "longer log"])
async def test_broker_keeps_its_history(data, tmp_path, caplog, noops):
    """Without any record, the broker gets its former epoch again, and may finish its start just before it fails."""
    await put_back_the_controller(data)
    settings = cluster(data)
    async with process(settings, 13) as controller:
        await until(lambda: controller.controllers[13].is_active)
        for _ in range(noops):
            await controller.controller.append([NoOpRecord()])
        with pytest.raises(StartError, match="The controllers were restored"):
            await process(settings, 1).start()
    assert "unexpected" not in caplog.text
    if noops > 1:
        with pytest.raises(StorageError, match="different histories"):
            restored(data, cluster(tmp_path / "new"))
    assert await run(restored(data / "node-1", cluster(tmp_path / "new"))) == ["new-0", "old"]


@pytest.fixture
def short_logs(monkeypatch):
    monkeypatch.setattr(snapshots, "SNAPSHOT_RECORDS", 10)


async def trim_beyond(backend, offset):
    """Appends records until the log of the only controller starts after the offset."""
    (node,) = backend.controllers.values()
    await until(lambda: node.is_active)
    folder = backend.settings.data_dir / f"node-{node.node_id}/__cluster_metadata-0"
    while min(int(segment.stem) for segment in folder.glob("*.log")) <= offset:
        await backend.controller.append([NoOpRecord()] * 5)


@pytest.mark.ci
@pytest.mark.usefixtures("short_logs")
@pytest.mark.parametrize("loss", ["emptied", "copied back", "restored"])
async def test_broker_refuses_another_snapshot(data, tmp_path, loss):
    await put_back_the_controller(data)
    settings = cluster(data)
    if loss != "copied back":
        backup = (data / "node-13").rename(tmp_path / "backup")
    if loss == "restored":
        restored(backup, replace(settings, local=frozenset({13})))
    async with process(settings, 13) as controller:
        await trim_beyond(controller, 50)
    async with process(settings, 13):
        with pytest.raises(StartError, match="This node has kept its records"):
            await process(settings, 1).start()
    with pytest.raises(StorageError, match="different histories"):
        restored(data, cluster(tmp_path / "new"))
    assert await run(restored(data / "node-1", cluster(tmp_path / "new"))) == ["new-0", "old"]


@pytest.mark.ci
@pytest.mark.usefixtures("short_logs")
async def test_running_broker_keeps_its_history(data, tmp_path):
    settings = cluster(data)
    async with process(cluster(tmp_path / "other"), 13) as other:
        await trim_beyond(other, 50)
    await run(settings, "orders")
    async with process(settings, 13) as controller, process(settings, 1) as broker:
        await controller.stop()
        async with process(replace(settings, data_dir=tmp_path / "other"), 13):
            await until(broker.failed.is_set)
    assert await run(restored(data / "node-1", cluster(tmp_path / "new"))) == ["orders"]


@pytest.mark.ci
@pytest.mark.usefixtures("short_logs")
@pytest.mark.parametrize("source", sorted(ROOT.glob("tests/releases/*/data")), ids=lambda path: path.parent.name)
async def test_offline_broker_takes_a_snapshot(source, data):
    shutil.copytree(source, data)
    cluster_id = (source / "node-1/meta.properties").read_text().split("cluster.id=")[1].split()[0]
    settings = replace(cluster(data, (3001,)), cluster_id=cluster_id)
    async with process(settings, 3001) as controller:
        await trim_beyond(controller, 100)
        async with process(settings, 1) as broker:
            assert set(broker.broker(1).publication.image.topics.by_name) == set(
                controller.controller.image.topics.by_name
            )
    assert not (data / "node-1/__cluster_metadata-0" / f"{0:020}.log").exists()


async def test_broker_names_an_older_leader(data):
    await put_back_the_controller(data, restarts=2)
    settings = cluster(data)
    async with process(settings, 13):
        broker = process(settings, 1)
        starting = asyncio.create_task(broker.start())
        await until(lambda: "The controllers were restored" in str(broker.reasons()))
        starting.cancel()
        await asyncio.wait([starting])


async def test_restore_takes_the_latest_log(data, tmp_path):
    await put_back_the_controller(data)
    stored = files(data)
    assert await run(restored(data, cluster(tmp_path / "new"))) == ["new-0", "old"]
    assert files(data) == stored


@pytest.mark.parametrize("copied", ["data", "data/node-1"])
async def test_backup_inside_a_backup(data, tmp_path, copied):
    source = tmp_path / copied
    backup = tmp_path / "backup"
    for topic in ("old", "new"):
        await run(cluster(data), topic)
        shutil.copytree(source, backup / source.name if backup.exists() else backup)
    settings = cluster(tmp_path / "new")
    with pytest.raises(StorageError, match=f"second backup, .*/backup/{source.name},"):
        restored(backup, settings)
    assert await run(restored(backup / source.name, settings)) == ["new", "old"]


@pytest.mark.parametrize("blocked", [1, 13])
async def test_unfinished_restore_is_refused(data, tmp_path, monkeypatch, blocked):
    await run(cluster(data), "orders")
    settings = cluster(tmp_path / "new")
    replace_name = os.rename

    def rename(source, target, **options):
        if Path(source).name == f"restoring-{blocked}":
            raise KeyboardInterrupt
        replace_name(source, target, **options)

    with monkeypatch.context() as patch:
        patch.setattr(os, "rename", rename)
        with pytest.raises(KeyboardInterrupt):
            restored(data, settings)
    stored = files(settings.data_dir)
    with pytest.raises(StartError, match=f"restoring-{blocked} was left by a restore .* --restore again"):
        await run(settings)
    assert files(settings.data_dir) == stored
    shutil.rmtree(settings.data_dir / "node-1", ignore_errors=True)
    assert await run(restored(data, settings)) == ["orders"]


@pytest.mark.parametrize("has_directory", [True, False])
async def test_harmless_leftover_of_a_restore(data, has_directory):
    await run(cluster(data), "orders")
    (data / "restoring-1").mkdir()
    if not has_directory:
        shutil.rmtree(data / "node-1")
    assert await run(cluster(data)) == ["orders"]


async def test_restore_refuses_bad_input(data, tmp_path):
    await run(cluster(data), "orders")
    (segment,) = data.glob("node-1/*/*.log")
    segment.write_bytes(segment.read_bytes()[:-1])
    stored = files(tmp_path)
    new = cluster(tmp_path / "new")
    for source, settings, cause in [
        (data, cluster(data), "exists already"),
        (tmp_path / "typo", new, "has no log"),
        (segment, new, "has no log"),
        (data, replace(new, cluster_id="other"), "belongs to cluster c"),
        (data, new, r"\.log is damaged"),
    ]:
        with pytest.raises(StorageError, match=cause):
            restored(source, settings)
    assert files(tmp_path) == stored


@pytest.mark.slow
def test_restore_refuses_a_running_node(data, tmp_path):
    with BackendProcesses(tmp_path, controllers=1) as nodes:
        nodes.start(3001)
        nodes.wait_ready(3001)
        with pytest.raises(StorageError, match="in use by another process"):
            restored(data, cluster(tmp_path / "new"))


@pytest.mark.ci
@pytest.mark.parametrize("source", sorted(ROOT.glob("tests/releases/*/data")), ids=lambda path: path.parent.name)
async def test_restores_every_release(source, data, tmp_path):
    cluster_id = (source / "node-1/meta.properties").read_text().split("cluster.id=")[1].split()[0]
    copy = shutil.copytree(source, tmp_path / "copy")
    grown = restored(copy, replace(cluster(data, THREE), cluster_id=cluster_id))
    assert await run(grown) == await run(replace(cluster(copy, (3001,)), cluster_id=cluster_id)) != []


def follow_the_manual(script, folder, controllers):
    nodes = [{"id": 1, "roles": "broker", "listen": f"{HOST}:9092"}]
    nodes += [{"id": each, "roles": "controller", "controller_listen": f"{HOST}:{9100 + each}"} for each in controllers]
    (folder / "backend.yaml").write_text(json.dumps({"cluster_id": "c", "data_dir": "data", "nodes": nodes}))
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    subprocess.run(["sh", "-ec", script], cwd=folder, env={**os.environ, "PATH": path}, check=True)


@pytest.mark.ci
@pytest.mark.parametrize(("before", "after"), [((13,), THREE), (THREE, (14,))], ids=["grow", "shrink"])
async def test_manual_changes_controllers(data, before, after):
    (script,) = blocks("sh", ROOT / "docs/reference/backend.md", "Changing the controllers")
    await run(cluster(data, before), "old")
    follow_the_manual(script, data.parent, after)
    assert await run(cluster(data, after), "new") == ["new", "old"]


@pytest.mark.ci
async def test_manual_restores_a_backup(data):
    back_up, put_back = blocks("sh", ROOT / "docs/reference/backend.md", "Backup and restore")
    await run(cluster(data), "old")
    follow_the_manual(back_up, data.parent, (13,))
    await run(cluster(data), "mistake")
    follow_the_manual(put_back, data.parent, (13,))
    assert await run(cluster(data), "new") == ["new", "old"]
