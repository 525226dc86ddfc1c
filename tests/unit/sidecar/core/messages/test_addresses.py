"""Node ports, and the addresses in responses: every broker keeps its port, and no other address is advertised."""

from typing import Any, Final

import pytest

from tests.unit.sidecar.core.messages.sample_responses import broker, ports, response
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import finish
from tidegate.codec.registry import known_versions
from tidegate.sidecar.core.cluster.ids import NodeId
from tidegate.sidecar.core.messages.addresses import ExtraPorts, NodePorts, PortsExhausted, rewrite_brokers
from tidegate.sidecar.core.messages.responses import read_response, throttle_time_ms
from tidegate.sidecar.core.sessions.apis import GATED_READS

FIND_COORDINATOR, METADATA = ApiKey.FIND_COORDINATOR, ApiKey.METADATA
UNAVAILABLE: Final = int(ErrorCode.COORDINATOR_NOT_AVAILABLE)


def rewritten(key: int, version: int, value: dict[str, Any], at: NodePorts) -> dict[str, Any]:
    payload = finish(read_response(response(key, version, value), key, version, at)).payload
    return decode_response(key, version, payload, response_body_offset(payload, key, version))


@pytest.mark.row("2.2")
def test_nodes_take_their_own_port_or_a_spare_one() -> None:
    assert dict(ports(1, 2, 4).assigned) == {1: 19101, 2: 19102, 4: 19104}
    assert dict(ports(1001, 7, 2).assigned) == {2: 19102, 7: 19103, 1001: 19101}
    assert dict(ports(1, 5).assigned) == {1: 19101, 5: 19104}
    assert dict(ports(1001, 7, 2).assigned) == dict(ports(2, 7, 1001).assigned)


@pytest.mark.parametrize("node_ids", [(0, 1, 2), (1001, 1002, 1003), (100, 200, 300)])
def test_the_port_of_a_node_does_not_depend_on_the_others(node_ids):
    together = ports(*node_ids, last=19199)
    assert [ports(node_id, last=19199).port(node_id) for node_id in node_ids] == list(map(together.port, node_ids))


@pytest.mark.row("2.2")
def default_ports(node_ids, *, fenced=(), reserved=(), **more):
    """Assigns ports as a listener with the default range does: to one broker at a time, in this order."""
    found = ports(last=19199, extra=ExtraPorts(range(19200, 20000), frozenset(reserved)), **more)
    for node_id in node_ids:
        found.assign([node_id], node_ids, live=node_ids, fenced=fenced)
    return found


def test_the_default_range_goes_on_for_a_large_cluster():
    assert default_ports(range(150, 0, -1)).assigned == {n: 19100 + n for n in range(1, 151)}


@pytest.mark.parametrize("first", [0, 1, 50, 1001])
def test_extra_ports_move_no_broker_and_do_not_depend_on_the_order(first):
    node_ids = range(first, first + 150)
    found = default_ports(node_ids).assigned
    assert len(set(found.values())) == 150
    assert ports(*node_ids[:99], last=19199).assigned.items() <= found.items()
    assert default_ports(node_ids[::-1]).assigned == found


@pytest.mark.parametrize("node_ids", [(1, 100, 199), (101, 102, 103), range(1001, 1100)])
def test_a_cluster_that_fits_into_the_range_stays_there(node_ids):
    assert default_ports(node_ids, fenced=range(200, 400)).assigned == ports(*node_ids, last=19199).assigned


def test_fenced_brokers_keep_their_places_in_a_large_cluster():
    found = default_ports([n for n in range(1, 151) if n not in (5, 120)], fenced=(5, 120))
    listed = [broker(n) | {"is_fenced": n in (5, 120)} for n in range(1, 151)]
    assert [each["port"] for each in rewrite_brokers(listed, "node_id", found)] == list(range(19101, 19251))


