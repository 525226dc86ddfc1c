"""No seed breaks the guarantee, a seed always has the same history, and each oracle notices a broken sidecar."""

import asyncio
import os
from collections import Counter
from types import SimpleNamespace

import pytest

from tests.simulation.whole.clients import DIRECT, THROUGH, Call, Register
from tests.simulation.whole.faults import (
    EXTENDED_FAULTS,
    LIBRDKAFKA_FAULTS,
    NAMED_FAULTS,
    stuck_broker,
    very_late_broker,
)
from tests.simulation.whole.logins import PLAIN, SCRAM
from tests.simulation.whole.oracles import freshness
from tests.simulation.whole.world import (
    BROKER_CONFIGS_FROM,
    EXTENDED_FROM,
    LIBRDKAFKA_FROM,
    NAMED_FROM,
    TOOLS_FROM,
    World,
)
from tests.support.simulated_time import elapsed_s
from tidegate.sidecar.core.routing.cluster_updates import ClusterUpdates
from tidegate.sidecar.core.routing.reads.fallback import Fallback
from tidegate.sidecar.core.routing.writes.write_barrier import WriteBarrier
from tidegate.sidecar.core.sessions.session import Session
from tidegate.sidecar.net.admin import reports
from tidegate.sidecar.net.brokers.probes.broker_probe import BrokerProbe
from tidegate.sidecar.net.brokers.probes.reachability import PortState, Reachability
from tidegate.sidecar.net.credentials.shared_login import SharedLogin

pytestmark = [pytest.mark.slow, pytest.mark.no_cover, pytest.mark.timeout(900)]

SITUATIONS = {
    "a broker gets metadata late": 69,
    "a client writes while the controllers are down": 46,
    "the active controller fails over": 127,
    "the brokers respond slowly": 1,
    "a cluster with logins is saturated": 1310,
    "the cluster gets a new id": 1390,
    "a broker is stuck": 2200,
    "a broker is fenced": 2245,
    "a host drops packets": 2202,
    "a broker has just hung": 2555,
    "brokers swap their addresses": 2468,
    "a broker's former address is draining": 2206,
    "a broker's former address drops packets": 4428,
    "the cluster gets a new id after a short outage": 2551,
    "a client logs in with SCRAM while the controllers are down": 2586,
    "several addresses are swapped": 833000241,
    "all former addresses drop packets": 842000198,
    "a host that drops packets gets a new address": 843000126,
    "a probe connects to a former address": 844000068,
    "an ACL is written as a long outage ends": 846000298,
    "a client pipelines reads at a late broker": 1200000144,
    "a client logs in with SCRAM at a late broker": 1200000433,
    "the controllers return as a pinned read times out": 1920000473,
    "clients pipeline reads at saturated brokers": 1920002037,
    "a broker is listed again while its former address drops packets": 1920016072,
    "a late broker replays records while the controllers are down": 1920021011,
    "a late broker lists a fenced, silent broker again": 1920024148,
    "clients arrive together beside a hung broker": 1509392045,
}
"""Maps a situation that is hard for the sidecar to a seed in which that situation occurs."""
CHUNK = 2 * len(EXTENDED_FAULTS)
"""So many seeds have each fault alone, and followed by two at once."""
CHUNKS = 20 if os.environ.get("TIDEGATE_NIGHTLY") else 1
QUICK_SEED = 22


@pytest.mark.ci
@pytest.mark.parametrize("seed", SITUATIONS.values(), ids=SITUATIONS)
def test_guarantee_holds_in_a_hard_situation(seed):
    assert World(seed).run().violations == []


def test_broker_unfenced_after_the_commit():
    assert World(1920010444).run().violations == []


def test_disconnect_that_the_twin_has_missed():
    assert World(1920011128).run().violations == []


def test_silent_connection_noticed_in_an_outage():
    assert World(1920013000).run().violations == []


def test_broker_fenced_between_the_twins():
    assert World(1620394892).run().violations == []


def test_silence_with_slow_loopback():
    assert World(1742402320).run().violations == []


def test_two_silences_in_one_start():
    assert World(1920014104).run().violations == []


def test_returned_broker_is_counted_for_its_own_write():
    assert World(833000009).run().violations == []


def test_wait_for_controllers_before_a_timeout_of_both_twins():
    assert World(1920000037).run().violations == []


def test_postponed_close_does_not_delay_a_producer():
    assert World(1884953190).run().violations == []


def seed_with_tool(fault, number=0, first=TOOLS_FROM):
    count = len(LIBRDKAFKA_FAULTS)
    return first + (LIBRDKAFKA_FAULTS.index(fault) - first) % count + number * count


@pytest.mark.parametrize("number", range(2 * CHUNKS))
@pytest.mark.parametrize("fault", [stuck_broker, very_late_broker])
def test_tool_gets_its_responses(fault, number):
    world = World(seed_with_tool(fault, number)).run()
    assert world.violations == [], f"python -m tests.simulation.whole {world.seed}"
    assert any(call.kind == "inspection" and call.node_id == world.weather.unused_broker for call in world.calls)


@pytest.mark.parametrize("fault", [stuck_broker, very_late_broker])
def test_tool_reads_its_config_write(fault):
    world = World(seed_with_tool(fault, first=BROKER_CONFIGS_FROM)).run()
    assert world.violations == [], f"python -m tests.simulation.whole {world.seed}"
    assert any(call.kind == "read" and call.register.kind == "broker config" for call in world.calls)


