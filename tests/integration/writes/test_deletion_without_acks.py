"""A topic is deleted while a kafkajs producer with `acks=0` writes to it and to another topic.

kafkajs keeps sending both topics in one request. Kafka appends the records of the other topic, and closes the
connection each time to report the error.
"""

import pytest

from tests.comparison.records.cells import ACKS_0
from tests.integration.writes.every_library import (
    DIRECT,
    SIDECAR,
    acknowledged,
    cases,
    create,
    damage,
    entrances,
    finish,
    new_admin,
    produce_until,
    running,
    stored,
)
from tests.support.change_then_use import results

pytestmark = pytest.mark.kafka

RECORDS = 100
LOST_BY_CHANCE = 10
"""On a busy machine, the next request can be written before the close arrives, on either route."""


def test_the_other_topic_loses_no_more_records_than_directly(kafka, sidecar, topic_name):
    with running(kafka, ["kafkajs"]) as open_client:
        addresses, admin, clients = entrances(kafka, sidecar), new_admin(kafka.bootstrap), {}
        for case in cases(["kafkajs"], [ACKS_0]):
            name = f"{topic_name}-{case}"
            clients[case] = open_client(case, name, addresses[case.route], [f"{name}-deleted", f"{name}-kept"])
        deleted, kept = zip(*(client.topics for client in clients.values()), strict=True)
        create(admin, [*deleted, *kept], leader=1)
        kafka.wait_caught_up(effective=True)
        since = produce_until(clients, lambda case: clients[case].waited_s)

        results(admin.delete_topics(list(deleted)))
        produce_until(clients, lambda case: len(acknowledged(clients[case], clients[case].topics[1], since)) > RECORDS)
        finish(clients)
        logs = stored(kafka, kept)

    harm = {case.route: damage(each, each.topics[1], logs[each.topics[1]], since) for case, each in clients.items()}
    assert harm[SIDECAR].pop("lost", 0) <= harm[DIRECT].get("lost", 0) + LOST_BY_CHANCE
    assert harm[SIDECAR] == {}
