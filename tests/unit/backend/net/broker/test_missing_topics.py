"""A topic stays unknown, except to a client of the demo that keeps asking for its creation."""

from dataclasses import replace

import pytest
from confluent_kafka.admin import AdminClient

from tests.support.address import Address
from tests.support.admin_wire import over
from tests.support.waiting import until
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.broker import missing_topics
from tidegate.backend.net.broker.missing_topics import WAITS_MAX, MissingTopics
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.testing.embedded_kafka import EmbeddedKafka


@pytest.mark.parametrize(
    ("times_ms", "is_overdue"),
    [((0, 1000, 2000), True), ((0, 100, 200, 1400), False), ((0, 1900), False), ((0, 1000, 2000, 4100), False)],
    ids=["each second", "not long", "only twice", "after a pause"],
)
def test_a_client_is_overdue_if_it_keeps_asking(times_ms, is_overdue):
    waits = MissingTopics()
    assert [waits.is_overdue("a", "orders", at_ms) for at_ms in times_ms][-1] is is_overdue
    assert not waits.is_overdue("b", "orders", times_ms[-1])
    assert not waits.is_overdue("a", "bills", times_ms[-1])


def test_the_oldest_wait_is_forgotten():
    waits = MissingTopics()
    for at_ms in (0, 1000):
        waits.is_overdue("a", "orders", at_ms)
    for number in range(WAITS_MAX):
        waits.is_overdue("a", str(number), 1000)
    assert not waits.is_overdue("a", "orders", 2000)


async def test_a_lagging_broker_and_a_mere_read_still_show_an_unknown_topic(monkeypatch):
    monkeypatch.setattr(missing_topics, "PATIENCE_MS", 0)
    monkeypatch.setattr(missing_topics, "REQUESTS_MIN", 1)
    with EmbeddedKafka(replace(embedded(controllers=1), refuses_missing_topics=True)) as cluster:
        ask = over(Address.parse(cluster.bootstrap.split(",")[0]))

        def error(name, *, creates=True):
            request = {"topics": [{"name": name}], "allow_auto_topic_creation": creates}
            return ask(ApiKey.METADATA, 12, request)["topics"][0]["error_code"]

        assert error("orders", creates=False) == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        assert error("orders") == ErrorCode.TOPIC_AUTHORIZATION_FAILED, "this client does not name its software"
        cluster.lag(600_000, broker=1)
        ask(ApiKey.CREATE_TOPICS, 7, {"topics": [{"name": "orders", "num_partitions": 1, "replication_factor": 1}]})
        await until(lambda: error("orders") == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        cluster.lag(0)
        await until(lambda: error("orders") == ErrorCode.NONE)


def test_polling_admin_sees_unknown(monkeypatch, caplog):
    monkeypatch.setattr(missing_topics, "PATIENCE_MS", 0)
    with EmbeddedKafka() as cluster:
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        errors = {admin.list_topics("orders", timeout=60).topics["orders"].error.code() for _ in range(10)}
        del admin
    assert errors == {ErrorCode.UNKNOWN_TOPIC_OR_PARTITION}
    assert "does not create the missing topic orders" in caplog.text
