"""The sidecar in front of brokers whose advertised names do not resolve."""

import asyncio
import subprocess
import sys
from types import SimpleNamespace

import pytest

import tidegate
from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import FAST, serving
from tests.support.state_client import StateClient
from tests.support.tunnels import advertise_inner_names, as_options, resolve_only_loopback
from tests.support.waiting import until
from tidegate.codec.api_keys import ApiKey
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import Cluster
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.reloading import Reloader, SecurityFiles


async def test_a_reload_adds_the_mapping_that_the_log_asks_for(monkeypatch, caplog):
    resolve_only_loopback(monkeypatch)
    async with FakeCluster(2) as cluster:
        mappings = advertise_inner_names(cluster)
        async with serving("kafka-1.test:9092", cluster={"address_map": mappings[:1], "probe": FAST}) as sidecar:
            await until(lambda: "--map-address kafka-2.test:9092=HOST:PORT" in caplog.text)
            former = sidecar.app.config
            whole = Cluster.model_validate({**dict(former.cluster), "address_map": mappings})
            config = former.model_copy(update={"cluster": whole})
            sidecar.app.reconfigure(config, SecurityFiles(config, former))
            await until(lambda: sidecar.app.driver.core.cluster.live == [1, 2])
            for node_id, broker in cluster.brokers.items():
                await until(lambda node_id=node_id: sidecar.app.driver.reachability.state(node_id).name == "ACCEPTS")
                async with await StateClient.open(sidecar.nodes[node_id]) as client:
                    await client.ask(ApiKey.DESCRIBE_TRANSACTIONS, 0, {"transactional_ids": []})
                assert len(broker.asked_for(ApiKey.DESCRIBE_TRANSACTIONS)) == 1


async def test_the_option_outlasts_a_reload_of_command_config(tmp_path):
    (file := tmp_path / "client.yaml").write_text("protocol: PLAINTEXT")
    config = from_arguments(bootstrap="a:9092", command_config=file, address_map=["a:9092=127.0.0.1:9"])
    applied = []
    app = SimpleNamespace(config=config, reconfigure=lambda new, _files: applied.extend(new.cluster.address_map))
    await Reloader(app, None, Counters()).reload("SIGHUP")
    assert list(map(str, applied)) == ["a:9092=127.0.0.1:9"]


@pytest.mark.slow
async def test_the_sidecar_of_a_factory_maps_addresses():
    def cluster_id(mappings):
        store = tidegate.ConsistencyContextStore()
        with tidegate.Factory(store, "kafka-1.test", address_map=mappings):
            return store.read().cluster_id

    async with FakeCluster() as cluster:
        assert await asyncio.to_thread(cluster_id, advertise_inner_names(cluster)) == "fake"


@pytest.mark.slow
async def test_run_maps_addresses_for_its_command():
    async with FakeCluster(2) as cluster:
        command = [sys.executable, "-m", "tidegate"]
        run = [*command, "run", "--bootstrap", "kafka-1.test", *as_options(advertise_inner_names(cluster))]
        wait = [*command, "wait", "--no-effective", "--bootstrap", "{bootstrap}", "--brokers", "2", "--timeout", "2m"]
        done = await asyncio.to_thread(subprocess.run, [*run, "--", *wait], capture_output=True, text=True)
    assert (done.returncode, "brokers 1, 2 are at" in done.stdout) == (0, True), done.stderr
