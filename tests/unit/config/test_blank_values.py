"""A template leaves a key blank if its variable is not set. Such a key must not silently turn a security check off."""

import json
import os
from pathlib import Path

import pytest

from tests.support.command_config import load_security
from tests.unit.config.blank_keys import BACKENDS, SIDECARS, with_key
from tidegate.config.backend import BackendConfig
from tidegate.config.faults import ConfigError
from tidegate.config.keys import keys_of
from tidegate.config.load import load_any, load_sidecar, parse_backend, parse_sidecar
from tidegate.config.sidecar import SidecarConfig

BROKERS = "cluster: {bootstrap_servers: 'kafka:9092'}\n"
TLS = "{protocol: SSL, ssl: {KEY: VALUE}}"
ISSUER = (
    "{protocol: SASL_PLAINTEXT, sasl: {mechanism: OAUTHBEARER, client_id: c, client_secret_file: s,"
    " token_endpoint: 'https://issuer', KEY: VALUE}}"
)
OF_CLUSTER = [
    (TLS, "ssl.ca_file"),
    (TLS, "ssl.crl_file"),
    (ISSUER, "sasl.token_endpoint_ca_file"),
]
CLIENT_CERTIFICATES = "security: {protocol: SSL, client_auth: required, ssl: {cert_file: f, ca_file: f, KEY: VALUE}}"
IAM = "{protocol: SASL_SSL, sasl: {mechanism: AWS_MSK_IAM, KEYS}}"
REFUSED_OF_SIDECAR = """
    cluster.command_config cluster.allowed_hosts cluster.security.ssl.ca_file cluster.security.ssl.crl_file
    cluster.security.sasl.token_endpoint_ca_file cluster.security.sasl.aws_profile cluster.security.sasl.aws_role_arn
    listeners[*].security.ssl.crl_file listeners[*].security.allowed_clients consistency.stall_limit_ms
    admin.token_file logging.audit_file cluster.security.ssl.cipher_suites listeners[*].security.ssl.cipher_suites
    cluster.security.sasl.kerberos_keytab_file cluster.security.sasl.kerberos_ticket_cache
"""
HARMLESS_OF_SIDECAR = """
    address_map ca_file ca_password_file cert_file key_file key_password_file mechanism username
    password_file token_file token_endpoint token_endpoint_ca_password_file client_id client_secret_file scope
    extensions aws_region aws_role_session_name aws_role_external_id aws_sts_region kerberos_principal
    idle_interval_ms advertised_host advertised_node_ports state_file
"""
REFUSED_OF_BACKEND = """
    data_dir local quorum.ssl.crl_file security.ssl.crl_file quorum.ssl.cipher_suites security.ssl.cipher_suites
"""
HARMLESS_OF_BACKEND = """
    advertised_host ca_file ca_password_file cert_file key_file key_password_file allowed_subjects
    users_file delegation_token_secret_file super_users bind controller_listen
"""
OAUTH = (
    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={}://issuer\n"
    'sasl.jaas.config=a.OAuthBearerLoginModule required clientId="c" clientSecret="s" ssl.truststore.location="";\n'
)


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved(text, name="f.yaml"):
    Path(name).write_text(text)
    return name


def with_cluster_security(security):
    return f"cluster: {{bootstrap_servers: 'kafka:9092', security: {security}}}\n"


def assert_needs_the_word_null(load, text, path):
    key = path.rpartition(".")[2]
    text = text.replace("KEY", key)
    with pytest.raises(ConfigError) as caught:
        load(saved(text.replace("VALUE", "")))
    (fault,) = caught.value.faults
    assert (fault.path, fault.line) == (path, text[: text.index("VALUE")].count("\n") + 1)
    assert fault.reason.startswith(f"has no value; name a file, or write `{key}: null`")
    assert load(saved(text.replace("VALUE", "null")))


