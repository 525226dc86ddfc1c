"""Sends every version of the requests whose responses have broker addresses, directly and through the sidecar."""

import dataclasses
import importlib
from collections.abc import Iterable
from typing import Any, Final

import pytest
from kio.schema.api_versions.v3.response import ApiVersionsResponse

from tests.support.address import Address
from tests.support.kafka import KafkaCluster
from tests.support.matrix import every_kafka
from tests.support.raw_client import API_VERSIONS, ask_once
from tests.support.routes import Route

pytestmark = [pytest.mark.kafka, pytest.mark.ci, every_kafka]

METADATA, FIND_COORDINATOR, DESCRIBE_CLUSTER = 3, 10, 60
MODULES: Final = {METADATA: "metadata", FIND_COORDINATOR: "find_coordinator", DESCRIBE_CLUSTER: "describe_cluster"}
GROUP: Final = "addresses"
BROKERS, CONTROLLERS = 1, 2


def offered(address: Address, api_key: int) -> range:
    """Returns the versions of an API that the address offers."""
    response = ask_once(address, API_VERSIONS, ApiVersionsResponse)
    (found,) = [each for each in response.api_keys if each.api_key == api_key]
    return range(found.min_version, found.max_version + 1)


def ask(address: Address, api_key: int, version: int, **values: Any) -> Any:
    """Sends a request with the fields of `values` that this version has."""
    module = f"kio.schema.{MODULES[api_key]}.v{version}"
    name = MODULES[api_key].title().replace("_", "")
    request_type = getattr(importlib.import_module(f"{module}.request"), f"{name}Request")
    names = {field.name for field in dataclasses.fields(request_type)}
    request = request_type(**{key: value for key, value in values.items() if key in names})
    return ask_once(address, request, getattr(importlib.import_module(f"{module}.response"), f"{name}Response"))


def brokers(route: Route, response: Any) -> list[str]:
    """Returns the brokers in a Metadata or DescribeCluster response."""
    ids = [each.node_id if hasattr(each, "node_id") else each.broker_id for each in response.brokers]
    return sorted(
        route.place(node_id, each.host, each.port) for node_id, each in zip(ids, response.brokers, strict=True)
    )


def describe_cluster(address: Address, version: int, endpoint_type: int = BROKERS) -> Any:
    """Describes the cluster with its brokers or, from version 1 on, its controllers."""
    return ask(
        address,
        DESCRIBE_CLUSTER,
        version,
        include_cluster_authorized_operations=False,
        endpoint_type=endpoint_type,
        include_fenced_brokers=False,
    )


@pytest.mark.row("4.1")
@pytest.mark.parametrize("api_key", MODULES)
def test_the_sidecar_offers_every_version(routes: Iterable[Route], api_key: int) -> None:
    direct, through = (offered(route.nodes[1], api_key) for route in routes)
    assert through == direct


@pytest.mark.row("1")
def test_metadata(routes: Iterable[Route]) -> None:
    for route in routes:
        for version in offered(route.nodes[1], METADATA):
            response = ask(
                route.nodes[2],
                METADATA,
                version,
                topics=(),
                allow_auto_topic_creation=False,
                include_cluster_authorized_operations=False,
                include_topic_authorized_operations=False,
            )
            assert brokers(route, response) == route.places, version


@pytest.mark.row("1")
def test_describe_cluster(routes: Iterable[Route]) -> None:
    for route in routes:
        for version in offered(route.nodes[1], DESCRIBE_CLUSTER):
            assert brokers(route, describe_cluster(route.nodes[2], version)) == route.places, version


@pytest.mark.row("1")
def test_describe_cluster_leaves_controller_addresses_unchanged(routes: Iterable[Route]) -> None:
    direct, through = (describe_cluster(route.nodes[1], 1, CONTROLLERS) for route in routes)
    assert (through.error_code, through.brokers) == (direct.error_code, direct.brokers)


@pytest.mark.row("1")
@pytest.mark.parametrize("key_type", [0, 1], ids=["group", "transaction"])
def test_find_coordinator(kafka: KafkaCluster, routes: Iterable[Route], key_type: int) -> None:
    def found(route: Route, version: int) -> Any:
        response = ask(
            route.nodes[3], FIND_COORDINATOR, version, key=GROUP, key_type=key_type, coordinator_keys=(GROUP,)
        )
        return response.coordinators[0] if hasattr(response, "coordinators") else response

    direct, through = routes
    # The first request creates the internal topic.
    kafka.wait_until(lambda: found(direct, 6).node_id >= 0, "there is no coordinator")
    expected = f"node {found(direct, 6).node_id}"
    for route in (direct, through):
        for version in offered(route.nodes[1], FIND_COORDINATOR):
            # Version 0 supports groups only.
            if version == 0 and key_type != 0:
                continue
            coordinator = found(route, version)
            assert route.place(coordinator.node_id, coordinator.host, coordinator.port) == expected, version
