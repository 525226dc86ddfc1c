"""On real Kafka, an older topic or password does not confirm a write, and writes add the records that the rule counts.

A debugger stalls the late broker between publishing a metadata image and applying it.
"""

import asyncio
import base64
import hashlib
import hmac
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
from kio.schema.errors import ErrorCode
from kio.schema.sasl_authenticate.v2 import SaslAuthenticateRequest, SaslAuthenticateResponse
from kio.schema.sasl_handshake.v1 import SaslHandshakeRequest, SaslHandshakeResponse

from tests.support import raw_records, raw_topics
from tests.support.admin_wire import over
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.ports import free_ports
from tests.support.kafka.slot import SLOT
from tests.support.raw_client import PlainLogin, RawConnection, ask_once
from tests.support.sidecar import PATIENT, SidecarProcess
from tests.support.waiting import PATIENCE_S
from tests.support.workload.spread import login_settings
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.checks.write_table import WRITES

pytestmark = pytest.mark.kafka

STALL = Path(__file__).parents[1] / "java" / "StallImage.java"
LATE = 2
SALT = b"the same salt"
ITERATIONS = 4096
BY_NAME = 9
"""The last versions of Produce and Fetch that every tested Kafka has, and that name a topic without its id."""


@pytest.fixture(scope="module", params=VERSIONS)
def cluster(request):
    SLOT.close()
    (port,) = free_ports(1)
    agent = f"-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,quiet=y,address=127.0.0.1:{port}"
    patient = {"controller.quorum.fetch.timeout.ms": 20_000, "controller.quorum.request.timeout.ms": 20_000}
    with KafkaCluster(
        version=request.param, controllers=1, brokers=2, node_overrides={LATE: patient}, jvm_flags={LATE: [agent]}
    ) as kafka:
        kafka.debugger_port = port
        yield kafka


@contextmanager
def reached(route, broker, **settings):
    """Yields the address of the prompt broker on this route."""
    if route == "direct":
        yield broker
        return
    with SidecarProcess(str(broker), settings={"consistency": PATIENT, **settings}) as sidecar:
        yield sidecar.nodes[1]


def while_stalled(cluster, earlier_write, job, is_committed):
    """Returns the job's result. The late broker gets both writes in one image, and is slow to apply that image."""
    cluster.wait_caught_up(effective=True)
    with cluster.start_java(STALL, str(cluster.debugger_port)) as debugger, ThreadPoolExecutor() as threads:
        try:
            assert debugger.stdout.readline() == "armed\n", debugger.stderr.read()
            # The response to the fetch in flight would be an image of its own.
            cluster.pause_feed()
            paused_at = cluster.head().offset
            cluster.wait_until(lambda: cluster.head().offset > paused_at + 1, "the log stands still")
            earlier_write()
            result = threads.submit(job)
            cluster.wait_until(is_committed, "the write was not committed")
            written_at = cluster.head().offset
            cluster.wait_until(lambda: cluster.head().offset > written_at, "the log stands still")
            cluster.lag(0)
            assert debugger.stdout.readline() == "stalled\n"
            assert cluster.image_offset(LATE) > written_at
            stalled_at = cluster.head().offset
            cluster.wait_until(lambda: result.done() or cluster.head().offset > stalled_at + 3, "the log stands still")
        finally:
            cluster.lag(0)
            debugger.stdin.close()
        outcome = result.result(PATIENCE_S)
    cluster.wait_caught_up(effective=True)
    return outcome


def produce(address, topic, value):
    request = raw_records.produce_request(BY_NAME, topic, uuid.uuid4(), raw_records.batch([value]))
    response = ask_once(address, request, raw_records.response_type("produce", BY_NAME))
    return response.responses[0].partition_responses[0].error_code


def stored(address, topic):
    request = raw_records.fetch_request(BY_NAME, topic, uuid.uuid4())
    response = ask_once(address, request, raw_records.response_type("fetch", BY_NAME))
    return raw_records.values_in(response.responses[0].partitions[0].records or b"")


@pytest.mark.parametrize("route", ["direct", "sidecar"])
def test_a_record_for_a_recreated_topic_is_kept(cluster, route, topic_name):
    prompt, late = cluster.brokers[1], cluster.brokers[LATE]
    raw_topics.create(prompt, topic_name, [LATE])
    cluster.wait_caught_up(effective=True)
    assert produce(late, topic_name, b"old") == ErrorCode.none

    def delete_directly():
        over(prompt)(ApiKey.DELETE_TOPICS, 5, {"topic_names": [topic_name], "timeout_ms": 30_000})
        cluster.wait_until(lambda: raw_topics.partition(prompt, topic_name) is None, "the topic stays")

    def create_and_produce():
        raw_topics.create(address, topic_name, [LATE])
        return produce(late, topic_name, b"new")

    def exists():
        return raw_topics.partition(prompt, topic_name) is not None

    with reached(route, prompt) as address:
        assert while_stalled(cluster, delete_directly, create_and_produce, exists) == ErrorCode.none
    assert stored(late, topic_name) == ([b"new"] if route == "sidecar" else [])