@pytest.mark.parametrize("load", [load_sidecar, load_any, load_security])
@pytest.mark.parametrize(
    ("text", "path"),
    [
        *((with_cluster_security(security), f"cluster.security.{path}") for security, path in OF_CLUSTER),
        (f"{BROKERS}listeners:\n  - {CLIENT_CERTIFICATES}\n", "listeners[0].security.ssl.crl_file"),
        (f"{BROKERS}admin:\n  KEY: VALUE\n", "admin.token_file"),
        (f"{BROKERS}logging:\n  KEY: VALUE # from a template\n", "logging.audit_file"),
    ],
)
def test_blank_key_of_the_sidecar_is_refused(load, text, path):
    assert_needs_the_word_null(load, text, path)


@pytest.mark.parametrize(
    ("form", "prefix"),
    [("---\n{}", ""), ("security: {}", "security."), ("cluster:\n  security: {}", "cluster.security.")],
)
@pytest.mark.parametrize(("security", "path"), OF_CLUSTER)
def test_blank_key_is_refused_in_each_form_of_command_config(form, prefix, security, path):
    assert_needs_the_word_null(load_security, form.format(security), prefix + path)


@pytest.mark.parametrize("value", ['""', "' '", '"${BLANK}"', '"${NOT_SET:-}"'])
def test_blank_list_of_clients_does_not_admit_every_certificate(value, monkeypatch):
    monkeypatch.setenv("BLANK", "")
    text = f"{BROKERS}listeners:\n  - {CLIENT_CERTIFICATES}\n".replace(", KEY: VALUE}", "}, allowed_clients: VALUE")
    with pytest.raises(ConfigError, match=r"allowed_clients: has no value; .* write `allowed_clients: \[\]`"):
        load_sidecar(saved(text.replace("VALUE", value)))
    assert load_sidecar(saved(text.replace("VALUE", "[]"))).listeners[0].security.allowed_clients == ()


@pytest.mark.parametrize("load", [load_sidecar, load_any, load_security])
@pytest.mark.parametrize(
    ("text", "key", "blank", "nothing"),
    [
        (f"{BROKERS}consistency:\n  stall_limit_ms: VALUE\n", "stall_limit_ms", "", "null"),
        ("cluster:\n  bootstrap_servers: a\n  allowed_hosts: VALUE\n", "allowed_hosts", "${BLANK}", "[]"),
        ("cluster:\n  bootstrap_servers: a\n  allowed_hosts: VALUE\n", "allowed_hosts", "${BLANK}, ${BLANK}", "[]"),
        ("cluster:\n  bootstrap_servers: a\n  command_config: VALUE\n", "command_config", "", "null"),
        ("cluster:\n  bootstrap_servers: a\n  command_config: VALUE\n  security:\n", "command_config", "", "null"),
        (with_cluster_security(IAM.replace("KEYS", "aws_role_arn: VALUE")), "aws_role_arn", "", "null"),
        (with_cluster_security(IAM.replace("KEYS", "aws_profile: VALUE")), "aws_profile", "", "null"),
    ],
)
def test_blank_does_not_remove_a_limit_or_a_login(load, text, key, blank, nothing, monkeypatch):
    monkeypatch.setenv("BLANK", "")
    with pytest.raises(ConfigError, match=f"{key}: has no value; ") as caught:
        load(saved(text.replace("VALUE", blank)))
    assert f"write `{key}: {nothing}`" in str(caught.value)
    assert load(saved(text.replace("VALUE", nothing)))


@pytest.mark.parametrize("text", ["cluster: {allowed_hosts: ''}", IAM.replace("KEYS", "aws_profile: ")])
def test_short_forms_of_command_config_have_the_same_marks(text):
    with pytest.raises(ConfigError, match="has no value"):
        load_security(saved(text))


