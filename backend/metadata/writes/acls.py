"""Handles CreateAcls (30) and DeleteAcls (31), with the error codes and messages of Kafka 4.4."""

from collections.abc import Mapping
from typing import Any, Final

from tidegate.backend.metadata.access.acl_filters import filter_error, filter_of
from tidegate.backend.metadata.access.authorizer import CLUSTER_NAME
from tidegate.backend.metadata.error_responses import Body, error_response
from tidegate.backend.metadata.image.acls import ANY, PatternType, StandardAcl
from tidegate.backend.metadata.image.errors import ApiError
from tidegate.backend.metadata.image.image import Image
from tidegate.backend.metadata.image.records import AccessControlEntryRecord, RemoveAccessControlEntryRecord
from tidegate.backend.metadata.writes.write import ControllerResult, WriteContext, WriteRequest, error_fields
from tidegate.codec.acl_names import OPERATIONS, PATTERN_TYPES, PERMISSION_TYPES, RESOURCE_TYPES
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import Pausing

DELETE_RESULTS_MAX: Final = 50_000
"""The maximum number of ACLs in a DeleteAcls response. An ACL counts once for each filter that selects it."""
_TOO_MANY_RESULTS: Final = (
    f"The filters select more than {DELETE_RESULTS_MAX} ACLs, counting an ACL once for each filter that selects it. "
    "Nothing was deleted. Send fewer or narrower filters in one request."
)
_NO_AUTHORIZER: Final = (
    "No Authorizer is configured. This ACL would not be enforced. Set security.authorizer to standard in the "
    "backend's configuration, and list the administrators in security.super_users."
)


def create_acls(request: WriteRequest, image: Image, context: WriteContext) -> Pausing[ControllerResult]:
    """Handle CreateAcls (30). Return the metadata records to commit, and the response. For an ACL that already exists,
    the response reports success and no record is written.

    Without an authorizer, Kafka refuses the request. The backend refuses it only if clients log in. A cluster without
    logins protects nothing, and stores ACLs so that tests can read them back.
    """
    if context.has_logins and context.authorizer is None:
        return _refused(request, ErrorCode.SECURITY_DISABLED, _NO_AUTHORIZER)
    acls = [_acl(creation) for creation in request.body["creations"]]
    if any(_is_filter(acl) for acl in acls):
        # Kafka fails the whole request, without a message.
        failed = error_fields(ApiError(ErrorCode.UNKNOWN_SERVER_ERROR, None))
        return ControllerResult(records=(), response={"throttle_time_ms": 0, "results": [failed] * len(acls)})
    records: dict[StandardAcl, AccessControlEntryRecord] = {}
    results: list[Body] = []
    for acl in acls:
        yield
        try:
            _validate(acl)
        except ApiError as error:
            results.append(error_fields(error))
            continue
        if acl not in image.acls.ids and acl not in records:
            records[acl] = acl.to_record(context.new_uuid())
        results.append({"error_code": ErrorCode.NONE.value, "error_message": ""})
    return ControllerResult(records=tuple(records.values()), response={"throttle_time_ms": 0, "results": results})


def delete_acls(request: WriteRequest, image: Image) -> Pausing[ControllerResult]:
    """Handle DeleteAcls (31). If several filters select the same ACL, it is deleted once, but appears in the result of
    each filter.
    """
    selections: list[tuple[ApiError | None, list[StandardAcl]]] = []
    count = 0
    for fields in request.body["filters"]:
        acl_filter = filter_of(fields)
        error = filter_error(acl_filter)
        selected = []
        if error is None:
            for acl in (yield from image.acls.matching(acl_filter)):
                count += 1
                if count > DELETE_RESULTS_MAX:
                    return _refused(request, ErrorCode.POLICY_VIOLATION, _TOO_MANY_RESULTS)
                selected.append(acl)
                yield
        selections.append((error, selected))
        yield
    removals: dict[StandardAcl, RemoveAccessControlEntryRecord] = {}
    results: list[Body] = []
    for error, selected in selections:
        deleted = []
        for acl in selected:
            removals[acl] = RemoveAccessControlEntryRecord(id=image.acls.ids[acl])
            deleted.append(_deleted(acl))
            yield
        results.append({**error_fields(error), "matching_acls": deleted})
    response = {"throttle_time_ms": 0, "filter_results": results}
    return ControllerResult(records=tuple(removals.values()), response=response)


def _refused(request: WriteRequest, code: ErrorCode, message: str) -> ControllerResult:
    response = error_response(request.api_key, request.api_version, request.body, code, message)
    return ControllerResult(records=(), response=response)


def _acl(creation: Mapping[str, Any]) -> StandardAcl:
    return StandardAcl(
        resource_type=creation["resource_type"],
        resource_name=creation["resource_name"],
        pattern_type=creation.get("resource_pattern_type", PatternType.LITERAL),
        principal=creation["principal"],
        host=creation["host"],
        operation=creation["operation"],
        permission_type=creation["permission_type"],
    )


def _is_filter(acl: StandardAcl) -> bool:
    numbers = (acl.resource_type, acl.pattern_type, acl.operation, acl.permission_type)
    return ANY in numbers or acl.pattern_type == PatternType.MATCH


def _validate(acl: StandardAcl) -> None:
    reason = _invalid_reason(acl)
    if reason is not None:
        raise ApiError(ErrorCode.INVALID_REQUEST, reason)


def _invalid_reason(acl: StandardAcl) -> str | None:
    if not acl.resource_name:
        return "Invalid empty resource name"
    if acl.resource_type == RESOURCE_TYPES.index("CLUSTER") and acl.resource_name != CLUSTER_NAME:
        return f"The only valid name for the CLUSTER resource is {CLUSTER_NAME}"
    for field, number, names in (
        ("resourceType", acl.resource_type, RESOURCE_TYPES),
        ("patternType", acl.pattern_type, PATTERN_TYPES),
        ("operation", acl.operation, OPERATIONS),
        ("permissionType", acl.permission_type, PERMISSION_TYPES),
    ):
        if not 0 < number < len(names):
            return f"Invalid {field} UNKNOWN"
    if not acl.host:
        return "Host pattern cannot be null or empty"
    if ":" not in acl.principal:
        return (
            f"Could not parse principal from `{acl.principal}` (no colon is present separating the principal type from "
            "the principal name)"
        )
    return None


def _deleted(acl: StandardAcl) -> Body:
    return {
        **error_fields(None),
        "resource_type": acl.resource_type,
        "resource_name": acl.resource_name,
        "pattern_type": acl.pattern_type,
        "principal": acl.principal,
        "host": acl.host,
        "operation": acl.operation,
        "permission_type": acl.permission_type,
    }
