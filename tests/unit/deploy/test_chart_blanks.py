"""Helm turns a blank into null, so the chart refuses a null file where the sidecar refuses a blank."""

import json
import subprocess

import pytest

from tests.support.charts import CHART
from tests.support.programs import program
from tests.unit.config.blank_keys import SIDECARS, with_key
from tests.unit.deploy.manifests import configured, rendered
from tidegate.config.faults import ConfigError
from tidegate.config.keys import keys_of
from tidegate.config.load import parse_sidecar
from tidegate.config.sidecar import SidecarConfig

pytestmark = pytest.mark.ci

FILES = ("ca_file", "crl_file", "token_endpoint_ca_file", "token_file", "audit_file")
KEYS = [key.pattern for key in keys_of(SidecarConfig).values() if key.pattern and key.pattern[-1] in FILES]


def refusal_of_chart(folder, config):
    (folder / "values.yaml").write_text(f"config: {config}")
    command = [program("helm", "Helm"), "template", "a", CHART, "-f", folder / "values.yaml"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0 or "is blank or null" in done.stderr, done.stderr
    return done.stderr if done.returncode else ""


def refusal_of_sidecar(config):
    try:
        parse_sidecar(config, "f", {})
    except ConfigError as error:
        return str(error)
    return ""


@pytest.mark.parametrize("config", [SIDECARS[1], SIDECARS[3], SIDECARS[4]], ids=["TLS", "HTTP issuer", "HTTPS issuer"])
def test_chart_refuses_the_blank_files_that_the_sidecar_refuses(config, tmp_path):
    for key in KEYS:
        text = json.dumps(with_key(config, key, "VALUE")).replace('"VALUE"', "")
        of_chart = refusal_of_chart(tmp_path, text)
        assert bool(of_chart) == ("has no value" in refusal_of_sidecar(text)), key
        assert not of_chart or f".{key[-1]} is blank or null" in of_chart


@pytest.mark.parametrize(
    ("security", "is_refused"),
    [
        ("{protocol: SSL, ssl: {ca_file: null}}", True),
        ("{protocol: '${PROTOCOL:-PLAINTEXT}', ssl: {ca_file: }}", True),
        ("{sasl: {token_endpoint: '${ISSUER}', token_endpoint_ca_file: }}", True),
        ("{sasl: {token_endpoint: 'http://${ISSUER}', token_endpoint_ca_file: }}", False),
    ],
)
def test_null_and_variables(security, is_refused, tmp_path):
    assert bool(refusal_of_chart(tmp_path, f"{{cluster: {{security: {security}}}}}")) == is_refused


def test_null_still_removes_the_stall_limit(tmp_path):
    found = rendered(tmp_path, {"config": {"consistency": {"stall_limit_ms": None}}})
    assert configured(found).consistency.stall_limit_ms is None
