"""While a topic is being deleted, the Metadata request of a running client does not create the topic again."""

from asyncio import create_task
from contextlib import asynccontextmanager

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, wait
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import (
    ACKS_ONE,
    FETCH,
    METADATA,
    NO_BARRIER,
    about,
    simulated,
    with_logins,
)
from tests.unit.sidecar.net.topic_logs import LEADER, TopicLogs, api_versions, create, delete
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.routing.writes import open_deletions
from tidegate.sidecar.net.clients.dispatcher import GATED_BYTES_MAX

JAVA = "apache-kafka-java"
HELD = ["sarama", "librdkafka", "confluent-kafka-python", "kgo", "unknown", 0, 2]
AT_ONCE = about(0, 0.01)
NEW_TOPIC_S = about(0, 0.5)
"""With or without a deletion, the wait for a new topic's leader can last until the next metadata record."""
LEADERLESS = ErrorCode.LEADER_NOT_AVAILABLE
ALL_TOPICS = request(ApiKey.METADATA, 12, 2, {"topics": None}, about="consumer")


def metadata(*names, version=12):
    body = {"topics": [{"name": name} for name in names], "allow_auto_topic_creation": True}
    return request(ApiKey.METADATA, version, 2, body, about="consumer")


@asynccontextmanager
async def running(network, software="sarama", node_id=1, **settings):
    """Yields the sidecar, its topics, an admin client, and a consumer of "orders". Broker 2 has just become late."""
    async with simulated(network, cluster={"probe": {"min_interval_ms": 50}}, **settings) as sidecar:
        topics = TopicLogs(sidecar, "orders")
        topics.creates_automatically = True
        await wait(1)
        consumer = await sidecar.connect(node_id, first=api_versions(software))
        for _ in range(3):
            await consumer.ask(metadata("orders"))
        topics.stuck.add(LEADER)
        yield sidecar, topics, await sidecar.connect(1), consumer


async def asks(client, *names, version=12):
    """Returns the error code of each topic, and how long the response took."""
    sent_s = elapsed_s()
    topics = (await client.ask(metadata(*names, version=version)))["topics"]
    return [topic["error_code"] for topic in topics], elapsed_s() - sent_s


def consumers_requests(sidecar, node_id=1):
    return [each for each in sidecar.brokers[node_id].asked_for(ApiKey.METADATA) if each.client_id == "consumer"]


def execute_late(broker, api_key):
    """Makes the writes of an API take effect half a second after they have arrived."""
    execute = broker.handlers[api_key]

    async def handle(request):
        await wait(0.5)
        return execute(request)

    broker.handlers[api_key] = handle


def hold_for_a_late_broker(sidecar, seconds):
    """Makes the write barrier hold each response, because broker 2 is slow to show that it has the write."""
    for api_key in (ApiKey.API_VERSIONS, ApiKey.METADATA, ApiKey.LIST_OFFSETS):
        delay(sidecar.brokers[LEADER], api_key, seconds)


@pytest.mark.parametrize(("software", "version"), [(JAVA, 12), ("kafka-python", 3)])
@pytest.mark.parametrize("by_id", [False, True])
@in_simulated_time
async def test_java_and_kafka_python_are_never_held(network, software, version, by_id):
    async with running(network, software) as (_, topics, admin, consumer):
        await admin.send(delete(topics.ids["orders"] if by_id else "orders"))
        for _ in range(5):
            assert await asks(consumer, "orders", version=version) == ([LEADERLESS], AT_ONCE)
            await wait(0.1)
        topics.recover()
        await wait(0.2)
        assert (len(admin.responses), topics.ids) == (2, {})
        await admin.ask(create("orders"))
        assert (await consumer.ask(metadata("orders")))["topics"][0]["topic_id"] == topics.ids["orders"]


