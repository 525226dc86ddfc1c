"""The entries of CreateAcls, DescribeAcls and DeleteAcls requests."""

from tests.support.acl_scenarios import DENY, LITERAL
from tidegate.backend.metadata.access.authorizer import AclOperation, ResourceType

ANY, MATCH = 1, 2


def creation(name, principal, host="*", **more):
    return {
        "resource_type": ResourceType.TOPIC,
        "resource_name": name,
        "resource_pattern_type": LITERAL,
        "principal": principal,
        "host": host,
        "operation": AclOperation.DELETE,
        "permission_type": DENY,
    } | more


def acl_filter(name=None, principal=None, host=None, **more):
    return {
        "resource_type_filter": ANY,
        "resource_name_filter": name,
        "pattern_type_filter": ANY,
        "principal_filter": principal,
        "host_filter": host,
        "operation": ANY,
        "permission_type": ANY,
    } | more


def exact_filter(acl):
    return acl_filter(
        acl["resource_name"],
        acl["principal"],
        acl["host"],
        resource_type_filter=acl["resource_type"],
        pattern_type_filter=acl["resource_pattern_type"],
        operation=acl["operation"],
        permission_type=acl["permission_type"],
    )
