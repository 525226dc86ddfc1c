"""Held metadata reads do not disturb produce and fetch, tested with librdkafka and the sidecar's defaults.

`make compare` measures the same and more.
"""

from collections.abc import Mapping
from typing import Final

import pytest

from tests.comparison.cases import CASES, LAG_MS, Case, RunningCase, acl_changes
from tests.comparison.figures import Figures
from tests.comparison.run import DIRECT, SIDECAR, compare
from tests.support.kafka import KafkaCluster

pytestmark = pytest.mark.kafka

HALF_S = 4.0
FIRST_RECORD_S_MAX = 20.0
"""Far more than a consumer needs to start; the controllers are suspended for as long."""
UNHARMED: Final = {DIRECT: (0, 0), SIDECAR: (0, 0)}


def twice_and_lost(routes: Mapping[str, Figures]) -> dict[str, tuple[int, int]]:
    return {route: (figures.twice, figures.lost) for route, figures in routes.items()}


def test_no_duplicates_with_a_lagging_broker_and_missing_topics(kafka: KafkaCluster) -> None:
    assert twice_and_lost(compare(kafka, CASES["missing-topics"], half_s=HALF_S)) == UNHARMED


def test_no_duplicates_while_acls_change(kafka: KafkaCluster) -> None:
    def change_acls(scene: RunningCase) -> None:
        kafka.lag(LAG_MS)
        for client in scene.clients:
            # Makes the producer refresh its metadata repeatedly.
            client.produce_to(["missing"])
        acl_changes(scene)

    assert twice_and_lost(compare(kafka, Case(story=change_acls), half_s=HALF_S)) == UNHARMED


def test_consumer_starts_without_controllers(kafka: KafkaCluster) -> None:
    served: list[bool] = []

    def lose_quorum(scene: RunningCase) -> None:
        stopped = list(kafka.controllers)[:2]
        for controller_id in stopped:
            kafka.stop(controller_id)
        served.extend(event.wait(FIRST_RECORD_S_MAX) for event in scene.start_consumers())
        scene.watch()
        for controller_id in stopped:
            kafka.resume(controller_id)

    routes = compare(kafka, Case(story=lose_quorum), half_s=HALF_S)
    assert served == [True, True]
    assert twice_and_lost(routes) == UNHARMED
