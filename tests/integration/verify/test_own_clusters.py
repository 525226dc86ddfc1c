"""`tidegate verify` on Kafka with the least ACLs, and on older clusters; each test starts a cluster of its own."""

import pytest

from tests.integration.verify.command import faults, topics_left, topics_listed, verify
from tests.support.kafka import KafkaCluster
from tests.support.kafka.slot import SLOT
from tests.support.kafka.zookeeper import ZooKeeperCluster
from tests.support.recipes import ROOT, commands, run_in_shell

pytestmark = pytest.mark.kafka

LAG_MS = 500


@pytest.fixture(autouse=True)
def no_other_cluster():
    SLOT.close()


async def test_least_acls(tmp_path, monkeypatch):
    """With SASL_SSL, on a Kafka that denies whatever the commands in the page do not grant."""
    (for_sidecar,) = commands(ROOT / "docs/security.md", "Which ACLs does the sidecar need?")
    (for_verify,) = commands(ROOT / "docs/security.md", "Which ACLs does verify need?")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "admin.properties").write_text("security.protocol=PLAINTEXT\n")
    overrides = {"allow.everyone.if.no.acl.found": "false", "auto.create.topics.enable": "true"}
    with KafkaCluster(controllers=1, brokers=2, overrides=overrides) as kafka:
        (tmp_path / "bob.properties").write_text(
            f"security.protocol=SASL_SSL\nssl.ca.location={kafka.authority.ca_file}\n"
            "sasl.mechanism=PLAIN\nsasl.username=bob\nsasl.password=bob-secret\n"
        )

        def grant(line):
            line = line.replace("kafka:9092", kafka.bootstrap).replace("User:tidegate", "User:bob")
            run_in_shell(line, kafka, tmp_path)
            kafka.wait_caught_up(effective=True)

        async def as_bob(*options):
            done = await verify(kafka.sasl_tls_bootstrap, "--command-config", "bob.properties", "--json", *options)
            assert "bob-secret" not in done.out + done.errors
            assert topics_left(kafka) == []
            return done

        assert "may not describe" in (await as_bob()).document["error"]
        grant(for_sidecar.replace(" --topic '*'", ""))
        grant(for_verify.replace("Delete", "Describe").replace("tidegate-verify-", "tidegate-verify-kept-"))
        assert "may not delete" in (await as_bob("--prefix", "tidegate-verify-kept-")).document["error"]
        grant(for_verify)
        kafka.lag(LAG_MS)
        for identity in ("client", "sidecar"):
            done = await as_bob("--identity", identity)
            assert (done.code, done.document["warnings"], done.document["sidecar"]["failed"]) == (0, [], 0), done.errors
            assert faults(done, "direct") > 0
            assert "full guarantee" in done.document["verdict"][0]


@pytest.mark.nightly
@pytest.mark.parametrize("version", ["3.3.2", "ZooKeeper"])
async def test_older_cluster(version):
    with ZooKeeperCluster() if version == "ZooKeeper" else KafkaCluster(version=version, controllers=1) as kafka:
        done = await verify(kafka.bootstrap, "--json", seconds=5)
        kafka.wait_until(lambda: topics_listed(kafka) == [], "a topic is left")
    assert done.code == 0, done.errors
    assert [done.document[route]["failed"] for route in ("direct", "sidecar")] == [0, 0], done.errors
    assert done.document["sidecar"]["uses"] >= 3
