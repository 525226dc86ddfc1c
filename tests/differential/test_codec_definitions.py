"""Compares tables, API keys and error codes with the definitions and classes in the jars of Kafka 3.9 and 4.4."""

import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Final

import pytest

from tests.differential.definitions import Definition, definitions, versions_of
from tests.differential.shapes import kafkas_shapes, our_shapes
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.registry import (
    known_versions,
    request_header_version,
    request_table,
    response_header_version,
    response_table,
)
from tidegate.codec.schema import Message
from tidegate.codec.timeouts import ERROR_CODE
from tidegate.codec.use_requests import BEGINNINGS
from tidegate.sidecar.core.sessions.apis import TRAITS, Kind, SessionEffect

pytestmark = pytest.mark.kafka

VERSIONS: Final = ("3.9.1", "4.4.0")
Locate = Callable[[str], Path]


@pytest.mark.parametrize("version", VERSIONS)
def test_tables_have_the_fields_of_kafka(version: str, kafka_jars: Locate) -> None:
    compared = 0
    for definition in definitions(kafka_jars(version), version):
        table = table_of(definition)
        if table is None:
            continue
        valid = versions_of(definition["validVersions"])
        assert valid is not None
        for api_version in range(valid.first, valid.last + 1):
            where = f"{definition['name']} v{api_version} of Kafka {version}"
            assert api_version in table.versions, where
            flexible = versions_of(definition["flexibleVersions"])
            assert table.is_flexible(api_version) == (flexible is not None and api_version in flexible), where
            assert our_shapes(table.body.fields, api_version) == kafkas_shapes(definition, definition, api_version), (
                where
            )
            compared += 1
    assert compared > 200


def test_tables_have_exactly_the_versions_of_kafka(kafka_jars: Locate) -> None:
    valid: dict[int, set[int]] = {}
    for version in VERSIONS:
        for definition in definitions(kafka_jars(version), version):
            accepted = versions_of(definition["validVersions"]) if table_of(definition) else None
            if accepted:
                valid.setdefault(definition["apiKey"], set()).update(range(accepted.first, accepted.last + 1))
    assert valid == {key: set(known_versions(key) or ()) for key in ApiKey if known_versions(key)}


def test_only_newer_versions_have_an_unknown_header(kafka_jars: Locate) -> None:
    newest: dict[int, int] = {}
    for version in VERSIONS:
        for definition in definitions(kafka_jars(version), version):
            valid = versions_of(definition["validVersions"]) if definition["type"] == "request" else None
            if valid is not None:
                newest[definition["apiKey"]] = max(valid.last, newest.get(definition["apiKey"], 0))
    assert newest.keys() == set(ApiKey)
    for key, last in newest.items():
        assert (request_header_version(key, last) < 3, request_header_version(key, last + 1)) == (True, 3), key


@pytest.mark.parametrize("version", VERSIONS)
def test_every_api_is_classified(version: str, kafka_jars: Locate) -> None:
    requests = [found for found in definitions(kafka_jars(version), version) if found["type"] == "request"]
    assert len(requests) > 80
    unclassified = [found["name"] for found in requests if found["apiKey"] not in TRAITS]
    assert not unclassified, "do they read, write or reveal metadata? Say so in sidecar/core/sessions/apis.py"


def test_request_and_response_have_the_same_versions() -> None:
    for key in ApiKey:
        if known_versions(key):
            assert request_table(key).versions == response_table(key).versions
            assert request_table(key).flexible == response_table(key).flexible


JAVA_NUMBERS: Final = """
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.message.ApiMessageType;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.Errors;

public class Numbers {
    public static void main(String[] args) {
        for (Errors error : Errors.values())
            System.out.println("error " + error.name() + " " + error.code() + " "
                + (error.exception() instanceof RetriableException));
        for (ApiKeys key : ApiKeys.values()) {
            System.out.println("key " + key.name() + " " + key.id);
            if (key.forwardable)
                System.out.println("forwardable " + key.id);
            ApiMessageType type = ApiMessageType.fromApiKey(key.id);
            for (short v = type.lowestSupportedVersion(); v <= type.highestSupportedVersion(true); v++)
                System.out.println("header " + key.id + " " + v + " " + type.requestHeaderVersion(v) + " "
                    + type.responseHeaderVersion(v));
        }
    }
}
"""


