"""No record that a client of the sidecar sends is acknowledged into the log of a deleted topic."""

import asyncio
import struct
from contextlib import asynccontextmanager
from functools import partial
from unittest.mock import patch

import pytest

from tests.support import fake_broker
from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import delay, logged, wait
from tests.unit.sidecar.net.credentials.directory import (
    Directory,
    cut_own_connections,
    is_healthy,
    logged_in,
    seconds_until,
)
from tests.unit.sidecar.net.messages import request
from tests.unit.sidecar.net.simulated_sidecar import simulated, with_logins
from tests.unit.sidecar.net.topic_logs import LEADER, TopicLogs, api_versions, create, delete, errors, produce
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.sidecar.net.clients.dispatcher import Dispatcher

REFUSED = [ErrorCode.NOT_LEADER_OR_FOLLOWER]
ACCEPTED = [ErrorCode.NONE]
RETRY_S = 0.1
FEW_PROBES = {"probe": {"min_interval_ms": 50}}
"""Each wait for a stuck broker then takes little real time."""
DESCRIBE_ORDERS = request(ApiKey.METADATA, 12, 2, {"topics": [{"name": "orders"}], "allow_auto_topic_creation": False})


class Scene:
    """The topics "orders" and "payments", an admin client, and a producer that has already sent records."""

    def __init__(self, sidecar, topics, admin, producer):
        self.sidecar, self.topics, self.admin, self.producer = sidecar, topics, admin, producer
        self.old_id = topics.ids["orders"]

    async def recreate(self, *, stuck=True, version=6):
        if stuck:
            self.topics.stuck.add(LEADER)
        await self.admin.ask(delete("orders", version=version))
        await self.admin.ask(create("orders"))

    async def send(self, *topics, **fields):
        return errors(await self.producer.ask(produce(*topics, **fields)))

    async def retry_until_accepted(self, within_s):
        end_s = elapsed_s() + within_s
        while await self.send("orders", records=b"retried") != {"orders": ACCEPTED}:
            assert elapsed_s() < end_s, "the records are still refused"
            await wait(RETRY_S)
        assert self.topics.stored("orders") == [b"retried"]

    async def break_probe(self):
        """Resets the leader's probe connection, while the leader's `max.connections.per.ip` admits no other."""
        leader = self.sidecar.brokers[LEADER]
        leader.connections_max = 0
        await self.send("payments")
        kept = leader.asked_for(ApiKey.PRODUCE)[-1].connection
        for number in leader._writers.keys() - {kept}:
            leader.hang_up(number)
        await wait(0.1)

    async def keep_sending(self, topic, duration_s, pause_s=RETRY_S):
        """Returns the different results of the Produce requests in this time."""
        end_s, results = elapsed_s() + duration_s, set()
        while elapsed_s() < end_s:
            results |= set((await self.send(topic))[topic])
            await wait(pause_s)
        return list(results)

    def pause(self):
        """Makes the leader handle no request until the returned event is set."""
        leader, resumed = self.sidecar.brokers[LEADER], asyncio.Event()

        async def handle_later(handle, request):
            await resumed.wait()
            return handle(request)

        leader.handlers |= {key: partial(handle_later, handle) for key, handle in leader.handlers.items()}
        return resumed

    async def count_inspected(self):
        """Returns how many of five Produce requests the relay does not forward by itself."""
        with patch.object(Dispatcher, "request", autospec=True, side_effect=Dispatcher.request) as inspected:
            for _ in range(5):
                assert await self.send("payments") == {"payments": ACCEPTED}
        return inspected.call_count

    @property
    def unproven(self):
        return self.sidecar.counters.requests.get((ApiKey.PRODUCE, "unproven"), 0)


@asynccontextmanager
async def running(network, *, refuses_quorum=False, **consistency):
    async with simulated(network, cluster=FEW_PROBES, consistency=consistency) as sidecar:
        sidecar.cluster.refuses_quorum = refuses_quorum
        topics = TopicLogs(sidecar, "orders", "payments")
        await wait(1)
        scene = Scene(sidecar, topics, await sidecar.connect(1), await sidecar.connect(LEADER))
        assert await scene.send("payments") == {"payments": ACCEPTED}
        topics.stored("payments").clear()
        yield scene


@pytest.mark.parametrize("write_barrier", ["auto", "effective", "visible", "on_use"])
@pytest.mark.parametrize("is_new_producer", [False, True])
@in_simulated_time
async def test_records_reach_the_new_log_once_the_stuck_broker_has_caught_up(network, write_barrier, is_new_producer):
    async with running(network, write_barrier=write_barrier) as scene:
        await scene.recreate()
        if is_new_producer:
            scene.producer = await scene.sidecar.connect(LEADER)
        assert await scene.send("orders") == {"orders": REFUSED}
        await wait(10)
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=1)
        assert (scene.topics.records[scene.old_id], scene.unproven) == ([], 0)


