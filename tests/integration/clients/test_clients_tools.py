"""Kafka's console tools, directly and through the sidecar: the same commands, the same output.

Tools and brokers have the same version. What differs between any two runs (ids, offsets of the metadata log, times) is
masked.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import Any, Final

import pytest

from tests.support import raw_topics
from tests.support.console import Console, Session, console_of
from tests.support.kafka import KafkaCluster
from tests.support.matrix import Feature, every_kafka, every_kafka_nightly, has
from tests.support.raw_client import PlainLogin
from tests.support.routes import Route, both_routes
from tests.support.sidecar import SidecarProcess
from tests.support.workload.spread import login_settings

pytestmark = pytest.mark.kafka

RECORDS = 300
MEASURED = 500
VERIFIED = 50

Part = Callable[[Session], Iterator[tuple[str, str]]]


@pytest.fixture(scope="module")
def console(kafka: KafkaCluster, sidecar: SidecarProcess) -> Iterator[Console]:
    """Stops before the sidecar."""
    assert sidecar.nodes
    with console_of(kafka) as console:
        yield console


def topics(session: Session) -> Iterator[tuple[str, str]]:
    """Creates and describes a topic, and adds partitions."""
    replicas = "1:2,2:3,3:1"
    yield "create", session.topics("--create", "--replica-assignment", replicas, "--config", "retention.ms=3600000")
    session.route.settle()
    yield "describe", session.topics("--describe")
    yield "list", session.topics("--list")
    yield "alter", session.topics("--alter", "--partitions", "4", "--replica-assignment", f"{replicas},1:3")
    session.route.settle()
    yield "describe altered", session.topics("--describe")


def configs(session: Session) -> Iterator[tuple[str, str]]:
    """Sets a config, reads it, deletes it, and reads again."""
    yield "set", session.configs("--alter", "--add-config", "retention.ms=7200000")
    session.route.settle()
    yield "read", session.configs("--describe")
    yield "unset", session.configs("--alter", "--delete-config", "retention.ms")
    session.route.settle()
    yield "read again", session.configs("--describe")


def acls(session: Session) -> Iterator[tuple[str, str]]:
    """Creates an ACL, lists it, deletes it, and lists again."""
    rule = ("--allow-principal", "User:carol", "--operation", "Read")
    yield "add", session.acls("--add", *rule)
    session.route.settle_access()
    yield "list", session.acls("--list")
    yield "remove", session.acls("--remove", "--force", *rule)
    session.route.settle_access()
    yield "list again", session.acls("--list")


def records(session: Session) -> Iterator[tuple[str, str]]:
    """Produces, consumes in a group, and reads the offsets and the group."""
    lines = "".join(f"key-{number}:value-{number}\n" for number in range(RECORDS))
    option = session.spelling.reader_property
    keyed = (option, "parse.key=true", option, "key.separator=:")
    yield "produce", session.run("ConsoleProducer", "--topic", session.topic, *keyed, stdin=lines)
    consumed = session.run(
        "consumer.ConsoleConsumer",
        *("--topic", session.topic, "--group", session.group, "--from-beginning"),
        *("--max-messages", str(RECORDS), "--timeout-ms", "60000"),
    )
    yield "consume", "\n".join(sorted(consumed.splitlines()))
    yield "offsets", session.run("GetOffsetShell", "--topic", session.topic)
    yield "group", session.groups("--describe", "--offsets")
    yield "group state", session.groups("--describe", "--state")
    first = ("--topic", f"{session.topic}:0", "--to-offset", "7", "--execute")
    yield "reset offsets", session.groups("--reset-offsets", *first)
    yield "group reset", session.groups("--describe", "--offsets")
    yield "delete group", session.groups("--delete")


def group_tools(session: Session) -> Iterator[tuple[str, str]]:
    """kafka-groups and kafka-streams-groups, which 3.9 does not have."""
    listed = session.run("GroupsCommand", "--list").splitlines()
    yield "list", "\n".join(sorted(row for row in listed if row.startswith(("GROUP", "TOPIC"))))
    yield "streams", session.run("streams.StreamsGroupCommand", "--list")
    unknown = ("--describe", "--group", session.group)
    yield "no streams group", session.run("streams.StreamsGroupCommand", *unknown, code=1).partition("\n")[0]


def shared(session: Session) -> Iterator[tuple[str, str]]:
    """Consumes the same records in a share group, and describes it."""
    group = f"{session.topic}-shared"
    start = ("--add-config", "share.auto.offset.reset=earliest")
    yield "config", session.run("ConfigCommand", "--entity-type", "groups", "--entity-name", group, "--alter", *start)
    session.route.settle_access()
    consumed = session.run(
        "consumer.ConsoleShareConsumer",
        *("--topic", session.topic, "--group", group, "--max-messages", str(RECORDS), "--timeout-ms", "60000"),
    )
    yield "consume", "\n".join(sorted(consumed.splitlines()))
    listed = session.run("consumer.group.ShareGroupCommand", "--list").splitlines()
    yield "list", str("TOPIC-shared" in listed)
    state = session.run("consumer.group.ShareGroupCommand", "--group", group, "--describe", "--state")
    yield "state", re.sub(r"<node \d> +\(\d\)", "<a node>", state)
    yield "delete", session.run("consumer.group.ShareGroupCommand", "--group", group, "--delete")
    verifying = f"{group}-verifiable"
    asked = ("--topic", session.topic, "--group-id", verifying, "--max-messages", str(RECORDS))
    reported = events(session.run("VerifiableShareConsumer", *asked, "--offset-reset-strategy", "earliest"))
    yield "verified", str(sum(each["count"] for each in reported if each["name"] == "records_consumed"))
    measuring = f"{group}-perf"
    session.run("ConfigCommand", "--entity-type", "groups", "--entity-name", measuring, "--alter", *start)
    session.route.settle_access()
    count = ("--num-records", str(RECORDS), "--timeout", "60000", "--group", measuring, "--topic", session.topic)
    measured = session.run("ShareConsumerPerformance", *count, "--hide-header")
    # MB, MB/s and records a second come before.
    yield "measured", measured.splitlines()[-1].split(", ")[5]


def performance(session: Session) -> Iterator[tuple[str, str]]:
    """The performance tools, with the number of records that they report."""
    size = ("--num-records", str(MEASURED), "--record-size", "1000", "--throughput", "-1")
    props = () if session.spelling.has_server_option else (f"bootstrap.servers={session.route.bootstrap}",)
    transactional = ("--transactional-id", session.topic, "--transaction-duration-ms", "200")
    asked = ("--topic", session.topic, *size, *transactional, "--producer-props", "acks=all", *props)
    if session.spelling.has_server_option:
        asked += ("--bootstrap-server", session.route.bootstrap)
    produced = session.shown("ProducerPerformance", *asked)
    yield "producer", produced.splitlines()[-1].partition(",")[0]
    count = (session.spelling.count, str(RECORDS + MEASURED), "--timeout", "60000")
    consumed = session.run("ConsumerPerformance", "--topic", session.topic, "--group", f"{session.group}-perf", *count)
    yield "consumer", consumed.splitlines()[-1].split(", ")[4]


def transactions(session: Session) -> Iterator[tuple[str, str]]:
    """Describes the transactions of the performance test's producer, without its ids and times."""

    def table(*args: str) -> list[list[str]]:
        rows = session.run("TransactionsCommand", *args).splitlines()
        return sorted(re.sub(r"\b\d+\b", "*", row).split() for row in rows)

    yield "list", str([row for row in table("list") if row[0] == "TOPIC"])
    yield "describe", str(table("describe", "--transactional-id", session.topic))
    # The sum of all partitions: the producer chooses them at random.
    described = [
        table("describe-producers", "--topic", session.topic, "--partition", str(partition)) for partition in range(4)
    ]
    yield "producers", str(sorted({tuple(row) for rows in described for row in rows}))
    yield "hanging", session.run("TransactionsCommand", "find-hanging", "--topic", session.topic)


