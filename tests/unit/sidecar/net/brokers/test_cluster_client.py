"""`tidegate lag` on fake clusters: positions, the head, and brokers that do not respond."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Any
from unittest.mock import patch

import pytest

from tests.support.address import Address
from tests.support.fake_broker import FakeBroker, FakeCluster, FakeRequest, HangUp
from tests.support.remedies import CHECK_ADDRESS, map_address
from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tests.support.waiting import PATIENCE_S
from tests.unit.sidecar.net.brokers.network import SILENCE, delay, failure, ignore, settle, wait
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.config.sidecar import ClusterSecurity
from tidegate.config.values import HostPort
from tidegate.sidecar.core.cluster.probes.position_probes import PositionProbes
from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.survey import (
    ClusterClient,
    ClusterUnreachable,
    Head,
    NoHead,
    Survey,
    Timeouts,
    surveying,
    wait_caught_up,
)

TIMEOUTS = Timeouts(connect_ms=10_000, response_ms=10_000, head_ms=20_000)
HASTE = Timeouts(connect_ms=10_000, response_ms=3000, head_ms=4000)


async def look(cluster: FakeCluster, *, timeouts: Timeouts = TIMEOUTS) -> Survey:
    async with surveying(servers(cluster), ClusterSecurity(), timeouts) as client:
        return await client.survey()


def servers(cluster: FakeCluster, *node_ids: int) -> tuple[HostPort, ...]:
    return tuple(HostPort(*cluster.brokers[node_id].address) for node_id in node_ids or cluster.brokers)


def lags(survey: Survey) -> list[int | None]:
    return [survey.lag_records(position) for position in survey.brokers]


def offsets(survey: Survey) -> list[int | None]:
    return [position.offset for position in survey.brokers]


def head_of(survey: Survey) -> tuple[int, int]:
    assert isinstance(survey.head, Head)
    return survey.head.offset, survey.head.leader_epoch


def reason_of(survey: Survey) -> str:
    assert isinstance(survey.head, NoHead)
    return survey.head.reason


def connections(cluster: FakeCluster) -> int:
    return sum(broker.accepted for broker in cluster.brokers.values())


def without_answer(request: FakeRequest) -> None:
    return None


@in_simulated_time
async def test_the_lag_of_each_broker(network) -> None:
    cluster = await network.cluster(3)
    cluster.commit(seen_by=(1, 2))
    cluster.commit(seen_by=(2,))
    survey = await look(cluster)
    assert head_of(survey) == (102, 1)
    assert [position.node_id for position in survey.brokers] == [1, 2, 3]
    assert [(position.host, position.port) for position in survey.brokers] == [
        broker.address for broker in cluster.brokers.values()
    ]
    assert offsets(survey) == [101, 102, 100]
    assert lags(survey) == [1, 0, 2]
    assert survey.answered
    assert survey.cluster_id == "fake"


@in_simulated_time
async def test_records_committed_meanwhile_make_no_negative_lag(network) -> None:
    cluster = await network.cluster(3)

    def commits_behind(request: FakeRequest) -> dict[str, Any]:
        response = cluster.quorum()
        cluster.commit()
        return response

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = commits_behind
    survey = await look(cluster)
    assert head_of(survey) == (100, 1)
    assert offsets(survey) == [101, 101, 101]
    assert lags(survey) == [0, 0, 0]


@in_simulated_time
async def test_without_the_privilege_the_head_is_unknown(network) -> None:
    cluster = await network.cluster(3)
    cluster.refuses_quorum = True
    survey = await look(cluster)
    assert "CLUSTER_AUTHORIZATION_FAILED; the principal needs Describe on the cluster" in reason_of(survey)
    assert offsets(survey) == [100, 100, 100]
    assert lags(survey) == [None, None, None]
    asked = [len(broker.asked_for(ApiKey.DESCRIBE_QUORUM)) for broker in cluster.brokers.values()]
    assert asked == [1, 1, 1], "each broker may refuse on its own; none is asked twice"


@in_simulated_time
async def test_one_broker_that_has_the_grant_is_enough(network) -> None:
    cluster = await network.cluster(3)
    for node_id in (1, 2):
        cluster.brokers[node_id].handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: {
            "error_code": ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
            "topics": [],
        }
    assert head_of(await look(cluster)) == (100, 1)


def changed(cluster: FakeCluster, **fields: Any) -> Callable[[FakeRequest], dict[str, Any]]:
    def handler(request: FakeRequest) -> dict[str, Any]:
        response = cluster.quorum()
        response["topics"][0]["partitions"][0].update(fields)
        return response

    return handler


def stale_voters(count: int) -> list[dict[str, Any]]:
    leader = {
        "replica_id": 9,
        "log_end_offset": 101,
        "last_fetch_timestamp": 1_000_000,
        "last_caught_up_timestamp": 1_000_000,
    }
    return [leader, *({**leader, "replica_id": n, "last_fetch_timestamp": 990_000} for n in range(count))]


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"current_voters": stale_voters(2)}, "no majority of the voters has fetched"),
        ({"high_watermark": -1}, "the leader has not committed a record in its epoch yet"),
        ({"error_code": ErrorCode.NOT_LEADER_OR_FOLLOWER}, "failed: NOT_LEADER_OR_FOLLOWER"),
    ],
    ids=["deposed leader", "new leader", "error"],
)
@pytest.mark.slow
@in_simulated_time
async def test_a_head_that_is_not_to_be_believed(network, fields: dict[str, Any], reason: str) -> None:
    cluster = await network.cluster(3)
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = changed(cluster, **fields)
    survey = await look(cluster, timeouts=HASTE)
    assert reason in reason_of(survey)
    assert lags(survey) == [None, None, None]
    # Another broker's leader may be the right one.
    cluster.brokers[3].handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: cluster.quorum()
    assert head_of(await look(cluster)) == (100, 1)


@in_simulated_time
async def test_describe_quorum_is_repeated_until_the_head_is_confirmed(network) -> None:
    cluster = await network.cluster(3)
    responses = [changed(cluster, high_watermark=-1)] * 4

    def improves(request: FakeRequest) -> dict[str, Any]:
        return (responses.pop() if responses else changed(cluster))(request)

    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = improves
    assert head_of(await look(cluster)) == (100, 1)
    assert responses == []


@pytest.mark.ci
@in_simulated_time
async def test_a_head_that_hangs_holds_no_position_up(network) -> None:
    cluster = await network.cluster(3)
    for broker in cluster.brokers.values():
        broker.handlers[ApiKey.DESCRIBE_QUORUM] = without_answer
    survey = await look(cluster, timeouts=HASTE)
    assert "the controllers are probably down" in reason_of(survey)
    assert offsets(survey) == [100, 100, 100]


@pytest.mark.ci
@in_simulated_time
async def test_the_head_of_an_earlier_epoch_is_ignored(network) -> None:
    cluster = await network.cluster(3)
    async with surveying(servers(cluster), ClusterSecurity(), HASTE) as client:
        cluster.leader_epoch = 5
        assert head_of(await client.survey()) == (100, 5)
        cluster.leader_epoch = 4
        # One that kept its majority would lead a recreated log.
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.DESCRIBE_QUORUM] = changed(cluster, current_voters=stale_voters(2))
        assert reason_of(await client.survey()) == "a leader of a later epoch is known"
        cluster.cluster_id = "another"
        for broker in cluster.brokers.values():
            broker.handlers[ApiKey.DESCRIBE_QUORUM] = changed(cluster)
        assert head_of(await client.survey()) == (100, 4)


@in_simulated_time
async def test_brokers_without_describe_quorum_have_no_position(network) -> None:
    cluster = await network.cluster(3)
    for broker in cluster.brokers.values():
        del broker.versions[ApiKey.DESCRIBE_QUORUM]
    survey = await look(cluster)
    assert reason_of(survey) == "the brokers do not offer DescribeQuorum"
    assert {position.reason for position in survey.brokers} == {"reports no metadata offset: not a KRaft broker"}
    assert offsets(survey) == [None, None, None]
    assert survey.answered


@in_simulated_time
async def test_a_broker_that_shows_no_position(network) -> None:
    cluster = await network.cluster(3)
    cluster.brokers[2].position = None
    survey = await look(cluster)
    assert offsets(survey) == [100, None, 100]
    assert lags(survey) == [0, None, 0]


@in_simulated_time
async def test_a_broker_that_is_down(network) -> None:
    cluster = await network.cluster(3)
    await cluster.brokers[2].stop()
    survey = await look(cluster)
    assert lags(survey) == [0, None, 0]
    assert survey.brokers[1].reason == f"cannot connect: Connection refused; {CHECK_ADDRESS}"
    assert survey.answered


@pytest.mark.ci
@in_simulated_time
async def test_a_broker_that_stands_still(network) -> None:
    cluster = await network.cluster(3)
    async with surveying(servers(cluster), ClusterSecurity(), HASTE) as client:
        assert lags(await client.survey()) == [0, 0, 0]
        response = cluster.brokers[2].handlers.pop(ApiKey.API_VERSIONS)
        cluster.brokers[2].handlers[ApiKey.API_VERSIONS] = without_answer
        survey = await client.survey()
        assert lags(survey) == [0, None, 0]
        assert survey.brokers[1].reason == "no response in time"
        cluster.brokers[2].handlers[ApiKey.API_VERSIONS] = response
        await restart(cluster.brokers[2])
        await all_respond(client)


@in_simulated_time
async def test_the_timeout_of_probes_knows_how_slow_a_broker_is(network) -> None:
    cluster = await network.cluster(3)
    for broker in cluster.brokers.values():
        delay(broker, ApiKey.API_VERSIONS, 0.25)
    with patch.object(PositionProbes, "opened", autospec=True, side_effect=PositionProbes.opened) as opened:
        await look(cluster)
    # The simulated clock may be a nanosecond off when another timer is due at the same time.
    assert {node_id for (_, node_id, ms), _ in opened.call_args_list if round(ms, 3) == 250} == {1, 2, 3}


@in_simulated_time
async def test_connections_are_kept_and_closed_in_the_end(network) -> None:
    cluster = await network.cluster(3)
    async with surveying(servers(cluster), ClusterSecurity(), TIMEOUTS) as client:
        await client.survey()
        opened = connections(cluster)
        cluster.commit()
        survey = await client.survey()
        assert (head_of(survey), lags(survey)) == ((101, 1), [0, 0, 0])
        assert connections(cluster) == opened
        await restart(cluster.brokers[1])
        await all_respond(client)
        assert connections(cluster) > opened


async def all_respond(client: ClusterClient) -> None:
    async with asyncio.timeout(PATIENCE_S):
        while lags(await client.survey()) != [0, 0, 0]:
            pass


async def restart(broker: FakeBroker) -> None:
    await broker.stop()
    await broker.start()


@in_simulated_time
async def test_brokers_that_come_and_go(network) -> None:
    cluster = await network.cluster(3)
    async with surveying(servers(cluster, 1), ClusterSecurity(), TIMEOUTS) as client:
        third = cluster.brokers.pop(3)
        assert len((await client.survey()).brokers) == 2
        cluster.brokers[3] = third
        assert lags(await client.survey()) == [0, 0, 0]
        await cluster.brokers[2].stop()
        second = cluster.brokers.pop(2)
        assert [position.node_id for position in (await client.survey()).brokers] == [1, 3]
        cluster.brokers[2] = second


@in_simulated_time
async def test_position_of_one_broker_while_another_hangs(network) -> None:
    cluster = await network.cluster(3)
    async with surveying(servers(cluster, 1), ClusterSecurity(), TIMEOUTS) as client:
        assert await client.list_brokers() == (1, 2, 3)
        was_asked = asyncio.Event()
        cluster.brokers[2].handlers[ApiKey.API_VERSIONS] = lambda request: was_asked.set()
        hanging = asyncio.create_task(client.position(2))
        await was_asked.wait()
        position = await client.position(1)
        assert position is not None
        assert position.offset == 100
        assert not hanging.done()
        second = cluster.brokers.pop(2)
        assert await client.list_brokers() == (1, 3)
        await second.stop()
        assert await hanging is None
        assert await client.position(2) is None


@in_simulated_time
async def test_any_bootstrap_server_will_do(network) -> None:
    cluster = await network.cluster(3)
    await cluster.brokers[1].stop()
    survey = await look(cluster)
    assert lags(survey) == [None, 0, 0]


@in_simulated_time
async def test_a_cluster_that_cannot_be_reached_names_every_server(network) -> None:
    cluster = await network.cluster(3)
    for broker in cluster.brokers.values():
        await broker.stop()
    client = ClusterClient(servers(cluster), ClusterSecurity(), TIMEOUTS)
    with pytest.raises(ClusterUnreachable) as caught:
        await client.survey()
    assert str(caught.value).splitlines() == [
        f"{server}: cannot connect: Connection refused; {CHECK_ADDRESS}" for server in servers(cluster)
    ]


@in_simulated_time
async def test_a_cluster_that_names_unreachable_addresses(network) -> None:
    cluster = await network.cluster(3)
    cluster.listed = {7: Address("nobody.invalid", 9092)}
    survey = await look(cluster)
    assert not survey.answered
    assert (survey.brokers[0].reason or "").startswith("the host name does not resolve")
    assert reason_of(survey) == "no broker is connected"


def hang_up(request: FakeRequest) -> None:
    raise HangUp


@pytest.mark.parametrize(
    ("prepare", "reason"),
    [
        (lambda broker: broker.handlers.update({ApiKey.DESCRIBE_CLUSTER: hang_up}), "probably requires SASL"),
        (lambda broker: broker.handlers.update({ApiKey.DESCRIBE_CLUSTER: without_answer}), "not described in time"),
        (
            lambda broker: broker.handlers.update(
                {ApiKey.DESCRIBE_CLUSTER: lambda ask: {"cluster_id": "x", "brokers": []}}
            ),
            "returned no brokers",
        ),
        (
            lambda broker: (broker.versions.pop(ApiKey.METADATA), broker.versions.update({ApiKey.VOTE: (0, 2)})),
            "this is the port of a controller; use the port of a broker",
        ),
        (
            lambda broker: broker.versions.update({ApiKey.DESCRIBE_CLUSTER: (98, 99), ApiKey.METADATA: (98, 99)}),
            "no version of Metadata",
        ),
    ],
    ids=["SASL listener", "silence", "no brokers", "controller", "versions"],
)
@in_simulated_time
async def test_an_unusable_port_is_explained(network, prepare: Callable[[FakeBroker], object], reason: str) -> None:
    cluster = await network.cluster(3)
    prepare(cluster.brokers[1])
    async with surveying(servers(cluster, 1), ClusterSecurity(), HASTE) as client:
        with pytest.raises(ClusterUnreachable, match=reason):
            await client.survey()


# With the default timeouts


def client_of(cluster):
    return contextlib.closing(ClusterClient(servers(cluster, 1), ClusterSecurity()))


def counts(cluster, api_key):
    return [len(broker.asked_for(api_key)) for broker in cluster.brokers.values()]


@in_simulated_time
async def test_a_snapshot_waits_for_all_brokers_before_it_asks_for_the_head(network):
    cluster = await network.cluster(2)
    network.faults["127.0.0.1", 9002] = accepted = asyncio.get_running_loop().create_future()
    at(1, cluster.commit)
    at(2, accepted.set_result, None)
    with client_of(cluster) as client:
        survey = await client.survey()
    assert (head_of(survey), offsets(survey), survey.listed_at) == ((101, 1), [101, 101], 100)
    assert 2 <= elapsed_s() < 2.01


@in_simulated_time
async def test_a_head_that_hangs_is_given_four_seconds_and_then_no_longer_asked_for(network):
    cluster = await network.cluster()
    failed = {"error_code": ErrorCode.NOT_CONTROLLER}
    cluster.brokers[1].handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: asyncio.sleep(0.3, failed)
    with client_of(cluster) as client:
        survey = await client.survey()
        assert (type(survey.head), elapsed_s()) == (NoHead, pytest.approx(4))
        assert await client.conclude(survey) == survey
        asked = counts(cluster, ApiKey.DESCRIBE_QUORUM)
        await wait(0.5)
        assert (counts(cluster, ApiKey.DESCRIBE_QUORUM), elapsed_s()) == (asked, pytest.approx(4.5))


@in_simulated_time
async def test_a_broker_that_stops_to_respond_is_given_up_after_one_and_a_half_seconds(network):
    cluster = await network.cluster()
    with client_of(cluster) as client:
        await client.survey()
        await wait(0.5 - elapsed_s())
        ignore(cluster.brokers[1], ApiKey.API_VERSIONS)
        position = await client.position(1)
    assert (position.answered, position.reason, elapsed_s()) == (False, "no response in time", pytest.approx(2))


@in_simulated_time
async def test_hung_broker_fails_at_timeout_without_comparison(network):
    cluster = await network.cluster(1)
    with client_of(cluster) as client:
        await client.survey()
        await wait(0.5 - elapsed_s())
        ignore(cluster.brokers[1], ApiKey.API_VERSIONS)
        assert not (await client.position(1)).answered
        assert elapsed_s() == pytest.approx(0.5 + client._timeouts.response_ms / 1000, abs=0.01)


@in_simulated_time
async def test_the_head_is_not_asked_through_a_broker_whose_probe_has_timed_out(network):
    cluster = await network.cluster(2)
    with client_of(cluster) as client:
        await client.survey()
        await wait(0.5 - elapsed_s())
        ignore(cluster.brokers[1], ApiKey.API_VERSIONS)
        await client.position(1)
        assert [broker.up for broker in client._cluster.view.brokers.values()] == [False, True]
        asked = counts(cluster, ApiKey.DESCRIBE_QUORUM)
        assert head_of(await client.survey()) == (100, 1)
        assert counts(cluster, ApiKey.DESCRIBE_QUORUM)[0] == asked[0]


@in_simulated_time
async def test_a_throttled_broker_gets_the_time_of_a_connection_a_login_and_a_response(network):
    cluster = await network.cluster()
    with client_of(cluster) as client:
        await client.survey()
        await wait(0.5 - elapsed_s())
        cluster.brokers[1].handlers[ApiKey.DESCRIBE_GROUPS] = lambda request: {"throttle_time_ms": 30_000}
        await client.call(1, ApiKey.DESCRIBE_GROUPS, {})
        ignore(cluster.brokers[1], ApiKey.API_VERSIONS)
        position = await client.position(1)
    assert (position.answered, position.reason, elapsed_s()) == (False, "no response in time", pytest.approx(12))


@in_simulated_time
async def test_a_connection_and_a_call_may_take_five_seconds(network):
    cluster = await network.cluster(2)
    network.faults["127.0.0.1", 9002] = SILENCE
    ignore(cluster.brokers[1], ApiKey.DESCRIBE_GROUPS)
    with client_of(cluster) as client:
        assert (await client.survey()).brokers[
            1
        ].reason == f"no response within 5000 ms; {map_address('127.0.0.1:9002')}"
        began_s = elapsed_s()
        assert await failure(client.call(1, ApiKey.DESCRIBE_GROUPS, {})) == ("timeout", "no response in time")
        assert elapsed_s() - began_s == pytest.approx(5)


@pytest.mark.parametrize(
    ("cluster_is", "offer", "ends_s"),
    [
        ("whole", ClusterSupport.HEAD, 0),
        ("without positions", ClusterSupport.NOTHING, 0),
        ("refusing, and moves", ClusterSupport.POSITIONS, 0.02),
    ],
)
@in_simulated_time
async def test_the_conclusion_comes_as_soon_as_it_is_known_whether_positions_are_real(
    network, cluster_is, offer, ends_s
):
    cluster = await network.cluster()
    cluster.refuses_quorum = cluster_is.startswith("refusing")
    if cluster_is == "without positions":
        cluster.brokers[1].position = None
    else:
        at(0.02, cluster.commit)
    with client_of(cluster) as client:
        survey = await client.conclude(await client.survey())
        assert (survey.offer, elapsed_s()) == (offer, pytest.approx(ends_s, abs=0.015))
        await wait(0.1)
        asked = len(cluster.brokers[1].asked)
        await wait(0.4)
        assert len(cluster.brokers[1].asked) == asked, "nothing is wanted any more"


@in_simulated_time
async def test_a_position_that_the_head_has_not_confirmed_is_compared_with_another(network):
    cluster = await network.cluster(2)
    with client_of(cluster) as client:
        survey = await client.survey()
        cluster.brokers[2].position = 90
        await client.position(2)
        asked = sum(counts(cluster, ApiKey.DESCRIBE_QUORUM))
        await wait(0.1)
        assert sum(counts(cluster, ApiKey.DESCRIBE_QUORUM)) == asked
        assert (await client.conclude(survey)).offer is ClusterSupport.HEAD
        assert (sum(counts(cluster, ApiKey.DESCRIBE_QUORUM)), elapsed_s() < 0.2) == (asked + 1, True)


@in_simulated_time
async def test_the_conclusion_is_waited_for_three_and_a_half_seconds_at_most(network):
    cluster = await network.cluster()
    with client_of(cluster) as client:
        survey = await client.survey()
        await cluster.brokers[1].stop()
        await wait(0.5 - elapsed_s())
        assert ((await client.conclude(survey)).offer, elapsed_s()) == (ClusterSupport.UNKNOWN, pytest.approx(4))


@in_simulated_time
async def test_a_closed_client_leaves_no_connection_nor_timer_and_knows_no_broker(network):
    cluster = await network.cluster(2)
    with client_of(cluster) as client:
        await client.survey()
    await settle()
    assert (network.open_wires, await client.position(1)) == ([], None)
    timers = [timer for timer in asyncio.get_running_loop()._scheduled if not timer.cancelled()]
    assert [timer for timer in timers if "ClusterClient" in repr(timer)] == []


@in_simulated_time
async def test_short_wait_names_a_silent_broker(network):
    await network.cluster(2)
    network.faults["127.0.0.1", 9002] = SILENCE
    async with surveying([HostPort("127.0.0.1", 9001)], ClusterSecurity()) as client:
        with pytest.raises(ClusterUnreachable) as caught:
            await wait_caught_up(client, topics=[], effective=False, timeout_s=2)
    assert str(caught.value) == f"broker 2 at 127.0.0.1:9002: no response yet; {map_address('127.0.0.1:9002')}"
