"""Authorizes clients by checking the ACLs in a metadata image, as Kafka's StandardAuthorizer does.

The first condition in this table that holds decides the result:

    the principal is a super user                  allowed
    a matching ACL denies the operation            denied
    a matching ACL allows the operation            allowed
    the resource has ACLs, none of which matches   denied
    the resource has no ACLs                       `allow_everyone_if_no_acl_found`

The ACLs of a resource are those for its literal name, for a prefix of it, and for `*`. An ACL matches a client by
principal or `User:*`, and by host or `*`. Allowing an operation may imply others (`_IMPLIED_BY`), denying it never
does. This module does not depend on any particular API.
"""

import enum
from dataclasses import dataclass, field
from typing import Final, final

from tidegate.backend.metadata.access.client import ANONYMOUS_CLIENT, Client
from tidegate.backend.metadata.image.acls import WILDCARD, AclsImage, StandardAcl

AUTHORIZED_OPERATIONS_OMITTED: Final = -(2**31)
"""The value of a response's authorized operations field (KIP-430) if the request did not ask for that field."""
CLUSTER_NAME: Final = "kafka-cluster"
WILDCARD_PRINCIPAL: Final = "User:*"
_DENY: Final = 2
_ALLOW: Final = 3


@final
class AclOperation(enum.IntEnum):
    """The values of Kafka's AclOperation that the backend's APIs check."""

    ALL = 2
    READ = 3
    WRITE = 4
    CREATE = 5
    DELETE = 6
    ALTER = 7
    DESCRIBE = 8
    CLUSTER_ACTION = 9
    DESCRIBE_CONFIGS = 10
    ALTER_CONFIGS = 11
    IDEMPOTENT_WRITE = 12
    CREATE_TOKENS = 13
    DESCRIBE_TOKENS = 14


@final
class ResourceType(enum.IntEnum):
    """The types of resources to which an ACL can apply (Kafka's ResourceType)."""

    TOPIC = 2
    GROUP = 3
    CLUSTER = 4
    TRANSACTIONAL_ID = 5
    DELEGATION_TOKEN = 6
    USER = 7


_IMPLIED_BY: Final = {
    AclOperation.DESCRIBE: (
        AclOperation.DESCRIBE,
        AclOperation.READ,
        AclOperation.WRITE,
        AclOperation.DELETE,
        AclOperation.ALTER,
    ),
    AclOperation.DESCRIBE_CONFIGS: (AclOperation.DESCRIBE_CONFIGS, AclOperation.ALTER_CONFIGS),
}
_OPERATIONS_OF: Final = {
    ResourceType.TOPIC: (
        AclOperation.READ,
        AclOperation.WRITE,
        AclOperation.CREATE,
        AclOperation.DESCRIBE,
        AclOperation.DELETE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
    ),
    ResourceType.CLUSTER: (
        AclOperation.CREATE,
        AclOperation.CLUSTER_ACTION,
        AclOperation.DESCRIBE_CONFIGS,
        AclOperation.ALTER_CONFIGS,
        AclOperation.IDEMPOTENT_WRITE,
        AclOperation.ALTER,
        AclOperation.DESCRIBE,
    ),
}
"""The operations that apply to a resource type."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class AuthorizerSettings:
    """The configuration of the authorizer. Each super user is a principal in the format `Type:name`."""

    super_users: frozenset[str] = frozenset()
    allow_everyone_if_no_acl_found: bool = False


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Access:
    """The permissions of one client under the ACLs of one image.

    Attributes:
        client: The client to authorize.
        acls: The ACLs that apply.
        settings: The authorizer's settings; None without an authorizer, which allows everything.
    """

    client: Client = ANONYMOUS_CLIENT
    acls: AclsImage = field(default_factory=AclsImage.empty)
    settings: AuthorizerSettings | None = None

    def allows(self, operation: AclOperation, resource: ResourceType, name: str) -> bool:
        """Whether the client is allowed to perform the operation on the named resource."""
        if self.settings is None or self.client.principal in self.settings.super_users:
            return True
        patterns = self.acls.of_resource(resource, name)
        if not patterns:
            return self.settings.allow_everyone_if_no_acl_found
        permissions = {
            acl.permission_type
            for acls in patterns
            for principal in (self.client.principal, WILDCARD_PRINCIPAL)
            for host in (self.client.host, WILDCARD)
            for acl in acls.get((principal, host), ())
            if _covers(acl, operation)
        }
        return _ALLOW in permissions and _DENY not in permissions

    def allows_on_cluster(self, operation: AclOperation) -> bool:
        """Whether the client is allowed to perform the operation on the cluster resource."""
        return self.allows(operation, ResourceType.CLUSTER, CLUSTER_NAME)

    def operations(self, resource: ResourceType, name: str) -> int:
        """Return the operations that the client is allowed to perform on a topic or on the cluster, as a bit field
        (KIP-430).
        """
        return sum(1 << operation for operation in _OPERATIONS_OF[resource] if self.allows(operation, resource, name))


def _covers(acl: StandardAcl, operation: AclOperation) -> bool:
    if acl.operation in (AclOperation.ALL, operation):
        return True
    return acl.permission_type == _ALLOW and acl.operation in _IMPLIED_BY.get(operation, ())
