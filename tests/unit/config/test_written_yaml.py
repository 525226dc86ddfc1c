"""An application's YAML is accepted if Spring Boot accepts it."""

import pytest

from tests.unit.config.written_yaml import FILES, PLAIN
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.frameworks.application_yaml import read_application_yaml


@pytest.fixture
def brokers(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def read(text):
        file = tmp_path / "application.yaml"
        file.write_bytes(text.encode())
        return [each.host for each in load_cluster(None, file).bootstrap_servers]

    return read


@pytest.mark.parametrize("name", FILES)
def test_brokers_are_found(brokers, name, caplog):
    assert brokers(FILES[name]) == ["local"]
    assert caplog.messages == []


def test_escaped_halves_are_one_character():
    (document,) = read_application_yaml(FILES["escaped emoji"], "application.yaml", "spring")
    assert document["banner"].value == "\N{ROCKET}"


def test_json_may_be_indented_with_tabs(brokers, monkeypatch):
    monkeypatch.setenv("SPRING_APPLICATION_JSON", '{\n\t"server": {"port":\t8080}\n}')
    assert brokers(PLAIN) == ["local"]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (PLAIN.replace(" local", "\tlocal"), ":3: not YAML: has a tab; type a space instead"),
        (PLAIN.replace("local", "'local'\t# the laptop"), ":3: not YAML: has a tab; type a space instead"),
        (PLAIN.replace("    ", "\t"), ":3: not YAML: indent with spaces, not tabs"),
    ],
)
def test_tab_that_spring_refuses_is_named(brokers, text, advice):
    with pytest.raises(ConfigError, match=advice):
        brokers(text)
