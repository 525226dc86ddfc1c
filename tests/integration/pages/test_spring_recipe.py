"""The recipe for Spring Boot runs as it is printed, but without TLS. A script that starts JUnit replaces Maven."""

import re
import shlex

import pytest
from confluent_kafka.admin import AdminClient, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from tests.integration.frameworks.spring_suite import ALL_PASSED, WITHOUT_RECIPE, build_suite
from tests.support.kafka import KafkaCluster
from tests.support.recipes import ROOT, blocks, commands, run_in_shell, section

pytestmark = pytest.mark.kafka

RECIPE = ROOT / "docs/reference/logins.md", "Spring Boot and Quarkus"
PASSWORD = "orders-secret"
LAG_MS = 500


def test_application_with_its_own_variable_gets_the_full_guarantee(tmp_path, monkeypatch):
    properties, _ = blocks("properties", *RECIPE)
    (run,) = commands(*RECIPE)
    assert re.search(r"Grant .*\(\.\./security\.md#which-acls-does-the-sidecar-need\)", section(*RECIPE))
    (grant,) = commands(ROOT / "docs/security.md", "Which ACLs does the sidecar need?")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KAFKA_PASSWORD", PASSWORD)
    # Clients of the listener without a login are super users.
    (tmp_path / "admin.properties").write_text("security.protocol=PLAINTEXT\n")

    with KafkaCluster(controllers=1, brokers=1, overrides={"allow.everyone.if.no.acl.found": "false"}) as kafka:
        # The application has no login of its own, so it fails if it connects to this address.
        monkeypatch.setenv("SPRING_KAFKA_BOOTSTRAP_SERVERS", kafka.sasl_bootstrap)
        suite = build_suite(tmp_path, "shop", kafka.sasl_bootstrap, WITHOUT_RECIPE)
        (tmp_path / "mvn").write_text(f"#!/bin/sh\nexec {shlex.join(suite)}\n")
        (tmp_path / "mvn").chmod(0o755)
        properties = properties.replace("kafka-1.example.com:9093", kafka.sasl_bootstrap)
        (tmp_path / "client.properties").write_text(properties.replace("SASL_SSL", "SASL_PLAINTEXT"))
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        credential = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096)
        user = UserScramCredentialUpsertion("orders", credential, PASSWORD.encode())
        admin.alter_user_scram_credentials([user])["orders"].result()
        own_acl = "kafka-acls.sh --bootstrap-server kafka:9092 --add --allow-principal User:orders"
        own_acl += " --operation All --resource-pattern-type prefixed --topic shop --group shop"
        acls = "\n".join([own_acl, grant.replace("User:tidegate", "User:orders")])
        run_in_shell(acls.replace("kafka:9092", kafka.bootstrap), kafka, tmp_path)
        kafka.wait_caught_up(effective=True)
        kafka.lag(LAG_MS)

        assert ALL_PASSED in run_in_shell(run.replace(" -- ", " --require-guarantee full -- "), kafka, tmp_path)
