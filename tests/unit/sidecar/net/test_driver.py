"""The driver's duties: all actions of an event are carried out before the next event is taken."""

import asyncio
import contextlib
from unittest.mock import patch

import pytest

from tests.support.fake_broker import FakeBroker
from tests.support.simulated_time import at, elapsed_s, in_simulated_time, skip_to, sleep_until
from tests.support.waiting import until
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, failure, ignore, wait
from tests.unit.sidecar.net.config_writes import ALTER_CONFIG
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    CREATE,
    FEW_PROBES,
    LIST_OFFSETS,
    METADATA,
    NO_BARRIER,
    ON_USE,
    PEER,
    about,
    instant,
    simulated,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.cluster.actions import Probe
from tidegate.sidecar.core.cluster.events import Address, ProbeClosed
from tidegate.sidecar.core.exchanges.events import Tick
from tidegate.sidecar.net.brokers.probes.reachability import PortState

DESCRIBE_CLUSTER = request(ApiKey.DESCRIBE_CLUSTER, 1, 7, {"endpoint_type": 1})
BRIEF_HOLDS = {**NO_BARRIER, "wait_timeout_ms": 200}


@contextlib.asynccontextmanager
async def with_probes_due(network):
    """Yields a driver whose timer has not run since time has passed, so that its next event has both brokers probed."""
    async with simulated(network, cluster={"probe": {"idle_interval_ms": 1000}}) as sidecar:
        skip_to(2)
        yield sidecar.app.driver


@in_simulated_time
async def test_a_new_broker_in_a_response_keeps_event_order(network):
    story = []

    def fail_each_probe(action):
        if isinstance(action, Probe):
            story.append(f"probe {action.node_id}")
            driver.handle(ProbeClosed(action.node_id, "closed"))
            assert story[-1] == f"probe {action.node_id}", "the event waits until this action has ended"

    def noted(event, now_ms):
        story.append(type(event).__name__)
        return handle(event, now_ms)

    async with with_probes_due(network) as driver:
        handle = driver.core.handle
        with patch.object(driver.core, "handle", noted), patch.object(driver.broker_pool, "execute", fail_each_probe):
            driver.responses._assign_ports((Address(9, "broker-9", 9092),))
        assert story == ["BrokersSeen", "probe 1", "probe 2", "ProbeClosed", "ProbeClosed"]


@in_simulated_time
async def test_an_exception_in_one_action_loses_no_other(network):
    probed = []
    reported = []

    def raise_at_first_probe(action):
        if isinstance(action, Probe):
            probed.append(action.node_id)
            if action.node_id == 1:
                raise RuntimeError("a bug")

    async with with_probes_due(network) as driver:
        with (
            patch.object(asyncio.get_running_loop(), "call_exception_handler", reported.append),
            patch.object(driver.broker_pool, "execute", raise_at_first_probe),
        ):
            driver.handle(Tick())
        assert (probed, [str(each["exception"]) for each in reported]) == ([1, 2], ["a bug"])


@in_simulated_time
async def test_closed_driver_sends_no_probe(network):
    async with simulated(network) as sidecar:
        await sidecar.connect()
        sidecar.app.driver.close()
        sidecar.brokers[2].asked.clear()
        await sleep_until(3)
        await sidecar.app.driver.refresh_cluster_state()
        await instant()
        assert not sidecar.brokers[2].asked


@in_simulated_time
async def test_look_waits_for_recent_state(network):
    async with simulated(network) as sidecar:
        await sleep_until(100)
        delay(sidecar.brokers[2], ApiKey.API_VERSIONS, 0.013)
        await sidecar.app.driver.refresh_cluster_state()
        # If the head is asked through broker 2, that takes one more of its responses.
        assert elapsed_s() in (about(100.013, 0.005), about(100.026, 0.005))
        assert not sidecar.app.driver.core.probes.has_old_position(2)


@in_simulated_time
async def test_token_outlives_cancelled_request(network):
    async with simulated(network) as sidecar:
        sidecar.app.driver.request_token("service").cancel()
        assert await sidecar.app.driver.request_token("service") == sidecar.cluster.offset


@in_simulated_time
async def test_drops_are_logged_once_per_host(network, caplog):
    async with simulated(network) as sidecar:
        for peer, size in (("a:1", 0), ("a:2", 1), ("a:3", 10), ("b:1", 100)):
            sidecar.app.driver.dropped(peer, size, "shutdown")
        assert sidecar.counters.dropped_bytes == {"shutdown": 111}
        text = "client {}: up to {} bytes of its requests were dropped (shutdown)"
        assert caplog.messages == [text.format("a:2", 1), text.format("b:1", 100)]


