"""The keys of the backend's configuration, as `test_keys` has them for the sidecar."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tests.unit.config.documents import leaves
from tidegate.config.backend import BackendConfig
from tidegate.config.document import Plain, read_document
from tidegate.config.keys import keys_of
from tidegate.config.load import load_backend
from tidegate.config.schema import backend_schema

EXAMPLE: Final = Path(__file__).parents[3] / "config" / "examples" / "backend.yaml"
INTERFACE: Final[dict[str, Plain]] = {
    "cluster_id": None,
    "data_dir": None,
    "local": None,
    "nodes[*].id": None,
    "nodes[*].roles": None,
    "nodes[*].listen": None,
    "nodes[*].controller_listen": None,
    "nodes[*].advertised_host": None,
    "nodes[*].replay_delay_ms": 0,
    "nodes[*].publish_delay_ms": 0,
    "quorum.election_timeout_ms": 1000,
    "quorum.fetch_timeout_ms": 2000,
    "quorum.ssl.ca_file": None,
    "quorum.ssl.ca_password_file": None,
    "quorum.ssl.crl_file": None,
    "quorum.ssl.cert_file": None,
    "quorum.ssl.key_file": None,
    "quorum.ssl.key_password_file": None,
    "quorum.ssl.verify_hostname": True,
    "quorum.ssl.min_version": "TLSv1.2",
    "quorum.ssl.cipher_suites": [],
    "quorum.allowed_subjects": [],
    "noop_interval_ms": 500,
    "state_wait_ms": 3000,
    "read_consistency": "local",
    "defaults.num_partitions": 1,
    "defaults.replication_factor": 1,
    "security.protocol": "PLAINTEXT",
    "security.ssl.ca_file": None,
    "security.ssl.ca_password_file": None,
    "security.ssl.crl_file": None,
    "security.ssl.cert_file": None,
    "security.ssl.key_file": None,
    "security.ssl.key_password_file": None,
    "security.ssl.verify_hostname": True,
    "security.ssl.min_version": "TLSv1.2",
    "security.ssl.cipher_suites": [],
    "security.client_auth": "none",
    "security.users_file": None,
    "security.session_lifetime_ms": 3600000,
    "security.delegation_token_secret_file": None,
    "security.authorizer": "none",
    "security.super_users": [],
    "security.allow_everyone_if_no_acl_found": False,
    "admin.bind": None,
    "logging.level": "info",
    "logging.format": "text",
}
REQUIRED: Final = {"cluster_id", "nodes[*].id", "nodes[*].roles"}
KEYS = [key for key in keys_of(BackendConfig).values() if not key.is_section]


def test_model_has_all_keys_and_defaults() -> None:
    assert {str(key): key.default for key in KEYS} == INTERFACE
    assert {str(key) for key in KEYS if key.required} == REQUIRED


def test_example_has_all_keys_and_defaults() -> None:
    document = read_document(EXAMPLE.read_text(), "backend.yaml", {})
    assert document.faults == ()
    found = dict(leaves(BackendConfig, document.value))
    assert set(found) == set(INTERFACE)
    differing = {name for name, value in found.items() if value != INTERFACE[name]}
    assert differing == REQUIRED | {"nodes[*].listen", "nodes[*].controller_listen"}
    assert [node.roles for node in load_backend(EXAMPLE).nodes] == [("broker",)] * 3 + [("controller",)] * 3


def test_required_keys_and_choices_in_the_schema() -> None:
    schema = backend_schema()
    node = schema["properties"]["nodes"]["items"]
    assert (schema["required"], node["required"]) == (["cluster_id", "nodes"], ["id", "roles"])
    assert {"enum": ["controller", "broker"]} in node["properties"]["roles"]["anyOf"]