@in_simulated_time
async def test_without_the_write_barrier_the_stuck_broker_loses_the_record(network):
    async with running(network, write_barrier="none") as scene:
        await scene.recreate()
        assert await scene.send("orders") == {"orders": ACCEPTED}
        assert (scene.topics.records[scene.old_id], scene.topics.stored("orders")) == ([b"record"], [])


@pytest.mark.logs("gets NOT_LEADER_OR_FOLLOWER for records")
@pytest.mark.parametrize("version", [3, 8, 9, 12])
@in_simulated_time
async def test_other_topics_of_the_request_are_forwarded_at_once(network, version, caplog):
    async with running(network) as scene:
        await scene.recreate()
        sent_s = elapsed_s()
        response = await scene.producer.ask(produce("payments", "orders", "other", version=version, partitions=2))
        assert elapsed_s() - sent_s < 0.001
        unknown = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]
        assert errors(response) == {"orders": 2 * REFUSED, "payments": 2 * ACCEPTED, "other": 2 * unknown}
        assert response["throttle_time_ms"] == 7
        assert (scene.topics.stored("payments"), scene.topics.records[scene.old_id]) == (2 * [b"record"], [])
        assert any("broker 2 is not known to have applied the deletion" in text for _, text in logged(caplog))


@pytest.mark.parametrize(
    "software", ["apache-kafka-java", "librdkafka", "confluent-kafka-python", "kafka-python", "kgo", "sarama", 0]
)
@in_simulated_time
async def test_a_library_that_retries_each_partition_gets_a_partial_refusal(network, software):
    async with running(network) as scene:
        await scene.recreate()
        scene.producer = await scene.sidecar.connect(LEADER, first=api_versions(software))
        assert await scene.send("orders", "payments") == {"orders": REFUSED, "payments": ACCEPTED}


@pytest.mark.parametrize(
    ("software", "client_id", "payments"),
    [
        (None, "kafka-python-producer-12", ACCEPTED),
        (None, "sarama", ACCEPTED),
        (2, "sarama", ACCEPTED),
        (None, "producer-1", REFUSED),
        (None, "kafka-python-producer-", REFUSED),
        (None, "sarama-2", REFUSED),
        (None, "my-sarama", REFUSED),
        ("unknown", "sarama", REFUSED),
    ],
)
@in_simulated_time
async def test_two_default_client_ids_stand_in_for_a_missing_software_name(network, software, client_id, payments):
    async with running(network) as scene:
        await scene.recreate()
        scene.producer = await scene.sidecar.connect(LEADER, first=software and api_versions(software))
        assert await scene.send("orders", "payments", client_id=client_id) == {"orders": REFUSED, "payments": payments}


@pytest.mark.parametrize("sent", [[], [2], ["@platformatic/kafka"], [0, "unknown"], ["apache-kafka-java", 2]], ids=str)
@in_simulated_time
async def test_any_other_client_gets_the_whole_request_refused(network, sent):
    async with running(network) as scene:
        await scene.recreate()
        scene.producer = await scene.sidecar.connect(LEADER, first=None)
        for software in sent:
            await scene.producer.ask(api_versions(software))
        for _ in range(3):
            assert await scene.send("orders", "payments", records=b"mixed") == {"orders": REFUSED, "payments": REFUSED}
            await wait(RETRY_S)
        assert await scene.send("payments", records=b"next") == {"payments": ACCEPTED}
        assert (scene.topics.stored("payments"), scene.unproven) == ([b"next"], 0)


@in_simulated_time
async def test_a_pipelined_request_does_not_overtake_the_other_topic_of_a_whole_refusal(network):
    async with running(network) as scene:
        await scene.recreate()
        producer = await scene.sidecar.connect(LEADER, first=None)
        await producer.send(produce("orders", "payments") + produce("payments") + produce("other"))
        assert list(map(errors_in, producer.responses)) == [
            {"orders": REFUSED, "payments": REFUSED},
            {"payments": REFUSED},
            {"other": [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION]},
        ]


def batch_header(sequence, epoch=0):
    return struct.pack(">16xb26xqhii", 2, 7, epoch, sequence, 1)


@pytest.mark.parametrize("ending", ["retry", "retry with another topic", "new epoch", "timeout"])
@in_simulated_time
async def test_an_idempotent_batch_does_not_overtake_a_refused_one_however_late_it_arrives(network, ending):
    async with running(network) as scene:
        await scene.recreate()
        assert await scene.send("orders", records=batch_header(5)) == {"orders": REFUSED}
        scene.topics.recover()
        await wait(1.5)
        assert await scene.send("orders", records=batch_header(6)) == {"orders": REFUSED}
        assert await scene.send("payments", records=batch_header(6)) == {"payments": ACCEPTED}
        if ending == "retry":
            assert await scene.send("orders", records=batch_header(5)) == {"orders": ACCEPTED}
        elif ending == "retry with another topic":
            assert (await scene.send("orders", "payments", records=batch_header(5)))["orders"] == ACCEPTED
        await wait(2 if ending == "timeout" else 0)
        later = batch_header(6, epoch=int(ending == "new epoch"))
        assert await scene.send("orders", records=later) == {"orders": ACCEPTED}


