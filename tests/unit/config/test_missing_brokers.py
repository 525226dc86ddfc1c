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


@pytest.mark.parametrize("load", [as_option, for_command])
def test_yaml_file_with_only_a_login_is_named(tmp_path, load):
    (file := tmp_path / "login.yaml").write_text("security: {protocol: SSL}")
    assert error_of(load, file).startswith(f"{file}: has no bootstrap.servers")


def test_mistakes_in_the_yaml_are_still_reported(tmp_path):
    (file := tmp_path / "client.properties").write_text(LOGIN)
    missing, misspelt = error_of(in_yaml, file, more="  bootstrap_server: a:1").splitlines()
    assert missing.startswith(f"{file}: has no bootstrap.servers")
    assert misspelt.startswith("sidecar.yaml:3: cluster.bootstrap_server: unknown key")
    assert error_of(in_yaml, file, "${NOT_SET_ANYWHERE}").endswith("NOT_SET_ANYWHERE is not set")
