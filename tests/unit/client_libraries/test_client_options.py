"""A client's own options: what the sidecar is told, and what a factory refuses before any sidecar starts."""

import ctypes
import inspect
import re
import ssl
import subprocess
import sys
from pathlib import Path

import aiokafka
import aiokafka.admin
import confluent_kafka
import kafka
import pytest

from tests.support.factory_clients import LIBRARIES, sidecars
from tests.support.factory_options import copy_of, sasl_ssl, security
from tidegate import ConsistencyContext, ConsistencyContextStore, Factory
from tidegate.client_libraries.client_options.dialects import DIALECTS
from tidegate.client_libraries.client_options.reading import read_options
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError

BROKERS = "127.0.0.1:9"
SECRET = "Xq7-hunter2"
CONFLUENT = {"bootstrap.servers": BROKERS, **security("ca.pem", password=SECRET)}
PYTHON = sasl_ssl("kafka-python", BROKERS, "ca.pem", password=SECRET)
CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
AIOKAFKA = {name: value for name, value in PYTHON.items() if name != "ssl_cafile"} | {"ssl_context": CONTEXT}


def sidecars_security(library, options):
    return load_cluster(BROKERS, None, read_options(library, options).properties).security


def refusal(library, options, **arguments):
    with Factory(ConsistencyContextStore(), **arguments) as factory:
        with pytest.raises(ValueError, match=r"\w") as raised:
            factory.producer(options, library=library)
        assert sidecars() == []
    assert SECRET not in str(raised.value)
    return str(raised.value)


def test_kafka_pythons_tls_is_translated():
    files = {"ssl_certfile": Path("user.pem"), "ssl_keyfile": "user.key", "ssl_crlfile": "revoked.pem"}
    others = {"ssl_password": b"key-secret", "ssl_check_hostname": False, "ssl_ciphers": "ECDHE+AESGCM:!aNULL"}
    tls = sidecars_security("kafka-python", PYTHON | files | others).ssl
    named = [str(file) for file in (tls.ca_file, tls.cert_file, tls.key_file, tls.crl_file)]
    assert named == ["ca.pem", "user.pem", "user.key", "revoked.pem"]
    assert tls.key_password_file.content == b"key-secret"
    assert not tls.verify_hostname
    assert tls.cipher_suites == ("ECDHE+AESGCM:!aNULL",)


@pytest.mark.parametrize(
    ("library", "given", "expected"),
    [
        ("confluent-kafka", "sasl_ssl", "sasl_plaintext"),
        ("confluent-kafka", "sasl_plaintext", "sasl_plaintext"),
        ("confluent-kafka", "ssl", "plaintext"),
        ("confluent-kafka", "SASL_SSL", "SASL_PLAINTEXT"),
        ("aiokafka", "sasl_ssl", "SASL_PLAINTEXT"),
        ("kafka-python", "sasl_ssl", "SASL_PLAINTEXT"),
    ],
)
def test_letter_case_of_protocol(library, given, expected):
    name = DIALECTS[library].protocol
    assert read_options(library, {name: given}).for_child(BROKERS, keeps_login=True)[name] == expected


@pytest.mark.parametrize("password", ["${HOME}", "${NOTHING:-default}", "~/secret", " blanks ", "pässword"])
def test_password_stays_literal(password):
    login = sidecars_security("kafka-python", PYTHON | {"sasl_plain_password": password}).sasl
    assert login.password_file.content.decode() == password


@pytest.mark.parametrize(
    ("library", "options", "mechanism"),
    [
        ("aiokafka", {**PYTHON, "sasl_mechanism": None}, "PLAIN"),
        ("confluent-kafka", {"security.protocol": "sasl_ssl"}, "GSSAPI"),
        ("confluent-kafka", CONFLUENT | {"sasl.mechanisms": "SCRAM-SHA-512"}, "SCRAM-SHA-512"),
        ("kafka-python", PYTHON | {"sasl_mechanism": "GSSAPI", "sasl_kerberos_service_name": "broker"}, "GSSAPI"),
        ("kafka-python", PYTHON | {"sasl_mechanism": "AWS_MSK_IAM"}, "AWS_MSK_IAM"),
    ],
)
def test_mechanism_is_the_librarys(library, options, mechanism):
    assert sidecars_security(library, options).sasl.mechanism == mechanism


def test_oidc_is_translated():
    oidc = {"method": "oidc", "token.endpoint.url": "https://127.0.0.1:9/", "client.id": "app", "client.secret": SECRET}
    options = {f"sasl.oauthbearer.{name}": value for name, value in oidc.items()}
    options |= {"sasl.mechanism": "OAUTHBEARER", "https.ca.location": "issuer.pem"}
    login = sidecars_security("confluent-kafka", CONFLUENT | options).sasl
    assert login.client_id == "app"
    assert login.token_endpoint_ca_file == Path("issuer.pem")


