"""The command in docs/security.md grants the sidecar what it needs, on a Kafka that denies everything else."""

import json

import pytest

from tests.support.kafka import KafkaCluster
from tests.support.recipes import ROOT, commands, run_in_shell

pytestmark = pytest.mark.kafka

BOB = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=PLAIN
sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="bob" password="bob-secret";
"""


def test_documented_acls_reveal_head_and_topics(tmp_path, monkeypatch):
    (grant,) = commands(ROOT / "docs/security.md", "Which ACLs does the sidecar need?")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "bob.properties").write_text(BOB)
    # Clients of the listener without a login are super users.
    (tmp_path / "admin.properties").write_text("security.protocol=PLAINTEXT\n")

    with KafkaCluster(controllers=1, brokers=1, overrides={"allow.everyone.if.no.acl.found": "false"}) as kafka:

        def shell(line):
            return run_in_shell(line, kafka, tmp_path)

        def seen_by_bob():
            """Returns whether bob learns the head, and whether bob sees the topic."""
            kafka.wait_caught_up(effective=True)
            login = f"{kafka.sasl_bootstrap} --command-config bob.properties"
            head = json.loads(shell(f"tidegate lag --json --bootstrap {login}"))["head"]
            topics = shell(f"kafka-topics.sh --list --bootstrap-server {login}").split()
            return head is not None, "orders" in topics

        shell(f"kafka-topics.sh --bootstrap-server {kafka.bootstrap} --create --topic orders --replication-factor 1")
        assert seen_by_bob() == (False, False)
        shell(grant.replace("kafka:9092", kafka.bootstrap).replace("User:tidegate", "User:bob"))
        assert seen_by_bob() == (True, True)