def verifiable(session: Session) -> Iterator[tuple[str, str]]:
    """The consumer of Kafka's system tests: what it read and committed."""
    asked = ("--topic", session.topic, "--max-messages", str(VERIFIED), "--group-id", f"{session.group}-verifiable")
    consumed = events(session.run("VerifiableConsumer", *asked, "--reset-policy", "earliest"))
    read = [each["partitions"] for each in consumed if each["name"] == "records_consumed"]
    # It counts all records of the last poll, even above its maximum.
    yield "consumed", str(sum(partition["count"] for each in read for partition in each))
    yield "committed", str({each["success"] for each in consumed if each["name"] == "offsets_committed"})
    yield "closed", consumed[-1]["name"]


def events(text: str) -> list[dict[str, Any]]:
    """Returns the events of a verifiable tool, which prints one JSON object a line."""
    return [json.loads(line) for line in text.splitlines()]


def partitions(session: Session) -> Iterator[tuple[str, str]]:
    """Moves a partition and deletes records."""
    moved = {"topic": session.topic, "partition": 1, "replicas": [3, 1]}
    with json_file({"version": 1, "partitions": [moved]}) as file:
        asked = ("--reassignment-json-file", file)
        yield "reassign", session.run("reassign.ReassignPartitionsCommand", *asked, "--execute")
        # Directly, the broker may not know yet that the reassignment is complete.
        while "is completed" not in (seen := session.run("reassign.ReassignPartitionsCommand", *asked, "--verify")):
            session.route.settle()
        yield "verify", seen
        yield "list", session.run("reassign.ReassignPartitionsCommand", "--list")
    session.route.settle()
    yield "described", session.topics("--describe")
    gone = {"topic": session.topic, "partition": 0, "offset": 5}
    with json_file({"version": 1, "partitions": [gone]}) as file:
        yield "delete records", session.run("DeleteRecordsCommand", "--offset-json-file", file)
    yield "earliest", session.run("GetOffsetShell", "--topic", session.topic, "--time", "earliest")


