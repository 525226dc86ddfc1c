"""A template leaves a key blank if its variable is not set. Such a key must not silently turn a security check off."""

import os
from pathlib import Path

import pytest

from tests.support.command_config import load_security
from tidegate.config.faults import ConfigError
from tidegate.config.load import load_any, load_sidecar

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


@pytest.mark.parametrize(
    "text",
    [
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
        # librdkafka and Spring Boot take a blank value for none.
        ("client.properties", "security.protocol=SSL\nssl.ca.location=\n", None),
        (
            "application.properties",
            "spring.kafka.security.protocol=SSL\nspring.kafka.ssl.trust-store-location=${TRUST_STORE:}\n",
            None,
        ),
    ],
)
def test_blank_trust_store_is_accepted_where_the_client_accepts_it(name, text, ca_file):
    assert load_security(saved(text, name)).ssl.ca_file == (ca_file and Path(ca_file))