@pytest.mark.parametrize("software", HELD)
@pytest.mark.parametrize("version", [1, 12])
@in_simulated_time
async def test_any_other_library_waits_for_the_deleting_clients_topic(network, software, version):
    async with running(network, software) as (sidecar, topics, admin, consumer):
        execute_late(sidecar.brokers[1], ApiKey.CREATE_TOPICS)
        deleted = create_task(admin.ask(delete("orders")))
        await wait(0.01)
        asked = create_task(asks(consumer, "orders", version=version))
        await wait(1)
        topics.recover()
        await deleted
        await wait(0.09)
        created = create_task(admin.ask(create("orders")))
        await wait(0.4)
        assert (topics.ids, asked.done()) == ({}, False)
        new_id = (await created)["topics"][0]["topic_id"]
        assert ((await asked)[0], topics.ids) == ([0], {"orders": new_id})


@pytest.mark.parametrize("end", ["response", "disconnect"])
@in_simulated_time
async def test_a_request_after_the_deletion_creates_the_topic_100_ms_later(network, end):
    async with running(network) as (_, topics, admin, consumer):
        if end == "response":
            await admin.ask(delete("orders"))
        else:
            await admin.send(delete("orders"))
            admin.close()
        await consumer.send(metadata("orders"))
        await wait(0.09)
        assert "orders" not in topics.ids
        await wait(0.02)
        assert "orders" in topics.ids


@pytest.mark.parametrize("software", [JAVA, "librdkafka"])
@pytest.mark.parametrize("error", [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.TOPIC_AUTHORIZATION_FAILED])
@pytest.mark.parametrize("pause_s", [0, 0.03])
@in_simulated_time
async def test_retries_of_a_failing_deletion_do_not_keep_a_producer_from_its_topic(network, software, error, pause_s):
    async def retry():
        while "payments" not in topics.ids:
            await admin.ask(delete("payments"))
            await wait(pause_s)

    async with running(network, software) as (sidecar, topics, admin, producer):
        await producer.ask(ACKS_ONE)
        topics.recover()
        topics.deletion_error = error
        delay(sidecar.brokers[1], ApiKey.DELETE_TOPICS, 0.02)
        retries = create_task(retry())
        await wait(0.25)
        await producer.ask(metadata("payments"))
        assert "payments" in topics.ids
        await retries


@in_simulated_time
async def test_a_retry_that_deletes_the_topic_has_its_head_start(network):
    async with running(network, JAVA) as (_, topics, admin, consumer):
        topics.recover()
        topics.deletion_error = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        await admin.ask(delete("orders"))
        await wait(1)
        topics.deletion_error = 0
        await admin.ask(delete("orders"))
        await wait(0.09)
        assert (await asks(consumer, "orders"), topics.ids) == (([LEADERLESS], AT_ONCE), {})


@pytest.mark.parametrize("since", ["creation", "deletion", "many failures"])
@in_simulated_time
async def test_a_failed_deletion_is_forgotten(network, monkeypatch, since):
    async with running(network, JAVA) as (sidecar, topics, admin, consumer):
        topics.recover()
        await admin.ask(delete("payments"))
        if since == "creation":
            await admin.ask(create("payments"))
        elif since == "deletion":
            topics.add("payments")
            await admin.ask(delete("payments"))
        else:
            monkeypatch.setattr(open_deletions, "UNDELETED_MAX", 3)
            for name in "abc":
                await admin.ask(delete(name))
        await wait(1)
        await begin_slow_deletion(sidecar, admin, "payments")
        assert (await asks(consumer, "payments"))[0] == [LEADERLESS]
        assert "payments" not in topics.ids


@pytest.mark.parametrize("before", [[], [create, delete], [delete, create, delete]], ids=range(3))
@in_simulated_time
async def test_a_held_deletion_of_a_missing_topic_keeps_its_head_start(network, before):
    async with running(network) as (sidecar, topics, admin, consumer):
        topics.recover()
        for write in before:
            await admin.ask(write("payments"))
        hold_for_a_late_broker(sidecar, 0.6)
        deleted = create_task(admin.ask(delete("payments")))
        await wait(0.3)
        asked = create_task(asks(consumer, "payments"))
        assert not deleted.done()
        await deleted
        await wait(0.09)
        assert "payments" not in topics.ids
        await admin.ask(create("payments"))
        assert (await asked)[0] == [0]


