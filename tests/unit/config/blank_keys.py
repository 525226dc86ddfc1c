"""Valid configurations in which each key that must not be blank has an effect at least once."""

import copy

from tidegate.config.keys import ANY

_MUTUAL_TLS = {"protocol": "SSL", "client_auth": "required", "ssl": {"cert_file": "f", "ca_file": "f"}}
_OAUTH = {"mechanism": "OAUTHBEARER", "client_id": "c", "client_secret_file": "s"}


def _sidecar(security, *listeners):
    return {"cluster": {"bootstrap_servers": "kafka", "security": security}, "listeners": [*listeners] or [{}]}


SIDECARS = [
    _sidecar({}),
    _sidecar({"protocol": "ssl"}, {"security": {"protocol": "SSL", "ssl": {"cert_file": "f"}}}),
    _sidecar({"protocol": "SASL_SSL", "sasl": {"mechanism": "AWS_MSK_IAM"}}),
    _sidecar({"protocol": "SASL_PLAINTEXT", "sasl": {"mechanism": "GSSAPI"}}),
    _sidecar({"protocol": "SASL_PLAINTEXT", "sasl": _OAUTH | {"token_endpoint": "http://issuer"}}),
    _sidecar(
        {"protocol": "SASL_PLAINTEXT", "sasl": _OAUTH | {"token_endpoint": "https://issuer"}},
        {"name": "other", "bind": "127.0.0.1:1", "node_ports": "2-3"},
        {"security": _MUTUAL_TLS},
    ),
]
_NODES = [
    {"id": 1, "roles": "controller", "controller_listen": "127.0.0.1:1"},
    {"id": 2, "roles": "broker", "listen": "127.0.0.1:2"},
]
_QUORUM = {"ssl": {"cert_file": "f", "ca_file": "f"}, "allowed_subjects": "CN=a"}
BACKENDS = [
    {"cluster_id": "c", "nodes": _NODES},
    {"cluster_id": "c", "nodes": _NODES, "quorum": _QUORUM, "security": _MUTUAL_TLS},
]


def with_key(config, pattern, value):
    """Returns a copy of `config` with this value. In a list of sections, the last section gets the value."""
    section = config = copy.deepcopy(config)
    for part in pattern[:-1]:
        section = section[-1] if part == ANY else section.setdefault(part, {})
    section[pattern[-1]] = value
    return config
