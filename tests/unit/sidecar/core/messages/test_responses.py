"""What the sidecar reads in a response: brokers that it may connect to, positions, errors and throttle times."""

from types import SimpleNamespace

import pytest

from tests.unit.sidecar.core.messages.sample_requests import metadata, payload_of, read
from tests.unit.sidecar.core.messages.sample_responses import broker, offered, ports, response
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES, finish
from tidegate.codec.software import Software
from tidegate.codec.timeouts import ClusterFacts
from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.messages import responses
from tidegate.sidecar.core.messages.disposition import plain_request
from tidegate.sidecar.core.messages.response_cache import RESPONSE_BYTES_MAX
from tidegate.sidecar.core.messages.responses import (
    TOPIC_ERRORS_MAX,
    addresses_of,
    brokers_named,
    is_refusal,
    is_unchanged,
    read_response,
    refusal,
    rewritten_api_versions,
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


def test_metadata_is_never_forwarded_unchanged():
    assert not is_unchanged(response(ApiKey.METADATA, 12, {}), read(metadata("a")))


@pytest.mark.parametrize(("size", "is_cached"), [(RESPONSE_BYTES_MAX, True), (RESPONSE_BYTES_MAX + 1, False)])
def test_an_api_versions_response_is_kept_for_its_repeats_unless_it_is_long(size, is_cached):
    payload = offered({ApiKey.METADATA: (0, 99)}).ljust(size)
    responses._api_versions_body.cache_clear()
    assert rewritten_api_versions(payload, 3) == rewritten_api_versions(payload, 3)
    assert responses._api_versions_body.cache_info().currsize == is_cached


def refused(api_key, version, asked, software=Software.OTHER, *, spares=False):
    """Returns the body of the response to a read that timed out."""
    exchange = SimpleNamespace(request=read(payload_of(api_key, version, asked)), correlation_id=9)
    cluster = ClusterFacts(cluster_id="c", controller_id=1, brokers=((1, "sidecar", 19101, None),))
    if (payload := refusal(exchange, cluster, "late", software, spares_acknowledgements=spares)) is None:
        return None
    assert payload[:4] == b"\0\0\0\t"
    return decode_response(api_key, version, payload, response_body_offset(payload, api_key, version))


def test_the_refusal_of_describe_cluster_is_for_the_endpoints_that_were_asked_for():
    body = refused(ApiKey.DESCRIBE_CLUSTER, 1, {"endpoint_type": 2}, spares=True)
    assert (body["error_code"], body["endpoint_type"]) == (ErrorCode.REQUEST_TIMED_OUT, 2)


def test_only_metadata_gets_an_empty_response_in_the_place_of_a_close_to_spare_acknowledgements():
    assert refused(ApiKey.METADATA, 12, {}) is refused(ApiKey.DESCRIBE_ACLS, 3, {}, spares=True) is None
    body = refused(ApiKey.METADATA, 12, {}, spares=True)
    assert (body["brokers"], body["topics"]) == ([], [])