@contextmanager
def json_file(content: object) -> Iterator[str]:
    """Returns the name of a file with this content."""
    with NamedTemporaryFile("w", suffix=".json") as file:
        json.dump(content, file)
        file.flush()
        yield file.name


def subscriptions(session: Session) -> Iterator[tuple[str, str]]:
    """kafka-client-metrics: creates, reads and deletes a subscription."""
    name = ("--name", session.topic)
    wanted = ("--metrics", "org.apache.kafka.producer.", "--interval", "30000", "--match", "client_id=TOPIC")
    yield "alter", session.run("ClientMetricsCommand", "--alter", *name, *wanted)
    session.route.settle()
    yield "describe", session.run("ClientMetricsCommand", "--describe", *name)
    yield "delete", session.run("ClientMetricsCommand", "--delete", *name)
    session.route.settle()
    yield "list", str("TOPIC" in session.run("ClientMetricsCommand", "--list"))


def cluster(session: Session) -> Iterator[tuple[str, str]]:
    """The tools that describe the cluster."""
    quorum = session.run("MetadataQuorumCommand", "describe", "--status")
    yield "quorum", re.sub(r"(Leader\w+|HighWatermark|MaxFollowerLag\w*): +-?\d+", r"\1: *", quorum)
    replication = session.run("MetadataQuorumCommand", "describe", "--replication")
    # The leader may change in between.
    rows = [row.split() for row in replication.splitlines()]
    yield "replication", str((sorted(row[0] for row in rows), sorted(row[-1] for row in rows)))
    yield "cluster id", session.run("ClusterTool", "cluster-id", at_end=True)
    yield "features", re.sub(r"Epoch: \d+", "Epoch: *", session.run("FeatureCommand", "describe"))
    log_dirs = session.run("LogDirsCommand", "--describe", "--topic-list", session.topic, "--broker-list", "1,2,3")
    response = json.loads(log_dirs.splitlines()[-1])
    held = [
        (broker["broker"], sorted(each["partition"] for each in log_dir["partitions"]))
        for broker in response["brokers"]
        for log_dir in broker["logDirs"]
    ]
    yield "log dirs", json.dumps(sorted(held))
    # Only one partition: earlier tests may have changed the leaders of others.
    where = ("--topic", session.topic, "--partition", "0")
    yield "election", session.run("LeaderElectionCommand", "--election-type", "preferred", *where)


