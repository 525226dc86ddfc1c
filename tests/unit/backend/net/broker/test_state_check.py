"""Points 1 to 3 of the proposal's server side."""

import pytest

from tidegate.backend.net.broker.state_check import (
    EFFECTIVE_APIS,
    GATED_APIS,
    MESSAGES,
    STALE_METADATA,
    StateCheck,
    check_state,
)
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.codec.error_codes import ErrorCode

CLUSTER = "cluster-a"
OFFSET = 41


@pytest.mark.parametrize(
    ("state", "api_key", "expected"),
    [
        (None, ApiKey.METADATA, StateCheck.PROCEED),
        (ConsistencyState(), ApiKey.METADATA, StateCheck.PROCEED),
        (ConsistencyState(cluster_id=CLUSTER), ApiKey.METADATA, StateCheck.PROCEED),
        (ConsistencyState(consistency_token=40), ApiKey.METADATA, StateCheck.PROCEED),
        (ConsistencyState(consistency_token=41), ApiKey.METADATA, StateCheck.PROCEED),
        (ConsistencyState(consistency_token=42), ApiKey.METADATA, StateCheck.WAIT),
        (ConsistencyState(cluster_id=CLUSTER, consistency_token=42), ApiKey.DESCRIBE_ACLS, StateCheck.WAIT),
        (ConsistencyState(cluster_id=CLUSTER, consistency_token=42), ApiKey.CREATE_TOPICS, StateCheck.PROCEED),
        (ConsistencyState(cluster_id=CLUSTER, consistency_token=42), ApiKey.DESCRIBE_QUORUM, StateCheck.PROCEED),
        (ConsistencyState(cluster_id="cluster-b"), ApiKey.METADATA, StateCheck.WRONG_CLUSTER),
        (ConsistencyState(cluster_id="", consistency_token=42), ApiKey.METADATA, StateCheck.WRONG_CLUSTER),
        (ConsistencyState(cluster_id="cluster-b", consistency_token=0), ApiKey.CREATE_TOPICS, StateCheck.WRONG_CLUSTER),
        (ConsistencyState(cluster_id="cluster-b"), ApiKey.API_VERSIONS, StateCheck.WRONG_CLUSTER),
    ],
)
def test_check_state(state: ConsistencyState | None, api_key: int, expected: StateCheck) -> None:
    assert check_state(state, api_key, CLUSTER, OFFSET) is expected


def test_gated_apis() -> None:
    assert sorted(GATED_APIS) == [3, 29, 32, 35, 41, 48, 50, 60, 74, 75]
    assert EFFECTIVE_APIS < GATED_APIS


def test_stale_metadata_code_is_private_and_errors_have_messages() -> None:
    assert max(ErrorCode) * 10 < STALE_METADATA
    assert set(MESSAGES) == {STALE_METADATA, ErrorCode.INCONSISTENT_CLUSTER_ID}
