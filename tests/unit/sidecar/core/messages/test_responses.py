"""What the sidecar reads in a response: brokers that it may connect to, positions, errors and throttle times."""

import pytest

from tests.unit.sidecar.core.messages.test_addresses import broker, ports, response
from tests.unit.sidecar.core.messages.test_requests import metadata, read
from tests.unit.sidecar.core.messages.test_versions import offered
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.responses import (
    TOPIC_ERRORS_MAX,
    addresses_of,
    brokers_named,
    is_refusal,
    is_unchanged,
    read_response,
    throttle_time_ms,
    topic_errors,
)

LIVE = {"node_id": 0, "host": "a", "port": 1, "rack": "r"}


@pytest.mark.parametrize("unusable", [{"node_id": -1}, {"port": -1}, {"port": 0}, {"is_fenced": True}], ids=str)
def test_a_broker_without_id_or_port_or_a_fenced_one_has_no_address(unusable):
    assert addresses_of([LIVE, LIVE | {"node_id": 2} | unusable]) == (Address(0, "a", 1, "r"),)


@pytest.mark.parametrize(
    ("api_key", "version", "body"),
    [
        (ApiKey.METADATA, 12, {"brokers": [broker(1)]}),
        (ApiKey.DESCRIBE_CLUSTER, 1, {"brokers": [broker(1) | {"broker_id": 1}]}),
        (ApiKey.FIND_COORDINATOR, 4, {"coordinators": [broker(1)]}),
        (ApiKey.PRODUCE, 10, {"node_endpoints": [broker(1)]}),
    ],
)
def test_each_response_with_addresses_tells_of_its_brokers(api_key, version, body):
    assert finish(brokers_named(response(api_key, version, body), api_key, version)) == (Address(1, "kafka-1", 9092),)


@pytest.mark.parametrize(
    ("api_key", "version", "position"), [(ApiKey.DESCRIBE_QUORUM, 3, 41), (ApiKey.DESCRIBE_QUORUM, 2, -1), (3, 3, -1)]
)
def test_only_a_broker_with_kraft_has_a_position_in_api_versions(api_key, version, position):
    payload = offered({api_key: (0, 1)}, version, finalized_features_epoch=41)
    found = finish(read_response(payload, ApiKey.API_VERSIONS, version, ports()))
    assert (found.payload, found.position) == (payload, position)


def test_other_responses_have_no_position_and_name_no_new_leader():
    found = finish(
        read_response(response(ApiKey.METADATA, 12, {"brokers": [broker(1)]}), ApiKey.METADATA, 12, ports(1))
    )
    assert (found.position, found.leader_changed, found.lists_no_brokers) == (-1, False, False)


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({}, True),
        ({"node_endpoints": [broker(1)]}, False),
        ({"responses": [{"partition_responses": [{"error_code": 6, "current_leader": {"leader_id": 1}}]}]}, False),
    ],
)
def test_a_produce_response_is_unchanged_without_a_new_leader_and_without_an_address(body, expected):
    assert is_unchanged(response(ApiKey.PRODUCE, 10, body), plain_request(ApiKey.PRODUCE, 10)) is expected


@pytest.mark.parametrize(("token", "error_code", "expected"), [(None, 0, False), (None, 129, True), (5, 0, True)])
def test_metadata_without_brokers_is_a_refusal_with_an_error_or_after_a_state(token, error_code, expected):
    payload = response(ApiKey.METADATA, 13, {"error_code": error_code})
    assert is_refusal(read(metadata("a", version=13, token=token)), payload, 13) is expected


def test_the_errors_of_topics_are_kept_for_valid_names():
    listed = [{"name": "a"}, {"name": "b" * 249, "error_code": 3}, {"name": "c" * 250, "error_code": 17}]
    assert finish(topic_errors(response(ApiKey.METADATA, 12, {"topics": listed}), 12)) == {"b" * 249: 3}


def test_the_errors_of_many_topics_are_read_in_pieces_and_up_to_a_limit():
    listed = [{"name": str(number), "error_code": 3} for number in range(TOPIC_ERRORS_MAX + 1)]
    payload = response(ApiKey.METADATA, 12, {"topics": listed})
    assert len(finish(topic_errors(payload, 12))) == TOPIC_ERRORS_MAX
    assert len(list(topic_errors(payload, 12))) == len(payload) // PAUSE_BYTES


@pytest.mark.parametrize(("api_key", "version"), [(ApiKey.METADATA, 99), (ApiKey.HEARTBEAT, 4)])
def test_a_response_that_cannot_be_read_has_no_throttle_time(api_key, version):
    assert finish(throttle_time_ms(b"\xff" * 20, api_key, version)) == 0
