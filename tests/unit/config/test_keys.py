"""The keys of the public interface, in the models, in the example and in the schema.

`INTERFACE` is the list of the interface, written down by hand: a key that is renamed or lost fails here.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from tests.unit.config.documents import children, leaves, schema_leaves, with_all_keys
from tidegate.config.document import Plain, read_document
from tidegate.config.faults import KeyPath
from tidegate.config.keys import keys_of
from tidegate.config.load import load_sidecar, parse_sidecar
from tidegate.config.schema import sidecar_schema
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.validation import validate

EXAMPLE: Final = Path(__file__).parents[3] / "config" / "examples" / "sidecar.yaml"

_SSL: Final[dict[str, Plain]] = {
    "ca_file": None,
    "ca_password_file": None,
    "crl_file": None,
    "cert_file": None,
    "key_file": None,
    "key_password_file": None,
    "verify_hostname": True,
    "min_version": "TLSv1.2",
    "cipher_suites": [],
}
INTERFACE: Final[dict[str, Plain]] = {
    "cluster.bootstrap_servers": ["127.0.0.1:9092"],
    "cluster.command_config": None,
    "cluster.allowed_hosts": [],
    "cluster.address_map": [],
    "cluster.security.protocol": "PLAINTEXT",
    **{f"cluster.security.ssl.{key}": value for key, value in _SSL.items()},
    "cluster.security.sasl.mechanism": None,
    "cluster.security.sasl.username": None,
    "cluster.security.sasl.password_file": None,
    "cluster.security.sasl.token_file": None,
    "cluster.security.sasl.token_command": [],
    "cluster.security.sasl.token_endpoint": None,
    "cluster.security.sasl.token_endpoint_ca_file": None,
    "cluster.security.sasl.token_endpoint_ca_password_file": None,
    "cluster.security.sasl.token_endpoint_verify_hostname": True,
    "cluster.security.sasl.token_connect_timeout_ms": 20_000,
    "cluster.security.sasl.token_read_timeout_ms": 20_000,
    "cluster.security.sasl.token_retry_backoff_ms": 100,
    "cluster.security.sasl.token_retry_backoff_max_ms": 10_000,
    "cluster.security.sasl.client_id": None,
    "cluster.security.sasl.client_secret_file": None,
    "cluster.security.sasl.scope": None,
    "cluster.security.sasl.token_parameters": [],
    "cluster.security.sasl.extensions": [],
    "cluster.security.sasl.aws_region": None,
    "cluster.security.sasl.aws_profile": None,
    "cluster.security.sasl.aws_role_arn": None,
    "cluster.security.sasl.aws_role_session_name": None,
    "cluster.security.sasl.aws_role_external_id": None,
    "cluster.security.sasl.aws_sts_region": None,
    "cluster.security.sasl.kerberos_service_name": "kafka",
    "cluster.security.sasl.kerberos_principal": None,
    "cluster.security.sasl.kerberos_keytab_file": None,
    "cluster.security.sasl.kerberos_ticket_cache": None,
    "cluster.probe.idle_interval_ms": None,
    "cluster.probe.min_interval_ms": 2,
    "cluster.probe.timeout_ms": 1000,
    "listeners[*].name": "default",
    "listeners[*].bind": "127.0.0.1:19092",
    "listeners[*].advertised_host": None,
    "listeners[*].node_ports": "19101-19199",
    "listeners[*].advertised_node_ports": None,
    "listeners[*].security.protocol": "PLAINTEXT",
    **{f"listeners[*].security.ssl.{key}": value for key, value in _SSL.items()},
    "listeners[*].security.client_auth": "none",
    "listeners[*].security.allowed_clients": [],
    "listeners[*].identity": "client",
    "consistency.level": "session",
    "consistency.scope": "service",
    "consistency.wait_timeout_ms": 3000,
    "consistency.on_timeout": "error",
    "consistency.stall_limit_ms": 100,
    "consistency.write_barrier": "auto",
    "consistency.expose_state": False,
    "limits.connections": 10_000,
    "limits.in_flight_per_connection": 1000,
    "limits.frame_bytes": 104_857_600,
    "limits.held_requests": 10_000,
    "limits.held_bytes": 67_108_864,
    "limits.waiting_response_bytes": 1_048_576,
    "limits.sessions": 10_000,
    "limits.session_idle_ms": 1_800_000,
    "limits.drain_timeout_ms": 30_000,
    "admin.bind": "127.0.0.1:9464",
    "admin.token_file": None,
    "admin.allow_remote_without_token": False,
    "logging.level": "info",
    "logging.format": "text",
    "logging.audit_file": None,
    "state_file": None,
}
KEYS = [key for key in keys_of(SidecarConfig).values() if not key.is_section]


def test_models_have_all_keys_and_defaults() -> None:
    required = {"cluster.bootstrap_servers"}
    assert {str(key) for key in KEYS} == set(INTERFACE)
    assert {str(key): key.default for key in KEYS if not key.required} == {
        name: value for name, value in INTERFACE.items() if name not in required
    }
    assert {str(key) for key in KEYS if key.required} == required


def test_example_has_all_keys_and_defaults() -> None:
    document = read_document(with_all_keys(EXAMPLE), "sidecar.yaml", {})
    assert document.faults == ()
    assert dict(leaves(SidecarConfig, document.value)) == INTERFACE
    assert load_sidecar(EXAMPLE) == parse_sidecar('cluster: {bootstrap_servers: "127.0.0.1:9092"}', "f", {})
    assert "wait_timeout_ms" not in load_sidecar(EXAMPLE).consistency.model_fields_set


def test_schema_accepts_the_same_values_as_the_models() -> None:
    found = dict(schema_leaves(sidecar_schema()))
    variable = {"type": "string", "pattern": r"\$\{[A-Za-z_][A-Za-z0-9_]*(\}|:?-)"}

    def accepted(name: str) -> Any:
        return [part for part in found[name].get("anyOf", [found[name]]) if part != variable]

    sasl = {"enum": ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER", "AWS_MSK_IAM", "GSSAPI"]}
    assert accepted("cluster.security.protocol")[0] == {"enum": ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]}
    assert accepted("cluster.security.sasl.mechanism")[0] == sasl
    assert accepted("consistency.on_timeout") == [{"enum": ["error", "freshest", "stale", "close"]}]
    assert accepted("consistency.expose_state")[0]["enum"] == [True, False, "true", "false"]
    assert found["limits.sessions"]["type"] == ["integer", "string"]
    assert (found["limits.sessions"]["minimum"], found["limits.sessions"]["maximum"]) == (1, 10_000_000)
    schema = sidecar_schema()
    assert schema["required"] == ["cluster"]
    assert schema["properties"]["cluster"]["else"]["required"] == ["bootstrap_servers"]


ODD: Final[tuple[Plain, ...]] = (
    None,
    True,
    0,
    -1,
    10**18,
    "",
    "x",
    "h:1",
    "1-5",
    "null",
    [],
    ["x"],
    [None],
    {},
    {"x": 1},
)
REASON: Final = re.compile(r"(must |required|unknown key|has |is |port must )[^\n]+|required|unknown key")


def everywhere(path: KeyPath, value: Plain) -> Iterator[KeyPath]:
    for at, entry in children(value, path):
        yield at
        yield from everywhere(at, entry)


def replaced(tree: Plain, path: KeyPath, value: Plain) -> Plain:
    if not path:
        return value
    first, rest = path[0], path[1:]
    entries = {at[-1]: replaced(entry, rest, value) if at[-1] == first else entry for at, entry in children(tree, ())}
    return {str(key): entry for key, entry in entries.items()} if isinstance(tree, dict) else list(entries.values())


def test_arbitrary_values_have_readable_errors() -> None:
    tree = read_document(EXAMPLE.read_text(), "sidecar.yaml", {}).value
    outcomes = {True: 0, False: 0}
    for path in everywhere((), tree):
        for value in ODD:
            config, broken = validate(SidecarConfig, replaced(tree, path, value))
            assert (config is None) == bool(broken)
            assert [reason for _, reason in broken if not REASON.fullmatch(reason)] == []
            outcomes[config is None] += 1
    assert min(outcomes.values()) > 0