@in_simulated_time
async def test_by_id_only_the_old_id_is_refused(network):
    async with running(network) as scene:
        await scene.recreate()
        old, new, other = scene.old_id, scene.topics.ids["orders"], scene.topics.ids["payments"]
        assert await scene.send(old, new, other) == {old: REFUSED, new: [ErrorCode.UNKNOWN_TOPIC_ID], other: ACCEPTED}
        assert scene.unproven == 0


@pytest.mark.parametrize("is_known_before", [True, False])
@in_simulated_time
async def test_if_the_deletion_names_no_id_the_old_id_comes_from_metadata(network, is_known_before):
    async with running(network) as scene:
        await scene.admin.ask(request(ApiKey.METADATA, 12, 2, {"topics": [{"name": "payments"}]}))
        if is_known_before:
            await scene.admin.ask(DESCRIBE_ORDERS)
        await scene.recreate(version=4)
        if not is_known_before:
            # A produce behind the read makes the sidecar return the stuck broker's stale response.
            scene.sidecar.brokers[1].queue_s = 0.9
            stale = await scene.producer.ask(DESCRIBE_ORDERS + produce("payments"))
            assert stale["topics"][0]["topic_id"] == scene.old_id
            scene.sidecar.brokers[1].queue_s = 0
            await wait(3)
        assert (await scene.admin.ask(DESCRIBE_ORDERS))["topics"][0]["topic_id"] == scene.topics.ids["orders"]
        other = scene.topics.ids["payments"]
        assert (await scene.send(scene.old_id, other), scene.unproven) == ({scene.old_id: REFUSED, other: ACCEPTED}, 0)