def test_unused_options_are_ignored():
    without_protocol = {name: value for name, value in CONFLUENT.items() if name != "security.protocol"}
    assert sidecars_security("confluent-kafka", without_protocol).protocol == "PLAINTEXT"
    client = read_options("kafka-python", PYTHON | {"ssl_context": None, "sasl_oauth_token_provider": object()})
    assert client.tls.local + client.login.local == ()


def options_of(library):
    """Returns the names of all options, from the installed library."""
    if library == "kafka-python":
        classes = kafka.KafkaAdminClient, kafka.KafkaProducer, kafka.KafkaConsumer
        return {name for each in classes for name in each.DEFAULT_CONFIG}
    if library == "aiokafka":
        classes = aiokafka.admin.AIOKafkaAdminClient, aiokafka.AIOKafkaProducer, aiokafka.AIOKafkaConsumer
        return {name for each in classes for name in inspect.signature(each).parameters}
    if sys.platform != "linux" or not hasattr(ctypes.CDLL(confluent_kafka.cimpl.__file__), "rd_kafka_conf_new"):
        pytest.skip("librdkafka's table of properties is read through glibc")
    show = (
        "import ctypes, sys; libc = ctypes.CDLL(None); "
        "ctypes.CDLL(sys.argv[1]).rd_kafka_conf_properties_show(ctypes.c_void_p.in_dll(libc, 'stdout'))"
    )
    table = subprocess.check_output([sys.executable, "-c", show, confluent_kafka.cimpl.__file__], text=True)
    return {"oauth_cb", *re.findall(r"^([a-z][\w.]+) +\|", table, re.MULTILINE)}


@pytest.mark.parametrize("library", LIBRARIES)
def test_dialect_knows_every_security_option(library):
    dialect = DIALECTS[library]
    names = options_of(library)
    listed = {dialect.protocol, *dialect.brokers, *dialect.lookup, *dialect.proxies, *(dialect.properties or ())}
    assert listed <= names
    for name in filter(re.compile("ssl|tls|sasl|oauth|https|security|proxy|bootstrap.servers").search, names - listed):
        assert dialect.tls.match(name) or dialect.login.match(name), name


@pytest.mark.parametrize("library", LIBRARIES)
def test_every_tls_option_is_translated_or_refused(library):
    dialect = DIALECTS[library]
    base = {dialect.protocol: "SSL"}
    certificate = {"ssl_certfile" if dialect.properties else "ssl.certificate.location": "user.pem"}
    if library != "aiokafka":
        base |= certificate
    # The first is for Windows, and the second needs `ssl.engine.location`, which is refused.
    without_effect = {"ssl.ca.certificate.stores", "ssl.engine.id"}
    for name in filter(dialect.tls.match, options_of(library) - without_effect):
        options = base | {name: False if name == "ssl_check_hostname" else "none"}
        if read_options(library, options).tls.local:
            continue
        try:
            translated = sidecars_security(library, options)
        except ConfigError:
            continue
        assert translated != sidecars_security(library, base), name


