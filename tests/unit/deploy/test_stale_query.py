"""The manual's query for stale metadata, on the series of a real sidecar with a late broker."""

import asyncio

import pytest

from tests.support import raw_topics
from tests.support.address import Address
from tests.support.monitoring import STARTED, check_query, scrape
from tests.support.recipes import ROOT, blocks
from tests.support.sidecar_app import running, settings
from tests.support.waiting import until
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded

pytestmark = [pytest.mark.ci, pytest.mark.xdist_group("stale query")]

(QUERY,) = blocks("promql", ROOT / "docs/operate.md", "Did any client get stale metadata in the last ten minutes?")
EARLY_WRITE = {'{job="a", instance="0", node_id="3"}': 1}
BOTH = EARLY_WRITE | {'{job="a", instance="0", api="Metadata"}': 1}


@pytest.fixture(scope="module")
def scrapes():
    """The sidecar's series at its start, after confirmed traffic, after an early write, and after an unproven read."""

    async def run():
        async with Backend(embedded()) as backend:
            servers = backend.bootstrap_servers.split(",")
            consistency = {"on_timeout": "stale", "wait_timeout_ms": 3000, "level": "linearizable"}
            config = settings(cluster={"bootstrap_servers": servers}, consistency=consistency)
            async with running(config) as sidecar:
                await sidecar.ready()
                await until(lambda: sidecar.app.readiness().guarantee == "full")
                first = Address(sidecar.bootstrap.host, sidecar.first_port)
                return await asyncio.to_thread(list, incidents(backend, first, config.admin.bind))

    return asyncio.run(run())


def incidents(backend, first, admin):
    direct = [Address.parse(server) for server in backend.bootstrap_servers.split(",")]
    yield scrape(admin)
    raw_topics.create(first, "everywhere", [1])
    assert raw_topics.partition(first, "everywhere")
    yield scrape(admin)
    backend.broker(3).paused = True
    raw_topics.create(first, "not-at-3", [1])
    assert raw_topics.partition(direct[2], "not-at-3") is None
    yield scrape(admin)
    backend.broker(1).paused = backend.broker(2).paused = True
    raw_topics.create(direct[0], "nowhere", [1])
    assert raw_topics.partition(first, "nowhere") is None
    yield scrape(admin)


def history(*periods):
    """Returns the series for scrapes, each with the minutes that it lasts. An empty scrape is a failed one."""
    names = {name for found, _ in periods for name in found}
    return {name: " ".join(found.get(name, "stale") for found, n in periods for _ in range(n)) for name in names}


def test_confirmed_traffic_gives_no_row(scrapes, tmp_path):
    new, confirmed, _, _ = scrapes
    check_query(tmp_path, QUERY, 20, {}, history((new, 15), (confirmed, 6)))


@pytest.mark.parametrize(("minute", "rows"), [(15, EARLY_WRITE), (20, BOTH), (30, {})])
def test_each_event_is_reported_for_ten_minutes(minute, rows, scrapes, tmp_path):
    _, confirmed, early, stale = scrapes
    check_query(tmp_path, QUERY, minute, rows, history((confirmed, 15), (early, 3), (stale, 13)))


@pytest.mark.parametrize(("minute", "rows"), [(20, BOTH), (30, {})])
def test_a_job_that_was_scraped_only_once(minute, rows, scrapes, tmp_path):
    check_query(tmp_path, QUERY, minute, rows, history(({}, 15), (scrapes[-1], 1), ({}, 15)))


def test_a_restart_with_the_same_counts(scrapes, tmp_path):
    stale = scrapes[-1]
    check_query(tmp_path, QUERY, 20, BOTH, history((stale, 15), (stale | {STARTED: "890"}, 6)))


def test_old_events_do_not_return_after_failed_scrapes(scrapes, tmp_path):
    stale = scrapes[-1]
    check_query(tmp_path, QUERY, 30, {}, history((stale, 12), ({}, 10), (stale, 9)))
