"""Real Kafka with an authorizer that refuses DescribeQuorum to the sidecar."""

from collections.abc import Iterator

import pytest
from kio.schema.create_acls.v3 import CreateAclsRequest, CreateAclsResponse
from kio.schema.create_acls.v3.request import AclCreation
from kio.schema.delete_acls.v3 import DeleteAclsRequest, DeleteAclsResponse
from kio.schema.delete_acls.v3.request import DeleteAclsFilter
from kio.schema.errors import ErrorCode
from kio.static.primitive import i8

from tests.support.kafka import KafkaCluster
from tests.support.raw_client import PlainLogin, ask_once
from tests.support.workload.acls import ALLOW, ANY, LITERAL

BOB = PlainLogin.of("bob")
CLUSTER, DESCRIBE = i8(4), i8(8)
CLUSTER_NAME = "kafka-cluster"
ASKED = 1
"""The broker through which the controllers can be reached."""


def let_describe_cluster(kafka: KafkaCluster, user: str) -> None:
    """Allows only this user and super users to describe the cluster."""
    rule = AclCreation(
        resource_type=CLUSTER,
        resource_name=CLUSTER_NAME,
        principal=f"User:{user}",
        host="*",
        operation=DESCRIBE,
        permission_type=ALLOW,
    )
    response = ask_once(kafka.brokers[ASKED], CreateAclsRequest(creations=(rule,)), CreateAclsResponse)
    assert [each.error_code for each in response.results] == [ErrorCode.none]


@pytest.fixture
def guarded_kafka(kafka: KafkaCluster) -> Iterator[KafkaCluster]:
    """A cluster that only super users may describe."""
    let_describe_cluster(kafka, "nobody")
    yield kafka
    kafka.heal()
    rules = DeleteAclsFilter(
        resource_type_filter=CLUSTER,
        resource_name_filter=CLUSTER_NAME,
        pattern_type_filter=LITERAL,
        principal_filter=None,
        host_filter=None,
        operation=ANY,
        permission_type=ANY,
    )
    ask_once(kafka.brokers[ASKED], DeleteAclsRequest(filters=(rules,)), DeleteAclsResponse)
    kafka.wait_caught_up(effective=True)
