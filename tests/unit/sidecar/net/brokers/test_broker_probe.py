"""What the sidecar's own connections to a broker report, and how many it takes."""

import asyncio
from itertools import pairwise

import pytest

from tests.support.fake_broker import FakeCluster
from tests.support.sidecar_app import FAST, serving
from tests.support.waiting import until
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.events import HeadFailed, ProbeOpened
from tidegate.sidecar.net.brokers import broker_connection
from tidegate.sidecar.net.driver import Driver


@pytest.fixture
async def broker():
    async with FakeCluster(1) as cluster:
        yield cluster.brokers[1]


@pytest.fixture
def first(monkeypatch):
    """Returns the first event of a class that a sidecar of this broker gets."""
    events, handle = {}, Driver.handle

    def noted(driver, event):
        events.setdefault(type(event), event)
        handle(driver, event)

    async def first(kind, broker):
        async with serving(str(broker.address)):
            await until(lambda: kind in events)
        return events[kind]

    monkeypatch.setattr(Driver, "handle", noted)
    return first


async def test_the_round_trip_is_reported_in_milliseconds(broker, first):
    respond = broker.handlers[ApiKey.API_VERSIONS]
    broker.handlers[ApiKey.API_VERSIONS] = lambda request: asyncio.sleep(0.005, respond(request))
    assert (await first(ProbeOpened, broker)).round_trip_ms >= 4


@pytest.mark.parametrize(
    ("versions", "reason", "is_fault"), [(None, "UNSUPPORTED_VERSION", False), ((0, 0), "version 0", True)]
)
async def test_a_broker_whose_head_cannot_be_checked_is_not_asked_for_it(broker, first, versions, reason, is_fault):
    del broker.versions[ApiKey.DESCRIBE_QUORUM]
    if versions:
        broker.versions[ApiKey.DESCRIBE_QUORUM] = versions
    failed = await first(HeadFailed, broker)
    assert (failed.refused, failed.is_fault, reason in failed.reason) == (True, is_fault, True)
    assert not broker.asked_for(ApiKey.DESCRIBE_QUORUM)


async def test_heads_are_asked_on_one_connection_until_that_is_closed(broker):
    def connections():
        return [request.connection for request in broker.asked_for(ApiKey.DESCRIBE_QUORUM)]

    async with serving(str(broker.address), cluster={"probe": FAST}, consistency={"level": "linearizable"}):
        await until(lambda: len(connections()) >= 3)
        (used,) = set(connections())
        broker.hang_up(used)
        await until(lambda: connections()[-1] != used)


async def test_an_idle_connection_is_checked_before_the_head_is_asked_on_it(broker, monkeypatch):
    """A firewall may have dropped it, and DescribeQuorum may take long for good reasons."""

    def is_checked():
        heads = broker.asked_for(ApiKey.DESCRIBE_QUORUM)
        keys = [each.api_key for each in broker.asked if heads and each.connection == heads[-1].connection]
        return (ApiKey.DESCRIBE_QUORUM, ApiKey.API_VERSIONS) in pairwise(keys)

    monkeypatch.setattr(broker_connection, "IDLE_S", -1)
    async with serving(str(broker.address), cluster={"probe": FAST}, consistency={"level": "linearizable"}):
        await until(is_checked)


async def test_a_further_connection_checks_that_it_has_reached_its_broker(broker):
    async with serving(str(broker.address)) as sidecar:
        await until(lambda: sidecar.app.driver.core.cluster.view.head is not None)
    number = broker.asked_for(ApiKey.DESCRIBE_QUORUM)[0].connection
    assert 1 in [each.body.get("node_id") for each in broker.asked if each.connection == number]