def delete(session: Session) -> Iterator[tuple[str, str]]:
    """Deletes the topic, and lists all."""
    yield "delete", session.topics("--delete")
    session.route.settle()
    listed = session.run("TopicCommand", "--list").splitlines()
    yield "still listed", str("TOPIC" in listed)


PARTS: Final[tuple[tuple[Feature | None, Part], ...]] = (
    (None, topics),
    (None, configs),
    (None, acls),
    (None, records),
    (Feature.SHARE_GROUPS, shared),
    (None, performance),
    (None, transactions),
    (Feature.STREAMS_GROUPS, group_tools),
    (None, verifiable),
    (None, partitions),
    (None, subscriptions),
    (None, cluster),
    (None, delete),
)


@every_kafka
def test_console_tools(kafka: KafkaCluster, console: Console, routes: Iterable[Route], topic_name: str) -> None:
    parts = [part for feature, part in PARTS if feature is None or has(kafka, feature)]
    printed = []
    for route in routes:
        session = Session(console, route, f"{topic_name}-{route.name}")
        printed.append({f"{part.__name__} {name}": text for part in parts for name, text in part(session)})
    direct, through = printed
    assert {name: (text, through[name]) for name, text in direct.items() if through[name] != text} == {}
    assert through["topics create"] == "Created topic TOPIC.\n"
    assert through["topics describe altered"].count("Leader: ") == 4
    assert "retention.ms=7200000" in through["configs read"]
    assert "retention.ms" not in through["configs read again"]
    assert "principal=User:carol" in through["acls list"]
    assert "principal=User:carol" not in through["acls list again"]
    assert through["records consume"].count("value-") == RECORDS
    assert through["performance producer"] == f"{MEASURED} records sent"
    assert through["performance consumer"] == str(RECORDS + MEASURED)
    assert through["transactions list"].endswith("'CompleteCommit']]")
    assert (through["verifiable consumed"], through["verifiable committed"]) == (str(VERIFIED), "{True}")
    assert "is completed" in through["partitions verify"]
    assert "Replicas: 3,1" in through["partitions described"]
    assert "TOPIC:0:5\n" in through["partitions earliest"]
    assert "interval.ms=30000" in through["subscriptions describe"]
    assert "LeaderId" in through["cluster quorum"]
    assert through["delete still listed"] == "False"
    if has(kafka, Feature.SHARE_GROUPS):
        assert through["shared consume"] == through["records consume"]
        assert through["shared list"] == "True"
        assert (through["shared verified"], through["shared measured"]) == (str(RECORDS), str(RECORDS))


@every_kafka
@pytest.mark.row("4.1")
def test_broker_api_versions(kafka: KafkaCluster, console: Console, routes: Iterable[Route]) -> None:
    direct, through = (Session(console, route, "-").run("BrokerApiVersionsCommand") for route in routes)
    assert versions(through) == versions(direct)
    shares = has(kafka, Feature.SHARE_GROUPS)
    assert all(("ShareAcknowledge(79)" in offered) == shares for offered in versions(through).values())
    assert [broker.partition(" (")[0] for broker in sorted(versions(through))] == ["<node 1>", "<node 2>", "<node 3>"]