@in_simulated_time
async def test_a_client_that_polls_learns_that_the_topic_is_gone(network):
    async with running(network) as (_, topics, admin, consumer):
        topics.creates_automatically = False
        topics.recover()
        await admin.ask(delete("orders"))
        assert await asks(consumer, "orders") == ([ErrorCode.UNKNOWN_TOPIC_OR_PARTITION], about(0.1, 0.01))


@in_simulated_time
async def test_a_connection_with_records_is_told_once_of_each_deletion(network):
    async with running(network) as (_, topics, admin, producer):
        await producer.ask(ACKS_ONE)
        topics.recover()
        for _ in range(2):
            await admin.ask(delete("orders"))
            assert await asks(producer, "orders") == ([LEADERLESS], AT_ONCE)
        await producer.send(metadata("orders"))
        await wait(0.11)
        assert "orders" in topics.ids


@in_simulated_time
async def test_a_response_that_still_has_the_topic_does_not_count_as_telling(network):
    async with running(network) as (sidecar, _, admin, producer):
        await producer.ask(ACKS_ONE)
        execute_late(sidecar.brokers[1], ApiKey.DELETE_TOPICS)
        await admin.send(delete("orders"))
        assert await asks(producer, "orders") == ([0], AT_ONCE)
        await wait(0.6)
        assert await asks(producer, "orders") == ([LEADERLESS], AT_ONCE)


@pytest.mark.parametrize(("behind", "waited_s"), [(b"", 3), (FETCH, 0.1), (create("payments"), 0)], ids=range(3))
@pytest.mark.parametrize("pause_s", [0, 0.001])
@in_simulated_time
async def test_a_request_that_cannot_wait_is_not_sent_again(network, behind, waited_s, pause_s):
    async with running(network) as (sidecar, topics, admin, consumer):
        await consumer.ask(FETCH)
        delay(sidecar.brokers[1], ApiKey.DELETE_TOPICS, 1)
        await admin.send(delete("orders"))
        await asks(consumer, "orders")
        delay(sidecar.brokers[1], ApiKey.METADATA, 0 if pause_s else 0.002)
        asked = create_task(asks(consumer, "orders"))
        await wait(0.001)
        await consumer.send(behind)
        assert await asked == ([LEADERLESS], about(waited_s, 0.01))
        await wait(5)
        assert "orders" not in topics.ids


@in_simulated_time
async def test_pipelined_requests_wait_together(network):
    async with running(network) as (sidecar, topics, admin, consumer):
        topics.recover()
        await admin.ask(delete("orders"))
        await consumer.send(metadata("orders") * 20)
        await admin.ask(create("orders"))
        await wait(1)
        assert [topics.ids["orders"] in response for response in consumer.responses[4:]] == [True] * 20
        assert len(consumers_requests(sidecar)) == 3 + 2 * 20


@in_simulated_time
async def test_resets_on_a_healthy_cluster_leave_no_read_unproven(network):
    async with running(network, node_id=LEADER) as (sidecar, topics, admin, consumer):
        topics.recover()
        for write in [delete("orders"), create("orders")] * 5:
            answered = len(admin.responses)
            await admin.send(write)
            for _ in range(40):
                await consumer.send(metadata("orders") + FETCH)
                await wait(0.02)
                if len(admin.responses) > answered:
                    break
        assert (len(admin.responses), len(topics.records)) == (11, 6)
        assert sidecar.app.driver.counters.requests[ApiKey.METADATA, "unproven"] == 0


async def refreshes(client, version=8, topics=None):
    """Returns the topics that a refresh without automatic creation finds, and how long the response took."""
    sent_s, body = elapsed_s(), {"topics": topics, "allow_auto_topic_creation": False}
    found = (await client.ask(request(ApiKey.METADATA, version, 2, body, about="consumer")))["topics"]
    return [topic["name"] for topic in found if not topic["error_code"]], elapsed_s() - sent_s


