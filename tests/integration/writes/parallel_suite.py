"""A user's parallel test suite, for any library: `WORKERS` workers share one admin client and one producer.

Each test of the suite has a topic of its own. It creates the topic, writes one record, and deletes the topic. Every
second test leaves the creation to its producer. No test repeats a failed call.
"""

import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from random import Random
from typing import NamedTuple

from tests.comparison.records.cells import IDEMPOTENT
from tests.integration.writes.every_library import PIPELINED, Case, new_admin
from tests.support.change_then_use import TIMEOUT_S, results
from tests.support.kafka import KafkaCluster

WORKERS = 16
TESTS_PER_WORKER = 2
LAG_MS = 700
PAUSE_MAX_S = 0.3
"""A worker pauses for a random time before each test. Otherwise all workers would write and delete at the same time."""
CALL_LIMIT_S = 60
"""A call that takes longer has failed. Some libraries would retry for ever."""
IDEMPOTENT_BY_DEFAULT = {"java", "old-java", "kafka-python", "franz-go"}
CREATE, WRITE, DELETE = METHODS = ("create", "write", "delete")
_RUNS = count()


class Call(NamedTuple):
    """A call to the library. Its error is empty if it has succeeded."""

    method: str
    topic: str
    began_s: float
    ended_s: float
    error: str


def new_cluster():
    """Starts a cluster that creates missing topics automatically, as Kafka does by default."""
    return KafkaCluster(controllers=1, brokers=2, overrides={"auto.create.topics.enable": "true"})


def connected_client(open_client, library, route, bootstrap):
    """Returns a new `DrivenClient` whose admin client and producer have connected."""
    name = f"{library}-{route}-{next(_RUNS)}"
    kind = IDEMPOTENT if library in IDEMPOTENT_BY_DEFAULT else PIPELINED
    client = open_client(Case(library, kind, route), name, bootstrap, options=["creates-topics"])
    error = client.call("connect").result(TIMEOUT_S)
    assert not error, error
    return client


def run_suite(open_client, library, route, bootstrap, tests_per_worker=TESTS_PER_WORKER, *, stays_busy=False):
    """Runs the suite with a new client, and returns the calls of its tests.

    Args:
        open_client: the function from `every_library.running`.
        stays_busy: a worker that has finished runs further tests with CreateTopics, until all workers have finished.
            As in a long suite, a call then cannot succeed just because the deletions have ended.
    """
    client = connected_client(open_client, library, route, bootstrap)
    calls, unfinished = [], set(range(WORKERS))

    def work(worker):
        pauses = Random(worker)
        for test in count():
            is_further = test >= tests_per_worker
            if is_further:
                unfinished.discard(worker)
                if not (stays_busy and unfinished):
                    return
            time.sleep(pauses.uniform(0, PAUSE_MAX_S))
            is_automatic = not is_further and (worker + test) % 2 == 1
            topic = f"{client.name}-{worker}-{test}{'-automatic' if is_automatic else ''}"
            calls.extend([_call(client, method, topic) for method in ((WRITE, DELETE) if is_automatic else METHODS)])

    with ThreadPoolExecutor(WORKERS) as pool:
        list(pool.map(work, range(WORKERS)))
    error = client.call("disconnect").result(TIMEOUT_S)
    assert not error, error
    return calls


def _call(client, method, topic):
    began_s = time.monotonic()
    try:
        error = client.call(method, topic).result(CALL_LIMIT_S)
    except TimeoutError:
        error = f"no result within {CALL_LIMIT_S} s"
    return Call(method, topic, began_s, time.monotonic(), error)


def failures(calls):
    return [call for call in calls if call.error]


def writes_beside_deletions(calls):
    """Returns the writes during which another test was deleting its topic."""
    deletions = [call for call in calls if call.method == DELETE]
    return [
        call
        for call in calls
        if call.method == WRITE
        and any(each.began_s < call.ended_s and call.began_s < each.ended_s for each in deletions)
    ]


def delete_all_topics(cluster):
    """Deletes what a suite has left. Some producers create their deleted topics again, also without a sidecar."""
    cluster.wait_caught_up(effective=True)
    admin = new_admin(cluster.bootstrap)
    if topics := list(admin.list_topics(timeout=TIMEOUT_S).topics):
        results(admin.delete_topics(topics))
        cluster.wait_caught_up(effective=True)