@in_simulated_time
async def test_a_topic_that_was_deleted_by_id_is_refused_by_name(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.ask(delete(scene.old_id))
        assert await scene.send("orders") == {"orders": REFUSED}


@in_simulated_time
async def test_a_topic_that_somebody_else_has_just_deleted_is_refused_too(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        del scene.topics.ids["orders"]
        await scene.recreate()
        assert await scene.send("orders") == {"orders": REFUSED}


@pytest.mark.parametrize("error", [ErrorCode.REQUEST_TIMED_OUT, ErrorCode.TOPIC_AUTHORIZATION_FAILED])
@in_simulated_time
async def test_a_failed_deletion_refuses_nothing(network, error):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        scene.topics.deletion_error = error
        await scene.admin.ask(delete("orders"))
        assert await scene.send("orders") == {"orders": ACCEPTED}
        assert scene.topics.stored("orders") == [b"record"]


@in_simulated_time
async def test_another_client_creates_the_topic_while_the_deletion_is_held(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.send(delete("orders"))
        await (await scene.sidecar.connect(1)).ask(create("orders", timeout_ms=500))
        assert len(scene.admin.responses) == 1, "only ApiVersions has been answered"
        assert await scene.send("orders") == {"orders": REFUSED}


@in_simulated_time
async def test_the_creation_of_another_topic_does_not_start_the_refusal(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.send(delete("orders"))
        await (await scene.sidecar.connect(1)).send(create("orders"))
        await (await scene.sidecar.connect(1)).ask(create("refunds", timeout_ms=500))
        assert await scene.send("orders") == {"orders": ACCEPTED}, "no client has a response about this topic"
        await wait(3)
        assert await scene.send("orders") == {"orders": REFUSED}


@in_simulated_time
async def test_overlapping_writes_on_a_healthy_cluster_fail_no_record_of_another_topic(network):
    async with running(network) as scene:
        creator = await scene.sidecar.connect(1)
        scene.producer = await scene.sidecar.connect(LEADER, first=None)
        scene.topics.has_no_ops = False
        await scene.admin.send(delete("orders"))
        await creator.send(create("orders"))
        for _ in range(50):
            assert await scene.send("orders", "payments") == {"orders": ACCEPTED, "payments": ACCEPTED}
            await wait(0.01)
        assert scene.unproven > 0
        assert await scene.send("orders") == {"orders": REFUSED}


@in_simulated_time
async def test_a_broker_that_hangs_after_overlapping_writes_gets_whole_requests_refused_soon(network):
    async with running(network) as scene:
        creator = await scene.sidecar.connect(1)
        scene.producer = await scene.sidecar.connect(LEADER, first=None)
        scene.topics.stuck.add(LEADER)
        await scene.admin.send(delete("orders"))
        await creator.send(create("orders"))
        await wait(0.1)
        scene.topics.stuck, scene.topics.applying = set(), {LEADER}
        await wait(3)
        assert await scene.send("orders", "payments") == {"orders": REFUSED, "payments": REFUSED}


@in_simulated_time
async def test_the_deleting_client_leaves_while_its_response_is_held(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.send(delete("orders"))
        scene.admin.close()
        await wait(4)
        scene.topics.add("orders")
        assert await scene.send("orders") == {"orders": REFUSED}


@in_simulated_time
async def test_pipelined_requests_are_answered_in_order(network):
    async with running(network) as scene:
        await scene.recreate()
        delay(scene.sidecar.brokers[LEADER], ApiKey.PRODUCE, 0.2)
        requested = [["payments"], ["orders"], ["orders", "payments"], ["payments"], ["orders"]]
        frames = [produce(*names, records=b"%d" % n, correlation_id=n) for n, names in enumerate(requested)]
        scene.producer.responses.clear()
        await scene.producer.send(b"".join([*frames[:2], DESCRIBE_ORDERS[:8], b"\0\0\0c", DESCRIBE_ORDERS[12:]]))
        await scene.producer.send(b"".join(frames[2:]))
        await wait(2)
        responses = scene.producer.responses
        assert [int.from_bytes(payload[:4]) for payload in responses] == [0, 1, ord("c"), 2, 3, 4]
        del responses[2]
        assert list(map(errors_in, responses)) == [
            {name: REFUSED if name == "orders" else ACCEPTED for name in names} for names in requested
        ]
        assert scene.topics.stored("payments") == [b"0", b"2", b"3"]


def errors_in(payload):
    return errors(decode_response(ApiKey.PRODUCE, 9, payload, response_body_offset(payload, ApiKey.PRODUCE, 9)))


@in_simulated_time
async def test_a_request_behind_a_refused_request_does_not_overtake_its_retry(network):
    async with running(network) as scene:
        await scene.recreate()
        delay(scene.sidecar.brokers[LEADER], ApiKey.PRODUCE, 2)
        scene.producer.responses.clear()
        await scene.producer.send(produce("orders", records=b"first"))
        scene.topics.recover()
        await wait(1.5)
        await scene.producer.send(produce("orders", records=b"second"))
        await wait(3)
        assert list(map(errors_in, scene.producer.responses)) == 2 * [{"orders": REFUSED}]
        for records in (b"first", b"second"):
            assert await scene.send("orders", records=records) == {"orders": ACCEPTED}
        assert scene.topics.stored("orders") == [b"first", b"second"]


@in_simulated_time
async def test_the_refusal_of_one_topic_does_not_prolong_that_of_another(network):
    async with running(network, write_barrier="effective") as scene:
        await scene.recreate()
        recreated_at = scene.sidecar.cluster.offset
        await wait(1)
        await scene.admin.ask(delete("later"))
        # The leader applies the first deletion, and is stuck again before the second.
        scene.topics.recover()
        scene.topics.stuck.add(LEADER)
        scene.sidecar.brokers[LEADER].position = recreated_at
        await wait(1.5)
        assert await scene.send("orders", "later") == {"orders": REFUSED, "later": REFUSED}
        scene.sidecar.brokers[LEADER].position += 1
        for _ in range(15):
            await wait(0.02)
            found = await scene.send("orders", "later")
        assert found == {"orders": ACCEPTED, "later": REFUSED}


@in_simulated_time
async def test_a_large_request_that_arrives_in_pieces_is_inspected(network, monkeypatch):
    monkeypatch.setattr(fake_broker, "FRAME_BYTES_MAX", 1 << 23)
    async with running(network) as scene:
        await scene.recreate()
        records = bytes(1_500_000)
        assert await scene.send("payments", "orders", records=records) == {"orders": REFUSED, "payments": ACCEPTED}
        assert (scene.topics.stored("payments"), scene.topics.records[scene.old_id]) == ([records], [])


@pytest.mark.ci
@in_simulated_time
async def test_a_large_response_gets_the_refused_partitions_too(network):
    async with running(network) as scene:
        await scene.recreate()
        found = await scene.send("payments", "orders", partitions=4000)
        assert found == {"orders": 4000 * REFUSED, "payments": 4000 * ACCEPTED}


@pytest.mark.logs("might append to the log of a deleted topic")
@pytest.mark.parametrize("case", ["too large", "too many partitions", "unknown id"])
@in_simulated_time
async def test_a_request_with_unknown_topics_is_forwarded_and_counted(network, monkeypatch, case, caplog):
    monkeypatch.setattr(fake_broker, "FRAME_BYTES_MAX", 1 << 23)
    async with running(network) as scene:
        await scene.recreate(version=4)
        sent = {
            "too large": produce("orders", records=bytes(4_200_000)),
            "too many partitions": produce("orders", partitions=4097),
            "unknown id": produce(scene.old_id),
        }[case]
        await scene.producer.ask(sent)
        assert scene.sidecar.brokers[LEADER].asked_for(ApiKey.PRODUCE)[-1].payload == sent[4:]
        assert scene.unproven == 1
        assert any("broker 2 might append to the log of a deleted topic" in text for _, text in logged(caplog))


@in_simulated_time
async def test_acks_zero_is_forwarded_unchanged(network):
    async with running(network) as scene:
        await scene.recreate()
        for _ in range(2):
            await scene.producer.send(sent := produce("orders", acks=0))
            assert scene.sidecar.brokers[LEADER].asked_for(ApiKey.PRODUCE)[-1].payload == sent[4:]
            assert await scene.send("orders") == {"orders": REFUSED}
        assert scene.unproven == 0


@pytest.mark.parametrize("by_sidecar", [True, False])
@in_simulated_time
async def test_the_refusal_lasts_while_the_new_topic_is_visible_but_not_applied(network, by_sidecar):
    async with running(network) as scene:
        topics = scene.topics
        topics.stuck.add(LEADER)
        await scene.admin.ask(delete("orders"))
        await scene.admin.ask(create("orders")) if by_sidecar else topics.add("orders")
        topics.stuck, topics.applying = set(), {LEADER}
        for _ in range(5):
            await wait(1)
            assert await scene.send("orders") == {"orders": REFUSED}
        topics.recover()
        await scene.retry_until_accepted(within_s=1)


@in_simulated_time
async def test_a_briefly_late_broker_that_shows_both_writes_at_once_is_refused(network):
    async with running(network, write_barrier="on_use") as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.ask(delete("orders"))
        await scene.admin.send(create("orders", timeout_ms=1000))
        scene.topics.stuck, scene.topics.applying = set(), {LEADER}
        await wait(1)
        assert await scene.send("orders") == {"orders": REFUSED}


@pytest.mark.ci
@pytest.mark.parametrize("answers_probes", [True, False])
@pytest.mark.parametrize("is_fenced_first", [True, False])
@in_simulated_time
async def test_fencing_does_not_end_the_refusal(network, answers_probes, is_fenced_first):
    async with running(network) as scene:
        cluster, leader = scene.sidecar.cluster, scene.sidecar.brokers[LEADER]
        answer_probe = leader.handlers[ApiKey.API_VERSIONS]

        async def fence():
            cluster.listed = {1: cluster.addresses()[1]}
            if not answers_probes:
                leader.handlers[ApiKey.API_VERSIONS] = lambda request: None
            await wait(45)
            assert (LEADER in scene.sidecar.app.driver.core.cluster.view.brokers) == answers_probes

        scene.topics.stuck.add(LEADER)
        for step in (fence, scene.recreate) if is_fenced_first else (scene.recreate, fence):
            await step()
        assert await scene.send("orders", "payments") == {"orders": REFUSED, "payments": ACCEPTED}
        cluster.listed, leader.handlers[ApiKey.API_VERSIONS] = None, answer_probe
        await scene.admin.ask(DESCRIBE_ORDERS)
        await wait(2)
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=2)


@pytest.mark.parametrize("has_caught_up", [True, False])
@in_simulated_time
async def test_after_lost_connections_the_brokers_offset_decides(network, has_caught_up):
    async with running(network) as scene:
        await scene.recreate()
        leader = scene.sidecar.brokers[LEADER]
        await leader.stop()
        await wait(2)
        if has_caught_up:
            scene.topics.recover()
        await leader.start()
        await wait(3)
        scene.producer = await scene.sidecar.connect(LEADER)
        if has_caught_up:
            await scene.retry_until_accepted(within_s=1)
        else:
            assert await scene.send("orders") == {"orders": REFUSED}


@pytest.mark.parametrize("pause_s", [RETRY_S, 5])
@in_simulated_time
async def test_a_broker_that_answers_clients_but_cannot_be_probed_gets_the_records(network, pause_s, caplog):
    async with running(network) as scene:
        await scene.break_probe()
        await scene.recreate(stuck=False)
        assert await scene.keep_sending("orders", 2.9, pause_s) == REFUSED
        await scene.retry_until_accepted(within_s=0.4)
        assert scene.unproven == 1
        assert any("the sidecar cannot probe it" in text for _, text in logged(caplog))


@in_simulated_time
async def test_answers_to_any_request_count_while_the_broker_cannot_be_probed(network):
    async with running(network) as scene:
        await scene.break_probe()
        assert await scene.keep_sending("payments", 3.2) == ACCEPTED
        for _ in range(2):
            scene.admin.responses.clear()
            await scene.admin.send(delete("orders") + create("orders"))
            while len(scene.admin.responses) < 2:
                await scene.keep_sending("payments", RETRY_S)
            await wait(RETRY_S)
            await scene.send("payments")
            await scene.retry_until_accepted(within_s=0)


@pytest.mark.ci
@in_simulated_time
async def test_a_successful_probe_resumes_the_refusal_and_restarts_the_count(network):
    async with running(network) as scene:
        await scene.recreate()
        for _ in range(2):
            assert await scene.keep_sending("orders", 4) == REFUSED
            await scene.break_probe()
            assert await scene.keep_sending("orders", 2.9) == REFUSED
            await scene.keep_sending("orders", 0.4)
            assert await scene.send("orders") == {"orders": ACCEPTED}
            scene.sidecar.brokers[LEADER].connections_max = None
            await wait(15)


@pytest.mark.parametrize("answers_s", [None, 0.5, 4], ids=["working probe", "few answers", "answers for long"])
@in_simulated_time
async def test_a_paused_broker_is_refused_until_it_has_applied_the_deletion(network, answers_s):
    async with running(network) as scene:
        if answers_s is not None:
            await scene.break_probe()
        await scene.keep_sending("payments", answers_s or 4)
        resumed = scene.pause()
        await scene.recreate()
        scene.producer.responses.clear()
        for _ in range(4):
            await scene.producer.send(produce("orders"))
            await wait(2)
        resumed.set()
        await wait(RETRY_S)
        assert list(map(errors_in, scene.producer.responses)) == 4 * [{"orders": REFUSED}]
        assert await scene.keep_sending("orders", 2.5) == REFUSED
        assert (scene.topics.records[scene.old_id], scene.unproven) == ([], 0)


@pytest.mark.ci
@pytest.mark.parametrize("is_fenced", [False, True])
@in_simulated_time
async def test_a_pause_is_noticed_although_the_producer_sends_nothing_during_the_refusal(network, is_fenced):
    async with running(network) as scene:
        await scene.break_probe()
        await scene.keep_sending("payments", 4)
        resumed = scene.pause()
        await scene.producer.send(produce("payments"))
        if is_fenced:
            scene.sidecar.cluster.listed = {1: scene.sidecar.cluster.addresses()[1]}
            await wait(45)
        await scene.recreate()
        await wait(2)
        resumed.set()
        await wait(0.001)
        assert await scene.keep_sending("orders", 2.5) == REFUSED
        assert (scene.topics.records[scene.old_id], scene.unproven) == ([], 0)


@in_simulated_time
async def test_the_refusal_ends_although_the_log_gets_no_later_record(network):
    async with running(network) as scene:
        scene.topics.has_no_ops = False
        await scene.recreate()
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=3)


@pytest.mark.ci
@in_simulated_time
async def test_the_refusal_ends_although_the_controllers_are_down(network):
    async with running(network) as scene:
        await scene.recreate()
        scene.topics.has_no_ops = False
        for broker in scene.sidecar.brokers.values():
            broker.handlers[ApiKey.DESCRIBE_QUORUM] = lambda request: {"error_code": ErrorCode.REQUEST_TIMED_OUT}
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=10)


@in_simulated_time
async def test_a_cluster_that_refuses_describe_quorum_is_protected_too(network):
    async with running(network, refuses_quorum=True) as scene:
        await scene.recreate()
        assert scene.sidecar.app.driver.core.cluster.head_is_refused
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=1)


@in_simulated_time
async def test_the_refusal_ends_if_the_broker_stops_reporting_its_offset(network):
    async with running(network) as scene:
        await scene.recreate()
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.topics.recover()
        del scene.sidecar.brokers[LEADER].versions[ApiKey.DESCRIBE_QUORUM]
        scene.topics.stuck.add(LEADER)
        scene.sidecar.brokers[LEADER].position = None
        await scene.retry_until_accepted(within_s=1)


@in_simulated_time
async def test_a_replaced_metadata_log_ends_the_refusal(network):
    async with running(network) as scene:
        await scene.recreate()
        assert await scene.send("orders") == {"orders": REFUSED}
        scene.sidecar.cluster.offset = 10
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=3)


