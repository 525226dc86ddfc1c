"""Which changes of the configuration weaken security."""

import pytest
import yaml

from tidegate.config.files import DefaultTrustStore
from tidegate.config.sidecar import SidecarConfig
from tidegate.config.weakening import weakenings

OAUTH = """mechanism: OAUTHBEARER, client_id: a, client_secret_file: /secret, token_endpoint: "https://issuer.test/\""""
STRICT = f"""
cluster:
  bootstrap_servers: [kafka.test:9092]
  allowed_hosts: [kafka.test]
  security:
    protocol: SASL_SSL
    ssl: {{ca_file: /brokers, verify_hostname: true, min_version: TLSv1.3}}
    sasl: {{{OAUTH}}}
listeners:
  - identity: client
    security:
      protocol: SSL
      ssl: {{cert_file: /own, ca_file: /clients, crl_file: /revoked}}
      client_auth: required
      allowed_clients: [app]
"""


def parsed(text):
    return SidecarConfig.model_validate(yaml.safe_load(text))


@pytest.mark.parametrize(
    ("strong", "weak", "clause"),
    [
        ("[kafka.test]", "[]", "cluster.allowed_hosts is off"),
        ("[kafka.test]", "['*']", "cluster.allowed_hosts allows all hosts"),
        ("/brokers", "null", "cluster.security.ssl.ca_file is off"),
        ("/brokers", "/", "cluster.security.ssl.ca_file is a parent folder of the former path"),
        ("true", "false", "cluster.security.ssl.verify_hostname is off"),
        ("TLSv1.3", "TLSv1.2", "cluster.security.ssl.min_version is TLSv1.2 instead of TLSv1.3"),
        ("https", "http", "cluster.security.sasl.token_endpoint has no TLS"),
        (OAUTH, f"{OAUTH}, token_endpoint_verify_hostname: false", "token_endpoint_verify_hostname is off"),
        (OAUTH, "mechanism: PLAIN, username: a, password_file: /p", "mechanism is PLAIN instead of OAUTHBEARER"),
        ("listeners:", "admin: {allow_remote_without_token: true}\nlisteners:", "allow_remote_without_token is on"),
        ("identity: client", "identity: sidecar", "listeners[0].identity is sidecar instead of client"),
        ("/revoked", "null", "listeners[0].security.ssl.crl_file is off"),
        ("[app]", "[]", "listeners[0].security.allowed_clients is off"),
        ("required\n      allowed_clients: [app]", "optional", "client_auth is optional instead of required"),
        (STRICT[STRICT.index("listeners") :], "", "listeners[0].security.protocol is PLAINTEXT instead of SSL"),
    ],
)
def test_only_the_way_down_is_named(strong, weak, clause):
    weaker = parsed(STRICT.replace(strong, weak))
    assert next(weakenings(parsed(STRICT), weaker)).endswith(clause)
    assert list(weakenings(weaker, parsed(STRICT))) == []


def test_another_file_is_no_weakening():
    assert list(weakenings(parsed(STRICT), parsed(STRICT.replace(": /", ": /new/")))) == []


def test_default_trust_store_is_weaker():
    tree = yaml.safe_load(STRICT)
    tree["cluster"]["security"]["ssl"]["ca_file"] = DefaultTrustStore("/cacerts")
    assert list(weakenings(parsed(STRICT), SidecarConfig.model_validate(tree))) == [
        "cluster.security.ssl.ca_file is off"
    ]


def test_default_trust_store_is_stronger_than_the_system():
    def trusting(ca_file):
        tree = yaml.safe_load(STRICT)
        tree["cluster"]["security"]["ssl"]["ca_file"] = ca_file
        return SidecarConfig.model_validate(tree)

    store, system = trusting(DefaultTrustStore("/cacerts")), trusting(None)
    assert list(weakenings(store, system)) == ["cluster.security.ssl.ca_file is off"]
    assert list(weakenings(system, store)) == []