@pytest.fixture(scope="module")
def numbers(tmp_path_factory: pytest.TempPathFactory, kafka_jars: Locate) -> Callable[[str, str], list[list[str]]]:
    """Header versions, error codes, API keys or forwardable APIs according to Kafka's classes, by version and kind."""
    source = tmp_path_factory.mktemp("java") / "Numbers.java"
    source.write_text(JAVA_NUMBERS)
    said: dict[str, list[list[str]]] = {}

    def ask(version: str, kind: str) -> list[list[str]]:
        if version not in said:
            command = ["java", "-Xmx128m", "-cp", f"{kafka_jars(version)}/*", str(source)]
            done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=True)
            said[version] = [line.split() for line in done.stdout.splitlines()]
        return [words[1:] for words in said[version] if words and words[0] == kind]

    return ask


@pytest.mark.parametrize("version", VERSIONS)
def test_header_versions_match_kafka(version: str, numbers: Callable[[str, str], list[list[str]]]) -> None:
    lines = numbers(version, "header")
    assert len(lines) > 200
    for key, api_version, request_version, response_version in (map(int, line) for line in lines):
        assert request_header_version(key, api_version) == request_version, (key, api_version)
        assert response_header_version(key, api_version) == response_version, (key, api_version)


def test_error_codes_match_kafka(numbers: Callable[[str, str], list[list[str]]]) -> None:
    kafkas = {(name, int(code)): retriable == "true" for name, code, retriable in numbers("4.4.0", "error")}
    assert {(error.name, error.value) for error in ErrorCode} == set(kafkas)
    assert kafkas[ERROR_CODE.name, ERROR_CODE.value], "Java clients retry a read that timed out"


@pytest.mark.parametrize("version", VERSIONS)
def test_api_keys_match_kafka(version: str, numbers: Callable[[str, str], list[list[str]]]) -> None:
    kafkas = {(name, int(key)) for name, key in numbers(version, "key")}
    ours = {(key.name, key.value) for key in ApiKey}
    renamed = {("LIST_CLIENT_METRICS_RESOURCES", 74)} if version == "3.9.1" else set()
    assert kafkas - ours == renamed
    if version == "4.4.0":
        assert ours == kafkas


def test_forwardable_apis_are_writes(numbers: Callable[[str, str], list[list[str]]]) -> None:
    """A broker forwards every metadata write to the controller, and only three other requests."""
    forwardable = {int(key) for (key,) in numbers(VERSIONS[-1], "forwardable")}
    # Two reads, and a request that only brokers send.
    no_writes = {ApiKey.LIST_PARTITION_REASSIGNMENTS, ApiKey.DESCRIBE_QUORUM, ApiKey.ALLOCATE_PRODUCER_IDS}
    effects = (SessionEffect.HEAD, SessionEffect.HEAD_EFFECTIVE)
    writes = {key for key, traits in TRAITS.items() if traits.kind is Kind.WRITE and traits.session_effect in effects}
    assert no_writes <= forwardable
    assert writes == forwardable - no_writes, 'see CONTRIBUTING.md, "A write API"'


def table_of(definition: Definition) -> Message | None:
    key = definition.get("apiKey")
    if key is None or known_versions(key) is None:
        return None
    return request_table(key) if definition["type"] == "request" else response_table(key)


def test_the_beginnings_of_uses_are_those_of_kafka(kafka_jars: Locate) -> None:
    def layout(shapes):
        return [(each.name, each.type, each.nullable, layout(each.parts)) for each in shapes]

    requests = {d["apiKey"]: d for d in definitions(kafka_jars("4.4.0"), "4.4.0") if d["type"] == "request"}
    for api_key, table in BEGINNINGS.items():
        definition = requests[api_key]
        valid, flexible = versions_of(definition["validVersions"]), versions_of(definition["flexibleVersions"])
        assert table.versions == valid or api_key == ApiKey.ADD_PARTITIONS_TO_TXN, definition["name"]
        for version in range(table.versions.first, table.versions.last + 1):
            ours = layout(our_shapes(table.body.fields, version))
            assert ours == layout(kafkas_shapes(definition, definition, version))[: len(ours)], (api_key, version)
            assert table.is_flexible(version) == (flexible is not None and version in flexible), (api_key, version)