@pytest.mark.parametrize(
    ("library", "options", "option"),
    [
        ("aiokafka", AIOKAFKA, "ssl_context"),
        ("kafka-python", PYTHON | {"ssl_context": CONTEXT}, "ssl_context"),
        ("confluent-kafka", CONFLUENT | {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": print}, "oauth_cb"),
        (
            "kafka-python",
            PYTHON | {"sasl_mechanism": "OAUTHBEARER", "sasl_oauth_token_provider": object()},
            "sasl_oauth_token_provider",
        ),
    ],
)
def test_objects_need_security(library, options, option):
    message = refusal(library, options)
    assert message.startswith(f"{option} cannot be handed to the sidecar")
    assert 'Factory(store, security={"security.protocol": "SASL_SSL", "ssl.ca.location": "<CA file>"' in message
    assert "alice" not in message


@pytest.mark.parametrize(
    ("library", "options", "option"),
    [
        ("confluent-kafka", CONFLUENT | {"ssl.certificate.location": "user.pem"}, "ssl.certificate.location"),
        ("confluent-kafka", CONFLUENT | {"ssl.certificate.pem": SECRET}, "ssl.certificate.pem"),
        ("confluent-kafka", CONFLUENT | {"ssl.keystore.location": "user.p12"}, "ssl.keystore.location"),
        ("confluent-kafka", CONFLUENT | {"sasl.mechanisms": "GSSAPI"}, "sasl.mechanisms"),
        ("kafka-python", PYTHON | {"security_protocol": "SSL", "ssl_certfile": "user.pem"}, "ssl_certfile"),
        ("kafka-python", PYTHON | {"sasl_mechanism": "AWS_MSK_IAM"}, "sasl_mechanism"),
        ("aiokafka", AIOKAFKA | {"sasl_mechanism": "GSSAPI"}, "sasl_mechanism"),
    ],
)
@pytest.mark.parametrize("arguments", [{}, {"security": security("ca.pem")}])
def test_lent_logins_need_identity(library, options, option, arguments):
    message = refusal(library, options, **arguments)
    assert re.match(rf'{option}: .*identity="sidecar".*every local process', message)


def test_tls_is_not_dropped_for_a_plaintext_sidecar():
    plaintext = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    message = refusal("confluent-kafka", CONFLUENT, security=plaintext | {"sasl.username": "a", "sasl.password": "b"})
    assert message.startswith("security.protocol asks for TLS")


@pytest.mark.parametrize(
    ("library", "options", "fault"),
    [
        ("confluent-kafka", CONFLUENT | {"ssl.curves.list": "X25519"}, "ssl.curves.list: Python cannot restrict"),
        ("kafka-python", PYTHON | {"ssl_ciphers": "nothing"}, "ssl_ciphers: must be the OpenSSL name"),
        ("kafka-python", PYTHON | {"proxy_url": f"socks5://a:{SECRET}@127.0.0.1:9"}, "proxy_url: the sidecar cannot"),
        ("aiokafka", PYTHON, "ssl_cafile is a TLS option that the sidecar does not know"),
    ],
)
def test_security_does_not_hide_an_unfollowed_option(library, options, fault):
    assert fault in refusal(library, options, security=security("ca.pem"))


def test_advice_leads_to_a_working_call():
    assert refusal("aiokafka", PYTHON).endswith("leave it out")
    kerberos = PYTHON | {"sasl_mechanism": "GSSAPI", "sasl_kerberos_domain_name": "kafka.test"}
    assert "Leave the login out" in refusal("kafka-python", kerberos, identity="sidecar")


@pytest.mark.ci
def test_misspelt_protocol_gets_no_plaintext_example():
    assert "security=" not in refusal("confluent-kafka", CONFLUENT | {"security.protocol": "SASL-SSL"})


def test_first_client_needs_brokers():
    assert "must name the brokers, in bootstrap.servers" in refusal("confluent-kafka", {})
    assert 'pass library="kafka-python"' in refusal("confluent-kafka", PYTHON)


@pytest.mark.parametrize("first", ["kafka:9092", ["kafka:9092"], CONFLUENT, None])
def test_missing_store_is_named(first):
    with pytest.raises(TypeError, match=r"^the store is missing") as raised:
        Factory(first)
    assert SECRET not in str(raised.value)


def test_factory_without_clients():
    store = ConsistencyContextStore()
    with Factory(store) as factory:
        assert store.read() is None
        store.store_latest(ConsistencyContext("elsewhere", 1))
        assert store.read() == ConsistencyContext("elsewhere", 1)
        with pytest.raises(ValueError, match="no address yet"):
            _ = factory.bootstrap
        assert sidecars() == []
    factory.close()
    with pytest.raises(ValueError, match="the factory is closed"):
        factory.admin(CONFLUENT)


@pytest.mark.parametrize(
    ("library", "options"),
    [
        ("confluent-kafka", CONFLUENT | {"ssl.certificate.location": "user.pem", "ssl.curves.list": "X25519"}),
        ("kafka-python", PYTHON),
        ("aiokafka", AIOKAFKA),
    ],
)
@pytest.mark.parametrize("brokers", [None, f"{BROKERS},127.0.0.1:10"])
def test_empty_store_leaves_options_unchanged(library, options, brokers):
    with Factory(ConsistencyContextStore.empty(), brokers) as factory:
        assert copy_of(factory, options, library) == options
        assert copy_of(factory, options, library) == options
        assert list(copy_of(factory, {}, library).values()) == [brokers or BROKERS]
        assert factory.bootstrap == (brokers or BROKERS)
        assert sidecars() == []


def test_alias_of_brokers_must_name_a_broker_of_the_factory():
    with Factory(ConsistencyContextStore.empty(), BROKERS) as factory:
        assert copy_of(factory, {"metadata.broker.list": BROKERS}) == {"metadata.broker.list": BROKERS}
        with pytest.raises(ValueError, match=r"metadata\.broker\.list names none of this factory's brokers"):
            copy_of(factory, {"metadata.broker.list": "127.0.0.1:10"})
