"""How a broker handles the ConsistencyState of a request: points 1 to 3 of the proposal's server side. Pure.

    no state, or no token          proceed
    cluster id of another cluster  INCONSISTENT_CLUSTER_ID, for every API
    token, API reads no metadata   proceed
    token <= position              proceed
    token > position               wait for the token; STALE_METADATA on timeout, or at once if it is above a high
                                   watermark that was confirmed after the request's arrival

The position is the offset of the image that the API reads: the effective image for ACLs and delegation tokens, which
the authorizer and the token cache return, and the published image for all others.
"""

from enum import Enum
from typing import Final

from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import STALE_METADATA, ConsistencyState
from tidegate.codec.error_codes import ErrorCode

GATED_APIS: Final = frozenset(
    {
        ApiKey.METADATA,
        ApiKey.DESCRIBE_ACLS,
        ApiKey.DESCRIBE_CONFIGS,
        ApiKey.DESCRIBE_LOG_DIRS,
        ApiKey.DESCRIBE_DELEGATION_TOKEN,
        ApiKey.DESCRIBE_CLIENT_QUOTAS,
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        ApiKey.DESCRIBE_CLUSTER,
        ApiKey.LIST_CONFIG_RESOURCES,
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
    }
)
"""The APIs that read the metadata cache."""

EFFECTIVE_APIS: Final = frozenset({ApiKey.DESCRIBE_ACLS, ApiKey.DESCRIBE_DELEGATION_TOKEN})
"""Those that read the effective image."""

MESSAGES: Final = {
    int(ErrorCode.INCONSISTENT_CLUSTER_ID): "The ConsistencyState of the request names another cluster.",
    STALE_METADATA: "This broker's metadata has not reached the request's consistency token.",
}


class StateCheck(Enum):
    """The result of the check."""

    PROCEED = "proceed"
    WRONG_CLUSTER = "wrong cluster"
    WAIT = "wait"


def check_state(state: ConsistencyState | None, api_key: int, cluster_id: str, offset: int) -> StateCheck:
    """Check the state of a request at a broker whose position is `offset`."""
    if state is None:
        return StateCheck.PROCEED
    if state.cluster_id is not None and state.cluster_id != cluster_id:
        return StateCheck.WRONG_CLUSTER
    if api_key in GATED_APIS and state.consistency_token > offset:
        return StateCheck.WAIT
    return StateCheck.PROCEED