@pytest.mark.parametrize("write_barrier", ["auto", "effective", "visible", "on_use"])
@pytest.mark.parametrize("pause_s", [0, 0.3, 5])
@pytest.mark.parametrize("refuses_quorum", [False, True])
@in_simulated_time
async def test_a_healthy_cluster_refuses_nothing(network, write_barrier, pause_s, refuses_quorum):
    async with running(network, write_barrier=write_barrier, refuses_quorum=refuses_quorum) as scene:
        for _ in range(3):
            await scene.admin.ask(delete("orders"))
            await wait(pause_s)
            await scene.admin.ask(create("orders"))
            await scene.retry_until_accepted(within_s=0)


@in_simulated_time
async def test_the_relay_forwards_by_itself_unless_its_broker_has_an_old_log(network):
    # With `auto`, a client whose writes have waited for a second makes the sidecar inspect a sample of requests.
    async with running(network, write_barrier="effective") as scene:
        await scene.recreate(stuck=False)
        assert await scene.count_inspected() == 0
        scene.topics.stuck.add(1)
        await scene.recreate(stuck=False)
        assert await scene.count_inspected() == 0
        await scene.recreate()
        assert await scene.count_inspected() == 5
        scene.topics.recover()
        await wait(3)
        assert await scene.count_inspected() == 1