def test_remembered_extra_ports_are_kept_and_reserved_ones_are_not_used():
    found = default_ports(range(1, 151), reserved={19210, 19999}, remembered={1: 19500, 110: 19210, 120: 19101})
    assert [found.port(n) for n in (1, 109, 110, 111, 120)] == [19500, 19209, 19998, 19211, 19101]


def test_the_extra_ports_end():
    with pytest.raises(PortsExhausted):
        default_ports(range(1, 901))


def test_nodes_keep_their_ports_until_no_other_is_left() -> None:
    found = ports(1, 2, remembered={NodeId(9): 19101, NodeId(8): 18000})
    assert dict(found.assigned) == {9: 19101, 1: 19104, 2: 19102}
    assert found.assign(map(NodeId, (1, 2, 9)), present=()) == {}
    assert found.assign([NodeId(5)], present=()) == {5: 19103}
    with pytest.raises(PortsExhausted):
        found.assign([NodeId(6)], present=(9, 1, 2, 5, 6))
    assert found.port(NodeId(6)) is None
    assert found.assign([NodeId(6)], present=(1, 2, 5, 6)) == {6: 19101}
    assert found.port(NodeId(9)) is None


@pytest.mark.row("2.2")
@pytest.mark.parametrize("version", [0, 9, 12, 13])
def test_brokers_without_a_port_are_removed_except_the_last(version: int) -> None:
    value = {"brokers": [broker(1), broker(9)], "topics": [], "controller_id": 1, "cluster_id": "c"}
    found = rewritten(METADATA, version, value, ports(1))["brokers"]
    assert [(b["node_id"], b["host"], b["port"]) for b in found] == [(1, "sidecar", 19101)]
    with pytest.raises(PortsExhausted):
        rewritten(METADATA, version, value, ports(5))


@pytest.mark.row("2.2")
@pytest.mark.parametrize("version", known_versions(METADATA) or ())
def test_a_partition_whose_leader_has_no_port_has_none(version: int) -> None:
    def partition(index: int, leader_id: int) -> dict[str, Any]:
        nodes = {"replica_nodes": [1, 9], "isr_nodes": [1, 9]}
        return {"partition_index": index, "leader_id": leader_id, "error_code": 0, **nodes}

    topic = {"name": "t", "error_code": 0, "partitions": [partition(0, 1), partition(1, 9)]}
    value = {"brokers": [broker(1), broker(9)], "topics": [topic], "controller_id": 1, "cluster_id": "c"}
    ((here, portless),) = (t["partitions"] for t in rewritten(METADATA, version, value, ports(1))["topics"])
    assert (here["leader_id"], here["error_code"]) == (1, 0)
    assert (portless["leader_id"], portless["error_code"]) == (-1, int(ErrorCode.LEADER_NOT_AVAILABLE))
    assert portless["replica_nodes"] == [1, 9]
    with_port = rewritten(METADATA, version, value, ports(1, 9))["topics"]
    assert [p["leader_id"] for t in with_port for p in t["partitions"]] == [1, 9]


@pytest.mark.row("1")
@pytest.mark.parametrize("version", [10, 13])
def test_a_metadata_response_with_only_an_error_is_unchanged(version: int) -> None:
    payload = response(METADATA, version, {"brokers": [], "topics": [], "error_code": 56})
    assert finish(read_response(payload, METADATA, version, ports(1))).payload is payload


@pytest.mark.row("1")
@pytest.mark.row("2.2")
@pytest.mark.parametrize("version", known_versions(FIND_COORDINATOR) or ())
def test_coordinators(version: int) -> None:
    def found(node_id: int, port: int) -> dict[str, Any]:
        one = {"node_id": node_id, "host": "kafka", "port": port, "error_code": 0, "error_message": None, "key": "k"}
        body = rewritten(FIND_COORDINATOR, version, {**one, "coordinators": [one]}, ports(1))
        return dict(body["coordinators"][0]) if version >= 4 else body

    here, none, portless = found(1, 9092), found(-1, -1), found(9, 9092)
    assert (here["node_id"], here["host"], here["port"]) == (1, "sidecar", 19101)
    assert (none["node_id"], none["host"], none["port"], none["error_code"]) == (-1, "kafka", -1, 0)
    assert (portless["node_id"], portless["port"], portless["error_code"]) == (-1, -1, UNAVAILABLE)
    for node_id, port in ((-1, 9092), (1, 0), (1, -1)):
        kept = found(node_id, port)
        assert (kept["node_id"], kept["host"], kept["port"], kept["error_code"]) == (node_id, "kafka", port, 0)


