"""The work on a YAML file is bounded, and the files within the limits are read."""

import pytest

from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.document import DEPTH_MAX, NODES_MAX, read_document
from tidegate.config.faults import ConfigError
from tidegate.config.frameworks.application_yaml import read_application_yaml

NAME = "application.yaml"
NOT_YAML = "\n}"
"""Only a parser that reads to the end finds this mistake."""


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("a: [" + "1," * 500_000, id="numbers", marks=pytest.mark.ci),
        pytest.param("a: &a 1\nb: [" + "*a," * 50_000, id="aliases", marks=pytest.mark.slow),
        pytest.param("".join(f"a{number}: 1\n" for number in range(50_000)), id="keys", marks=pytest.mark.slow),
        pytest.param("a: " + "[" * 100, id="levels"),
    ],
)
def test_parsing_stops_at_limit(text):
    with pytest.raises(ConfigError, match="must have at most 20000 values in 16 levels"):
        read_application_yaml(text + NOT_YAML, NAME, "spring")


@pytest.mark.parametrize(
    ("text", "dialect"),
    [
        pytest.param("a: &a " + "x" * 40_000 + "\nb: [" + "*a," * 1000 + "]", "quarkus", id="value"),
        pytest.param("? " + "x" * 40_000 + "\n: [" + "1," * 1000 + "]", "spring", id="key"),
    ],
)
@pytest.mark.ci
def test_repeated_text_is_read(text, dialect):
    (document,) = read_application_yaml(text, NAME, dialect)
    assert sum((key + each.value).count("x") for key, each in document.items() if key != "a") == 40_000 * 1000


@pytest.mark.parametrize("dialect", ["spring", "quarkus"])
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("a: &a " + "x" * 100_000 + "\nb: [" + "*a," * 600 + "]", id="value"),
        pytest.param("a: &a " + "x" * 100_000 + "\nb: [" + "{*a : 1}," * 600 + "]", id="alias as key"),
        pytest.param("? " + "x" * 100_000 + "\n: [" + "{}," * 600 + "]", id="key"),
    ],
)
@pytest.mark.ci
def test_characters_are_limited(text, dialect):
    with pytest.raises(ConfigError, match="must have at most 50000000 characters"):
        read_application_yaml(text, NAME, dialect)


@pytest.mark.parametrize("prefix", ["spring.kafka.properties.", "kafka."])
@pytest.mark.ci
def test_placeholders_are_limited(tmp_path, prefix):
    file = tmp_path / "application.properties"
    settings = "".join(f"{prefix}ssl.a{number}=${{long}}.\n" for number in range(110))
    file.write_text(f"long={'x' * 500_000}\n{prefix}security.protocol=SSL\n{settings}")
    with pytest.raises(ConfigError, match=":1: placeholders must insert at most 50000000 characters"):
        load_cluster("broker", file)


@pytest.mark.slow
def test_longest_list_is_read():
    count = 2 * NODES_MAX - 3
    (document,) = read_application_yaml("a: [" + "1," * count + "]", NAME, "spring")
    assert len(document) == count


@pytest.mark.slow
def test_largest_section_may_be_repeated():
    count = NODES_MAX - 2
    section = "a:\n" + "".join(f" b{number}: 1\n" for number in range(count))
    (document,) = read_application_yaml(section * 2, NAME, "quarkus")
    assert len(document) == count


def test_deepest_merge_is_read():
    (document,) = read_application_yaml("{<<: [{a: " * DEPTH_MAX + "1" + "}]}" * DEPTH_MAX, NAME, "spring")
    assert list(document) == [".".join("a" * DEPTH_MAX)]


def test_search_for_mistake_is_limited():
    """The first line looks like a mistake, but is too far from the place where the parser fails."""
    long_lines = "".join(f"a{number}: {'x' * 4000}\n" for number in range(8))
    (fault,) = read_document(f"b: from-'90\n{long_lines}]", "sidecar.yaml", {}).faults
    assert fault.line == 10