@pytest.mark.parametrize("asked", [None, [{"name": "orders"}], [{"name": "other"}]], ids=["all", "deleted", "other"])
@pytest.mark.parametrize(
    ("software", "version"), [(0, 8), (0, 5), ("sarama", 8)], ids=["kafka-go", "aiokafka", "sarama"]
)
@in_simulated_time
async def test_a_refresh_that_creates_no_topic_never_waits_for_a_deletion(network, software, version, asked):
    async with running(network, software) as (_, _, admin, client):
        await admin.send(delete("orders"))
        await wait(0.1)
        assert await refreshes(client, version, asked) == ([], about(0, 0.06))


@in_simulated_time
async def test_a_refresh_does_not_show_the_topic_of_a_later_write(network):
    async with running(network, 0) as (sidecar, topics, admin, writer):
        topics.recover()
        await admin.ask(delete("orders"))
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.02)
        refreshed = create_task(refreshes(writer))
        await wait(0.005)
        await writer.send(create("payments"))
        assert (await refreshed)[0] == []


@in_simulated_time
async def test_other_topics_are_still_created(network):
    async with running(network) as (_, topics, admin, consumer):
        await admin.send(delete("orders"))
        await consumer.ask(metadata("payments"))
        assert list(topics.ids) == ["payments"]


@in_simulated_time
async def test_a_request_with_too_many_names_to_compare_creates_nothing(network):
    async with running(network, JAVA) as (_, topics, admin, consumer):
        await admin.send(delete("orders"))
        await consumer.ask(metadata(*(f"t{number}" for number in range(1100)), "orders"))
        assert "orders" not in topics.ids


@in_simulated_time
async def test_an_earlier_request_creates_nothing_when_it_is_sent_during_the_deletion(network):
    async with running(network, JAVA) as (sidecar, topics, admin, consumer):
        delay(sidecar.brokers[1], ApiKey.CREATE_TOPICS, 1)
        await consumer.send(create("payments", timeout_ms=2000) + metadata("orders"))
        await admin.send(delete("orders"))
        await wait(2.5)
        assert (len(admin.responses), len(consumer.responses), list(topics.ids)) == (1, 6, ["payments"])


@in_simulated_time
async def test_a_routed_request_creates_nothing_and_leaves_its_shared_connection_free(network):
    async with running(network, node_id=LEADER) as (sidecar, topics, admin, consumer):
        await admin.ask(create("payments"))
        delay(sidecar.brokers[1], ApiKey.DELETE_TOPICS, 5)
        await admin.send(delete("orders"))
        asked = create_task(asks(consumer, "orders"))
        await wait(1)
        other = await sidecar.connect(LEADER)
        assert await asks(other, "payments") == ([0], AT_ONCE)
        assert (await asked, list(topics.ids)) == (([LEADERLESS], about(3)), ["payments"])
        held, later = consumers_requests(sidecar)
        assert later.connection == held.connection


# Unrelated topics


def creations(sidecar, node_id=1, skipped=3):
    """Returns the topics of each of the consumer's requests that may create topics, except its first ``skipped``."""
    bodies = [each.body for each in consumers_requests(sidecar, node_id)[skipped:]]
    return [[each["name"] for each in body["topics"]] for body in bodies if body.get("allow_auto_topic_creation", True)]


async def begin_slow_deletion(sidecar, admin, *names):
    """Sends a DeleteTopics request that takes effect at once, and whose response takes two seconds."""
    delay(sidecar.brokers[1], ApiKey.DELETE_TOPICS, 2)
    await admin.send(delete(*names))


@pytest.mark.parametrize("software", ["kafka-python", 0, "sarama"])
@pytest.mark.parametrize("version", [0, 4, 8, 12])
@in_simulated_time
async def test_a_request_that_names_a_deleted_topic_creates_its_unrelated_topics_at_once(network, software, version):
    async with running(network, software) as (sidecar, topics, admin, producer):
        topics.recover()
        await begin_slow_deletion(sidecar, admin, "orders")
        assert await asks(producer, "orders", "payments", version=version) == ([LEADERLESS, 0], NEW_TOPIC_S)
        assert (list(topics.ids), creations(sidecar)) == (["payments"], [["payments"]])


