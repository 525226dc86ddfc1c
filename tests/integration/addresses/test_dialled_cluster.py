"""librdkafka reaches the same brokers through the sidecar as directly: behind a gateway, and after a switch."""

import asyncio
import os
import signal

import pytest
from click.testing import CliRunner
from confluent_kafka import admin

from tests.integration.old_clusters import result_of
from tests.support.backend import BackendThread
from tests.support.gateway import Gateway
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_app import serving
from tests.support.waiting import PATIENCE_S, until
from tidegate.backend.cluster_settings import embedded
from tidegate.cli.group import tidegate
from tidegate.sidecar.net.brokers.addresses.resolver import Resolver

pytestmark = pytest.mark.slow

NAME = "kafka.test"


@pytest.fixture
def former():
    with BackendThread(embedded(controllers=1)) as cluster:
        yield cluster


@pytest.fixture
def new():
    with BackendThread(embedded(controllers=1, cluster_id="new")) as cluster:
        yield cluster


def client_of(bootstrap):
    return admin.AdminClient({"bootstrap.servers": str(bootstrap)})


async def create(client, name):
    await asyncio.to_thread(lambda: result_of(client.create_topics([admin.NewTopic(name, 1, 1)])))


async def topics_of(cluster):
    await asyncio.to_thread(cluster.settle)
    return set((await asyncio.to_thread(client_of(cluster.bootstrap).list_topics, timeout=PATIENCE_S)).topics)


async def command(*words):
    return await asyncio.to_thread(CliRunner().invoke, tidegate, list(map(str, words)), prog_name="tidegate")


async def test_gateway_that_rewrites_only_metadata(former):
    async with Gateway(former.nodes, strips_state=True) as gateway:
        gateway.rewrites_description = False
        await create(client_of(gateway.bootstrap), "direct")
        async with serving(str(gateway.nodes[1])) as sidecar:
            await create(client_of(sidecar.bootstrap), "through")
            assert set(gateway.own_connections) == {1, 2, 3}
            addresses = sidecar.app.driver.core.cluster.members.addresses
            assert {node_id: (at.host, at.port) for node_id, at in addresses.items()} == gateway.nodes
    assert await topics_of(former) == {"direct", "through"}


@pytest.mark.parametrize("words", [["lag", "--json"], ["wait"]], ids=["lag", "wait"])
async def test_commands_go_through_the_gateway(former, words):
    async with Gateway(former.nodes, strips_state=True) as gateway:
        gateway.rewrites_description = False
        result = await command(*words, "--bootstrap", gateway.nodes[1])
        assert (result.exit_code, set(gateway.own_connections)) == (0, {1, 2, 3})


async def test_restarted_application_follows_the_name(former, new, monkeypatch):
    leads_to = {NAME: former.nodes[1]}

    async def resolve(host, port):
        return [tuple(leads_to.get(host, (host, port)))]

    monkeypatch.setattr(Resolver, "resolve", staticmethod(resolve))
    monkeypatch.setattr("tidegate.sidecar.net.brokers.discovery.bootstrap_watch.LOOKUP_S", 0.2)
    async with serving(f"{NAME}:9092") as sidecar:
        applications = {"direct": client_of(leads_to[NAME]), "through": client_of(sidecar.bootstrap)}
        for route in applications:
            await create(applications[route], f"{route}-before")
        leads_to[NAME] = new.nodes[1]
        for route in applications:
            await create(applications[route], f"{route}-running")

        async def shown():
            return " ".join((await command("status", "--admin", sidecar.admin)).stdout.split())

        async with asyncio.timeout(PATIENCE_S):
            while "now leads to cluster 'new'" not in await shown():  # noqa: ASYNC110 - polls the command
                await asyncio.sleep(0.1)
        applications.clear()
        await until(lambda: not sidecar.app.driver.clients)
        await create(client_of(leads_to[NAME]), "direct-restarted")
        await create(client_of(sidecar.bootstrap), "through-restarted")
    assert await topics_of(former) == {"direct-before", "through-before", "direct-running", "through-running"}
    assert await topics_of(new) == {"direct-restarted", "through-restarted"}


async def test_switch_behind_unchanged_addresses_needs_sighup(former, new):
    brokers = dict(former.nodes)
    async with Gateway(brokers, strips_state=True) as gateway:
        with await asyncio.to_thread(SidecarProcess, str(gateway.nodes[1])) as sidecar:
            running = client_of(sidecar.bootstrap)
            await create(running, "before")
            # The gateway keeps its open connections.
            await until(lambda: set(gateway.own_connections) == {1, 2, 3})
            brokers.update(new.nodes)

            valid = sidecar.file.read_text()
            sidecar.file.write_text("no: such key")
            os.kill(sidecar.pid, signal.SIGHUP)
            await asyncio.to_thread(sidecar.wait_for_line, "reload failed")
            sidecar.file.write_text(valid)
            await asyncio.to_thread(sidecar.wait_for_line, r"reloaded \(.* changed\)")
            await asyncio.to_thread(running.list_topics, timeout=PATIENCE_S)
            assert not [line for line in sidecar.log if "the cluster id changed" in line]

            os.kill(sidecar.pid, signal.SIGHUP)
            await asyncio.to_thread(sidecar.wait_for_line, "the cluster id changed")
            del running
            await create(client_of(gateway.nodes[1]), "direct")
            await create(client_of(sidecar.bootstrap), "through")
    assert (await topics_of(former), await topics_of(new)) == ({"before"}, {"direct", "through"})
