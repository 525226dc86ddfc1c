"""Advice about TLS and logins names what the user can change, wherever the settings are written."""

import pytest

from tidegate.client_libraries.client_options.dialects import DIALECTS
from tidegate.config.advice import Advice
from tidegate.config.changes import changes
from tidegate.config.cluster_arguments import load_cluster, of_first_client
from tidegate.config.load import from_arguments, load_sidecar, parse_sidecar

PROPERTIES = "security.protocol=PLAINTEXT\n"
CLAUSES = [name for name, value in vars(Advice).items() if callable(value) and not name.startswith("_")]


@pytest.fixture
def write(tmp_path):
    def write(text, name="client.properties"):
        (tmp_path / name).write_text(text)
        return tmp_path / name

    return write


def of_options(file=None):
    return from_arguments(bootstrap="kafka", command_config=file).cluster.security.advice


def of_python(**arguments):
    return load_cluster("kafka", **arguments).security.advice


def of_client(library):
    dialect = DIALECTS[library]
    names = dialect.properties and {theirs: own for own, theirs in dialect.properties.items()}
    cluster = load_cluster("kafka", security={"security.protocol": "SSL"})
    return of_first_client(cluster, names).security.advice


def all_of(advice):
    return "\n".join(getattr(advice, clause)() for clause in CLAUSES)


def test_options_without_a_file():
    assert of_options().use_tls() == (
        "set security.protocol to SSL or SASL_SSL in a file that you pass with --command-config"
    )
    assert of_options().use_sidecar_identity().endswith("with --identity sidecar")


@pytest.mark.parametrize(
    ("name", "text", "setting"),
    [
        ("a.properties", PROPERTIES, "ssl.truststore.location or ssl.ca.location"),
        ("a.yaml", "protocol: SSL", "ssl.ca_file"),
        ("a.yaml", "security: {protocol: SSL}", "security.ssl.ca_file"),
        ("a.yaml", "cluster: {security: {protocol: SSL}}", "cluster.security.ssl.ca_file"),
        ("a.yaml", "cluster: {bootstrap_servers: a}", "cluster.security.ssl.ca_file"),
    ],
)
def test_command_config_in_its_own_form(write, name, text, setting):
    file = write(text, name)
    expected = f"add the certificate of its CA to {setting} in the file of"
    assert of_options(file).trust_authority() == f"{expected} --command-config"
    assert of_python(command_config=file).trust_authority() == f"{expected} the argument command_config"


def test_config_file(write):
    advice = parse_sidecar("cluster: {bootstrap_servers: kafka}", "a.yaml").cluster.security.advice
    assert advice.use_tls() == "set cluster.security.protocol to SSL or SASL_SSL"
    assert "--" not in all_of(advice)


def test_config_file_that_names_properties(write):
    file = write(f"cluster: {{bootstrap_servers: kafka, command_config: {write(PROPERTIES)}}}", "a.yaml")
    expected = "set security.protocol to SSL or SASL_SSL in the file of cluster.command_config"
    assert load_sidecar(file).cluster.security.advice.use_tls() == expected
    assert of_options(file).use_tls() == expected


@pytest.mark.parametrize(
    ("security", "setting"),
    [
        (None, "ssl.ca.location"),
        ({"security.protocol": "SSL"}, "ssl.ca.location"),
        ({"protocol": "SSL"}, "ssl.ca_file"),
    ],
)
def test_argument_in_its_own_form(security, setting):
    advice = of_python(security=security)
    assert advice.trust_authority() == f"add the certificate of its CA to {setting} in the argument security"
    assert "--" not in all_of(advice)
    assert "cluster." not in all_of(advice)


@pytest.mark.parametrize(
    ("library", "authority", "hostname_check"),
    [
        (
            "confluent-kafka",
            "ssl.ca.location in the options",
            "ssl.endpoint.identification.algorithm to none in the op",
        ),
        ("kafka-python", "ssl_cafile in the options", "ssl_check_hostname to False in the options"),
        # aiokafka has only `ssl_context`, which the sidecar cannot take over.
        ("aiokafka", "ssl.ca.location in the argument security", "algorithm to none in the argument security"),
    ],
)
def test_options_of_a_first_client(library, authority, hostname_check):
    assert authority in of_client(library).trust_authority()
    assert hostname_check in of_client(library).skip_hostname_check()


def test_properties_get_no_keys(write):
    for advice in (of_options(), of_options(write(PROPERTIES)), of_client("confluent-kafka")):
        assert "_file" not in all_of(advice)
        assert "cluster." not in all_of(advice)
        assert "  " not in all_of(advice), "a setting has no name"


@pytest.mark.parametrize(
    ("protocol", "clause", "value"),
    [
        ("SASL_PLAINTEXT", Advice.use_tls, "SASL_SSL"),
        ("SASL_SSL", Advice.use_no_tls, "SASL_PLAINTEXT"),
        ("SASL_SSL", Advice.use_no_sasl, "SSL"),
        ("SASL_PLAINTEXT", Advice.use_no_sasl, "PLAINTEXT"),
        ("SSL", Advice.use_sasl, "SASL_SSL"),
        ("PLAINTEXT", Advice.use_sasl, "SASL_PLAINTEXT"),
    ],
)
def test_keeps_the_half_of_the_protocol_that_works(protocol, clause, value):
    assert clause(Advice(protocol)).partition(",")[0] == f"set cluster.security.protocol to {value}"


def test_reload_follows_the_form_and_keeps_the_interface(write):
    file = write(PROPERTIES, "client")
    old = from_arguments(bootstrap="kafka", command_config=file)
    write("protocol: PLAINTEXT", "client")
    found = changes(old, old.model_copy(update={"cluster": load_cluster("kafka", file)}))
    assert (found.live, found.restart) == ((), ())
    advice = found.config.cluster.security.advice
    assert advice.use_tls() == "set protocol to SSL or SASL_SSL in the file of --command-config"


def test_origin_is_no_difference():
    written = parse_sidecar("cluster: {bootstrap_servers: kafka}", "a.yaml")
    assert from_arguments(bootstrap="kafka").cluster == written.cluster
