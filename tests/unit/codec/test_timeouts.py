"""How a timed-out read ends, for every API and version, compared with the table in the documentation."""

import re
from pathlib import Path
from typing import Any, Final

import pytest
from aiokafka.errors import for_code

from tidegate.codec import decode_response, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import known_versions
from tidegate.codec.software import Software
from tidegate.codec.timeouts import ERROR_CODE, ON_ERROR, ClusterFacts, OnError, ends_by_reset, timeout_response
from tidegate.sidecar.core.sessions.apis import TRAITS, Kind

CLUSTER: Final = ClusterFacts(
    cluster_id="4L6g3nShT-eMCtK--X86sw",
    controller_id=2,
    brokers=((1, "127.0.0.1", 19101, None), (2, "127.0.0.1", 19102, "rack-b")),
)
REASON: Final = "no broker had caught up with the session within 3000 ms"
MESSAGE: Final = "Tidegate: no broker had caught up with the session within 3000 ms; retry"
DOC: Final = Path(__file__).parents[3] / "docs/reference/client-libraries.md"
DATA: Final = {"tokens", "entries", "config_resources"}
BROKERS, CONTROLLERS = 1, 2


def versions(api_key: int) -> range:
    found = known_versions(api_key)
    assert found is not None
    return found


def cases(ending: OnError) -> list[tuple[int, int]]:
    return [(int(key), v) for key, value in ON_ERROR.items() if value is ending for v in versions(key)]


def seen_by_client(api_key: int, api_version: int, request: dict[str, Any]) -> dict[str, Any]:
    """Returns the response after encoding and decoding it."""
    response = timeout_response(api_key, api_version, request, CLUSTER, REASON)
    assert response is not None
    return decode_response(api_key, api_version, encode_response(api_key, api_version, response))


def test_exactly_the_gated_reads_have_a_row() -> None:
    assert set(ON_ERROR) == {key for key, traits in TRAITS.items() if traits.kind is Kind.READ}


def test_an_api_that_is_not_gated_is_closed() -> None:
    assert timeout_response(ApiKey.FETCH, 17, {}, CLUSTER, REASON) is None


@pytest.mark.parametrize(("api_key", "api_version"), cases(OnError.CLOSE))
def test_a_read_with_a_misread_error_gets_no_response(api_key: int, api_version: int) -> None:
    assert timeout_response(api_key, api_version, {}, CLUSTER, REASON) is None


@pytest.mark.parametrize(("api_key", "api_version"), cases(OnError.ERROR))
def test_the_error_arrives_with_its_sentence_and_without_data(api_key: int, api_version: int) -> None:
    seen = seen_by_client(api_key, api_version, {})
    assert seen["error_code"] == ErrorCode.REQUEST_TIMED_OUT
    assert seen.get("error_message", MESSAGE) == MESSAGE
    assert seen["throttle_time_ms"] == 0
    assert [seen[name] for name in DATA if name in seen] in ([], [[]])


@pytest.mark.parametrize("api_key", [ApiKey.DESCRIBE_CLIENT_QUOTAS, ApiKey.DESCRIBE_CLUSTER])
def test_the_sentence_stands_wherever_there_is_room_for_it(api_key: int) -> None:
    assert all(seen_by_client(api_key, v, {})["error_message"] == MESSAGE for v in versions(api_key))


def test_the_code_is_one_that_clients_may_retry() -> None:
    assert for_code(ERROR_CODE).retriable


@pytest.mark.parametrize("api_version", versions(ApiKey.DESCRIBE_CLUSTER))
def test_describe_cluster_keeps_naming_the_brokers_at_our_ports(api_version: int) -> None:
    seen = seen_by_client(ApiKey.DESCRIBE_CLUSTER, api_version, {"endpoint_type": BROKERS})
    assert (seen["cluster_id"], seen["controller_id"]) == (CLUSTER.cluster_id, 2)
    assert [(b["broker_id"], b["host"], b["port"], b["rack"]) for b in seen["brokers"]] == list(CLUSTER.brokers)


def test_describe_cluster_names_no_broker_as_a_controller() -> None:
    seen = seen_by_client(ApiKey.DESCRIBE_CLUSTER, 2, {"endpoint_type": CONTROLLERS})
    assert (seen["endpoint_type"], seen["brokers"]) == (CONTROLLERS, [])


def test_an_unknown_cluster_id_is_empty() -> None:
    unknown = ClusterFacts(cluster_id=None, controller_id=-1, brokers=())
    response = timeout_response(ApiKey.DESCRIBE_CLUSTER, 0, {}, unknown, REASON)
    assert response is not None
    assert decode_response(60, 0, encode_response(60, 0, response))["cluster_id"] == ""


@pytest.mark.parametrize("api_key", ON_ERROR)
def test_franz_go_gets_a_reset_whatever_the_api(api_key: int) -> None:
    assert ends_by_reset(Software.FRANZ_GO)
    assert timeout_response(api_key, versions(api_key)[-1], {}, CLUSTER, REASON, Software.FRANZ_GO) is None


def test_kafkajs_create_topics_looks_for_leaders_again() -> None:
    request = {"topics": [{"name": "orders"}], "allow_auto_topic_creation": False}
    response = timeout_response(ApiKey.METADATA, 6, request, CLUSTER, REASON, Software.UNNAMED)
    assert response is not None
    seen = decode_response(ApiKey.METADATA, 6, encode_response(ApiKey.METADATA, 6, response))
    assert [(t["name"], t["error_code"], t["partitions"]) for t in seen["topics"]] == [("orders", 5, [])]
    assert [(b["node_id"], b["host"], b["port"], b["rack"]) for b in seen["brokers"]] == list(CLUSTER.brokers)


@pytest.mark.parametrize(
    ("api_version", "topics", "may_create", "software"),
    [
        (6, [{"name": "orders"}], False, Software.OTHER),
        (6, [{"name": "orders"}], True, Software.UNNAMED),
        (6, None, False, Software.UNNAMED),
        (7, [{"name": "orders"}], False, Software.UNNAMED),
    ],
    ids=["sarama", "a consumer of Kafka 2.0", "all topics", "a later client"],
)
def test_other_clients_get_no_metadata_error(
    api_version: int, topics: list[dict[str, str]] | None, may_create: bool, software: Software
) -> None:
    request = {"topics": topics, "allow_auto_topic_creation": may_create}
    assert timeout_response(ApiKey.METADATA, api_version, request, CLUSTER, REASON, software) is None


def test_the_documented_table_equals_the_code() -> None:
    rows = re.findall(r"^\| \w+ (\d+) \| (\d+)(?:-(\d+))? \| (error|close)\b", DOC.read_text(), re.MULTILINE)
    table = {int(key): (int(first), int(last or first), OnError(ending)) for key, first, last, ending in rows}
    assert table == {int(key): (versions(key)[0], versions(key)[-1], ending) for key, ending in ON_ERROR.items()}