def salted(password):
    return hashlib.pbkdf2_hmac("sha256", password.encode(), SALT, ITERATIONS)


def upsertion(user, password):
    fields = {"mechanism": 1, "iterations": ITERATIONS, "salt": SALT, "salted_password": salted(password)}
    return {"deletions": [], "upsertions": [{"name": user, **fields}]}


async def logs_in(address, user, password):
    """Logs in once with SCRAM-SHA-256 (RFC 5802)."""
    async with await RawConnection.open(address) as connection:
        await connection.ask(SaslHandshakeRequest(mechanism="SCRAM-SHA-256"), SaslHandshakeResponse)

        async def send(text):
            return await connection.ask(SaslAuthenticateRequest(auth_bytes=text.encode()), SaslAuthenticateResponse)

        first = f"n={user},r=nonce"
        challenge = (await send(f"n,,{first}")).auth_bytes.decode()
        final = f"c=biws,{challenge.split(',')[0]}"
        key = hmac.digest(salted(password), b"Client Key", "sha256")
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
        proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
        return (await send(f"{final},p={proof}")).error_code == ErrorCode.none


@pytest.mark.parametrize("route", ["direct", "sidecar"])
def test_a_new_password_with_the_old_salt_works_at_once(cluster, route, topic_name, tmp_path):
    name = f"user-{route}"
    prompt = cluster.brokers[1]
    over(prompt)(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, upsertion(name, "old"))

    def change_and_log_in():
        over(address, "alice")(ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, upsertion(name, "new"))
        return asyncio.run(logs_in(cluster.sasl_brokers[LATE], name, "new"))

    def is_changed():
        return asyncio.run(logs_in(cluster.sasl_brokers[1], name, "new"))

    def create_topic():
        raw_topics.create(prompt, topic_name, [LATE])

    # The sidecar checks a password only if it logs in itself.
    with reached(route, cluster.sasl_brokers[1], **login_settings(PlainLogin.of("alice"), tmp_path)) as address:
        assert while_stalled(cluster, create_topic, change_and_log_in, is_changed) is (route == "sidecar")


def new_topic(name, partitions, **configs):
    listed = [{"name": key, "value": value} for key, value in configs.items()]
    topic = {"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": listed, "assignments": []}
    return ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": 30_000}


def writes_of(name):
    """Returns a series of writes, each with its number of records. Each number is also one that the rule relies on."""
    fields = {"resource_type": 2, "principal": "User:x", "host": "*", "operation": 3, "permission_type": 3}
    acls = [{**fields, "resource_name": f"{name}-{n}", "resource_pattern_type": 3} for n in range(3)]
    acl_filter = {"resource_type_filter": 2, "resource_name_filter": f"{name}-0", "pattern_type_filter": 3}
    acl_filter |= {"principal_filter": None, "host_filter": None, "operation": 1, "permission_type": 1}

    def extension(count, assignments):
        topics = [{"name": name, "count": count, "assignments": assignments}]
        return ApiKey.CREATE_PARTITIONS, 3, {"topics": topics, "timeout_ms": 30_000}

    deletion = ApiKey.DELETE_TOPICS, 5, {"topic_names": [name], "timeout_ms": 30_000}
    return [
        (new_topic(name, 1), 2),
        (extension(2, None), 1),
        (extension(4, [{"broker_ids": [1]}] * 2), 2),
        (deletion, 1),
        (new_topic(name, -1), 2),
        (deletion, 1),
        # The second config has its default value.
        (new_topic(name, 3, **{"retention.ms": "5000000", "cleanup.policy": "delete"}), 6),
        ((ApiKey.CREATE_ACLS, 3, {"creations": acls}), 3),
        ((ApiKey.DELETE_ACLS, 3, {"filters": [acl_filter]}), 1),
        ((ApiKey.ALTER_USER_SCRAM_CREDENTIALS, 0, upsertion(name, "secret")), 1),
    ]


def test_writes_add_the_records_that_the_rule_counts(cluster):
    ask = over(cluster.brokers[1])
    rounds = []
    # A NoOp record may come between two heads, so the fewest records of several rounds count.
    for name in (f"counted-{number}" for number in range(6)):
        added = []
        for (api_key, version, request), records in writes_of(name):
            before = cluster.head().offset
            response = ask(api_key, version, request)
            added.append(cluster.head().offset - before)
            assert sum(WRITES[api_key].rule.records(request, response).values()) == records
        rounds.append(added)
    assert list(map(min, *rounds)) == [records for _, records in writes_of("")]