@pytest.mark.parametrize("software", HELD)
@in_simulated_time
async def test_a_request_that_also_names_an_existing_topic_is_not_held(network, software):
    async with running(network, software) as (sidecar, topics, admin, producer):
        topics.add("payments")
        topics.recover()
        await begin_slow_deletion(sidecar, admin, "orders")
        assert await asks(producer, "orders", "payments") == ([LEADERLESS, 0], about(0, 0.06))
        assert len(consumers_requests(sidecar)) == 3 + 1


@in_simulated_time
async def test_a_request_with_too_many_names_to_compare_is_not_held_and_creates_its_unrelated_topic(network):
    async with running(network) as (sidecar, topics, admin, producer):
        names = [f"t{number}" for number in range(1100)]
        topics.add(*names)
        topics.recover()
        await begin_slow_deletion(sidecar, admin, "orders")
        codes, waited_s = await asks(producer, *names, "orders", "payments")
        assert (codes[-2:], waited_s, creations(sidecar)) == ([LEADERLESS, 0], NEW_TOPIC_S, [["payments"]])


@pytest.mark.parametrize(("pause_s", "created"), [(1, []), (29, []), (31, ["payments"])])
@pytest.mark.parametrize("settings", [{}, {"consistency": NO_BARRIER}], ids=["default", "no barrier"])
@in_simulated_time
async def test_topics_that_are_deleted_one_by_one_wait_for_the_last_deletion(network, settings, pause_s, created):
    async with running(network, JAVA, **settings) as (sidecar, topics, admin, producer):
        topics.add("payments")
        topics.recover()
        await admin.ask(delete("payments"))
        await wait(pause_s)
        await begin_slow_deletion(sidecar, admin, "orders")
        await producer.ask(metadata("orders", "payments"))
        assert list(topics.ids) == created


@in_simulated_time
async def test_a_topic_stays_unrelated_after_a_deletion_that_has_deleted_nothing(network):
    async with running(network, JAVA) as (sidecar, topics, admin, producer):
        topics.recover()
        await admin.ask(delete("payments"))
        await wait(0.2)
        await begin_slow_deletion(sidecar, admin, "orders")
        await producer.ask(metadata("orders", "payments"))
        assert list(topics.ids) == ["payments"]


@in_simulated_time
async def test_a_topic_that_cannot_be_created_is_tried_once(network):
    async with running(network) as (sidecar, topics, admin, producer):
        topics.creates_automatically = False
        await admin.send(delete("orders"))
        assert await asks(producer, "orders", "payments") == ([LEADERLESS] * 2, about(0, 0.06))
        assert (len(consumers_requests(sidecar)), creations(sidecar)) == (3 + 3, [["payments"]])


@in_simulated_time
async def test_pipelined_requests_for_unrelated_topics_get_complete_responses(network):
    async with running(network, JAVA) as (sidecar, topics, admin, producer):
        await begin_slow_deletion(sidecar, admin, "orders")
        await producer.send(b"".join(metadata("orders", f"new{number}") + FETCH for number in range(5)))
        await wait(1.5)
        assert [b"orders" in response for response in producer.responses[4:]] == [True, False] * 5
        assert sorted(topics.ids) == [f"new{number}" for number in range(5)]


@asynccontextmanager
async def pinned(network, **settings):
    """Yields the sidecar, its topics, an admin client, and a client whose reads can go only to broker 2."""
    async with simulated(network, **with_logins(scram_users=("carol",)), **settings) as sidecar:
        topics = TopicLogs(sidecar, "orders")
        await wait(1)
        admin, client = await sidecar.connect(1), await sidecar.connect(LEADER)
        await admin.log_in("alice")
        await client.log_in_with_scram()
        await client.ask(metadata("orders", "payments"))
        topics.creates_automatically = True
        yield sidecar, topics, admin, client


