"""If the file in `command_config` names no brokers, the error names that file and the line that was probably meant."""

import pytest

from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.load import from_arguments, parse_sidecar

LOGIN = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=ann\nsasl.password=hunter2\n"


def in_yaml(file, brokers=None, more=""):
    line = f"  bootstrap_servers: {brokers}\n" if brokers else ""
    return parse_sidecar(f"cluster:\n  command_config: {file}\n{line}{more}", "sidecar.yaml").cluster


def as_option(file, brokers=None):
    return from_arguments(bootstrap=brokers, command_config=file).cluster


def for_command(file, brokers=None):
    return load_cluster(brokers, file, interface="options")


def error_of(load, *arguments, **options):
    with pytest.raises(ConfigError) as raised:
        load(*arguments, **options)
    return str(raised.value)


@pytest.mark.parametrize("load", [in_yaml, as_option, for_command])
@pytest.mark.parametrize("key", ["bootstrap.server", "bootstrap-servers", "boostrap.servers", "BOOTSTRAP_SERVERS"])
def test_misspelt_line_is_named(tmp_path, load, key):
    (file := tmp_path / "client.properties").write_text(f"{LOGIN}{key}=of-file:9092\n")
    remedy = "if this line has the brokers, it needs exactly the name bootstrap.servers"
    assert error_of(load, file) == f"{file}:5: has no bootstrap.servers; {remedy}"
    assert list(map(str, load(file, "given:9092").bootstrap_servers)) == ["given:9092"]


@pytest.mark.parametrize(
    ("load", "setting"),
    [(in_yaml, "cluster.bootstrap_servers"), (as_option, "--bootstrap"), (for_command, "--bootstrap")],
)
def test_file_without_a_similar_line_is_named(tmp_path, load, setting):
    (file := tmp_path / "client.properties").write_text(LOGIN)
    assert error_of(load, file) == f"{file}: has no bootstrap.servers; add them, or name the brokers ({setting})"


@pytest.mark.parametrize("load", [in_yaml, as_option, for_command])
@pytest.mark.parametrize("line", ["bootstrap.servers=", "metadata.broker.list= "])
def test_blank_line_is_not_called_misspelt(tmp_path, load, line):
    (file := tmp_path / "client.properties").write_text(f"{LOGIN}{line}\n")
    assert error_of(load, file) == f"{file}:5: has no bootstrap.servers; the value in this line is empty"


ADD = "add bootstrap_servers to the section cluster"
MOVE = f"move the security settings into the section cluster.security and {ADD}"


@pytest.mark.parametrize("load", [as_option, for_command])
@pytest.mark.parametrize(
    ("text", "advice"),
    [("cluster: {security: {protocol: SSL}}", ADD), ("security: {protocol: SSL}", MOVE), ("protocol: SSL", MOVE)],
)
def test_yaml_file_with_only_a_login_is_named(tmp_path, load, text, advice):
    (file := tmp_path / "login.yaml").write_text(text)
    assert error_of(load, file) == f"{file}: has no brokers; {advice}, or name the brokers (--bootstrap)"
    assert load(file, "given:9092").security.protocol == "SSL"
    file.write_text("cluster: {bootstrap_servers: 'of-file:9092', security: {protocol: SSL}}")
    assert (str(*load(file).bootstrap_servers), load(file).security.protocol) == ("of-file:9092", "SSL")


def test_yaml_file_with_a_client_certificate_can_take_the_advice(tmp_path):
    security = "security: {protocol: SSL, ssl: {cert_file: /cert.pem, key_file: /key.pem}}"
    (file := tmp_path / "login.yaml").write_text(f"cluster: {{bootstrap_servers: 'of-file:9092', {security}}}")
    assert str(*for_command(file).bootstrap_servers) == "of-file:9092"
    assert "add `--identity sidecar`" in error_of(as_option, file)
    assert from_arguments(command_config=file, identity="sidecar").cluster.security.ssl.cert_file


@pytest.mark.parametrize("load", [as_option, for_command])
@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("cluster:\n  bootstrap.servers: hunter2\n", "did you mean `cluster.bootstrap_servers`?"),
        ("cluster:\n  bootstrap_server: hunter2\n", "did you mean `cluster.bootstrap_servers`?"),
        ("cluster: {}\nbootstrap_servers: hunter2\n", "did you mean `cluster.bootstrap_servers`?"),
        ("cluster:\n  kafka: hunter2\n", "allowed_hosts, address_map, security and bootstrap_servers"),
        ("security: {protocol: SSL}\nbootstrap.servers: hunter2\n", MOVE),
        ("security: {protocol: SSL}\nbootstrap_servers: hunter2\n", MOVE),
        ("protocol: SSL\nbootstrap_servers: hunter2\n", MOVE),
    ],
)
def test_misplaced_brokers_in_yaml_lead_to_the_right_key(tmp_path, load, text, advice):
    (file := tmp_path / "login.yaml").write_text(text)
    error = error_of(load, file)
    assert error.startswith(f"{file}:2: ")
    assert error.endswith(advice)
    assert "hunter2" not in error


def test_whole_configuration_without_brokers_is_told_the_key(tmp_path):
    (file := tmp_path / "sidecar.yaml").write_text("cluster: {security: {protocol: SSL}}\nlogging: {level: info}\n")
    assert error_of(as_option, file) == f"{file}:1: cluster.bootstrap_servers: required"


@pytest.mark.parametrize("name", ["client.properties", "login.yaml"])
def test_empty_file_can_take_the_advice(tmp_path, name):
    (file := tmp_path / name).write_text("# Nothing is set.\n")
    assert error_of(as_option, file).startswith(f"{file}: has no bootstrap.servers; add them")
    file.write_text("# Nothing is set.\nbootstrap.servers: of-file:9092\n")
    assert str(*as_option(file).bootstrap_servers) == "of-file:9092"


@pytest.mark.parametrize("text", [LOGIN, "security: {protocol: SSL}"])
def test_python_program_is_told_its_argument(tmp_path, text):
    (file := tmp_path / "login").write_text(text)
    assert error_of(load_cluster, None, file).endswith("or name the brokers (the argument bootstrap)")


def test_mistakes_in_the_yaml_are_still_reported(tmp_path):
    (file := tmp_path / "client.properties").write_text(LOGIN)
    missing, misspelt = error_of(in_yaml, file, more="  bootstrap_server: a:1").splitlines()
    assert missing.startswith(f"{file}: has no bootstrap.servers")
    assert misspelt.startswith("sidecar.yaml:3: cluster.bootstrap_server: unknown key")
    assert error_of(in_yaml, file, "${NOT_SET_ANYWHERE}").endswith("NOT_SET_ANYWHERE is not set")