def test_oracle_notices_an_old_broker_config(monkeypatch):
    monkeypatch.setattr(Session, "record_config_write", lambda *_: None)
    world = World(seed_with_tool(stuck_broker, first=BROKER_CONFIGS_FROM)).run()
    assert {oracle for oracle, _, _ in world.violations} == {"freshness"}


@pytest.mark.parametrize("writer", [THROUGH, DIRECT])
def test_oracle_notices_an_acl_that_disappears(writer):
    acl = Register("acl", "orders")
    calls = [
        Call(writer, "write", acl, called_s=0, returned_s=9, value=1),
        Call(THROUGH, "read", acl, called_s=1, returned_s=2, value=1),
        Call(THROUGH, "read", acl, called_s=3, returned_s=4, value=0),
    ]
    assert list(freshness(SimpleNamespace(calls=calls))) == [(4, f"{calls[2]} breaks monotonic reads")]


def test_oracle_notices_a_failing_tool(monkeypatch):
    monkeypatch.setattr(Fallback, "channel_to_late_broker", lambda _fallback, _held: None)
    assert {oracle for oracle, _, _ in World(seed_with_tool(stuck_broker)).run().violations} == {"availability"}


@pytest.mark.parametrize("chunk", range(CHUNKS))
def test_no_seed_breaks_the_guarantee(chunk):
    routed_reads = Counter()
    for seed in range(EXTENDED_FROM + chunk * CHUNK, EXTENDED_FROM + (chunk + 1) * CHUNK):
        world = World(seed).run()
        assert world.violations == [], f"python -m tests.simulation.whole {seed}"
        routed_reads += world.cluster.routed_reads
    assert routed_reads[1] >= 300
    assert routed_reads[2] + routed_reads[3] + routed_reads[4] >= 20


@pytest.mark.parametrize("chunk", range(CHUNKS))
@pytest.mark.parametrize(
    ("first", "count"), [(NAMED_FROM, len(NAMED_FAULTS)), (LIBRDKAFKA_FROM, len(LIBRDKAFKA_FAULTS))]
)
def test_no_seed_with_names_breaks_the_guarantee(first, count, chunk):
    starts = Counter()
    for seed in range(first + chunk * count, first + (chunk + 1) * count):
        world = World(seed).run()
        assert world.violations == [], f"python -m tests.simulation.whole {seed}"
        starts.update(start.mechanism for start in world.starts if start.twin.arrived_s < start.gives_up_s)
    assert min(starts[mechanism] for mechanism in (None, PLAIN, SCRAM)) >= 10


@pytest.mark.ci
@pytest.mark.parametrize("seed", [7, 2202])
def test_same_seed_has_the_same_history(seed):
    first, second = ([(time_s, str(text)) for time_s, text in World(seed).run().story] for _ in range(2))
    assert first == second


def tripped(seed=QUICK_SEED, **consistency):
    return {oracle for oracle, _, _ in World(seed, consistency=consistency).run().violations}


@pytest.mark.parametrize(
    ("oracle", "seed", "consistency"),
    [
        ("freshness", 27, {"level": "eventual"}),
        ("usability", QUICK_SEED, {"write_barrier": "none"}),
        ("availability", 127, {"wait_timeout_ms": 3000}),
        ("produce_first", 46, {"stall_limit_ms": None}),
    ],
)
def test_oracle_notices_a_weaker_setting(oracle, seed, consistency):
    assert oracle in tripped(seed, **consistency)


def test_oracle_notices_sessions_of_a_former_log(monkeypatch):
    assert tripped(1311) == set()
    monkeypatch.setattr(ClusterUpdates, "reset_bounds", lambda _updates: None)
    assert "availability" in tripped(1311)


def test_oracle_notices_a_port_that_opens_late(monkeypatch):
    assert tripped(1920000271) == set()
    set_state = Reachability._set

    def open_late(reachability, node_id, state):
        delay_s = 3 if state is PortState.ACCEPTS else 0
        asyncio.get_running_loop().call_later(delay_s, set_state, reachability, node_id, state)

    monkeypatch.setattr(Reachability, "_set", open_late)
    assert "getting_through" in tripped(1920000271)


def test_oracle_notices_a_late_reconnect(monkeypatch):
    open_connection = BrokerProbe._open_probe_connection
    first_silence_s = 3.6

    async def open_late(*arguments):
        if elapsed_s() > first_silence_s:
            await asyncio.sleep(1)
        return await open_connection(*arguments)

    monkeypatch.setattr(BrokerProbe, "_open_probe_connection", open_late)
    assert "getting_through" in tripped(1920014104)


def test_oracle_notices_the_sidecars_view(monkeypatch):
    of = SharedLogin.of
    monkeypatch.setattr(SharedLogin, "of", lambda own, mechanism, _first: of(own, mechanism, b"n,,n=sidecar,r=1"))
    assert tripped(1200000144) == {"own_view"}


def test_oracle_notices_an_exception(monkeypatch):
    acknowledge = WriteBarrier.acknowledge

    def fail_for_one_client(barrier, exchange, *arguments, **named):
        assert b"writer1-0" not in exchange.request.payload
        acknowledge(barrier, exchange, *arguments, **named)

    monkeypatch.setattr(WriteBarrier, "acknowledge", fail_for_one_client)
    assert "no_internal_error" in tripped()


def test_oracle_notices_a_lower_guarantee(monkeypatch):
    row = reports.Readiness.row
    monkeypatch.setattr(reports.Readiness, "row", lambda readiness: row(readiness) | {"guarantee": "degraded"})
    assert tripped() == {"recovery"}
