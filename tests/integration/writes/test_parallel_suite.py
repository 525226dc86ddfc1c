"""A parallel test suite runs with every library. One test's deletion must not fail the calls of another test."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.writes.every_library import DIRECT, LIBRARIES, SIDECAR, entrances, running
from tests.integration.writes.parallel_suite import (
    CREATE,
    DELETE,
    LAG_MS,
    WORKERS,
    WRITE,
    connected_client,
    delete_all_topics,
    failures,
    new_cluster,
    run_suite,
    writes_beside_deletions,
)
from tests.support.change_then_use import TIMEOUT_S
from tests.support.raw_topics import partition
from tests.support.sidecar import PATIENT, SidecarProcess

pytestmark = pytest.mark.kafka

LIBRARIES_AT_ONCE = 4
SLOWEST_FIRST = sorted(LIBRARIES, key=lambda library: library != "sarama")
"""sarama sends one admin request at a time, so its suite waits for a late broker once for each of them."""
MISSING_TOPIC_ERRORS = {
    "KafkaJSNumberOfRetriesExceeded: This server does not host this topic-partition (in a metadata response)",
    "KafkaJSNumberOfRetriesExceeded: Producing to topic without metadata",
}
"""kafkajs keeps asking for its deleted topics, and rejects a whole Metadata response if one topic is missing. So a few
of its writes use up their retries, also directly on a healthy cluster.

The text is the error of the last attempt. After a rejected response, kafkajs drops the write's topic from its list. The
next attempt gets the second error if it shares a Metadata request that was sent without this topic.
"""


@pytest.fixture(scope="module")
def cluster():
    with new_cluster() as cluster:
        yield cluster


def run_on_both_routes(cluster, library):
    """Returns the calls of each route. Each library has a sidecar of its own, as a user's suite has."""
    with SidecarProcess(cluster.bootstrap) as sidecar, running(cluster, [library]) as open_client:
        return {
            route: run_suite(open_client, library, route, address, stays_busy=route == SIDECAR)
            for route, address in entrances(cluster, sidecar).items()
        }


@pytest.mark.parametrize("lag_ms", [0, LAG_MS], ids=["healthy", "late broker"])
def test_no_call_of_a_parallel_suite_fails(cluster, lag_ms):
    cluster.heal()
    delete_all_topics(cluster)
    cluster.lag(lag_ms)
    with ThreadPoolExecutor(LIBRARIES_AT_ONCE) as pool:
        runs = {library: pool.submit(run_on_both_routes, cluster, library) for library in SLOWEST_FIRST}
    calls = {library: run.result() for library, run in runs.items()}

    failed_directly = {library: len(failures(each[DIRECT])) for library, each in calls.items()}
    kafkajs_writes = [call for call in calls["kafkajs"][SIDECAR] if call.method == WRITE]
    exhausted = [call for call in kafkajs_writes if call.error in MISSING_TOPIC_ERRORS]
    assert len(exhausted) <= WORKERS // 2, exhausted
    failed = [call for each in calls.values() for call in failures(each[SIDECAR]) if call not in exhausted]
    assert not failed, "\n".join([*map(str, failed), f"Failed directly: {failed_directly}"])
    assert [library for library, each in calls.items() if not writes_beside_deletions(each[SIDECAR])] == []
    if lag_ms:
        # Directly, the writes of kafka-go fail on a healthy cluster too.
        assert sum(failed_directly.values()) > failed_directly["kafka-go"]


@pytest.mark.parametrize("library", ["kafka-python", "aiokafka"])
def test_a_shared_producer_creates_a_topic_while_another_of_its_topics_is_being_deleted(cluster, library):
    """These libraries name all their topics in each Metadata request. A stuck broker keeps the deletion open."""
    cluster.heal()
    with (
        SidecarProcess(cluster.bootstrap, settings={"consistency": PATIENT}) as sidecar,
        running(cluster, [library]) as open_client,
    ):
        client = connected_client(open_client, library, SIDECAR, entrances(cluster, sidecar)[SIDECAR])
        old, new = f"{client.name}-old", f"{client.name}-new"
        assert [client.call(method, old).result(TIMEOUT_S) for method in (CREATE, WRITE)] == ["", ""]
        cluster.pause_feed()
        deleted = client.call(DELETE, old)
        cluster.wait_until(lambda: not partition(cluster.brokers[1], old), "the topic is not deleted", TIMEOUT_S)
        written = client.call(WRITE, new)
        cluster.wait_until(lambda: partition(cluster.brokers[1], new), "the topic is not created", TIMEOUT_S)
        assert not deleted.done()
        cluster.heal()
        assert (deleted.result(TIMEOUT_S), written.result(TIMEOUT_S)) == ("", "")
