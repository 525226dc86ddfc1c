"""DescribeGroups (15): state and members of classic groups, from their coordinator."""

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.schema import BOOL, BYTES, INT16, INT32, STRING, array, field, request, response

REQUEST = request(
    ApiKey.DESCRIBE_GROUPS,
    "0-6",
    array("groups", STRING),
    field("include_authorized_operations", BOOL, "3+"),
    flexible="5+",
)

RESPONSE = response(
    ApiKey.DESCRIBE_GROUPS,
    "0-6",
    field("throttle_time_ms", INT32, "1+"),
    array(
        "groups",
        field("error_code", INT16),
        field("error_message", STRING, "6+", nullable=True, default=None),
        field("group_id", STRING),
        field("group_state", STRING),
        field("protocol_type", STRING),
        field("protocol_data", STRING),
        array(
            "members",
            field("member_id", STRING),
            field("group_instance_id", STRING, "4+", nullable=True, default=None),
            field("client_id", STRING),
            field("client_host", STRING),
            field("member_metadata", BYTES),
            field("member_assignment", BYTES),
        ),
        field("authorized_operations", INT32, "3+", default=-2147483648),
    ),
    flexible="5+",
)