@pytest.mark.ci
@in_simulated_time
async def test_beyond_ten_thousand_topics_the_oldest_are_forgotten_and_counted(network):
    async with running(network) as scene:
        await scene.recreate()
        for first in range(0, 9999, 3333):
            await scene.admin.ask(delete(*(f"t{number}" for number in range(first, first + 3333))))
        assert (await scene.send("orders", "t0"), scene.unproven) == ({"orders": REFUSED, "t0": REFUSED}, 0)
        await scene.admin.ask(delete("last"))
        await wait(RETRY_S)
        assert (await scene.send("orders", "last"), scene.unproven) == ({"orders": ACCEPTED, "last": REFUSED}, 1)
        scene.topics.recover()
        await wait(3)
        await scene.retry_until_accepted(within_s=0)
        assert scene.unproven == 1


@pytest.mark.ci
@in_simulated_time
async def test_random_topic_ids_push_no_deletion_out_of_the_table(network):
    async with running(network) as scene:
        await scene.recreate()
        for first in range(1000, 13_000, 3000):
            await scene.admin.ask(delete(*(number.to_bytes(16) for number in range(first, first + 3000))))
        assert (await scene.send("orders", "payments"), scene.unproven) == (
            {"orders": REFUSED, "payments": ACCEPTED},
            0,
        )