@pytest.mark.row("1")
@pytest.mark.row("2.2")
@pytest.mark.parametrize(
    ("key", "version"),
    [
        (ApiKey.PRODUCE, 10),
        (ApiKey.FETCH, 16),
        (ApiKey.FETCH, 18),
        (ApiKey.SHARE_FETCH, 1),
        (ApiKey.SHARE_ACKNOWLEDGE, 1),
    ],
)
def test_a_new_leader_without_a_port_is_left_out(key: ApiKey, version: int) -> None:
    value = {"responses": [], "node_endpoints": [broker(1), broker(9)]}
    found = rewritten(key, version, value, ports(1))["node_endpoints"]
    assert [(e["node_id"], e["host"], e["port"]) for e in found] == [(1, "sidecar", 19101)]


@pytest.mark.row("1")
def test_controllers_keep_their_addresses() -> None:
    one = {"broker_id": 1, "host": "controller", "port": 9093, "rack": None, "is_fenced": False}
    for endpoint_type, host in ((1, "sidecar"), (2, "controller")):
        value = {"cluster_id": "c", "controller_id": 1, "brokers": [one], "endpoint_type": endpoint_type}
        assert rewritten(ApiKey.DESCRIBE_CLUSTER, 1, value, ports(1))["brokers"][0]["host"] == host


@pytest.mark.row("2.5")
def test_the_advertised_address_may_differ_from_the_bound_one() -> None:
    mapped = NodePorts(19101, 19104, advertised_host="2001:db8::7", advertised_first=30001)
    mapped.assign([NodeId(2)], present=())
    assert (mapped.port(NodeId(2)), mapped.advertised(NodeId(2))) == (19102, ("2001:db8::7", 30002))
    value = {"brokers": [broker(2)], "topics": [], "controller_id": 2, "cluster_id": "c"}
    (found,) = rewritten(METADATA, 12, value, mapped)["brokers"]
    assert (found["host"], found["port"]) == ("2001:db8::7", 30002), "bare: brackets are for URLs"


@pytest.mark.row("3.9")
@pytest.mark.parametrize("key", sorted(GATED_READS))
def test_the_throttle_time_of_every_gated_read_is_found(key: int) -> None:
    for version in {METADATA: (3, 12, 13), ApiKey.DESCRIBE_ACLS: (1, 3)}.get(ApiKey(key), (0,)):
        payload = response(key, 1 if key == ApiKey.DESCRIBE_ACLS else version, {"throttle_time_ms": 77})
        assert finish(throttle_time_ms(payload, key, 1 if key == ApiKey.DESCRIBE_ACLS else version)) == 77
    assert finish(throttle_time_ms(b"", METADATA, 2)) == 0


def test_once_an_extra_port_is_in_use_spare_ones_are_extra_ones_first():
    found = ports(1, 2, extra=ExtraPorts(range(19105, 19108)))
    assert list(found.spare()) == [19104, 19103]
    found.move(2, 19106)
    assert found.advertised(2) == ("sidecar", 19106)
    assert list(found.spare()) == [19107, 19105, 19104, 19103, 19102]


def test_node_0_at_port_1_is_a_coordinator():
    (found,) = rewritten(FIND_COORDINATOR, 4, {"coordinators": [broker(0) | {"port": 1}]}, ports(0))["coordinators"]
    assert (found["host"], found["port"]) == ("sidecar", 19104)
