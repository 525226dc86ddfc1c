"""Responds to DescribeAcls (29) with the ACLs that the broker currently enforces. These ACLs can be older than the ACLs
in the broker's latest metadata image.
"""

from collections.abc import Mapping
from itertools import groupby
from typing import Any

from tidegate.backend.metadata.access.acl_filters import filter_error, filter_of
from tidegate.backend.metadata.error_responses import Body
from tidegate.backend.metadata.image.acls import StandardAcl
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import Pausing


def describe_acls(request: Mapping[str, Any], reader: Reader) -> Pausing[Body]:
    """Respond to DescribeAcls (29) with the ACLs that match the request's filter. The response groups the ACLs by
    resource.
    """
    acl_filter = filter_of(request)
    error = filter_error(acl_filter)
    if error is not None:
        return {
            "throttle_time_ms": 0,
            "error_code": error.code.value,
            "error_message": error.message,
            "resources": [],
        }
    selected = yield from reader.effective_image.acls.matching(acl_filter)
    resources = (
        {
            "resource_type": resource_type,
            "resource_name": name,
            "pattern_type": pattern_type,
            "acls": [_described(acl) for acl in acls],
        }
        for (resource_type, name, pattern_type), acls in groupby(selected, key=_resource)
    )
    return {
        "throttle_time_ms": 0,
        "error_code": ErrorCode.NONE.value,
        "error_message": "",
        "resources": resources,
    }


def _resource(acl: StandardAcl) -> tuple[int, str, int]:
    return acl.resource_type, acl.resource_name, acl.pattern_type


def _described(acl: StandardAcl) -> Body:
    return {
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permission_type": acl.permission_type,
    }