@in_simulated_time
async def test_client_gets_configured_limits(network):
    limits = {"in_flight_per_connection": 2, "waiting_response_bytes": 2_000_000}
    async with simulated(network, limits=limits) as sidecar:
        ignore(sidecar.brokers[1], ApiKey.LIST_OFFSETS)
        await (await sidecar.connect()).send(LIST_OFFSETS * 3)
        assert len(sidecar.brokers[1].asked_for(ApiKey.LIST_OFFSETS)) == 2
        assert sidecar.app.driver.clients[0].connection.waiting_bytes_max == 2_000_000


@in_simulated_time
async def test_unknown_broker_has_no_clients(network):
    async with simulated(network) as sidecar:
        await sidecar.connect(9)
        await instant()
        assert sidecar.close_causes == {"no_broker": 1}


@in_simulated_time
async def test_closed_client_is_forgotten(network, caplog):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        driver = sidecar.app.driver
        await sidecar.hold_reads()
        clients = [await sidecar.connect() for _ in range(2)]
        for client in clients:
            await client.send(METADATA)
        driver.request_token("service", 999)
        assert driver.held_by_listener() == {"default": 2}
        for client in clients:
            client.close()
        await sleep_until(1)
        assert driver.held_by_listener() == {"default": 0}
        assert not driver.core.connections
        assert (driver.clients, driver._destinations, caplog.messages) == ([], {}, [])


@pytest.mark.parametrize(("scope", "node_id"), [("service", 1), ("connection", 2)])
@in_simulated_time
async def test_scope_selects_the_session(network, scope, node_id):
    async with simulated(network, consistency={**NO_BARRIER, "scope": scope}) as sidecar:
        reader = await sidecar.connect(2, first=METADATA)
        await sidecar.create_topic()
        sidecar.brokers[node_id].asked.clear()
        await reader.ask(METADATA)
        assert len(sidecar.reads(node_id)) == 1
        assert sidecar.counters.prevented[ApiKey.METADATA] == (scope == "service")


@in_simulated_time
async def test_repeated_use_waits_after_write(network):
    async with simulated(network, consistency=ON_USE, cluster={"probe": FEW_PROBES}) as sidecar:
        client = await sidecar.connect(2, first=LIST_OFFSETS)
        await sidecar.create_topic()
        at(1, sidecar.catch_up)
        await client.ask(LIST_OFFSETS)
        assert 1 <= elapsed_s() < 4


@in_simulated_time
async def test_read_is_sent_with_its_stamp(network):
    async with simulated(network, carries_state=True) as sidecar:
        await sidecar.connect(first=METADATA)
        assert [read.state for read in sidecar.reads(1)] == [ConsistencyState(cluster_id="fake", consistency_token=100)]


@in_simulated_time
async def test_refusal_lists_our_ports(network, caplog):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        await sidecar.hold_reads()
        body = await (await sidecar.connect()).ask(DESCRIBE_CLUSTER)
        assert elapsed_s() == about(0.2, 0.001)
        first = sidecar.app.config.listeners[0].node_ports.first
        assert body["error_code"]
        assert [(each["broker_id"], each["port"]) for each in body["brokers"]] == [(1, first), (2, first + 1)]
        assert sidecar.counters.held_seconds[ApiKey.DESCRIBE_CLUSTER].total == about(0.2, 0.001)
    assert f"connection from {PEER}: DescribeCluster request failed: " in caplog.text
    assert "was closed" not in caplog.text


@in_simulated_time
async def test_refusal_without_error_closes(network, caplog):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        await sidecar.hold_reads()
        assert await (await sidecar.connect()).ask(METADATA) is None
        await instant()
        assert sidecar.close_causes["wait_timeout"] == 1
    assert "; its connection was closed" in caplog.text


@in_simulated_time
async def test_too_many_held_is_logged(network, caplog):
    async with simulated(network, consistency=NO_BARRIER, limits={"held_requests": 1}) as sidecar:
        await sidecar.hold_reads()
        for _ in range(2):
            await (await sidecar.connect()).send(METADATA)
        assert sidecar.close_causes["too_many_held"] == 1
    assert f"connection from {PEER} closed: limits.held_requests or limits.held_bytes is reached" in caplog.messages


@in_simulated_time
async def test_stale_response_is_logged(network, caplog):
    async with simulated(network, consistency={**BRIEF_HOLDS, "on_timeout": "stale"}) as sidecar:
        await sidecar.hold_reads()
        await sidecar.connect(first=METADATA)
        assert sidecar.counters.requests[ApiKey.METADATA, "unproven"] == 1
    assert "received a possibly stale Metadata response: no broker had caught up in time" in caplog.text


