"""The chart's schema follows from the configuration's models, and agrees with `tidegate check`."""

import copy
import json
import re
import runpy
import subprocess
from typing import get_origin

import jsonschema
import pytest
import yaml

from tests.support.charts import CHART
from tests.support.programs import program
from tests.support.recipes import ROOT
from tests.unit.deploy.manifests import configured, helm, manifests
from tidegate.config.faults import ConfigError
from tidegate.config.keys import ANY, keys_of
from tidegate.config.load import parse_sidecar
from tidegate.config.sidecar import SidecarConfig

SCHEMA = jsonschema.Draft7Validator(json.loads((CHART / "values.schema.json").read_text()))
KEYS = [key for key in keys_of(SidecarConfig).values() if key.pattern]
LEAST = {"cluster": {"bootstrap_servers": "kafka"}}
SAMPLES = (
    *(
        None,
        True,
        False,
        " True",
        "FALSE",
        0,
        1,
        50,
        1000,
        " +1000 ",
        1.5,
        "",
        "a",
        "a,b",
        "$${a}",
    ),
    *("Warn", "${A:-1}"),
    *(
        "127.0.0.1:1",
        "1-99",
        "https://a/b",
        "a=b",
        [],
        ["a"],
        [None],
        [{}],
        {},
        {"a": None},
        {"a": {"level": "session"}},
    ),
)


def with_value(pattern, value):
    """Returns the least configuration with this value."""
    for part in reversed(pattern):
        value = [value] if part == ANY else {part: value}
    if isinstance(value.get("cluster"), dict):
        value["cluster"] = LEAST["cluster"] | value["cluster"]
    return copy.deepcopy(LEAST | value)


def is_valid(config):
    try:
        parse_sidecar(json.dumps(config), "values", {})
    except ConfigError:
        return False
    return True


def test_generated_files_are_current():
    for name, content in runpy.run_path(str(CHART.parent / "generate.py"))["files"]().items():
        assert (CHART / name).read_text() == content, "run .venv/bin/python deploy/kubernetes/generate.py"


@pytest.mark.slow
def test_schema_accepts_each_value_that_check_does():
    cases = []
    for key in KEYS:
        words = [form for word in key.choices for form in (word, f" {word.swapcase()} ")]
        cases += [(key.pattern, value) for value in (*SAMPLES, *words, *(key.bounds or ()))]
    valid = [config for config in (with_value(*case) for case in cases) if is_valid(config)]
    assert len(valid) > 300
    assert [config for config in valid if not SCHEMA.is_valid({"config": config})] == []


def test_schema_accepts_each_word_and_a_variable_for_each_key():
    """Also those that are valid only together with other keys."""
    for key in KEYS:
        variable = ["${NAME}"] if get_origin(key.kind) is tuple else "${NAME}"
        for value in () if key.is_section else (variable, *key.choices):
            SCHEMA.validate({"config": with_value(key.pattern, value)})


def test_schema_accepts_any_case_and_defaults():
    consistency = {"level": "SESSION", "write_barrier": "${BARRIER:-none}", "wait_timeout_ms": "${WAIT_MS-500}"}
    config = LEAST | {"consistency": consistency, "logging": {"level": "WARN"}}
    assert is_valid(config)
    SCHEMA.validate({"config": config})


def test_schema_refuses_misspelt_keys_and_words_and_numbers_out_of_range():
    cases = [((*key.pattern[:-1], f"{key.pattern[-1]}x"), None) for key in KEYS if key.pattern[-1] != ANY]
    cases += [(key.pattern, f"{key.choices[0]}x") for key in KEYS if key.choices]
    cases += [(key.pattern, value) for key in KEYS if key.bounds for value in (-1, key.bounds[1] + 1, "10s")]
    cases += [
        (("consistency", "write_barrier"), "committed"),
        (("consistency", "wait_timeout_ms"), 5),
        (("fleet",), {}),
    ]
    cases += [(("cluster", "security", "sasl", "client_id"), 12345), (("cluster", "bootstrap_servers"), [])]
    for config in (with_value(*case) for case in cases):
        assert not is_valid(config)
        assert not SCHEMA.is_valid({"config": config}), config


@pytest.mark.parametrize(
    "file",
    sorted(str(file.relative_to(ROOT)) for file in ROOT.glob("tests/releases/*/*-sidecar.yaml")),
)
@pytest.mark.ci
def test_helm_passes_on_the_configurations_of_the_last_release(file, tmp_path):
    text = re.sub(r"\$\{\w+\}", "kafka:9092", (ROOT / file).read_text())
    # The chart refuses null for `admin.token_file` and `logging.audit_file`.
    text = re.sub(r"(?m)^  (token_file|audit_file): null.*", "", text)
    (tmp_path / "values.yaml").write_text(yaml.safe_dump({"config": yaml.safe_load(text), "global": {"a": 1}}))
    found = manifests(helm("template", "a", "chart", "-f", str(tmp_path / "values.yaml")))
    assert configured(found).listeners == parse_sidecar(text, file, {}).listeners


def test_helm_takes_empty_sections(tmp_path):
    (tmp_path / "values.yaml").write_text("config:\n  admin:\n  limits:\n  consistency:\n  listeners:\n")
    found = manifests(helm("template", "a", "chart", "-f", str(tmp_path / "values.yaml")))
    assert str(configured(found).admin.bind) == "[::]:9464"
    grace_s = found["Deployment"]["spec"]["template"]["spec"]["terminationGracePeriodSeconds"]
    assert grace_s == 35 + configured(found).limits.drain_timeout_ms // 1000


def test_helm_takes_the_defaults_of_variables(tmp_path):
    config = {"admin": {"bind": "0.0.0.0:${PORT:-9000}"}, "limits": {"drain_timeout_ms": "${DRAIN_MS:-60000}"}}
    (tmp_path / "values.yaml").write_text(yaml.safe_dump({"config": config}))
    found = manifests(helm("template", "a", "chart", "-f", str(tmp_path / "values.yaml")))
    pod = found["Deployment"]["spec"]["template"]["spec"]
    assert pod["initContainers"][0]["ports"][0]["containerPort"] == configured(found).admin.bind.port == 9000
    assert pod["terminationGracePeriodSeconds"] == 35 + 60


def test_helm_names_a_misspelt_key():
    command = [program("helm", "Helm"), "template", "a", str(CHART), "--set", "config.consistency.levle=session"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "levle" in done.stderr