def versions(text: str) -> dict[str, dict[str, str]]:
    """Returns, by broker and API, the tool's output about the APIs that the broker offers."""
    found: dict[str, dict[str, str]] = {}
    broker = ""
    for line in text.splitlines():
        if line.startswith("<"):
            broker = line.partition(" -> ")[0]
            found[broker] = {}
        elif line.startswith("\t") and "UNSUPPORTED" not in line:
            api, _, offer = line.strip().rstrip(",").partition(": ")
            found[broker][api] = offer
    return found


@every_kafka_nightly
def test_verifiable_producer(kafka: KafkaCluster, routes: Iterable[Route], topic_name: str) -> None:
    raw_topics.create(kafka.brokers[1], topic_name, [1, 2])
    kafka.wait_caught_up()
    found = []
    for route in routes:
        fixed = ("--bootstrap-server", route.bootstrap, "--topic", topic_name, "--max-messages", str(VERIFIED))
        done = kafka.tool("org.apache.kafka.tools.VerifiableProducer", *fixed)
        assert done.returncode == 0, done.stderr
        reported = events(done.stdout)
        acknowledged = [int(each["value"]) for each in reported if each["name"] == "producer_send_success"]
        (total,) = [(each["sent"], each["acked"]) for each in reported if each["name"] == "tool_data"]
        found.append((sorted(acknowledged), total))
    assert found == [(list(range(VERIFIED)), (VERIFIED, VERIFIED))] * 2


@pytest.fixture
def sasl_routes(kafka: KafkaCluster, tmp_path: Path) -> Iterator[tuple[Route, Route]]:
    """As `routes`, with the SASL listener."""
    with SidecarProcess(kafka.sasl_bootstrap, settings=login_settings(PlainLogin.of("alice"), tmp_path)) as sidecar:
        direct, through = both_routes(kafka, sidecar)
        yield replace(direct, bootstrap=kafka.sasl_bootstrap, nodes=kafka.sasl_brokers), through


def tokens(session: Session) -> Iterator[tuple[str, str]]:
    """Creates, describes, renews and expires a token. Id, secret and dates are masked."""
    created = session.run("DelegationTokenCommand", "--create", "--max-life-time-period", "-1")
    (found,) = re.findall(r"^(\S{22}) (\S+==) User:alice", created, re.MULTILINE)
    token_id, hmac = found

    def masked(text: str) -> str:
        masks = text.replace(token_id, "ID").replace(hmac, "HMAC")
        return re.sub(r"\d{4}-\d\d-\d\dT\d\d:\d\d|\w{3} \w{3} \d+ [\d:]+ UTC \d{4}", "*", masks)

    owner = ("--owner-principal", "User:alice")
    yield "create", masked(created)
    session.route.settle_access()
    rows = session.run("DelegationTokenCommand", "--describe", *owner).splitlines()
    yield "describe", masked("\n".join(row for row in rows if token_id in row))
    renewed = session.run("DelegationTokenCommand", "--renew", "--renew-time-period", "-1", "--hmac", hmac)
    yield "renew", masked(renewed).partition(" on ")[0]
    ended = session.run("DelegationTokenCommand", "--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    yield "expire", masked(ended).partition(" on ")[0]
    session.route.settle_access()
    yield "described again", str(token_id in session.run("DelegationTokenCommand", "--describe", *owner))


@every_kafka_nightly
def test_delegation_tokens(console: Console, sasl_routes: Iterable[Route], tmp_path: Path) -> None:
    login = tmp_path / "client.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config="
        "org.apache.kafka.common.security.plain.PlainLoginModule required "
        'username="alice" password="alice-secret";\n'
    )
    options = ("--command-config", str(login))
    direct, through = (dict(tokens(Session(console, route, "TOPIC", options=options))) for route in sasl_routes)
    assert through == direct
    assert "ID" in through["describe"]
    assert through["described again"] == "False"