@pytest.mark.ci
@pytest.mark.parametrize(
    ("parse", "model", "configs", "refused", "harmless"),
    [
        (parse_sidecar, SidecarConfig, SIDECARS, REFUSED_OF_SIDECAR, HARMLESS_OF_SIDECAR),
        (parse_backend, BackendConfig, BACKENDS, REFUSED_OF_BACKEND, HARMLESS_OF_BACKEND),
    ],
    ids=["sidecar", "backend"],
)
def test_a_blank_for_every_key(parse, model, configs, refused, harmless):
    """A new key that accepts a blank fails this test, until it has the mark `NoBlank` or is listed as harmless."""
    found_refused, found_accepted = set(), set()
    for config in configs:
        assert parse(json.dumps(config), "f", {})
        for key in (key for key in keys_of(model).values() if not key.is_section):
            for blank in ("", '"${BLANK}"'):
                text = json.dumps(with_key(config, key.pattern, "VALUE")).replace('"VALUE"', blank)
                try:
                    parse(text, "f", {"BLANK": ""})
                except ConfigError as error:
                    found_refused |= {str(key)} if "has no value" in str(error) else set()
                else:
                    found_accepted.add(str(key))
    assert found_refused == set(refused.split())
    assert {name.rpartition(".")[2] for name in found_accepted - found_refused} == set(harmless.split())


@pytest.mark.parametrize(
    "text",
    [
        with_cluster_security("{sasl: {aws_profile: , aws_role_arn: }}"),
        with_cluster_security(IAM.replace("KEYS", "aws_profile: , aws_role_arn: role")),
        with_cluster_security(IAM.replace("KEYS", "aws_profile: orders, aws_role_arn: ")),
        "cluster: {bootstrap_servers: 'kafka:9092', command_config: , security: {protocol: SSL}}",
        with_cluster_security("{protocol: SSL}") + "listeners: [{security: {ssl: {ca_file: , crl_file: }}}]\n",
        BROKERS + "listeners:\n  -\nconsistency:\n  # stall_limit_ms: 1\n",
        with_cluster_security("{ssl: {ca_file: , crl_file: }, sasl: {token_endpoint_ca_file: }}"),
        with_cluster_security("{protocol: SSL, ssl: {ca_file: ~, cert_file: , key_file: }}"),
        BROKERS + "listeners: [{security: {protocol: SSL, ssl: {cert_file: f, crl_file: }}}]\nadmin:\nstate_file:\n",
        "cluster: {bootstrap_servers: 'kafka:9092', command_config: tls.properties, security: {ssl: {ca_file: }}}",
    ],
)
def test_blank_key_that_gives_up_nothing_is_accepted(text):
    saved("security.protocol=SSL\nssl.truststore.location=ca.jks\n", "tls.properties")
    assert load_sidecar(saved(text)).cluster.bootstrap_servers


@pytest.mark.parametrize(
    ("text", "path"),
    [
        ("security.protocol=SSL\nssl.truststore.location=\nssl.truststore.password=\n", "ssl.truststore.location"),
        ("security.protocol=SSL\nssl.truststore.certificates= \n", "ssl.truststore.certificates"),
        (
            "security.protocol=SSL\nssl.truststore.location=${env:BLANK}\n"
            "config.providers=env\nconfig.providers.env.class=a.EnvVarConfigProvider\n",
            "ssl.truststore.location",
        ),
        (OAUTH.format("https"), "sasl.jaas.config ssl.truststore.location"),
    ],
)
def test_blank_trust_store_is_refused_as_java_refuses_it(text, path, monkeypatch):
    monkeypatch.setenv("BLANK", "")
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={os.devnull}")
    with pytest.raises(ConfigError) as caught:
        load_security(saved(text, "client.properties"))
    (fault,) = caught.value.faults
    assert (fault.path, fault.reason.partition(";")[0]) == (path, "has no value")


@pytest.mark.parametrize(
    ("name", "text", "ca_file"),
    [
        ("client.properties", "security.protocol=PLAINTEXT\nssl.truststore.location=\n", None),
        ("client.properties", OAUTH.format("http"), None),
        ("client.properties", "security.protocol=SSL\nssl.truststore.location=a\nssl.truststore.certificates=", "a"),
        # librdkafka takes a blank value for none.
        ("client.properties", "security.protocol=SSL\nssl.ca.location=\n", None),
    ],
)
def test_blank_trust_store_is_accepted_where_the_client_accepts_it(name, text, ca_file):
    assert load_security(saved(text, name)).ssl.ca_file == (ca_file and Path(ca_file))