@in_simulated_time
async def test_a_known_id_that_somebody_else_has_just_deleted_is_refused(network):
    async with running(network) as scene:
        await scene.admin.ask(DESCRIBE_ORDERS)
        scene.topics.stuck.add(LEADER)
        del scene.topics.ids["orders"]
        await scene.admin.ask(delete(scene.old_id))
        assert await scene.send(scene.old_id) == {scene.old_id: REFUSED}
        assert await scene.send("orders") == {"orders": REFUSED}


@pytest.mark.ci
@pytest.mark.parametrize("is_complete", [False, True], ids=["unfinished requests", "the broker does not read"])
@in_simulated_time
async def test_the_buffered_requests_of_all_clients_share_a_budget(network, monkeypatch, is_complete):
    monkeypatch.setattr(fake_broker, "FRAME_BYTES_MAX", 1 << 23)
    async with running(network) as scene:
        await scene.recreate()
        large = produce("payments", records=bytes(4_000_000))
        producers = [await scene.sidecar.connect(LEADER) for _ in range(12)]
        for producer in producers:
            if is_complete:
                producer.upstream.stall()
            await producer.send(large if is_complete else large[:-1])
            await wait(0.01)
        assert sum(producer.accepted().relay.client.kept_bytes for producer in producers) < 33 << 20
        assert scene.unproven == 4
        assert await scene.send("orders") == {"orders": REFUSED}
        producers[0].upstream.transmit() if is_complete else producers[0].close()
        await wait(RETRY_S)
        assert (await scene.send("orders", records=bytes(4_000_000)), scene.unproven) == ({"orders": REFUSED}, 4)


@pytest.mark.ci
@in_simulated_time
async def test_a_deletion_whose_response_is_too_large_to_read_is_counted(network):
    async with running(network) as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.ask(delete("orders", *(f"{number:0240}" for number in range(1100))))
        assert (await scene.send("payments"), scene.unproven) == ({"payments": ACCEPTED}, 1)


@asynccontextmanager
async def running_with_logins(network, *, reports_offsets=True, **consistency):
    """Like `running`, but the clients log in as bob, and the scene has a `Directory` for the sidecar's password."""
    logins = with_logins()
    logins["cluster"] |= FEW_PROBES
    create_cluster = network.cluster

    async def cluster(*arguments, **options):
        found = await create_cluster(*arguments, **options)
        if not reports_offsets:
            # With ZooKeeper, the field has a number that is no offset.
            del found.brokers[LEADER].versions[ApiKey.DESCRIBE_QUORUM]
        return found

    network.cluster = cluster
    async with simulated(network, consistency=consistency, **logins) as sidecar:
        topics = TopicLogs(sidecar, "orders", "payments")
        await wait(1)
        scene = Scene(sidecar, topics, await sidecar.connect(1), await sidecar.connect(LEADER))
        scene.directory = Directory(sidecar)
        for client in (scene.admin, scene.producer):
            await client.log_in("bob")
        yield scene


