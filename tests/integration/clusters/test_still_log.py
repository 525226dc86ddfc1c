"""With `metadata.max.idle.interval.ms=0`, clients get through the sidecar what they get directly."""

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
    ScramCredentialInfo,
    ScramMechanism,
    UserScramCredentialUpsertion,
)

import tidegate
from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tests.support.workload.spread import login_settings

pytestmark = pytest.mark.kafka

SETTING = "metadata.max.idle.interval.ms"
ALICE = PlainLogin.of("alice")


@pytest.fixture(scope="module")
def still_kafka():
    with KafkaCluster(controllers=1, brokers=1, overrides={SETTING: 0}) as cluster:
        yield cluster


def client_settings(bootstrap, mechanism="PLAIN", username=ALICE.username, password=ALICE.password):
    return {
        "bootstrap.servers": str(bootstrap),
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": mechanism,
        "sasl.username": username,
        "sasl.password": password,
    }


def result_of(futures):
    (future,) = futures.values()
    return future.result(PATIENCE_S)


def acl_fields(topic):
    literal = ResourcePatternType.LITERAL
    return ResourceType.TOPIC, topic, literal, "User:*", "*", AclOperation.ALL, AclPermissionType.ALLOW


def listed_acls(bootstrap, topic):
    admin = AdminClient(client_settings(bootstrap))
    return admin.describe_acls(AclBindingFilter(*acl_fields(topic))).result(PATIENCE_S)


def produced_offset(settings, topic):
    reports = []
    producer = Producer({**settings, "message.timeout.ms": 30_000})
    producer.produce(topic, b"record", on_delivery=lambda error, message: reports.append(error or message.offset()))
    producer.flush(PATIENCE_S)
    return reports


def test_acls_are_listed(still_kafka, topic_name, tmp_path):
    acl = AclBinding(*acl_fields(topic_name))
    admin = AdminClient(client_settings(still_kafka.sasl_bootstrap))
    result_of(admin.create_acls([acl]))
    still_kafka.wait_until(lambda: listed_acls(still_kafka.sasl_bootstrap, topic_name) == [acl], "no ACL is listed")
    with SidecarProcess(still_kafka.sasl_bootstrap, settings=login_settings(ALICE, tmp_path)) as sidecar:
        assert listed_acls(sidecar.bootstrap, topic_name) == [acl]
        sidecar.wait_for_line(f"the guarantee is now degraded: .*{SETTING}")
        _, readiness = SidecarAdmin(sidecar.admin).get("/readyz")
        assert readiness["ready"]
        assert SETTING in readiness["reasons"][0]


def test_linearizable_fails_with_cause(still_kafka, topic_name, tmp_path):
    settings = login_settings(ALICE, tmp_path) | {"consistency": {"level": "linearizable"}}
    with SidecarProcess(still_kafka.sasl_bootstrap, settings=settings) as sidecar:
        with pytest.raises(KafkaException):
            listed_acls(sidecar.bootstrap, topic_name)
        sidecar.wait_for_line(f"DescribeAcls request failed: .*{SETTING}")


def test_producer_starts_after_new_password(still_kafka, topic_name):
    """The sidecar uses a listener without SASL, so no trial login can prove that the password is in effect."""
    with SidecarProcess(still_kafka.bootstrap) as sidecar:
        admin = AdminClient({"bootstrap.servers": str(sidecar.bootstrap)})
        result_of(admin.create_topics([NewTopic(topic_name, 1, 1)]))
        result_of(admin.create_acls([AclBinding(*acl_fields(topic_name))]))
        info = ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096)
        result_of(admin.alter_user_scram_credentials([UserScramCredentialUpsertion("carol", info, b"new")]))
        direct = client_settings(still_kafka.sasl_bootstrap, "SCRAM-SHA-256", "carol", "new")
        assert produced_offset(direct, topic_name) == [0]
        assert produced_offset({"bootstrap.servers": str(sidecar.bootstrap)}, topic_name) == [1]


def test_wait_effective_needs_a_proof(still_kafka):
    (unproven,) = tidegate.wait(still_kafka.bootstrap).unproven
    assert "none was written for 3 s" in unproven
    with pytest.raises(TimeoutError, match="may not have applied the last change yet"):
        tidegate.wait(still_kafka.bootstrap, effective=True, timeout_s=5)
