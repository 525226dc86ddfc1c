"""Change it, then use it at once: what people do, with librdkafka and its default settings.

Leader and coordinator are the late broker, and the clients that use a change begin there. A case raises if the change
could not be used. The cases know addresses only, so they run on any cluster with the users of `kafka.properties`;
`tests/integration/java/ChangeThenUse.java` has the same ones.
"""

import asyncio
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import count

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    NewTopic,
    OffsetSpec,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)
from kio.schema.find_coordinator.v4 import FindCoordinatorRequest, FindCoordinatorResponse

from tests.support.address import Address
from tests.support.kafka.cluster import POLL_INTERVAL_S
from tests.support.line_program import line_program
from tests.support.raw_client import PlainLogin, RawConnection
from tests.support.steady_work import JAVA

AS_JAVA = {"client.software.name": "apache-kafka-java"}
TIMEOUT_S = 60
AT_ONCE = 10
ANY_PARTITION = -1
LIMIT = "max.message.bytes"
_WRITERS = count()


@dataclass(frozen=True)
class Access:
    """The SASL_PLAINTEXT addresses of the brokers, or of a sidecar's ports for them; and which broker is late.

    Attributes:
        writer: the client id of all admin clients, whose writes are then one series; None: each has its own.
        poses_as_java: librdkafka's admin clients have the software name of Java, whose bulk jobs are not held.
        partitions: of each topic. Several partitions have two replicas each; the late broker leads every other one.
        group_protocol: of the consumers that subscribe.
    """

    nodes: Mapping[int, Address]
    late: int
    writer: str | None = None
    partitions: int = 1
    group_protocol: str = "classic"
    poses_as_java: bool = False

    def writer_id(self):
        return self.writer or f"admin-{next(_WRITERS)}"

    def client(self, user="alice", mechanism="PLAIN", *, node_id=None):
        """Returns the settings of a client that begins at this broker, by default the late one."""
        return {
            "bootstrap.servers": str(self.nodes[node_id or self.late]),
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.username": user,
            "sasl.password": f"{user}-secret",
            "log_level": 0,
        }

    def unsafe_producer(self):
        """Returns settings with which the late leader acknowledges alone; a prompt follower would prevent a loss."""
        return self.client() if self.partitions == 1 else {**self.client(), "acks": 1}

    def admin(self):
        software = AS_JAVA if self.poses_as_java else {}
        return AdminClient({**self.client(node_id=min(self.nodes)), "client.id": self.writer_id(), **software})

    def topic(self, name, config=None):
        return NewTopic(name, self.partitions, replica_assignment=self.assignment(), config=config or {})

    def assignment(self):
        replicas = [self.late] if self.partitions == 1 else [self.late, min(self.nodes)]
        return [replicas[::-1] if index % 2 else replicas for index in range(self.partitions)]


def grant_then_produce_and_consume(at, name):
    admin = at.admin()
    results(admin.create_topics([at.topic(name)]))
    results(admin.create_acls(_acls("bob", name)))
    _produce(at.client("bob"), name, b"order")
    group = {"group.id": name, "group.protocol": at.group_protocol, "auto.offset.reset": "earliest"}
    with closing(Consumer({**at.client("bob"), **group})) as consumer:
        consumer.subscribe([name])
        record = consumer.poll(TIMEOUT_S)
        assert record is not None, "no record"
        assert (record.error(), record.value()) == (None, b"order"), record.error()


def recreate_then_produce(at, name):
    admin = at.admin()
    results(admin.delete_topics([name]))
    results(admin.create_topics([at.topic(name)]))
    offset = _produce(at.unsafe_producer(), name, b"new")
    assert offset == 0, "the record is lost: it was appended to the deleted topic"


def add_user_then_log_in(at, name):
    admin, scram = at.admin(), ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
    results(admin.alter_user_scram_credentials([UserScramCredentialUpsertion(name, scram, f"{name}-secret".encode())]))
    errors = []
    user = AdminClient({**at.client(name, "SCRAM-SHA-256"), "error_cb": errors.append})
    user.describe_cluster(request_timeout=TIMEOUT_S).result()
    user.poll(0)
    assert not errors, errors[0].name()


def create_then_use_offsets(at, name):
    admin, partition = at.admin(), TopicPartition(name, 0, 0)
    group = late_group(at)
    with closing(Consumer({**at.client(), "group.id": group})) as consumer:
        results(admin.create_topics([at.topic(name)]))
        # Side by side: the first one must not give the others time.
        listed = admin.list_offsets({partition: OffsetSpec.latest()})
        deleted = admin.delete_records([partition])
        committed = admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [partition])])
        assert consumer.get_watermark_offsets(partition, timeout=TIMEOUT_S) == (0, 0)
    assert (results(listed)[0].offset, results(deleted)[0].low_watermark) == (0, 0)
    error = results(committed)[0].topic_partitions[0].error
    assert error is None, error


def raise_limit_then_produce(at, name):
    admin, change = at.admin(), ConfigEntry(LIMIT, "100000", incremental_operation=AlterConfigOpType.SET)
    results(admin.incremental_alter_configs([ConfigResource("topic", name, incremental_configs=[change])]))
    (configs,) = results(admin.describe_configs([ConfigResource("topic", name)]))
    _produce(at.client(), name, bytes(50_000))
    assert configs[LIMIT].value == "100000", "the old value"


CASES = (
    grant_then_produce_and_consume,
    recreate_then_produce,
    add_user_then_log_in,
    create_then_use_offsets,
    raise_limit_then_produce,
)


def recreate_under_running_producer(at, name):
    admin = at.admin()
    with Producer(at.unsafe_producer()) as producer:
        send_record(producer, name, b"old", 0)
        results(admin.delete_topics([name]))
        results(admin.create_topics([at.topic(name)]))
        assert send_record(producer, name, b"new", 0) == 0, "the record is lost: it was appended to the deleted topic"


