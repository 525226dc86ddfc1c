"""Runs the admin script on Kafka and on the backend, and compares the responses.

Eligible leader replicas (KIP-966), which a new Kafka 4.4 cluster has, are disabled, because the backend does not have
them. docs/reference/backend.md explains each of the expected differences.
"""

import asyncio
from collections.abc import Callable, Container
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.address import Address
from tests.support.admin_cases import authorization, tokens
from tests.support.admin_script import Ask, cases, run
from tests.support.admin_wire import over
from tests.support.backend import steady
from tests.support.kafka import KafkaCluster
from tests.support.kafka.jars import VERSIONS
from tests.support.kafka.properties import PLAIN_USERS, SUPER_USERS, TOKEN_SECRET
from tests.support.memory_backend import MemoryBackend
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.metadata.image.tokens import TokenSettings
from tidegate.backend.net.listener.security import NO_SECURITY, Security
from tidegate.backend.net.listener.supported_apis import SUPPORTED_APIS
from tidegate.codec.api_keys import ApiKey

DIFFERENT: Final = frozenset(
    {
        "describe configs: broker, every key",
        "describe configs: loggers",
        "alter configs: logger known",
        "create acls: unknown type",
        "create acls: operation unknown",
        "describe acls: unknown type",
        "delete acls: unknown type",
        "delete acls: unknown operation",
        "find the coordinator of a group",
        "find the coordinator of a transaction",
    }
)
CASES_MIN: Final = 150
ADMIN: Final = "admin"
AUTHORIZER: Final = AuthorizerSettings(super_users=frozenset(SUPER_USERS.split(";")))
TOKENS: Final = TokenSettings(secret=TOKEN_SECRET)


def test_documentation_lists_the_expected_differences() -> None:
    names = [case.name for case in cases()]
    assert len(names) >= CASES_MIN
    assert len(names) == len(set(names))
    assert set(names) >= DIFFERENT
    page = (Path(__file__).parents[2] / "docs/reference/backend.md").read_text()
    assert {name for name in names if f"`{name}`" in page} == DIFFERENT


@pytest.fixture(autouse=True)
def no_producer(monkeypatch):
    """On a slow machine the script asks for a missing topic for so long that the backend takes it for a producer."""
    monkeypatch.setattr("tidegate.backend.net.broker.missing_topics.PATIENCE_MS", float("inf"))


@pytest.mark.slow
async def test_running_backend_responds_as_the_pure_functions() -> None:
    """Listener, controller, log and replay do not change the responses."""
    names = {case.name for case in cases() if case.api_key in SUPPORTED_APIS and case.user is None}
    over_the_wire, in_memory = await _run_on_backend(names), run(MemoryBackend().ask_as, _no_wait, names)
    assert len(over_the_wire) >= CASES_MIN
    assert over_the_wire == in_memory


@pytest.mark.ci
async def test_running_backend_authorizes_as_the_pure_functions() -> None:
    """The same for authenticated clients; a super user replaces the anonymous client."""
    names = {case.name for part in (tokens.tokens, authorization.authorization) for case in part()}
    authorizer = AuthorizerSettings(super_users=frozenset({f"User:{ADMIN}", "User:alice"}))
    security = Security(
        protocol="SASL_PLAINTEXT",
        passwords={name: f"{name}-secret" for name in (ADMIN, *PLAIN_USERS)},
        tokens=TOKENS,
        authorizer=authorizer,
    )
    memory = MemoryBackend(authorizer=authorizer, tokens=TOKENS)
    over_the_wire = await _run_on_backend(names, security)
    assert over_the_wire == run(lambda user: memory.ask_as(user or ADMIN), _no_wait, names)


@pytest.mark.kafka
def test_backend_responds_as_kafka(kafka_jars: Callable[[str], Path]) -> None:
    kafka_jars(VERSIONS[0])
    backend = run(MemoryBackend(authorizer=AUTHORIZER, tokens=TOKENS).ask_as, _no_wait)
    kafka = _run_on_kafka()
    assert {name for name, response in kafka.items() if response != backend[name]} == DIFFERENT


async def _run_on_backend(only: Container[str], security: Security = NO_SECURITY) -> dict[str, Any]:
    loop = asyncio.get_running_loop()
    async with Backend(steady(embedded(security=security))) as cluster:
        broker = cluster.broker(1)

        async def in_effect() -> None:
            await broker.publication.wait_effective(cluster.head_offset)

        def settle() -> None:
            asyncio.run_coroutine_threadsafe(in_effect(), loop).result()

        def ask_as(user: str | None) -> Ask:
            return over(Address(*broker.address), (user or ADMIN) if security.is_sasl else None)

        return await asyncio.to_thread(run, ask_as, settle, only)


def _run_on_kafka() -> dict[str, Any]:
    overrides: dict[str, str | int] = {
        "num.partitions": 1,
        "default.replication.factor": 1,
        "allow.everyone.if.no.acl.found": "false",
        # Waiting for a change to take effect takes until the next record.
        "metadata.max.idle.interval.ms": 100,
    }
    with KafkaCluster(controllers=1, brokers=3, overrides=overrides) as cluster:
        ask = over(cluster.brokers[1])
        _disable_eligible_leader_replicas(cluster, ask)

        def ask_as(user: str | None) -> Ask:
            return ask if user is None else over(cluster.sasl_brokers[1], user)

        return run(ask_as, lambda: _settle(cluster, ask))


def _disable_eligible_leader_replicas(cluster: KafkaCluster, ask: Ask) -> None:
    feature = ("--feature", "eligible.leader.replicas.version=0")
    cluster.tool(
        "org.apache.kafka.tools.FeatureCommand", "--bootstrap-server", cluster.bootstrap, "downgrade", *feature
    )
    removal = {"name": "min.insync.replicas", "config_operation": 1, "value": None}
    resource = {"resource_type": 4, "resource_name": "", "configs": [removal]}
    response = ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource], "validate_only": False})
    assert response is not None
    assert response["responses"][0]["error_code"] == 0
    cluster.wait_caught_up(effective=True)


def _settle(cluster: KafkaCluster, ask: Ask) -> None:
    def no_reassignments() -> bool:
        response = ask(ApiKey.LIST_PARTITION_REASSIGNMENTS, 0, {"timeout_ms": 30_000, "topics": None})
        return response is not None and not response["topics"]

    cluster.wait_until(no_reassignments, "reassignments are still in progress")
    cluster.wait_caught_up(effective=True)


def _no_wait() -> None:
    """Writes to the backend in memory take effect immediately."""