async def reject_logins(scene, node_ids):
    scene.directory.rejecting = set(node_ids)
    await cut_own_connections(scene.sidecar, *node_ids)
    await wait(1)
    assert logged_in(scene.sidecar).isdisjoint(node_ids)


async def accept_logins(scene):
    scene.directory.rejecting = set()
    await seconds_until(partial(is_healthy, scene.sidecar))


REJECTING = pytest.mark.parametrize("rejecting", [(LEADER,), (1, LEADER)], ids=["the leader", "all brokers"])


@REJECTING
@pytest.mark.parametrize("is_deleted_first", [True, False], ids=["deleted before", "deleted during"])
@in_simulated_time
async def test_the_refusal_resumes_with_the_sidecars_login(network, rejecting, is_deleted_first, caplog):
    async with running_with_logins(network) as scene:
        if is_deleted_first:
            await scene.recreate()
        await reject_logins(scene, rejecting)
        if not is_deleted_first:
            await scene.recreate()
        assert await scene.keep_sending("orders", 2.5) == REFUSED
        await scene.keep_sending("orders", 1)
        assert await scene.keep_sending("orders", 18, pause_s=1) == ACCEPTED
        lost = len(scene.topics.records[scene.old_id])
        assert scene.unproven == lost
        assert "the broker answers clients, but the sidecar cannot probe it" in caplog.text
        await accept_logins(scene)
        assert await scene.keep_sending("orders", 10, pause_s=1) == REFUSED
        scene.topics.recover()
        await scene.retry_until_accepted(within_s=1)
        assert len(scene.topics.records[scene.old_id]) == lost


@REJECTING
@in_simulated_time
async def test_a_healthy_broker_refuses_a_topic_that_was_reset_without_a_login_only_briefly(network, rejecting):
    async with running_with_logins(network) as scene:
        await reject_logins(scene, rejecting)
        await scene.recreate(stuck=False)
        assert await scene.send("payments") == {"payments": ACCEPTED}
        await scene.retry_until_accepted(within_s=3.5)
        await accept_logins(scene)
        scene.topics.stored("orders").clear()
        await scene.retry_until_accepted(within_s=1)
        await wait(1)
        await scene.send("payments")
        assert await scene.count_inspected() == 0


@REJECTING
@in_simulated_time
async def test_a_rejected_login_starts_no_refusal_at_a_broker_that_has_never_reported_an_offset(network, rejecting):
    async with running_with_logins(network, reports_offsets=False) as scene:
        await reject_logins(scene, rejecting)
        await scene.recreate(stuck=False)
        assert (await scene.send("orders"), scene.unproven) == ({"orders": ACCEPTED}, 0)


@pytest.mark.parametrize("is_stuck", [True, False])
@in_simulated_time
async def test_a_deletion_waits_for_the_log_head_while_only_its_connection_cannot_log_in(network, is_stuck):
    async with running_with_logins(network) as scene:
        await reject_logins(scene, (1, LEADER))
        await scene.recreate(stuck=is_stuck)
        check = {node_id: broker.on_login for node_id, broker in scene.sidecar.brokers.items()}

        def admit_only_probes(node_id, message):
            has_probe = scene.sidecar.app.driver.broker_pool.broker(node_id).probed_address is not None
            scene.directory.rejecting = {node_id} if has_probe else set()
            check[node_id](message)

        for node_id, broker in scene.sidecar.brokers.items():
            broker.on_login = partial(admit_only_probes, node_id)
        await seconds_until(lambda: logged_in(scene.sidecar) == {1, LEADER})
        await scene.keep_sending("orders", 4)
        assert "connection for DescribeQuorum" in scene.sidecar.app.readiness().reasons[0]
        assert (await scene.send("orders"), scene.unproven > 0) == ({"orders": ACCEPTED}, True)
        for node_id, broker in scene.sidecar.brokers.items():
            broker.on_login = check[node_id]
        await accept_logins(scene)
        await wait(1)
        assert await scene.send("orders") == {"orders": REFUSED if is_stuck else ACCEPTED}


@in_simulated_time
async def test_a_topic_is_not_recreated_at_once_because_an_outage_came_after_its_deletion(network):
    async with running_with_logins(network, write_barrier="on_use") as scene:
        scene.topics.stuck.add(LEADER)
        await scene.admin.ask(delete("orders"))
        await wait(5)
        await reject_logins(scene, (1, LEADER))
        await accept_logins(scene)
        began_s = elapsed_s()
        await scene.admin.ask(create("orders"))
        assert elapsed_s() - began_s >= 3