@in_simulated_time
async def test_a_refresh_at_a_stuck_broker_creates_its_unrelated_topic_without_a_long_wait(network):
    """With the write barrier, a request for a missing topic does not count as a refresh."""
    async with pinned(network, consistency=NO_BARRIER) as (sidecar, topics, admin, producer):
        await producer.ask(ACKS_ONE)
        topics.stuck.add(LEADER)
        await admin.ask(create("refunds"))
        await begin_slow_deletion(sidecar, admin, "orders")
        assert await asks(producer, "orders", "payments") == ([0, LEADERLESS], about(0.3, 0.01))
        assert sorted(topics.ids) == ["payments", "refunds"]


@in_simulated_time
async def test_a_queued_request_for_unrelated_topics_leaves_out_a_topic_whose_deletion_has_opened_since(network):
    async with pinned(network) as (sidecar, topics, admin, producer):
        await begin_slow_deletion(sidecar, admin, "orders")
        earlier = len(consumers_requests(sidecar, LEADER))
        delay(sidecar.brokers[LEADER], ApiKey.METADATA, 0.1)
        asked = create_task(asks(producer, "orders", "payments", "refunds"))
        await wait(0.05)
        # Another client sees a newer topic. So the request for the two unrelated topics has to wait for broker 2.
        topics.stuck.add(LEADER)
        topics.add("payments")
        other = await sidecar.connect(1)
        await other.log_in("alice")
        await other.ask(METADATA)
        await wait(0.2)
        assert len(consumers_requests(sidecar, LEADER)) == earlier + 1
        await other.send(delete("payments"))
        topics.recover()
        codes, _ = await asked
        assert (creations(sidecar, LEADER, earlier), list(topics.ids)) == ([["refunds"]], ["refunds"])
        assert codes == [LEADERLESS, LEADERLESS, 0]


@in_simulated_time
async def test_a_request_is_held_only_once(network):
    async with pinned(network) as (sidecar, topics, admin, consumer):
        await admin.ask(delete("orders"))
        asked = create_task(asks(consumer, "orders"))
        await wait(0.05)
        # The repeated request has to wait for broker 2, and meanwhile the next deletion opens.
        topics.stuck.add(LEADER)
        topics.add("refunds")
        await admin.ask(METADATA)
        await wait(0.2)
        await begin_slow_deletion(sidecar, admin, "orders")
        topics.recover()
        assert await asked == ([LEADERLESS], about(0.25))


@pytest.mark.parametrize("later", [metadata("payments"), ALL_TOPICS], ids=["one topic", "all topics"])
@pytest.mark.parametrize("pause_s", [0, 0.5])
@in_simulated_time
async def test_a_held_response_does_not_delay_a_later_read_of_unrelated_topics(network, later, pause_s):
    async with running(network) as (sidecar, topics, admin, client):
        topics.add("payments")
        topics.recover()
        await begin_slow_deletion(sidecar, admin, "orders")
        await client.send(metadata("orders"))
        await wait(pause_s)
        await client.send(later)
        await wait(0.06)
        assert ([b"payments" in each for each in client.responses[4:]], list(topics.ids)) == (
            [False, True],
            ["payments"],
        )


@pytest.mark.parametrize("names", [["orders"], ["orders", "refunds"]], ids=["held", "split"])
@in_simulated_time
async def test_a_request_is_not_repeated_behind_a_write_that_was_too_large_to_queue(network, names):
    async with running(network) as (sidecar, topics, admin, client):
        topics.recover()
        await admin.ask(delete("orders"))
        delay(sidecar.brokers[1], ApiKey.METADATA, 0.02)
        topic = {"name": "payments", "configs": [{"name": "padding", "value": "x" * 1000}] * (GATED_BYTES_MAX // 1000)}
        await client.send(metadata(*names) + request(ApiKey.CREATE_TOPICS, 7, 21, {"topics": [topic]}))
        await wait(5)
        assert (len(client.responses), len(consumers_requests(sidecar)), list(topics.ids)) == (6, 3 + 1, ["payments"])