def ask_for_missing_topic(at, name):
    """For brokers that create topics."""
    with Producer(at.client()) as producer:
        topic = producer.list_topics(name, timeout=TIMEOUT_S).topics[name]
    assert topic.error is None, topic.error
    assert topic.partitions, "no partitions"


def assign_and_poll(at, name):
    settings = {**at.client(), "group.id": f"{name}-polls", "auto.offset.reset": "earliest"}
    with closing(Consumer({**settings, "enable.partition.eof": True})) as consumer:
        consumer.assign([TopicPartition(name, 0)])
        record = consumer.poll(TIMEOUT_S)
        assert record is not None, "neither a record nor the end of the partition"
        if record.error() and record.error().name() != "_PARTITION_EOF":
            raise KafkaException(record.error())


def alter_offsets(at, name):
    admin, offsets = at.admin(), ConsumerGroupTopicPartitions(f"{name}-alters", [TopicPartition(name, 0, 0)])
    error = results(admin.alter_consumer_group_offsets([offsets]))[0].topic_partitions[0].error
    assert error is None, error


def commit_transaction(at, name):
    with Producer({**at.client(), "transactional.id": name}) as producer:
        producer.init_transactions(TIMEOUT_S)
        producer.begin_transaction()
        producer.produce(name, b"order")
        producer.commit_transaction(TIMEOUT_S)


FIRST_USES = (assign_and_poll, alter_offsets, commit_transaction)
"""Of a coordinator; they share a topic, which exists."""


@contextmanager
def java_cases(kafka, group="none"):
    """Yields a function that returns the same case for the Java clients; `group` is a `late_group`."""
    with line_program(kafka.start_java(JAVA / "ChangeThenUse.java")) as send:

        def in_java(case):
            case_name = getattr(case, "__name__", case)

            def run(at, name):
                places = (at.nodes[min(at.nodes)], at.nodes[at.late])
                assignment = ",".join(":".join(map(str, replicas)) for replicas in at.assignment())
                arguments = (*places, assignment, group, at.writer_id(), at.group_protocol)
                result = send(f"{name}/{case_name}", case_name, *arguments).result(2 * TIMEOUT_S)
                assert result == "ok", result

            run.__name__ = f"{case_name} in Java"
            return run

        yield in_java


def prepare(at, case, names, settle):
    """Makes what the rounds with these names need; `settle` returns when all changes so far are in effect."""
    admin = at.admin()
    if case is grant_then_produce_and_consume:
        # Without any ACL, everybody has access.
        results(admin.create_acls([acl for name in names for acl in _acls("carol", name)]))
        settle()
    elif case in (recreate_then_produce, recreate_under_running_producer, raise_limit_then_produce):
        results(admin.create_topics([at.topic(name, {LIMIT: "1000"}) for name in names]))
        settle()
        for name in names if case is recreate_then_produce else ():
            # From now on, only the new topic can give a record offset 0.
            _produce(at.client(), name, b"old")


def failures(at, case, names):
    """Runs a round for each name, side by side; returns what went wrong."""
    with ThreadPoolExecutor(AT_ONCE) as pool:
        return list(filter(None, pool.map(lambda name: _failure(at, case, name), names)))


def failures_side_by_side(at, rounds):
    """The same for rounds of different cases, each a case and a name; says which case went wrong."""
    with ThreadPoolExecutor(2 * AT_ONCE) as pool:
        errors = list(pool.map(lambda each: _failure(at, *each), rounds))
    return [f"{case.__name__}: {error}" for (case, _), error in zip(rounds, errors, strict=True) if error]


def _failure(at, case, name):
    try:
        case(at, name)
    except KafkaException as error:
        return error.args[0].name()
    except (AssertionError, TimeoutError) as error:
        return repr(error)
    return None


def late_group(at):
    """Returns a group whose coordinator is the late broker; any group if faults have moved them all away."""
    # Not with librdkafka, whose description of groups does not return from brokers in ZooKeeper mode.
    request = FindCoordinatorRequest(coordinator_keys=tuple(f"change-then-use-{number}" for number in range(4)))

    async def find():
        async with await RawConnection.open(at.nodes[min(at.nodes)], login=PlainLogin.of("alice")) as connection:
            while True:
                found = (await connection.ask(request, FindCoordinatorResponse)).coordinators
                if all(each.node_id >= 0 for each in found):
                    return max(found, key=lambda each: each.node_id == at.late).key
                await asyncio.sleep(POLL_INTERVAL_S)

    return asyncio.run(asyncio.wait_for(find(), TIMEOUT_S))


def _acls(user, name):
    rule = (ResourcePatternType.LITERAL, f"User:{user}", "*", AclOperation.ALL, AclPermissionType.ALLOW)
    return [AclBinding(resource, name, *rule) for resource in (ResourceType.TOPIC, ResourceType.GROUP)]


def results(futures):
    """Returns the results of an admin call, or raises its first error."""
    return [future.result(TIMEOUT_S) for future in futures.values()]


def _produce(settings, topic, value):
    """Sends a record to partition 0 with a new producer; returns its offset."""
    with Producer(settings) as producer:
        return send_record(producer, topic, value, 0)


def send_record(producer, topic, value, partition=ANY_PARTITION):
    """Returns the offset of the record, or raises the error of its delivery."""
    reports = []
    producer.produce(
        topic, value, partition=partition, on_delivery=lambda error, record: reports.append((error, record.offset()))
    )
    assert producer.flush(TIMEOUT_S) == 0, "no acknowledgement"
    ((error, offset),) = reports
    if error is not None:
        raise KafkaException(error)
    return offset