@pytest.mark.parametrize(("late", "names"), [([2], "broker 2"), ([2, 3], "brokers 2, 3")])
@in_simulated_time
async def test_given_up_brokers_are_named(network, caplog, late, names):
    async with simulated(network, broker_count=1 + len(late), consistency={"wait_timeout_ms": 200}) as sidecar:
        at(0.05, lambda: sidecar.cluster.commit(seen_by=(1,)))
        await sidecar.create_topic()
        assert sidecar.counters.given_up == {(node_id, "late"): 1 for node_id in late}
    why = "not known to have caught up within consistency.wait_timeout_ms"
    assert f"connection from {PEER}: the response to CreateTopics did not wait for {names}: {why}" in caplog.messages


@pytest.mark.parametrize("quorum", ["lacking", "refused"])
@in_simulated_time
async def test_no_head_is_not_the_controllers_fault(network, caplog, quorum):
    async with simulated(network) as sidecar:
        sidecar.cluster.refuses_quorum = True
        sidecar.catch_up()
        topic = {"resource_type": 2, "resource_name": "orders"}
        secret = {"results": [{**topic, "configs": [{"name": "retention.ms", "value": None, "is_sensitive": True}]}]}
        for broker in sidecar.brokers.values():
            broker.handlers[ApiKey.INCREMENTAL_ALTER_CONFIGS] = lambda request: {"responses": [topic]}
            broker.handlers[ApiKey.DESCRIBE_CONFIGS] = lambda request: secret
            broker.versions[ApiKey.DESCRIBE_CONFIGS] = (1, 4)
            if quorum == "lacking":
                del broker.versions[ApiKey.DESCRIBE_QUORUM]
        # The sidecar learns the brokers' APIs when it connects.
        for wire in network.open_wires:
            wire.close()
        await wait(10)
        await (await sidecar.connect(1)).ask(ALTER_CONFIG)
    (line,) = [each for each in caplog.messages if "did not wait for" in each]
    assert "can only read a change back" in line
    assert "controllers" not in line


@in_simulated_time
async def test_held_response_precedes_close(network):
    async with simulated(network) as sidecar:
        admin = await sidecar.connect()
        await admin.send(CREATE)
        assert len(admin.responses) == 1
        sidecar.app.driver.clients[0].close("shutdown")
        await instant()
        assert len(admin.responses) == 2


@in_simulated_time
async def test_port_follows_probe_timeout(network):
    async with simulated(network) as sidecar:
        await sidecar.connect()
        ignore(sidecar.brokers[2], ApiKey.API_VERSIONS)
        network.faults[tuple(sidecar.brokers[2].address)] = SILENCE
        await sidecar.app.driver.refresh_cluster_state()
        await until(lambda: any(sidecar.counters.probe_failures.values()))
        reachability = sidecar.app.driver.reachability
        assert reachability.state(1) is PortState.ACCEPTS
        assert reachability.state(2) is PortState.DROPS


@pytest.mark.parametrize(("change", "closed"), [("fenced", []), ("moved", [2]), ("new cluster", [1, 2])])
@in_simulated_time
async def test_only_replaced_broker_closes(network, change, closed):
    async with simulated(network) as sidecar:
        cluster = sidecar.cluster
        clients = {node_id: await sidecar.connect(node_id) for node_id in (1, 2)}
        if change == "fenced":
            cluster.listed = {1: cluster.brokers[1].address}
            ignore(cluster.brokers[2], ApiKey.API_VERSIONS)
        elif change == "moved":
            cluster.brokers[2] = FakeBroker(cluster, 2)
            await cluster.brokers[2].start()
        else:
            cluster.cluster_id = "another"
        await sleep_until(40)
        assert (2 in sidecar.app.driver.core.cluster.members.addresses) == (change != "fenced")
        assert [node_id for node_id, client in clients.items() if client.closed_s] == closed
        assert sidecar.close_causes.get("broker_left", 0) == len(closed)


@in_simulated_time
async def test_removed_broker_is_not_probed(network, caplog):
    async with simulated(network) as sidecar:
        await sidecar.connect()
        gone = sidecar.brokers.pop(2)
        ignore(gone, ApiKey.API_VERSIONS)
        await sleep_until(35)
        assert "broker 2 is no longer listed by the cluster" in caplog.messages
        gone.asked.clear()
        await sleep_until(45)
        assert not gone.asked
        assert await failure(sidecar.app.driver.endpoint(2)) == ("closed", "it is not in the list of live brokers")


@pytest.mark.parametrize("is_refused", [True, False])
@in_simulated_time
async def test_queueing_is_not_sidecar_time(network, is_refused):
    async with simulated(network, consistency=BRIEF_HOLDS) as sidecar:
        if is_refused:
            await sidecar.hold_reads()
        client = await sidecar.waiting_client(CREATE, 0.1)
        await client.send(DESCRIBE_CLUSTER)
        await sleep_until(1)
        assert sidecar.counters.request_seconds[ApiKey.DESCRIBE_CLUSTER].total > 0.09
        assert sidecar.counters.sidecar_seconds[ApiKey.DESCRIBE_CLUSTER].total < 0.01
